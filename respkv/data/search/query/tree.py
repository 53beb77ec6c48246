"""The syntax tree of a query. Parameters are substituted, and field names are checked."""

from dataclasses import dataclass

Names = tuple[bytes, ...] | None  # TEXT fields; None means all


@dataclass(slots=True)
class Wildcard:
    """Literals at the even positions of `parts`, with `*` or `?` between them."""

    parts: list[bytes]


@dataclass(slots=True)
class Fuzzy:
    word: bytes
    distance: int


Pattern = bytes | Wildcard | Fuzzy


class Node:
    __slots__ = ()


class Everything(Node):
    __slots__ = ()


@dataclass(slots=True)
class And(Node):
    children: list[Node]


@dataclass(slots=True)
class Or(Node):
    children: list[Node]


@dataclass(slots=True)
class Not(Node):
    child: Node


@dataclass(slots=True)
class Optional(Node):
    child: Node


@dataclass(slots=True)
class Attributes(Node):
    child: Node
    weight: float = 1.0
    slop: int | None = None
    in_order: bool | None = None


@dataclass(slots=True)
class Word(Node):
    fields: Names
    pattern: Pattern
    is_stemmed: bool = False


@dataclass(slots=True)
class Stopword(Node):
    """Must occur in one of the fields, and has neither a position nor a score."""

    fields: Names
    word: bytes


@dataclass(slots=True)
class Phrase(Node):
    words: list[Word]


@dataclass(slots=True)
class Tags(Node):
    field: bytes
    patterns: list[Pattern]


@dataclass(slots=True)
class Range(Node):
    """Both bounds are inclusive."""

    field: bytes
    low: float
    high: float


@dataclass(slots=True)
class Circle(Node):
    field: bytes
    longitude: float
    latitude: float
    radius_m: float


@dataclass(slots=True)
class Missing(Node):
    field: bytes


@dataclass(slots=True)
class Keys(Node):
    keys: list[bytes]


@dataclass(slots=True)
class Similar(Node):
    """KNN with `count`, or VECTOR_RANGE with `radius`. Results have the distance as `alias`."""

    field: bytes
    vector: bytes
    alias: bytes = b""
    count: int = 0
    radius: float = 0.0
