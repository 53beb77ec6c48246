"""Values that documents hold. They are subclasses of built-in types, so this is not compiled."""


class Stored(float):
    """A number that was not computed. It is printed with all its digits."""

    __slots__ = ()


class Numbers(bytes):
    """A JSON array of numbers, as text. Arithmetic and sorting take its first number."""

    first: float
