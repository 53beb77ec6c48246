"""Inputs of SORT: its options, elements and sort keys, and the patterns of BY and GET."""

from collections.abc import Sequence
from typing import Any, Final

from respkv.base.errors import CommandError, NotAFloat, WrongType
from respkv.base.steps import Steps
from respkv.data.commands.common.scores import in_range, parse_score
from respkv.data.commands.long_reads import at_once, by_position, by_rank, reading
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.collection import Rows
from respkv.data.keyspace.types.encoding_limits import DEFAULT_LIMITS
from respkv.data.keyspace.types.hash import Hash, PackedHash
from respkv.data.keyspace.types.list import List
from respkv.data.keyspace.types.set import Set
from respkv.data.keyspace.types.values import Container
from respkv.data.keyspace.types.zset import ZSet

_PLAIN: Final = b"0123456789.-"  # with only these characters, float() and strtod agree
_NORMAL_MIN: Final = 2.2250738585072014e-308  # strtod reports underflow below this magnitude
_NOT_A_NUMBER: Final = b"ERR One or more scores can't be converted into double"
_PLAIN_BYTES_MAX: Final = 300  # longer numbers may overflow or underflow


class Options:
    """The parsed options of SORT."""

    def __init__(self) -> None:
        self.descending = False
        self.alpha = False
        self.offset: int = 0
        self.count: int = -1
        self.by: bytes | None = None
        self.sorts = True  # False if the BY pattern has no star
        self.gets: list[bytes] = []
        self.store: bytes | None = None
        self.as_redis_7 = False  # see `answers_as_redis_7`


def needed_range(value: object, options: Options) -> tuple[int, int]:
    """Return the start and the end of what SORT reads; unless it sorts, only what LIMIT selects."""
    size = len(value) if isinstance(value, (List, Set, ZSet)) else 0
    if options.sorts:
        return 0, size
    first, end = _selected(options, size)
    is_reversed = options.descending and not isinstance(value, Set)
    return (size - end, size - first) if is_reversed else (first, end)


def elements_of(keyspace: Keyspace, value: object, options: Options) -> list[bytes]:
    """Return the elements of `needed_range`; for an unsorted DESC, lists and zsets are reversed.

    Raises:
        WrongType: `value` is not a list, set or sorted set.
    """
    if value is None:
        return []
    start, end = needed_range(value, options)
    if isinstance(value, Set):
        set_limits = keyspace.node.limits if options.store is None else DEFAULT_LIMITS
        is_intset = value.is_intset(set_limits)
        return value.in_order(set_limits)[start:end] if is_intset else value.rows(start, end)[0]
    if isinstance(value, List):
        elements = value.between(start, end)
    elif isinstance(value, ZSet):
        elements = value.order.members(start, end)
    else:
        raise WrongType
    if options.descending and not options.sorts:
        elements.reverse()
    return elements


def copy_incrementally(
    keyspace: Keyspace, value: object, options: Options, held: list[list[Any]]
) -> Steps[list[bytes]]:
    """Return steps that produce the current result of `elements_of`, and add that list to `held`.

    Raises:
        WrongType: `value` is not a list, set or sorted set.
    """
    is_ordered = isinstance(value, (List, ZSet))
    is_intset = isinstance(value, Set) and value.is_intset(keyspace.node.limits)
    if isinstance(value, List) or (isinstance(value, (Set, ZSet)) and not is_intset):
        read = _items if isinstance(value, List) else by_rank if is_ordered else by_position
        rows = reading(value, *needed_range(value, options), held, read)
    else:
        rows = at_once((elements_of(keyspace, value, options), ()))

    def steps() -> Steps[list[bytes]]:
        elements = (yield from rows)[0]
        held.append(elements)
        if is_ordered and options.descending and not options.sorts:
            elements.reverse()
        return elements

    return steps()


def _items(list_: List, start: int, end: int) -> Rows:
    return list_.between(start, end), ()


def limits(options: Options, size: int) -> tuple[int, int]:
    """Return the (first, end) range that LIMIT selects, of the sorted result of `elements_of`."""
    return _selected(options, size) if options.sorts else (0, size)


def _selected(options: Options, size: int) -> tuple[int, int]:
    first = min(max(options.offset, 0), size)
    return first, size if options.count < 0 else min(first + options.count, size)


def numbers(strings: Sequence[bytes | None], as_redis_7: bool) -> list[float]:
    """Parse numeric sort keys as scores; a missing value counts as 0.

    Raises:
        CommandError: a value is not a number.
    """
    known = [b"0" if raw is None else raw for raw in strings]
    longest = max(map(len, known), default=0)
    if longest < _PLAIN_BYTES_MAX and not b"".join(known).translate(None, _PLAIN):
        try:
            return list(map(float, known))
        except ValueError:
            pass  # an empty string, or one like "1-2"
    return list(map(_old_number if as_redis_7 else _number, known))


def _number(raw: bytes) -> float:
    try:
        return parse_score(as_c_string(raw))
    except NotAFloat:
        raise CommandError(_NOT_A_NUMBER) from None


def _old_number(raw: bytes) -> float:
    """Parse as Redis 7.0 did, which accepted "" and leading spaces, but no subnormal number."""
    raw = as_c_string(raw)
    number = in_range(raw) if raw else 0.0
    if number is None or 0.0 < abs(number) < _NORMAL_MIN:
        raise CommandError(_NOT_A_NUMBER)
    return number


def alpha_keys(strings: Sequence[bytes | None], full_length: bool) -> list[bytes]:
    """Return sort keys for ALPHA, which end at a NUL byte like C strings unless `full_length`.

    Missing values sort first.
    """
    return [
        b""
        if raw is None
        else b"\1" + (raw if full_length or b"\0" not in raw else as_c_string(raw))
        for raw in strings
    ]


class Pattern:
    """A BY or GET pattern: the element itself (#), a key, or a hash field (key->field)."""

    def __init__(self, raw: bytes) -> None:
        c_string = as_c_string(raw)
        star = c_string.find(b"*")
        arrow = c_string.find(b"->", star + 1)
        if len(c_string) == arrow + 2:
            arrow = -1  # no field name follows the arrow
        self.is_element: bool = c_string == b"#"
        self.is_fixed: bool = star < 0
        self.prefix: bytes = raw[:star]
        self.suffix: bytes = raw[star + 1 :] if arrow < 0 else raw[star + 1 : arrow]
        self.field: bytes | None = None if arrow < 0 else raw[arrow + 2 :]

    def key_of(self, element: bytes) -> bytes:
        """Return the key that `lookup` reads; meaningless if `is_element` or `is_fixed`."""
        return self.prefix + element + self.suffix

    def lookup(self, keyspace: Keyspace, element: bytes) -> bytes | None:
        """Return the value for `element`; a pattern without a star finds nothing, as in Redis."""
        if self.is_element:
            return element
        if self.is_fixed:
            return None
        key = self.prefix + element + self.suffix
        # While an entry is applied, `lookup` would keep every value in the cache, and rewrite it.
        value = keyspace.peek(key, True) if keyspace.context.applying else keyspace.lookup(key)
        if self.field is not None:
            if not isinstance(value, (Hash, PackedHash)):
                return None
            return value.get(self.field, keyspace.now_ms)
        return None if value is None or isinstance(value, Container) else bytes(value)


def as_c_string(raw: bytes) -> bytes:
    """Truncate `raw` at its first NUL byte, as C string functions do."""
    return raw.partition(b"\0")[0]
