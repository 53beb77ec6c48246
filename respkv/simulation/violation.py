"""How the simulator says that something is wrong."""


class Violation(AssertionError):
    """Something that must never happen has happened."""
