"""The values that SORT compares, and the keys that its patterns find."""

from collections.abc import Sequence
from typing import Any, Final

from respkv.commands.common.scores import in_range
from respkv.errors import CommandError, WrongType
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.types.encoding_limits import DEFAULT_LIMITS
from respkv.keyspace.types.hash import Hash
from respkv.keyspace.types.list import List
from respkv.keyspace.types.set import Set
from respkv.keyspace.types.values import Container
from respkv.keyspace.types.zset import ZSet
from respkv.steps import Steps

_PLAIN: Final = b"0123456789.-"  # with only these characters, float() and strtod agree
_NORMAL_MIN: Final = 2.2250738585072014e-308  # strtod reports an underflow for numbers nearer to 0
_PLAIN_BYTES_MAX: Final = 300  # longer numbers may overflow or become 0


class Options:
    """The options after the key."""

    def __init__(self) -> None:
        self.descending = False
        self.alpha = False
        self.offset: int = 0
        self.count: int = -1
        self.by: bytes | None = None
        self.sorts = True  # False: the pattern of BY has no star
        self.gets: list[bytes] = []
        self.store: bytes | None = None


def elements_of(keyspace: Keyspace, value: object, options: Options) -> list[bytes]:
    """Return the elements in their own order; backwards for DESC if SORT does not sort them.

    Raises:
        WrongType: `value` has no elements.
    """
    if value is None:
        return []
    if isinstance(value, Set):
        return value.in_order(keyspace.limits if options.store is None else DEFAULT_LIMITS)
    if isinstance(value, List):
        elements = value.all()
    elif isinstance(value, ZSet):
        elements = value.order.members(0, len(value))
    else:
        raise WrongType
    if options.descending and not options.sorts:
        elements.reverse()
    return elements


def elements_in_steps(
    keyspace: Keyspace, value: object, options: Options, held: list[list[Any]]
) -> Steps[list[bytes]]:
    """Return steps to what `elements_of` returns now; that list is added to `held`.

    Raises:
        WrongType: `value` has no elements.
    """
    is_list = isinstance(value, List)
    elements = [] if is_list else elements_of(keyspace, value, options)
    held.append(elements)
    copy = value.copy() if isinstance(value, List) else List()

    def steps() -> Steps[list[bytes]]:
        while copy.count:
            elements.extend(copy.pop_part())
            yield 0
        if is_list and options.descending and not options.sorts:
            elements.reverse()
        return elements

    return steps()


def limits(options: Options, size: int) -> tuple[int, int]:
    """Return the range of the sorted elements that LIMIT asks for."""
    first = min(max(options.offset, 0), size)
    return first, size if options.count < 0 else min(first + options.count, size)


def numbers(texts: Sequence[bytes | None]) -> list[float]:
    """Return the numbers as strtod reads them; a missing text counts as 0.

    Raises:
        CommandError: one of the texts is not a number.
    """
    known = [b"0" if text is None else text for text in texts]
    longest = max(map(len, known), default=0)
    if longest < _PLAIN_BYTES_MAX and not b"".join(known).translate(None, _PLAIN):
        try:
            return list(map(float, known))
        except ValueError:
            pass  # an empty text, or one like "1-2"
    return list(map(_number, known))


def _number(text: bytes) -> float:
    text = as_c(text)
    number = in_range(text) if text else 0.0
    if number is None or 0.0 < abs(number) < _NORMAL_MIN:
        raise CommandError(b"ERR One or more scores can't be converted into double")
    return number


def text_keys(texts: Sequence[bytes | None], whole: bool) -> list[bytes]:
    """Return keys that compare like C strings: up to a zero byte, unless `whole`.

    Missing texts come first.
    """
    return [
        b"" if text is None else b"\1" + (text if whole or b"\0" not in text else as_c(text))
        for text in texts
    ]


class Pattern:
    """The pattern of BY or GET: the element itself (#), a key, or a hash field (key->field)."""

    def __init__(self, text: bytes) -> None:
        shown = as_c(text)
        star = shown.find(b"*")
        arrow = shown.find(b"->", star + 1)
        if len(shown) == arrow + 2:
            arrow = -1  # the name of the field is missing
        self.is_element: bool = shown == b"#"
        self.is_fixed: bool = star < 0
        self.before: bytes = text[:star]
        self.behind: bytes = text[star + 1 :] if arrow < 0 else text[star + 1 : arrow]
        self.field: bytes | None = None if arrow < 0 else text[arrow + 2 :]

    def key_of(self, element: bytes) -> bytes:
        """Return the key that `look_up` reads, unless the pattern `is_element` or `is_fixed`."""
        return self.before + element + self.behind

    def look_up(self, keyspace: Keyspace, element: bytes) -> bytes | None:
        """Return the value for `element`; a pattern without a star finds nothing, as in Redis."""
        if self.is_element:
            return element
        if self.is_fixed:
            return None
        value = keyspace.lookup(self.before + element + self.behind)
        if self.field is not None:
            return value.get(self.field) if isinstance(value, Hash) else None
        return None if value is None or isinstance(value, Container) else bytes(value)


def as_c(text: bytes) -> bytes:
    """Return a text as C functions see it: up to a zero byte."""
    return text.partition(b"\0")[0]
