"""The exception for a violated invariant in the simulator."""


class Violation(AssertionError):
    """A safety or liveness invariant was violated."""
