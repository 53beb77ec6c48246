"""The BF commands. Redis sends no keyspace notifications for them, so only the feed has events."""

from collections.abc import Callable
from typing import Final

from respkv.base.errors import CommandError, WrongArity, WrongType
from respkv.data.commands.common.effects import run_logged
from respkv.data.commands.hyperloglog.murmur import murmur64a
from respkv.data.commands.sizes.rules import LITTLE, SizeRule
from respkv.data.commands.table import (
    DENYOOM,
    FAST,
    HOST_DEPENDENT,
    READONLY,
    TABLE,
    WRITE,
    Argv,
    Handler,
    command,
)
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.local import NodeEnvironment
from respkv.data.keyspace.types.filter_defaults import STANDARD_FILTER
from respkv.data.modules.bloom import sizes
from respkv.data.modules.bloom.arguments import TOO_LARGE, Options, integer, options_of
from respkv.data.modules.bloom.bitmap import Bitmap
from respkv.data.modules.bloom.defaults import with_defaults
from respkv.data.modules.bloom.header import NONSCALING, fits, next_shape, unpack_header
from respkv.data.modules.bloom.value import Bloom
from respkv.data.wire.reply import OK, PerProtocol, Reply

_SEED: Final = 0xC6A4A7935BD1E995
_NOT_FOUND: Final = b"ERR not found"
_FULL: Final = b"ERR non scaling filter is full"
_CANNOT_GROW: Final = (
    b"ERR problem inserting into filter: it is full, and cannot have a layer above 512 MiB, or "
    b"more than 1 GiB in all. Add further items to another key"
)
_INFO_FIELDS: Final = (b"CAPACITY", b"SIZE", b"FILTERS", b"ITEMS", b"EXPANSION")
# What BF.INFO adds to the size of the bitmaps, as Redis does for its structures.
_FILTER_BYTES: Final = 32
_LAYER_BYTES: Final = 64


def _reads(name: str, arity: int, size: SizeRule = LITTLE) -> Callable[[Handler], Handler]:
    return command(name="BF." + name, arity=arity, flags=READONLY | FAST, group="bloom",
                   keys=(1, 1, 1), access="RO access", size=size)  # fmt: skip


def _writes(name: str, arity: int, size: SizeRule, flags: int = 0) -> Callable[[Handler], Handler]:
    return command(name="BF." + name, arity=arity, flags=WRITE | DENYOOM | flags, group="bloom",
                   keys=(1, 1, 1), access="RW access update", size=size)  # fmt: skip


def _find(keyspace: Keyspace, key: bytes) -> Bloom | None:
    value = keyspace.lookup(key)
    if value is None or isinstance(value, Bloom):
        return value
    raise WrongType


def _existing(keyspace: Keyspace, key: bytes) -> Bloom:
    bloom = _find(keyspace, key)
    if bloom is None:
        raise CommandError(_NOT_FOUND)
    return bloom


def _run_with_defaults(keyspace: Keyspace, argv: Argv) -> Reply:
    return run_logged(keyspace, with_defaults(argv, keyspace.node.filter_defaults))


@_writes("RESERVE", -4, sizes.INSERTS, FAST | HOST_DEPENDENT)
def reserve(keyspace: Keyspace, argv: Argv) -> Reply:
    if not keyspace.context.applying:
        return _run_with_defaults(keyspace, argv)
    options = options_of(argv, keyspace.context.semantics)
    if _find(keyspace, argv[1]) is not None:
        raise CommandError(b"ERR item exists")
    keyspace.set(argv[1], Bloom(options.header()))
    keyspace.record_change(b"bf.reserve", argv[1])
    return OK


@_writes("ADD", 3, sizes.ADDS, HOST_DEPENDENT)
def add(keyspace: Keyspace, argv: Argv) -> Reply:
    if keyspace.context.applying:
        reply: Reply = _insert(keyspace, argv, Options(keyspace.context.semantics))
    else:
        reply = _run_with_defaults(keyspace, argv)
    first: Reply = reply[0] if isinstance(reply, list) else reply
    if isinstance(first, CommandError):
        raise CommandError(first.text)
    return first


@_writes("MADD", -3, sizes.ADDS, HOST_DEPENDENT)
def madd(keyspace: Keyspace, argv: Argv) -> Reply:
    return insert(keyspace, argv)


@_writes("INSERT", -4, sizes.INSERTS, HOST_DEPENDENT)
def insert(keyspace: Keyspace, argv: Argv) -> Reply:
    if not keyspace.context.applying:
        return _run_with_defaults(keyspace, argv)
    return _insert(keyspace, argv, options_of(argv, keyspace.context.semantics))


def _has_standard_defaults(node: NodeEnvironment, argv: Argv) -> bool:
    return node.filter_defaults == STANDARD_FILTER


for _name in b"BF.RESERVE", b"BF.ADD", b"BF.MADD", b"BF.INSERT":
    TABLE[_name].is_deterministic = _has_standard_defaults


def _insert(keyspace: Keyspace, argv: Argv, options: Options) -> list[Reply]:
    """Return whether each item was new. An error ends the list at an item that does not fit."""
    key = argv[1]
    found = _find(keyspace, key) if options.may_create else _existing(keyspace, key)
    bloom = Bloom(options.header()) if found is None else found
    replies: list[Reply] = []
    has_changed = False
    for item in argv[options.items_at :]:
        position = murmur64a(item, _SEED)
        step = murmur64a(item, position)
        is_new = not bloom.has(position, step)
        if is_new:
            if bloom.layers[-1].count >= bloom.layers[-1].capacity and (error := _grow(bloom)):
                replies.append(CommandError(error))
                break
            bloom.layers[-1].add(position, step)
            has_changed = True
        replies.append(is_new)
    if found is None:
        keyspace.set(key, bloom)
    elif has_changed:
        keyspace.modified(key)
    if has_changed:
        keyspace.record_change(b"bf.add", key)
    return replies


def _grow(bloom: Bloom) -> bytes:
    """Append a layer, or return an error's text."""
    if bloom.flags == NONSCALING:
        return _FULL
    shape = next_shape(bloom.header().shapes, bloom.expansion)
    if shape is None:
        return _CANNOT_GROW
    bloom.grow(shape)
    return b""


def _has(value: object, item: bytes) -> bool:
    """As in Redis, a key of another type has no items."""
    if not isinstance(value, Bloom):
        return False
    position = murmur64a(item, _SEED)
    return value.has(position, murmur64a(item, position))


@_reads("EXISTS", 3)
def exists(keyspace: Keyspace, argv: Argv) -> Reply:
    return _has(keyspace.lookup(argv[1]), argv[2])


@_reads("MEXISTS", -3)
def mexists(keyspace: Keyspace, argv: Argv) -> Reply:
    value = keyspace.lookup(argv[1])
    return [_has(value, item) for item in argv[2:]]


@_reads("CARD", 2)
def card(keyspace: Keyspace, argv: Argv) -> Reply:
    bloom = _find(keyspace, argv[1])
    return 0 if bloom is None else sum([layer.count for layer in bloom.layers])


@_reads("INFO", -2)
def info(keyspace: Keyspace, argv: Argv) -> Reply:
    if len(argv) > 3:
        raise WrongArity(b"bf.info")
    header = _existing(keyspace, argv[1]).header()
    fields: dict[str, Reply] = {
        "Capacity": sum([shape.capacity for shape in header.shapes]),
        "Size": _FILTER_BYTES + sum([_LAYER_BYTES + shape.size for shape in header.shapes]),
        "Number of filters": len(header.shapes),
        "Number of items inserted": sum(header.counts),
        "Expansion rate": None if header.flags == NONSCALING else header.expansion,
    }
    if len(argv) == 2:
        return fields
    if argv[2].upper() not in _INFO_FIELDS:
        raise CommandError(b"Invalid information value")
    name = list(fields)[_INFO_FIELDS.index(argv[2].upper())]
    return PerProtocol(lambda protocol: [fields[name]] if protocol == 2 else {name: fields[name]})


@_reads("DEBUG", 2)
def debug(keyspace: Keyspace, argv: Argv) -> Reply:
    header = _existing(keyspace, argv[1]).header()
    line = b"bytes:%d bits:%d hashes:%d hashwidth:64 capacity:%d size:%d ratio:%g"
    return [b"size:%d" % sum(header.counts)] + [
        line % (at.size, 8 * at.size, at.hashes, at.capacity, count, at.error)
        for at, count in zip(header.shapes, header.counts, strict=True)
    ]


def _located(bloom: Bloom, offset: int) -> tuple[Bitmap | None, int]:
    """Return the bitmap that has a byte of the joined bitmaps, and the offset in it."""
    for layer in bloom.layers:
        if 0 <= offset < layer.bitmap.size:
            return layer.bitmap, offset
        offset -= layer.bitmap.size
    return None, 0


@_reads("SCANDUMP", 3, sizes.RETURNS_CHUNK)
def scandump(keyspace: Keyspace, argv: Argv) -> Reply:
    """The cursor is 1 after the header, and then grows by the size of each chunk."""
    bloom = _existing(keyspace, argv[1])
    cursor = integer(argv[2], b"Second argument must be numeric")
    if cursor == 0:
        return [1, bloom.header().packed()]
    bitmap, offset = _located(bloom, cursor - 1)
    if bitmap is None:
        return [0, b""]
    chunk = bitmap.read(offset, sizes.CHUNK_BYTES)
    return [cursor + len(chunk), chunk]


@_writes("LOADCHUNK", 4, sizes.LOADS)
def loadchunk(keyspace: Keyspace, argv: Argv) -> Reply:
    key, cursor, chunk = argv[1], integer(argv[2], b"ERR Second argument must be numeric"), argv[3]
    if cursor == 1 and _find(keyspace, key) is None:
        header = unpack_header(chunk)
        if header is None:
            raise CommandError(b"ERR received bad data")
        if not fits(header.shapes):
            raise CommandError(TOO_LARGE)
        keyspace.set(key, Bloom(header))
    else:
        bitmap, offset = _located(_existing(keyspace, key), cursor - 1 - len(chunk))
        if bitmap is None:
            raise CommandError(b"ERR invalid offset - no link found")
        if offset + len(chunk) > bitmap.size:
            raise CommandError(b"ERR invalid chunk - Too big for current filter")
        bitmap.write(offset, chunk)
        keyspace.modified(key)
    keyspace.record_change(b"bf.loadchunk", key)
    return OK
