"""The operators and functions of expressions. Unless noted, null as an argument gives null."""

import math
import operator
import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, Final

from respkv.data.commands.geo.geohash import EARTH_RADIUS_M
from respkv.data.search.aggregation.values import (
    Value,
    as_number,
    as_string,
    require_number,
    sort_key,
)
from respkv.data.search.arguments import invalid

STRING_BYTES_MAX: Final = 1 << 20  # of a computed string
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_ISO_TIME: Final = b"%Y-%m-%dT%H:%M:%SZ"
_TIME_DIRECTIVES: Final = re.compile(rb"(?:[^%\0\x80-\xff]|%[aAbBdFHIjmMpSTuwyY%]){0,256}")

Function = Callable[..., Value]


def _numeric(function: Callable[..., float]) -> Function:
    def call(*values: Value) -> Value:
        try:
            return float(function(*map(require_number, values)))
        except OverflowError:
            return math.inf
        except ValueError:
            return math.nan

    return call


def _divide(left: float, right: float) -> float:
    if right:
        return left / right
    return math.copysign(math.inf, left) if left and not math.isnan(left) else math.nan


def _rounded(function: Callable[[float], int]) -> Function:
    return _numeric(lambda number: function(number) if math.isfinite(number) else number)


def _logarithm(function: Callable[[float], float]) -> Function:
    return _numeric(lambda number: function(number) if number else -math.inf)


def compare(test: Callable[[Any, Any], bool], left: Value, right: Value) -> float:
    """Null equals only null, and has no order. Beside a number, a string counts as its number."""
    if isinstance(left, float) or isinstance(right, float):
        left, right = as_number(left), as_number(right)
        if left is None or right is None:
            return float(test is operator.ne)
        return float(test(left, right))
    if left is None or right is None:
        return float(test in (operator.eq, operator.ne) and test(left, right))
    return float(test(sort_key(left), sort_key(right)))


def _cased(change: Callable[[str], str], value: Value) -> bytes:
    return change(as_string(value).decode(errors="surrogateescape")).encode(
        errors="surrogateescape"
    )


def _whole(value: Value) -> int:
    number = require_number(value)
    if not abs(number) < 2**63:
        raise invalid("Could not convert an infinite or huge number to an integer")
    return int(number)


def _substr(value: Value, offset: Value, count: Value) -> bytes:
    """A negative offset or count is counted from the end."""
    return as_string(value)[_whole(offset) :][: _whole(count)]


def _format(template: Value, *values: Value) -> bytes:
    """Null is printed as (null)."""
    remaining = [b"(null)" if each is None else as_string(each) for each in reversed(values)]

    def replacement(found: re.Match[bytes]) -> bytes:
        if found[1] not in (b"%", b"s") or (found[1] == b"s" and not remaining):
            raise invalid("format needs an argument for each %s, and knows only %s and %%")
        return b"%" if found[1] == b"%" else remaining.pop()

    if sum(map(len, remaining), len(text := as_string(template or b""))) > STRING_BYTES_MAX:
        raise invalid(f"format may give at most {STRING_BYTES_MAX} bytes")
    return re.sub(rb"(?s)%(.?)", replacement, text)


def _split(value: Value, separators: Value = b",", stripped: Value = b" ") -> Value:
    marks, text = as_string(separators) or b",", as_string(value)
    joined = text.translate(bytes.maketrans(marks, marks[:1] * len(marks)))
    parts = [part.strip(as_string(stripped)) for part in joined.split(marks[:1])]
    return tuple(filter(None, parts))


def _contains(value: Value, part: Value) -> float:
    return float(as_string(value).count(as_string(part)))


def _of_time(function: Callable[[datetime], Any]) -> Function:
    def call(value: Value) -> Value:
        try:
            result = function(_EPOCH + timedelta(seconds=require_number(value) // 1))
        except OverflowError, ValueError:
            return None
        if isinstance(result, datetime):
            return result.timestamp()
        return result if isinstance(result, bytes) else float(result)

    return call


def _format_time(value: Value, template: Value = _ISO_TIME) -> Value:
    if not _TIME_DIRECTIVES.fullmatch(text := as_string(template)):
        raise invalid("timefmt knows only ASCII text and the directives aAbBdFHIjmMpSTuwyY")
    return _of_time(lambda time: time.strftime(text.decode()).encode())(value)


def _geo_distance(*values: Value) -> Value:
    parts = b",".join(map(as_string, values)).replace(b",", b" ").split()
    numbers = list(map(require_number, parts))
    if len(numbers) != 4 or not all(map(math.isfinite, numbers)):
        raise invalid("geodistance needs two points, each a string or a longitude and a latitude")
    east, north, other_east, other_north = map(math.radians, numbers)
    across = math.cos(north) * math.cos(other_north) * math.sin((east - other_east) / 2) ** 2
    chord = math.sqrt(min(max(math.sin((north - other_north) / 2) ** 2 + across, 0), 1))
    return round(2 * EARTH_RADIUS_M * math.asin(chord), 2)


_MIDNIGHT: Final[dict[str, Any]] = {"hour": 0, "minute": 0, "second": 0}
COMPARISONS: Final = {
    b"==": operator.eq, b"!=": operator.ne, b"<": operator.lt, b"<=": operator.le,
    b">": operator.gt, b">=": operator.ge,
}  # fmt: skip
ARITHMETIC: Final = {
    b"+": _numeric(operator.add), b"-": _numeric(operator.sub), b"*": _numeric(operator.mul),
    b"/": _numeric(_divide), b"%": _numeric(math.fmod), b"^": _numeric(math.pow),
}  # fmt: skip
# By name: the function, and its fewest and most arguments
FUNCTIONS: Final[dict[bytes, tuple[Function, int, int]]] = {
    b"abs": (_numeric(abs), 1, 1),
    b"ceil": (_rounded(math.ceil), 1, 1),
    b"floor": (_rounded(math.floor), 1, 1),
    b"sqrt": (_numeric(math.sqrt), 1, 1),
    b"exp": (_numeric(math.exp), 1, 1),
    b"log": (_logarithm(math.log), 1, 1),
    b"log2": (_logarithm(math.log2), 1, 1),
    b"upper": (partial(_cased, str.upper), 1, 1),
    b"lower": (partial(_cased, str.lower), 1, 1),
    b"strlen": (lambda value: float(len(as_string(value))), 1, 1),
    b"startswith": (
        lambda value, start: float(as_string(value).startswith(as_string(start))),
        2,
        2,
    ),
    b"contains": (_contains, 2, 2),
    b"substr": (_substr, 3, 3),
    b"format": (_format, 1, 64),
    b"split": (_split, 1, 3),
    b"to_number": (require_number, 1, 1),
    b"to_str": (as_string, 1, 1),
    b"exists": (lambda value: float(value is not None), 1, 1),
    b"timefmt": (_format_time, 1, 2),
    b"minute": (_of_time(lambda time: time.replace(second=0)), 1, 1),
    b"hour": (_of_time(lambda time: time.replace(minute=0, second=0)), 1, 1),
    b"day": (_of_time(lambda time: time.replace(**_MIDNIGHT)), 1, 1),
    b"month": (_of_time(lambda time: time.replace(day=1, **_MIDNIGHT)), 1, 1),
    b"year": (_of_time(lambda time: time.year), 1, 1),
    b"monthofyear": (_of_time(lambda time: time.month - 1), 1, 1),
    b"dayofmonth": (_of_time(lambda time: time.day), 1, 1),
    b"dayofweek": (_of_time(lambda time: time.isoweekday() % 7), 1, 1),
    b"dayofyear": (_of_time(lambda time: time.timetuple().tm_yday - 1), 1, 1),
    b"geodistance": (_geo_distance, 2, 4),
}
TAKING_NULL: Final = (b"exists", b"format")
