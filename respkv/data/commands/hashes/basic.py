"""Hash commands: HSET, HGET, HDEL, HINCRBY, HRANDFIELD, HSCAN and their variants."""

from functools import partial
from typing import Final, cast

from respkv.base.errors import (
    BadSyntax,
    CommandError,
    NotAFloat,
    WouldOverflow,
    WrongArity,
    WrongType,
)
from respkv.data.commands.arguments import (
    glance_at,
    int64_or_none,
    is_int64,
    parse_int64,
)
from respkv.data.commands.common import long_double
from respkv.data.commands.common.random_picks import check_picks, parse_picks, pick_one, picks_from
from respkv.data.commands.common.scan_by_hashes import elements_by_hashes
from respkv.data.commands.common.scan_options import SCANNED, scan_options
from respkv.data.commands.common.semantics import accepts_newer_option
from respkv.data.commands.hashes.live import live_picks, live_reply
from respkv.data.commands.hashes.sizes import reads_fields
from respkv.data.commands.long_reads import Build, having, reply_of
from respkv.data.commands.sizes.rules import LITTLE, SCAN_INSTEAD, STEPPED, Keys, SizeRule
from respkv.data.commands.sizes.selections import ALL_ELEMENTS, RANDOM_PICKS
from respkv.data.commands.sizes.values import STRING_BYTES, Size, Sizes
from respkv.data.commands.table import (
    DENYOOM,
    FAST,
    KEY_ONLY,
    READONLY,
    UNORDERED,
    VARIES,
    WRITE,
    Argv,
    command,
)
from respkv.data.keyspace.event_classes import HASH
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.field_deadlines import NEVER
from respkv.data.keyspace.types.hash import (
    Hash,
    MemoryHash,
    PackedHash,
    hash_encoding,
    new_packed_hash,
)
from respkv.data.wire.reply import OK, MapReply, Reply, SteppedReply, stepped_if_large


@command(arity=-4, flags=WRITE | DENYOOM | FAST, group="hash", keys=(1, 1, 1), access="RW update",
         size=LITTLE)  # fmt: skip
def hset(keyspace: Keyspace, argv: Argv) -> int:
    if len(argv) % 2:
        raise WrongArity(argv[0].lower())
    return set_fields(keyspace, argv[1], lookup_any_hash(keyspace, argv[1]), argv[2:], b"hset")


@command(arity=-4, flags=WRITE | DENYOOM | FAST, group="hash", keys=(1, 1, 1), access="RW update",
         size=LITTLE)  # fmt: skip
def hmset(keyspace: Keyspace, argv: Argv) -> str:
    hset(keyspace, argv)
    return OK


@command(arity=4, flags=WRITE | DENYOOM | FAST, group="hash", keys=(1, 1, 1), access="RW insert",
         size=LITTLE)  # fmt: skip
def hsetnx(keyspace: Keyspace, argv: Argv) -> int:
    hash_ = lookup_any_hash(keyspace, argv[1])
    if hash_ is not None and hash_.get(argv[2], keyspace.now_ms) is not None:
        return 0
    return set_fields(keyspace, argv[1], hash_, argv[2:], b"hset")


_NAMED_FIELDS: Final = reads_fields(lambda argv: argv[2:])


@command(arity=3, flags=READONLY | FAST, group="hash", keys=(1, 1, 1), access="RO access",
         size=_NAMED_FIELDS)  # fmt: skip
def hget(keyspace: Keyspace, argv: Argv) -> bytes | None:
    hash_ = lookup_any_hash(keyspace, argv[1])
    return None if hash_ is None else hash_.get(argv[2], keyspace.now_ms)


@command(arity=-3, flags=READONLY | FAST, group="hash", keys=(1, 1, 1), access="RO access",
         size=_NAMED_FIELDS)  # fmt: skip
def hmget(keyspace: Keyspace, argv: Argv) -> list[bytes | None]:
    hash_ = lookup_any_hash(keyspace, argv[1])
    if hash_ is None:
        return [None] * (len(argv) - 2)
    return [hash_.get(field, keyspace.now_ms) for field in argv[2:]]


@command(arity=-3, flags=WRITE | FAST, group="hash", keys=(1, 1, 1), access="RW delete",
         size=LITTLE)  # fmt: skip
def hdel(keyspace: Keyspace, argv: Argv) -> int:
    fields = argv[2:]
    hash_ = lookup_for_update(keyspace, argv[1], fields)
    if hash_ is None:
        return 0
    removed = 0
    for field in fields:
        if hash_.remove(field):
            removed += 1
    if removed:
        keyspace.shrunk(argv[1], hash_, HASH, b"hdel", fields)
    return removed


@command(arity=2, flags=READONLY | FAST | KEY_ONLY, group="hash", keys=(1, 1, 1), access="RO",
         size=LITTLE)  # fmt: skip
def hlen(keyspace: Keyspace, argv: Argv) -> int:
    hash_ = glance_at(keyspace, argv[1], "hash")
    if isinstance(hash_, Hash) and hash_.deadlines is not None:
        return len(hash_) - hash_.count_expired(keyspace.now_ms)
    return 0 if hash_ is None else len(hash_)


@command(arity=3, flags=READONLY | FAST, group="hash", keys=(1, 1, 1), access="RO", size=LITTLE)
def hstrlen(keyspace: Keyspace, argv: Argv) -> int:
    return len(hget(keyspace, argv) or b"")


@command(arity=3, flags=READONLY | FAST, group="hash", keys=(1, 1, 1), access="RO", size=LITTLE)
def hexists(keyspace: Keyspace, argv: Argv) -> int:
    return int(hget(keyspace, argv) is not None)


@command(arity=2, flags=READONLY, group="hash", keys=(1, 1, 1), access="RO access", tips=UNORDERED,
         size=ALL_ELEMENTS)  # fmt: skip
def hgetall(keyspace: Keyspace, argv: Argv) -> Reply:
    hash_ = lookup_any_hash(keyspace, argv[1])
    if hash_ is None:
        return MapReply([], [])
    if isinstance(hash_, Hash) and (hash_.is_paged() or hash_.deadlines is not None):
        return _reply_of_rows(keyspace, hash_, MapReply)
    return _reply(hash_, MapReply(hash_.all_fields(), hash_.all_values()))


def _field_names(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """The fields of a paged hash are read with their values."""
    size = sizes.loaded(keys[0])
    hash_ = size.value
    if not isinstance(hash_, Hash) or hash_.is_paged():
        return size
    return Size(size.count, sum([len(field) + STRING_BYTES for field in hash_.all_fields()]))


@command(arity=2, flags=READONLY, group="hash", keys=(1, 1, 1), access="RO access", tips=UNORDERED,
         size=SizeRule(_field_names, SCAN_INSTEAD, STEPPED))  # fmt: skip
def hkeys(keyspace: Keyspace, argv: Argv) -> Reply:
    hash_ = lookup_any_hash(keyspace, argv[1])
    if isinstance(hash_, Hash) and (hash_.is_paged() or hash_.deadlines is not None):
        return _reply_of_rows(keyspace, hash_, lambda fields, _: fields)
    return [] if hash_ is None else _reply(hash_, hash_.all_fields())


@command(arity=2, flags=READONLY, group="hash", keys=(1, 1, 1), access="RO access", tips=UNORDERED,
         size=ALL_ELEMENTS)  # fmt: skip
def hvals(keyspace: Keyspace, argv: Argv) -> Reply:
    hash_ = lookup_any_hash(keyspace, argv[1])
    if isinstance(hash_, Hash) and (hash_.is_paged() or hash_.deadlines is not None):
        return _reply_of_rows(keyspace, hash_, lambda _, values: values)
    return [] if hash_ is None else _reply(hash_, hash_.all_values())


@command(arity=4, flags=WRITE | DENYOOM | FAST, group="hash", keys=(1, 1, 1),
         access="RW access update", size=LITTLE)  # fmt: skip
def hincrby(keyspace: Keyspace, argv: Argv) -> int:
    increment = parse_int64(argv[3])
    hash_ = lookup_any_hash(keyspace, argv[1])
    old = None if hash_ is None else hash_.get(argv[2], keyspace.now_ms)
    number = 0 if old is None else int64_or_none(old)
    if number is None:
        raise CommandError(b"ERR hash value is not an integer")
    number += increment
    if not is_int64(number):
        raise WouldOverflow
    set_fields(keyspace, argv[1], hash_, [argv[2], b"%d" % number], b"hincrby", keeps_ttl=True)
    return number


@command(arity=4, flags=WRITE | DENYOOM | FAST, group="hash", keys=(1, 1, 1),
         access="RW access update", size=LITTLE)  # fmt: skip
def hincrbyfloat(keyspace: Keyspace, argv: Argv) -> bytes:
    increment = long_double.parse(argv[3])
    if increment is None:
        raise CommandError(b"ERR value is NaN or Infinity")
    hash_ = lookup_any_hash(keyspace, argv[1])
    old = None if hash_ is None else hash_.get(argv[2], keyspace.now_ms)
    try:
        number = long_double.parse(b"0" if old is None else old)
    except NotAFloat:
        raise CommandError(b"ERR hash value is not a float") from None
    result = long_double.render(long_double.add(number, increment))
    set_fields(keyspace, argv[1], hash_, [argv[2], result], b"hincrbyfloat", keeps_ttl=True)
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


def lookup_any_hash(keyspace: Keyspace, key: bytes) -> Hash | PackedHash | None:
    """Like `lookup_hash`, but a packed hash may stay packed."""
    value = keyspace.lookup_any_form(key)
    if value is None or isinstance(value, (Hash, PackedHash)):
        return value
    raise WrongType


def lookup_for_update(keyspace: Keyspace, key: bytes, fields: list[bytes]) -> Hash | None:
    """Like `lookup_hash`, but first remove those of `fields` that have expired."""
    hash_ = lookup_hash(keyspace, key)
    if hash_ is not None and hash_.deadlines is not None:
        _remove_if_expired(keyspace, key, hash_, fields)
    return hash_


def _remove_if_expired(keyspace: Keyspace, key: bytes, hash_: Hash, fields: list[bytes]) -> None:
    deadlines = hash_.ensure_deadlines()
    expired = [field for field in fields if deadlines.get(field) < keyspace.now_ms]
    if expired:
        keyspace.expire_fields(key, hash_, expired)


def set_fields(
    keyspace: Keyspace,
    key: bytes,
    hash_: Hash | PackedHash | None,
    items: list[bytes],
    event: bytes,
    keeps_ttl: bool = False,
) -> int:
    """Store alternating fields and values in the hash at `key`; return how many fields are new."""
    if isinstance(hash_, PackedHash) and not hash_.accepts(len(items) >> 1, items):
        hash_ = cast(Hash, keyspace.unpack(key, hash_))
    if hash_ is None:
        hash_ = new_packed_hash(items)
        if hash_ is None:
            hash_ = MemoryHash()
            hash_.set_all(items)
        keyspace.set(key, hash_)
        added = len(hash_)
    elif isinstance(hash_, Hash) and hash_.deadlines is not None:
        fields = items[::2]
        _remove_if_expired(keyspace, key, hash_, fields)
        added = hash_.set_all(items)
        if not keeps_ttl:
            for field in fields:
                hash_.deadlines.set(field, NEVER)
    elif len(items) == 2:
        added = 1 if hash_.set(items[0], items[1]) else 0
    else:
        added = hash_.set_all(items)
    keyspace.grown(key, hash_, added, items)
    keyspace.notify(HASH, event, key)
    return added


def _reply(hash_: Hash | PackedHash, reply: Reply) -> Reply:
    return stepped_if_large(reply, hash_.payload_bytes) if isinstance(hash_, Hash) else reply


def _reply_of_rows(keyspace: Keyspace, hash_: Hash, build: Build) -> Reply:
    if hash_.count_expired(keyspace.now_ms):
        reply = live_reply(hash_, keyspace.now_ms, build)
    else:
        reply = having(len(hash_), reply_of(hash_, 0, len(hash_), build))
    return reply if isinstance(reply, SteppedReply) else _reply(hash_, reply)


# Random fields and iteration


@command(arity=-2, flags=READONLY, group="hash", keys=(1, 1, 1), access="RO access", tips=VARIES,
         size=RANDOM_PICKS)  # fmt: skip
def hrandfield(keyspace: Keyspace, argv: Argv) -> Reply:
    key = argv[1]
    if len(argv) == 2:
        hash_ = lookup_hash(keyspace, key)
        if hash_ is None:
            return None
        if hash_.count_expired(keyspace.now_ms):
            return live_picks(keyspace, hash_, None, False)
        return pick_one(keyspace.rng(), hash_)
    count, with_values = parse_picks(keyspace, argv, b"WITHVALUES")
    hash_ = lookup_hash(keyspace, key)
    if hash_ is None or count == 0:
        return []
    check_picks(count)
    if hash_.count_expired(keyspace.now_ms):
        return live_picks(keyspace, hash_, count, with_values)
    return picks_from(keyspace.rng(), count, hash_, with_values)


@command(arity=-3, flags=READONLY, group="hash", keys=(1, 1, 1), access="RO access", tips=VARIES,
         size=SCANNED)  # fmt: skip
def hscan(keyspace: Keyspace, argv: Argv) -> Reply:
    options = scan_options(keyspace, argv)
    hash_ = lookup_hash(keyspace, argv[1])
    if hash_ is None:
        return [b"0", []]
    options.parse(argv, 3, omission=b"NOVALUES")
    if options.omits_values and not accepts_newer_option(keyspace):
        raise BadSyntax
    # A small hash is one page, with deadlines too.
    encoding = hash_encoding(hash_.peak_entries, hash_.peak_item_bytes, keyspace.node.limits)
    if encoding != b"listpack":
        options.resume_in(keyspace, argv[1], len(hash_))
    if options.goes_by_hashes:
        return elements_by_hashes(keyspace, argv[1], hash_, options)
    if hash_.count_expired(keyspace.now_ms):
        start, end, cursor = (
            (0, len(hash_), 0) if encoding == b"listpack" else options.page(len(hash_))
        )
        page = partial(options.page_reply_with_values, cursor, render=bytes)
        return live_reply(hash_, keyspace.now_ms, page, start, end)
    if encoding == b"listpack":
        return options.page_reply_with_values(0, hash_.all_fields(), hash_.all_values(), bytes)
    return options.reply_with_values(hash_, bytes)
