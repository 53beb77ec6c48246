"""Strings that hold numbers: INCR and its relatives."""

from respkv.commands import long_double
from respkv.commands.arguments import (
    INT64_MIN,
    int64_or_none,
    lookup_string,
    parse_int64,
)
from respkv.commands.table import DENYOOM, FAST, WRITE, Argv, command
from respkv.errors import CommandError, NotAFloat, NotAnInteger, WouldOverflow
from respkv.keyspace.events import STRING
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.long_string import LongString


@command(
    arity=2, flags=WRITE | DENYOOM | FAST, group="string", keys=(1, 1, 1), access="RW access update"
)
def incr(keyspace: Keyspace, argv: Argv) -> int:
    return _increment(keyspace, argv[1], 1)


@command(
    arity=2, flags=WRITE | DENYOOM | FAST, group="string", keys=(1, 1, 1), access="RW access update"
)
def decr(keyspace: Keyspace, argv: Argv) -> int:
    return _increment(keyspace, argv[1], -1)


@command(
    arity=3, flags=WRITE | DENYOOM | FAST, group="string", keys=(1, 1, 1), access="RW access update"
)
def incrby(keyspace: Keyspace, argv: Argv) -> int:
    return _increment(keyspace, argv[1], parse_int64(argv[2]))


@command(
    arity=3, flags=WRITE | DENYOOM | FAST, group="string", keys=(1, 1, 1), access="RW access update"
)
def decrby(keyspace: Keyspace, argv: Argv) -> int:
    decrement = parse_int64(argv[2])
    if decrement == INT64_MIN:
        raise CommandError(b"ERR decrement would overflow")
    return _increment(keyspace, argv[1], -decrement)


@command(
    arity=3, flags=WRITE | DENYOOM | FAST, group="string", keys=(1, 1, 1), access="RW access update"
)
def incrbyfloat(keyspace: Keyspace, argv: Argv) -> bytes:
    value = lookup_string(keyspace, argv[1])
    if isinstance(value, LongString):
        raise NotAFloat
    number = long_double.parse(b"0" if value is None else value)
    result = long_double.render(long_double.add(number, long_double.parse(argv[2])))
    keyspace.set(argv[1], result, keeps_deadline=True)
    keyspace.notify(STRING, b"incrbyfloat", argv[1])
    return result


def _increment(keyspace: Keyspace, key: bytes, increment: int) -> int:
    value = lookup_string(keyspace, key)
    number: int | None = 0
    if isinstance(value, (bytes, bytearray)):
        number = int64_or_none(value)
    elif value is not None:
        number = None
    if number is None:
        raise NotAnInteger
    number = number + increment
    if number.bit_length() > 63 and number != INT64_MIN:
        raise WouldOverflow
    keyspace.set(key, b"%d" % number, keeps_deadline=True)
    keyspace.notify(STRING, b"incrby", key)
    return number
