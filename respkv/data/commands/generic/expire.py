"""Key expiration: EXPIRE, EXPIREAT, TTL, EXPIRETIME, their millisecond variants, and PERSIST."""

from typing import Final

from respkv.base.errors import CommandError, InvalidExpireTime, quoted
from respkv.data.commands.arguments import INT64_MAX, INT64_MIN, SMALL_INT_MAX, parse_int64
from respkv.data.commands.sizes.rules import LITTLE
from respkv.data.commands.table import FAST, KEY_ONLY, READONLY, VARIES, WRITE, Argv, command
from respkv.data.keyspace.event_classes import GENERIC
from respkv.data.keyspace.keyspace import Keyspace

_NX: Final = 1
_XX: Final = 2
_GT: Final = 4
_LT: Final = 8
_CONDITIONS: Final = {b"NX": _NX, b"XX": _XX, b"GT": _GT, b"LT": _LT}


@command(arity=-3, flags=WRITE | FAST | KEY_ONLY, group="generic", keys=(1, 1, 1),
         access="RW update", size=LITTLE)  # fmt: skip
def expire(keyspace: Keyspace, argv: Argv) -> int:
    """Set a TTL in seconds, counted from the log entry's time so that replicas agree."""
    return _expire(keyspace, argv, keyspace.to_unix_ms(keyspace.now_ms), 1000, b"expire")


@command(arity=-3, flags=WRITE | FAST | KEY_ONLY, group="generic", keys=(1, 1, 1),
         access="RW update", size=LITTLE)  # fmt: skip
def pexpire(keyspace: Keyspace, argv: Argv) -> int:
    """Set a TTL in milliseconds, counted from the log entry's time so that replicas agree."""
    return _expire(keyspace, argv, keyspace.to_unix_ms(keyspace.now_ms), 1, b"pexpire")


@command(arity=-3, flags=WRITE | FAST | KEY_ONLY, group="generic", keys=(1, 1, 1),
         access="RW update", size=LITTLE)  # fmt: skip
def expireat(keyspace: Keyspace, argv: Argv) -> int:
    return _expire(keyspace, argv, 0, 1000, b"expireat")


@command(arity=-3, flags=WRITE | FAST | KEY_ONLY, group="generic", keys=(1, 1, 1),
         access="RW update", size=LITTLE)  # fmt: skip
def pexpireat(keyspace: Keyspace, argv: Argv) -> int:
    return _expire(keyspace, argv, 0, 1, b"pexpireat")


@command(arity=2, flags=READONLY | FAST | KEY_ONLY, group="generic", keys=(1, 1, 1),
         access="RO access", tips=VARIES, size=LITTLE)  # fmt: skip
def ttl(keyspace: Keyspace, argv: Argv) -> int:
    left_ms = _left_ms(keyspace, argv[1])
    return left_ms if left_ms < 0 else (left_ms + 500) // 1000


@command(arity=2, flags=READONLY | FAST | KEY_ONLY, group="generic", keys=(1, 1, 1),
         access="RO access", tips=VARIES, size=LITTLE)  # fmt: skip
def pttl(keyspace: Keyspace, argv: Argv) -> int:
    return _left_ms(keyspace, argv[1])


@command(arity=2, flags=READONLY | FAST | KEY_ONLY, group="generic", keys=(1, 1, 1),
         access="RO access", size=LITTLE)  # fmt: skip
def expiretime(keyspace: Keyspace, argv: Argv) -> int:
    deadline_ms = _unix_deadline(keyspace, argv[1])
    return deadline_ms if deadline_ms < 0 else (deadline_ms + 500) // 1000


@command(arity=2, flags=READONLY | FAST | KEY_ONLY, group="generic", keys=(1, 1, 1),
         access="RO access", size=LITTLE)  # fmt: skip
def pexpiretime(keyspace: Keyspace, argv: Argv) -> int:
    return _unix_deadline(keyspace, argv[1])


@command(arity=2, flags=WRITE | FAST | KEY_ONLY, group="generic", keys=(1, 1, 1),
         access="RW update", size=LITTLE)  # fmt: skip
def persist(keyspace: Keyspace, argv: Argv) -> int:
    if keyspace.glance(argv[1]) is None or not keyspace.persist(argv[1]):
        return 0
    keyspace.notify(GENERIC, b"persist", argv[1])
    return 1


def _deadline(keyspace: Keyspace, key: bytes) -> int:
    """Return the key's deadline in log time, -1 if it has none, or -2 if the key is missing."""
    if not keyspace.contains(key):
        return -2
    deadline_ms = keyspace.deadline(key)
    return -1 if deadline_ms is None else deadline_ms


def _unix_deadline(keyspace: Keyspace, key: bytes) -> int:
    deadline_ms = _deadline(keyspace, key)
    return deadline_ms if deadline_ms < 0 else keyspace.to_unix_ms(deadline_ms)


def _left_ms(keyspace: Keyspace, key: bytes) -> int:
    deadline_ms = _deadline(keyspace, key)
    return deadline_ms if deadline_ms < 0 else max(deadline_ms - keyspace.context.leader_ms, 0)


def _expire(keyspace: Keyspace, argv: Argv, base_ms: int, unit_ms: int, name: bytes) -> int:
    """Set a key's deadline to the Unix time `base_ms` + argv[2] * `unit_ms`.

    Errors are checked in the same order as in Redis' expireGenericCommand.
    """
    conditions = parse_conditions(argv[3:]) if len(argv) > 3 else 0
    when = parse_int64(argv[2])
    if unit_ms == 1000 and not INT64_MIN // 1000 < when <= INT64_MAX // 1000:
        raise InvalidExpireTime(name)
    unix_ms = when * unit_ms + base_ms
    if unix_ms > SMALL_INT_MAX and unix_ms > INT64_MAX:
        raise InvalidExpireTime(name)
    deadline_ms = keyspace.to_log_ms(unix_ms)
    key = argv[1]
    if keyspace.glance(key) is None:
        return 0
    if conditions and not condition_holds(conditions, keyspace.deadline(key), deadline_ms):
        return 0
    if deadline_ms <= keyspace.now_ms:
        keyspace.delete(key)
        keyspace.notify(GENERIC, b"del", key)
    else:
        keyspace.set_deadline(key, deadline_ms)
        keyspace.notify(GENERIC, b"expire", key)
    return 1


def parse_conditions(options: Argv) -> int:
    """Parse NX, XX, GT and LT into a mask for `condition_holds`."""
    conditions = 0
    for option in options:
        condition = _CONDITIONS.get(option.upper())
        if condition is None:
            raise CommandError(b"ERR Unsupported option %b" % quoted(option))
        conditions |= condition
    if conditions & _NX and conditions & (_XX | _GT | _LT):
        raise CommandError(b"ERR NX and XX, GT or LT options at the same time are not compatible")
    if conditions & _GT and conditions & _LT:
        raise CommandError(b"ERR GT and LT options at the same time are not compatible")
    return conditions


def condition_holds(conditions: int, old_ms: int | None, new_ms: int) -> bool:
    """Evaluate NX, XX, GT and LT; no deadline counts as an infinite TTL."""
    if old_ms is None:
        return not conditions & (_XX | _GT)
    if conditions & _NX:
        return False
    if conditions & _GT:
        return new_ms > old_ms
    return not conditions & _LT or new_ms < old_ms
