"""Hash commands: HSET, HGET, HDEL, HINCRBY, HRANDFIELD, HSCAN and their variants."""

from respkv.commands.arguments import INT64_MAX, INT64_MIN, int64_or_none, parse_int64
from respkv.commands.common import long_double
from respkv.commands.common.random_picks import parse_picks, picks
from respkv.commands.common.scan_options import scan_options
from respkv.commands.table import DENYOOM, FAST, READONLY, UNORDERED, VARIES, WRITE, Argv, command
from respkv.errors import CommandError, NotAFloat, WouldOverflow, WrongArity, WrongType
from respkv.keyspace.event_classes import HASH
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.types.hash import Hash
from respkv.wire.reply import OK, MapReply, Reply, stepped_if_large


@command(arity=-4, flags=WRITE | DENYOOM | FAST, group="hash", keys=(1, 1, 1), access="RW update")
def hset(keyspace: Keyspace, argv: Argv) -> int:
    if len(argv) % 2:
        raise WrongArity(argv[0].lower())
    hash_ = _lookup_or_create(keyspace, argv[1])
    added = hash_.set_all(argv[2:]) if len(argv) > 4 else int(hash_.set(argv[2], argv[3]))
    keyspace.modified(argv[1])
    keyspace.notify(HASH, b"hset", argv[1])
    return added


@command(arity=-4, flags=WRITE | DENYOOM | FAST, group="hash", keys=(1, 1, 1), access="RW update")
def hmset(keyspace: Keyspace, argv: Argv) -> str:
    hset(keyspace, argv)
    return OK


@command(arity=4, flags=WRITE | DENYOOM | FAST, group="hash", keys=(1, 1, 1), access="RW insert")
def hsetnx(keyspace: Keyspace, argv: Argv) -> int:
    hash_ = lookup_hash(keyspace, argv[1])
    if hash_ is not None and hash_.get(argv[2]) is not None:
        return 0
    hset(keyspace, argv)
    return 1


@command(arity=3, flags=READONLY | FAST, group="hash", keys=(1, 1, 1), access="RO access")
def hget(keyspace: Keyspace, argv: Argv) -> bytes | None:
    hash_ = lookup_hash(keyspace, argv[1])
    return None if hash_ is None else hash_.get(argv[2])


@command(arity=-3, flags=READONLY | FAST, group="hash", keys=(1, 1, 1), access="RO access")
def hmget(keyspace: Keyspace, argv: Argv) -> list[bytes | None]:
    hash_ = lookup_hash(keyspace, argv[1])
    if hash_ is None:
        return [None] * (len(argv) - 2)
    return [hash_.get(field) for field in argv[2:]]


@command(arity=-3, flags=WRITE | FAST, group="hash", keys=(1, 1, 1), access="RW delete")
def hdel(keyspace: Keyspace, argv: Argv) -> int:
    hash_ = lookup_hash(keyspace, argv[1])
    if hash_ is None:
        return 0
    removed = 0
    for field in argv[2:]:
        if hash_.remove(field):
            removed += 1
    if removed:
        keyspace.shrunk(argv[1], hash_, HASH, b"hdel")
    return removed


@command(arity=2, flags=READONLY | FAST, group="hash", keys=(1, 1, 1), access="RO")
def hlen(keyspace: Keyspace, argv: Argv) -> int:
    hash_ = lookup_hash(keyspace, argv[1])
    return 0 if hash_ is None else len(hash_)


@command(arity=3, flags=READONLY | FAST, group="hash", keys=(1, 1, 1), access="RO")
def hstrlen(keyspace: Keyspace, argv: Argv) -> int:
    return len(hget(keyspace, argv) or b"")


@command(arity=3, flags=READONLY | FAST, group="hash", keys=(1, 1, 1), access="RO")
def hexists(keyspace: Keyspace, argv: Argv) -> int:
    return int(hget(keyspace, argv) is not None)


@command(arity=2, flags=READONLY, group="hash", keys=(1, 1, 1), access="RO access", tips=UNORDERED)
def hgetall(keyspace: Keyspace, argv: Argv) -> Reply:
    hash_ = lookup_hash(keyspace, argv[1])
    if hash_ is None:
        return MapReply([], [])
    reply = MapReply(hash_.fields.items.copy(), hash_.values.copy())
    return stepped_if_large(reply, hash_.payload_bytes)


@command(arity=2, flags=READONLY, group="hash", keys=(1, 1, 1), access="RO access", tips=UNORDERED)
def hkeys(keyspace: Keyspace, argv: Argv) -> Reply:
    hash_ = lookup_hash(keyspace, argv[1])
    if hash_ is None:
        return []
    return stepped_if_large(hash_.fields.items.copy(), hash_.payload_bytes)


@command(arity=2, flags=READONLY, group="hash", keys=(1, 1, 1), access="RO access", tips=UNORDERED)
def hvals(keyspace: Keyspace, argv: Argv) -> Reply:
    hash_ = lookup_hash(keyspace, argv[1])
    return [] if hash_ is None else stepped_if_large(hash_.values.copy(), hash_.payload_bytes)


@command(
    arity=4, flags=WRITE | DENYOOM | FAST, group="hash", keys=(1, 1, 1), access="RW access update"
)
def hincrby(keyspace: Keyspace, argv: Argv) -> int:
    increment = parse_int64(argv[3])
    old = hget(keyspace, argv)
    number = 0 if old is None else int64_or_none(old)
    if number is None:
        raise CommandError(b"ERR hash value is not an integer")
    number += increment
    if not INT64_MIN <= number <= INT64_MAX:
        raise WouldOverflow
    _set_number(keyspace, argv, b"%d" % number, b"hincrby")
    return number


@command(
    arity=4, flags=WRITE | DENYOOM | FAST, group="hash", keys=(1, 1, 1), access="RW access update"
)
def hincrbyfloat(keyspace: Keyspace, argv: Argv) -> bytes:
    increment = long_double.parse(argv[3])
    if increment is None:
        raise CommandError(b"ERR value is NaN or Infinity")
    old = hget(keyspace, argv)
    try:
        number = long_double.parse(b"0" if old is None else old)
    except NotAFloat:
        raise CommandError(b"ERR hash value is not a float") from None
    result = long_double.render(long_double.add(number, increment))
    _set_number(keyspace, argv, result, b"hincrbyfloat")
    return result


def lookup_hash(keyspace: Keyspace, key: bytes) -> Hash | None:
    """Return the hash at `key`, or None if the key does not exist.

    Raises:
        WrongType: the key holds another type.
    """
    value = keyspace.lookup(key)
    if value is None or isinstance(value, Hash):
        return value
    raise WrongType


def _set_number(keyspace: Keyspace, argv: Argv, number: bytes, event: bytes) -> None:
    _lookup_or_create(keyspace, argv[1]).set(argv[2], number)
    keyspace.modified(argv[1])
    keyspace.notify(HASH, event, argv[1])


def _lookup_or_create(keyspace: Keyspace, key: bytes) -> Hash:
    hash_ = lookup_hash(keyspace, key)
    if hash_ is None:
        hash_ = Hash()
        keyspace.set(key, hash_)
    return hash_


# Random fields and iteration


@command(arity=-2, flags=READONLY, group="hash", keys=(1, 1, 1), access="RO access", tips=VARIES)
def hrandfield(keyspace: Keyspace, argv: Argv) -> Reply:
    key = argv[1]
    if len(argv) == 2:
        hash_ = lookup_hash(keyspace, key)
        if hash_ is None:
            return None
        return hash_.fields.items[keyspace.rng().below(len(hash_))]
    count, with_values = parse_picks(argv[2:], b"WITHVALUES")
    hash_ = lookup_hash(keyspace, key)
    if hash_ is None or count == 0:
        return []
    values = hash_.values if with_values else None
    return picks(keyspace.rng(), count, hash_.fields.items, values)


@command(arity=-3, flags=READONLY, group="hash", keys=(1, 1, 1), access="RO access", tips=VARIES)
def hscan(keyspace: Keyspace, argv: Argv) -> Reply:
    options = scan_options(argv)
    hash_ = lookup_hash(keyspace, argv[1])
    if hash_ is None:
        return [b"0", []]
    options.parse(argv, 3)
    if hash_.encoding(keyspace.limits) == b"listpack":
        return options.page_reply_with_values(
            0, hash_.fields.items.copy(), hash_.values.copy(), bytes
        )
    return options.reply_with_values(hash_.fields, hash_.values, bytes)
