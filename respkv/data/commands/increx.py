"""INCREX: increments a counter within bounds, and sets its deadline, as a rate limiter needs."""

from fractions import Fraction
from typing import Final

from respkv.base.errors import BadSyntax, CommandError, IncrementNotFinite, NotAFloat
from respkv.base.semantics import NEWER_COMMANDS_SEMANTICS
from respkv.data.commands.arguments import INT64_MAX, INT64_MIN, int64_or_none, lookup_string
from respkv.data.commands.common import long_double
from respkv.data.commands.sizes.rules import LITTLE
from respkv.data.commands.strings import TIME_OPTIONS, parse_deadline
from respkv.data.commands.table import DENYOOM, FAST, WRITE, Argv, command
from respkv.data.keyspace.event_classes import GENERIC, STRING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import DoubleText, Reply

Number = int | Fraction

_INFINITY: Final[int] = 1 << long_double.EXPONENT_MAX  # above every long double
_FLOAT_MAX: Final = _INFINITY - (_INFINITY >> long_double.MANTISSA_BITS)
_FLAGS: Final = (b"SATURATE", b"PERSIST", b"ENX")
_INCREMENTS: Final = (b"BYINT", b"BYFLOAT")
# For each option, the others that it excludes. No option may be repeated.
_CONFLICTS: Final[dict[bytes, tuple[bytes, ...]]] = {
    **dict.fromkeys((b"LBOUND", b"UBOUND", b"SATURATE"), ()),
    **dict.fromkeys(_INCREMENTS, _INCREMENTS),
    **dict.fromkeys(TIME_OPTIONS, (*TIME_OPTIONS, b"PERSIST")),
    b"PERSIST": (*TIME_OPTIONS, b"ENX"),
    b"ENX": (b"PERSIST",),
}


@command(arity=-2, flags=WRITE | DENYOOM | FAST, group="string", keys=(1, 1, 1),
         access="RW access update", since=NEWER_COMMANDS_SEMANTICS, size=LITTLE)  # fmt: skip
def increx(keyspace: Keyspace, argv: Argv) -> Reply:
    """Return the value and the applied increment, which is 0 if a bound refuses the call."""
    key, options = argv[1], Options(keyspace, argv)
    numbers = options.numbers
    value = lookup_string(keyspace, key)
    old: Number = 0
    if value is not None:
        old = numbers.parse(bytes(value[: long_double.INPUT_BYTES_MAX + 1]), b"value")
    if abs(old) == _INFINITY:
        raise CommandError(b"ERR value cannot be Infinity")
    total = numbers.add(old, options.increment)
    new = min(max(total, options.lower), options.upper)
    if new != total and b"SATURATE" not in options.given:
        return [numbers.reply(old), numbers.reply(0)]
    applied = numbers.add(new, -old)
    if not numbers.lowest <= applied <= numbers.highest or abs(new) == _INFINITY:
        raise CommandError(numbers.overflow_error)
    _store(keyspace, key, numbers.render(new), options)
    return [numbers.reply(new), numbers.reply(applied)]


def _store(keyspace: Keyspace, key: bytes, value: bytes, options: Options) -> None:
    deadline_ms = options.deadline_ms
    if b"ENX" in options.given and keyspace.deadline(key) is not None:
        deadline_ms = None
    if deadline_ms is not None and deadline_ms <= keyspace.now_ms:
        if keyspace.delete(key):
            keyspace.notify(GENERIC, b"del", key)
        return
    keyspace.set(key, value, keeps_deadline=True)
    keyspace.notify(STRING, options.numbers.event, key)
    if deadline_ms is not None:
        keyspace.set_deadline(key, deadline_ms)
        keyspace.notify(GENERIC, b"expire", key)
    elif b"PERSIST" in options.given and keyspace.persist(key):
        keyspace.notify(GENERIC, b"persist", key)


class Integers:
    """The arithmetic of BYINT."""

    lowest, highest = INT64_MIN, INT64_MAX
    event = b"incrby"
    overflow_error = b"ERR applied increment would overflow"

    def parse(self, raw: bytes, name: bytes) -> Number:
        number = int64_or_none(raw)
        if number is None:
            raise CommandError(b"ERR %b is not an integer or out of range" % name)
        return number

    def add(self, one: Number, other: Number) -> Number:
        return one + other

    def render(self, number: Number) -> bytes:
        return b"%d" % int(number)

    def reply(self, number: Number) -> Reply:
        return int(number)


class Floats:
    """The arithmetic of BYFLOAT: long doubles, held as exact fractions."""

    lowest, highest = -_FLOAT_MAX, _FLOAT_MAX
    event = b"incrbyfloat"
    overflow_error = b"ERR applied increment would be Infinity"

    def parse(self, raw: bytes, name: bytes) -> Number:
        try:
            ratio = long_double.parse(raw)
        except NotAFloat:
            raise CommandError(b"ERR %b is not a valid float" % name) from None
        if ratio is None:
            return -_INFINITY if raw.startswith(b"-") else _INFINITY
        return Fraction(*ratio)

    def add(self, one: Number, other: Number) -> Number:
        try:
            return Fraction(*long_double.add(one.as_integer_ratio(), other.as_integer_ratio()))
        except IncrementNotFinite:
            return _INFINITY if one + other > 0 else -_INFINITY

    def render(self, number: Number) -> bytes:
        return long_double.render(number.as_integer_ratio())

    def reply(self, number: Number) -> Reply:
        return DoubleText(self.render(number))


class Options:
    """The options of INCREX; `given` maps each keyword to its argument."""

    def __init__(self, keyspace: Keyspace, argv: Argv) -> None:
        self.given: dict[bytes, bytes] = {}
        self.numbers: Integers | Floats = Integers()
        self.increment: Number = 1
        self._read(argv)
        self.lower = self._bound(b"LBOUND", self.numbers.lowest)
        self.upper = self._bound(b"UBOUND", self.numbers.highest)
        if self.lower > self.upper:
            raise CommandError(b"ERR LBOUND can't be greater than UBOUND")
        self.deadline_ms: int | None = None
        for option, raw in self.given.items():
            if option in TIME_OPTIONS:
                self.deadline_ms = parse_deadline(keyspace, raw, *TIME_OPTIONS[option], b"increx")
        if b"ENX" in self.given and self.deadline_ms is None:
            raise CommandError(b"ERR ENX flag requires an expiration")

    def _read(self, argv: Argv) -> None:
        words = iter(argv[2:])
        for option in map(bytes.upper, words):
            raw = b"" if option in _FLAGS else next(words, None)
            conflicts = _CONFLICTS.get(option)
            if raw is None or conflicts is None or self.given.keys() & (option, *conflicts):
                raise BadSyntax
            self.given[option] = raw
            if option == b"BYFLOAT":
                self.numbers = Floats()
            if option in _INCREMENTS:
                self.increment = self.numbers.parse(raw, b"Increment")
                if abs(self.increment) == _INFINITY:
                    raise CommandError(b"ERR BYFLOAT increment cannot be Infinity")

    def _bound(self, name: bytes, default: Number) -> Number:
        return self.numbers.parse(self.given[name], name) if name in self.given else default
