"""Hash commands: HSET, HGET, HDEL, HINCRBY, HRANDFIELD, HSCAN and their variants."""

from typing import cast

from respkv.commands.arguments import INT64_MAX, INT64_MIN, int64_or_none, parse_int64
from respkv.commands.common import long_double
from respkv.commands.common.random_picks import parse_picks, picks
from respkv.commands.common.scan_options import scan_options
from respkv.commands.table import DENYOOM, FAST, READONLY, UNORDERED, VARIES, WRITE, Argv, command
from respkv.errors import CommandError, NotAFloat, WouldOverflow, WrongArity, WrongType
from respkv.keyspace.event_classes import HASH
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.packed.hash import PackedHash, new_packed_hash
from respkv.keyspace.types.hash import Hash
from respkv.wire.reply import OK, MapReply, Reply, stepped_if_large


@command(arity=-4, flags=WRITE | DENYOOM | FAST, group="hash", keys=(1, 1, 1), access="RW update")
def hset(keyspace: Keyspace, argv: Argv) -> int:
    if len(argv) % 2:
        raise WrongArity(argv[0].lower())
    return _set_fields(keyspace, argv[1], _lookup_any(keyspace, argv[1]), argv[2:], b"hset")


@command(arity=-4, flags=WRITE | DENYOOM | FAST, group="hash", keys=(1, 1, 1), access="RW update")
def hmset(keyspace: Keyspace, argv: Argv) -> str:
    hset(keyspace, argv)
    return OK


@command(arity=4, flags=WRITE | DENYOOM | FAST, group="hash", keys=(1, 1, 1), access="RW insert")
def hsetnx(keyspace: Keyspace, argv: Argv) -> int:
    hash_ = _lookup_any(keyspace, argv[1])
    if hash_ is not None and hash_.get(argv[2]) is not None:
        return 0
    return _set_fields(keyspace, argv[1], hash_, argv[2:], b"hset")


@command(arity=3, flags=READONLY | FAST, group="hash", keys=(1, 1, 1), access="RO access")
def hget(keyspace: Keyspace, argv: Argv) -> bytes | None:
    hash_ = _lookup_any(keyspace, argv[1])
    return None if hash_ is None else hash_.get(argv[2])


@command(arity=-3, flags=READONLY | FAST, group="hash", keys=(1, 1, 1), access="RO access")
def hmget(keyspace: Keyspace, argv: Argv) -> list[bytes | None]:
    hash_ = _lookup_any(keyspace, argv[1])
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
    hash_ = _lookup_any(keyspace, argv[1])
    return 0 if hash_ is None else len(hash_)


@command(arity=3, flags=READONLY | FAST, group="hash", keys=(1, 1, 1), access="RO")
def hstrlen(keyspace: Keyspace, argv: Argv) -> int:
    return len(hget(keyspace, argv) or b"")


@command(arity=3, flags=READONLY | FAST, group="hash", keys=(1, 1, 1), access="RO")
def hexists(keyspace: Keyspace, argv: Argv) -> int:
    return int(hget(keyspace, argv) is not None)


@command(arity=2, flags=READONLY, group="hash", keys=(1, 1, 1), access="RO access", tips=UNORDERED)
def hgetall(keyspace: Keyspace, argv: Argv) -> Reply:
    hash_ = _lookup_any(keyspace, argv[1])
    if hash_ is None:
        return MapReply([], [])
    return _reply(hash_, MapReply(hash_.all_fields(), hash_.all_values()))


@command(arity=2, flags=READONLY, group="hash", keys=(1, 1, 1), access="RO access", tips=UNORDERED)
def hkeys(keyspace: Keyspace, argv: Argv) -> Reply:
    hash_ = _lookup_any(keyspace, argv[1])
    return [] if hash_ is None else _reply(hash_, hash_.all_fields())


@command(arity=2, flags=READONLY, group="hash", keys=(1, 1, 1), access="RO access", tips=UNORDERED)
def hvals(keyspace: Keyspace, argv: Argv) -> Reply:
    hash_ = _lookup_any(keyspace, argv[1])
    return [] if hash_ is None else _reply(hash_, hash_.all_values())


@command(
    arity=4, flags=WRITE | DENYOOM | FAST, group="hash", keys=(1, 1, 1), access="RW access update"
)
def hincrby(keyspace: Keyspace, argv: Argv) -> int:
    increment = parse_int64(argv[3])
    hash_ = _lookup_any(keyspace, argv[1])
    old = None if hash_ is None else hash_.get(argv[2])
    number = 0 if old is None else int64_or_none(old)
    if number is None:
        raise CommandError(b"ERR hash value is not an integer")
    number += increment
    if not INT64_MIN <= number <= INT64_MAX:
        raise WouldOverflow
    _set_fields(keyspace, argv[1], hash_, [argv[2], b"%d" % number], b"hincrby")
    return number


@command(
    arity=4, flags=WRITE | DENYOOM | FAST, group="hash", keys=(1, 1, 1), access="RW access update"
)
def hincrbyfloat(keyspace: Keyspace, argv: Argv) -> bytes:
    increment = long_double.parse(argv[3])
    if increment is None:
        raise CommandError(b"ERR value is NaN or Infinity")
    hash_ = _lookup_any(keyspace, argv[1])
    old = None if hash_ is None else hash_.get(argv[2])
    try:
        number = long_double.parse(b"0" if old is None else old)
    except NotAFloat:
        raise CommandError(b"ERR hash value is not a float") from None
    result = long_double.render(long_double.add(number, increment))
    _set_fields(keyspace, argv[1], hash_, [argv[2], result], b"hincrbyfloat")
    return result


def lookup_hash(keyspace: Keyspace, key: bytes) -> Hash | None:
    """Return the hash at `key`, unpacked, or None if the key does not exist.

    Raises:
        WrongType: the key holds another type.
    """
    value = keyspace.lookup_unpacked(key)
    if value is None or isinstance(value, Hash):
        return value
    raise WrongType


def _lookup_any(keyspace: Keyspace, key: bytes) -> Hash | PackedHash | None:
    """Like `lookup_hash`, but a packed hash may stay packed."""
    value = keyspace.lookup_any_form(key)
    if value is None or isinstance(value, (Hash, PackedHash)):
        return value
    raise WrongType


def _set_fields(
    keyspace: Keyspace,
    key: bytes,
    hash_: Hash | PackedHash | None,
    items: list[bytes],
    event: bytes,
) -> int:
    """Store alternating fields and values in the hash at `key`; return how many fields are new."""
    if isinstance(hash_, PackedHash) and not hash_.accepts(len(items) >> 1, items):
        hash_ = cast(Hash, keyspace.unpack(key, hash_))
    if hash_ is None:
        hash_ = new_packed_hash(items)
        if hash_ is None:
            hash_ = Hash()
            hash_.set_all(items)
        keyspace.set(key, hash_)
        added = len(hash_)
    elif len(items) == 2:
        added = 1 if hash_.set(items[0], items[1]) else 0
    else:
        added = hash_.set_all(items)
    keyspace.modified(key)
    keyspace.notify(HASH, event, key)
    return added


def _reply(hash_: Hash | PackedHash, reply: Reply) -> Reply:
    return stepped_if_large(reply, hash_.payload_bytes) if isinstance(hash_, Hash) else reply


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
        return options.page_reply_with_values(0, hash_.all_fields(), hash_.all_values(), bytes)
    return options.reply_with_values(hash_.fields, hash_.values, bytes)
