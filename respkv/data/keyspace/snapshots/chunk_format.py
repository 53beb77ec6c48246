"""The keyspace's serialization, used for snapshots, snapshot transfers and the digest.

A chunk is one kind byte and a body, little endian throughout:

    header     H  version u16, log time u64, databases u32, counters u32, counter u64 each
    strings    S  db u32, n u32, key length u32 each, value length u32 each, keys, values
    container  C  db u32, type code u8, key length u32, key, the type's own form
    deadlines  D  db u32, n u32, position u32 each, deadline u64 each
    offset     O  Unix time minus log time, i64; omitted when it is 0
    blocked    W  see `blocked.py`; omitted when no call is blocked
    delivery   Q  see `deliveries.py`; one for each that is not confirmed
    returns    q  the totals of `deliveries.py`; omitted if no element was ever to return
    imports    I  see `positions/imports.py`; omitted if nothing was imported since the last flush
    restore    B  see `positions/restore.py`; omitted if nothing was ever restored
    requests   R  see `positions/requests.py`; omitted if RESPKV.ONCE was never used
    feed       E  see `feed.py`; omitted if the change feed was never on. In a checkpoint,
                  a paged one is e, with a type code and a `paged_head` in place of the dump
    split ID   N  `Feed.split_id`, u128; omitted when it is 0
    functions  F  see `cluster_wide/functions.py`; omitted if no library was ever loaded
    users      U  see `cluster_wide/users.py`; omitted if the ACL was never changed
    settings   G  see `cluster_wide/settings.py`; omitted if no option was ever shared
    indexes    X  see `cluster_wide/indexes.py`; omitted if no index was ever created
    copy       x  no body: the indexes are a copy of those of partition 0
    split      P  see `halves.py`; omitted if the partition took part in no split
    changes    V  see `watch/recent_changes.py`; omitted before semantics 8
    scans      Y  see `scan_generations.py`; omitted before semantics 10, or without counters
    terms      A  see `term_history.py`; omitted before semantics 11
    shared     T  the next string that is referenced more than once; see `strings/packed.py`
    long       L  db u32, key length u32, key, the blocks of a string that was changed in
                  place; see `strings/shared.py`
    part       +  a prefix of the next chunk; a large container comes in many

The last three are written only where needed, so other dumps keep their old form. Chunks of a
database follow the order of its keys; deadlines follow the order of their buckets.
"""

import sys
from collections.abc import Iterable, Iterator
from hashlib import blake2b
from itertools import islice
from struct import Struct, pack, unpack_from
from typing import Final

from respkv.base.errors import InvariantViolation
from respkv.base.steps import Steps, finish
from respkv.data.keyspace.cache.value_records import needs_attachment
from respkv.data.keyspace.database import Database, Databases
from respkv.data.keyspace.paged.forms import loading_large
from respkv.data.keyspace.snapshots.large_dumps import hashed_pieces, shared_pieces
from respkv.data.keyspace.strings.digests import StringHasher
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.long_string import LongString
from respkv.data.keyspace.strings.packed import VERBATIM_PACKER, Packer, unpack_items
from respkv.data.keyspace.strings.shared import SharedStrings, unpack_long
from respkv.data.keyspace.type_table.table import LOADERS, PACKED_FORMS
from respkv.data.keyspace.types.packed import Packed
from respkv.data.keyspace.types.values import Container

VERSION: Final = 1
CHUNK_BYTES: Final = 64 << 10
PAGED_CHUNK_BYTES: Final = 1 << 20  # a longer container is loaded in its paged form
CHUNK_DEADLINES: Final = CHUNK_BYTES // 12
PART_BYTES: Final = 1 << 30  # of one chunk
CHUNK_BYTES_MAX: Final = (1 << 32) - 1  # files with chunks have 32-bit sizes

_HEADER: Final = Struct("<sHQII")
_OFFSET: Final = Struct("<sq")
_COUNTED: Final = Struct("<sII")
_CONTAINER: Final = Struct("<sIBI")
_LONG: Final = Struct("<sII")


class Digest:
    """A hash over the `state_digest_chunks`: equal exactly if the states are equal."""

    def __init__(self) -> None:
        self._hash = blake2b(digest_size=32)

    def add(self, chunk: bytes) -> None:
        """Add the next chunk. A large one may come as `#` and its size, then `=` and each piece."""
        if chunk[:1] in (b"#", b"="):
            self._hash.update(chunk[1:])
        else:
            self._hash.update(b"%d\n" % len(chunk))
            self._hash.update(chunk)

    def value(self) -> bytes:
        """Return the hash of all chunks added so far."""
        return self._hash.digest()


def header(now_ms: int, databases: int, counters: memoryview) -> bytes:
    """Return the first chunk."""
    count = len(counters)
    packed = counters.tobytes() if sys.byteorder == "little" else pack(f"<{count}Q", *counters)
    return _HEADER.pack(b"H", VERSION, now_ms, databases, count) + packed


def read_header(chunk: bytes) -> tuple[int, int, list[int]]:
    """Return log time, the number of databases and the modification counters."""
    if chunk[:1] != b"H":
        raise InvariantViolation("the snapshot does not begin with a header chunk")
    _, version, now_ms, databases, count = _HEADER.unpack_from(chunk)
    if version != VERSION:
        raise InvariantViolation(f"this release cannot read snapshot format {version}")
    return now_ms, databases, list(unpack_from(f"<{count}Q", chunk, _HEADER.size))


def clock_offset(offset_ms: int) -> bytes:
    """Return the chunk for the clock offset."""
    return _OFFSET.pack(b"O", offset_ms)


def read_clock_offset(chunk: bytes) -> int:
    """Return the offset that `clock_offset` wrote."""
    offset_ms: int = _OFFSET.unpack(chunk)[1]
    return offset_ms


def database_chunks(db: int, database: Database, shared: SharedStrings | None) -> Iterator[bytes]:
    """Return the chunks of one database; none when it is empty.

    `shared` is None for semantics 3, whose nodes support neither T nor L chunks.
    """
    if shared is None:
        for chunk in packed_chunks(db, database, VERBATIM_PACKER):
            yield from in_parts(chunk, CHUNK_BYTES_MAX)
        return
    for chunk in packed_chunks(db, database, shared):
        for string in shared.pop_new():
            yield from in_parts(b"T" + string, PART_BYTES)
        yield from in_parts(chunk, PART_BYTES)


def in_parts(chunk: bytes, part_bytes: int) -> Iterator[bytes]:
    """Return a chunk, cut into parts if it is longer than `part_bytes`."""
    if len(chunk) <= part_bytes:
        yield chunk
        return
    last = (len(chunk) - 1) // part_bytes * part_bytes
    if chunk[last : last + 1] == b"+":  # the reader would take the last part for a prefix
        last = len(chunk[:last].rstrip(b"+")) - 1
    for at in range(0, last, part_bytes):
        yield b"+" + chunk[at : min(at + part_bytes, last)]
    yield chunk[last:]


def as_parts(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Return the parts of a chunk that comes in pieces; an empty piece stays empty."""
    rest = b""  # the last part must not begin like a prefix
    for piece in pieces:
        rest += piece
        end = len(rest.rstrip(b"+")) - 1
        yield b"+" + rest[:end] if end else b""
        rest = rest[end:]
    yield rest


def packed_chunks(db: int, database: Database, packer: Packer) -> Iterator[bytes]:
    """Return the chunks of a database. With a `StringHasher`, equal content gives equal chunks."""
    keys: list[bytes] = []
    values: list[bytes | bytearray] = []
    size = 0
    for position in range(database.size()):
        key, value = database.item_at(position)
        if not isinstance(value, Container) and not packer.is_long(value):
            keys.append(key)
            values.append(bytes(value) if isinstance(value, LongString) else value)
            size += len(key) + len(value) + 8
            if size < CHUNK_BYTES:
                continue
        if keys:
            yield _strings(db, keys, values, packer)
            keys, values, size = [], [], 0
        if isinstance(value, Container):
            head = _CONTAINER.pack(b"C", db, value.dump_code(), len(key)) + key
            yield from container_chunks(head, value, packer)
        elif packer.is_long(value):
            yield _LONG.pack(b"L", db, len(key)) + key + packer.pack_long(value)
    if keys:
        yield _strings(db, keys, values, packer)
    ordered = database.deadlines.in_order()
    while positions := list(islice(ordered, CHUNK_DEADLINES)):
        yield _deadlines(db, positions, database)


def container_chunks(head: bytes, value: Container, packer: Packer) -> Iterator[bytes]:
    """Return the chunk `head + value.dump(packer)`, in parts if it is large."""
    is_large = needs_attachment(value, value.memory_bytes())
    if is_large and isinstance(packer, SharedStrings):
        yield from filter(None, as_parts(shared_pieces(head, value, packer)))
    elif is_large and isinstance(packer, StringHasher):
        size, pieces = hashed_pieces(head, value, packer)
        yield b"#%d\n" % size
        for piece in pieces:
            yield b"=" + piece
    else:
        yield head + value.dump(packer)


class Reader:
    """Loads the chunks that follow the header into databases; chunks must come in order."""

    def __init__(self, databases: Databases) -> None:
        self._databases = databases
        self._shared: list[bytes] = []
        self._parts: list[bytes] = []

    def join(self, chunk: bytes) -> bytes:
        """Return a chunk joined with its preceding parts; empty if `chunk` is itself a part."""
        if chunk[:1] == b"+":
            self._parts.append(chunk[1:])
            return b""
        if self._parts:
            self._parts.append(chunk)
            chunk = b"".join(self._parts)
            self._parts = []
        return chunk

    def begins(self, kind: bytes, chunk: bytes, bytes_min: int = 0) -> bool:
        """Return whether this is the first part of a chunk of this kind, or a whole, long one."""
        if self._parts:
            return False
        return chunk[:2] == b"+" + kind or (chunk[:1] == kind and len(chunk) > bytes_min)

    def dump_of(self, chunk: bytes, chunks: Iterator[bytes]) -> DumpReader:
        """Return a reader for what `begins` in a chunk; its further parts are taken from `chunks`."""
        return DumpReader(b"", self._shared, _joined_lazily(chunk, chunks))

    def loading_value(self, code: int, chunk: bytes, dump: DumpReader) -> Steps[Container]:
        """Return the container in the rest of a result of `dump_of`."""
        is_large = chunk[:1] == b"+" or len(chunk) > PAGED_CHUNK_BYTES
        registry = self._databases[0].registry if is_large else None
        value = yield from loading_large(registry, code, dump)
        dump.read_rest()
        return value

    def reading_container(self, chunk: bytes, chunks: Iterator[bytes]) -> Steps[None]:
        """Load the key that `begins` in a chunk, instead of `join` and `read`."""
        dump = self.dump_of(chunk, chunks)
        _, db, type_code, key_size = dump.unpack(_CONTAINER)
        key = dump.read(key_size)
        value = yield from self.loading_value(type_code, chunk, dump)
        self._databases[db].load(key, value)
        yield dump.step(at_least=0)

    def read(self, chunk: bytes) -> None:
        """Load a complete chunk."""
        kind = chunk[:1]
        databases = self._databases
        if kind == b"S":
            _read_strings(chunk, databases, self._shared)
        elif kind == b"C":
            _, db, type_code, key_size = _CONTAINER.unpack_from(chunk)
            start = _CONTAINER.size + key_size
            dumped = chunk[start:]
            form = PACKED_FORMS.get(type_code)
            value: Container | None = None if form is None else form(b"")
            if not (isinstance(value, Packed) and value.load(dumped)):
                value = finish(LOADERS[type_code](DumpReader(dumped, self._shared)))
            databases[db].load(chunk[_CONTAINER.size : start], value)
        elif kind == b"D":
            _, db, count = _COUNTED.unpack_from(chunk)
            positions = unpack_from(f"<{count}I", chunk, _COUNTED.size)
            deadlines = unpack_from(f"<{count}Q", chunk, _COUNTED.size + 4 * count)
            for position, deadline_ms in zip(positions, deadlines, strict=True):
                databases[db].load_deadline(position, deadline_ms)
        elif kind == b"T":
            self._shared.append(chunk[1:])
        elif kind == b"L":
            _, db, key_size = _LONG.unpack_from(chunk)
            start = _LONG.size + key_size
            long = unpack_long(DumpReader(chunk[start:], self._shared))
            databases[db].load(chunk[_LONG.size : start], long)
        else:
            raise InvariantViolation(f"the snapshot has a chunk of unknown kind {kind!r}")


def _joined_lazily(chunk: bytes, chunks: Iterator[bytes]) -> Iterator[bytes]:
    while chunk[:1] == b"+":
        yield chunk[1:]
        chunk = next(chunks, b"")
    yield chunk


def _strings(db: int, keys: list[bytes], values: list[bytes | bytearray], packer: Packer) -> bytes:
    return _COUNTED.pack(b"S", db, len(keys)) + packer.pack([*keys, *values])


def _read_strings(chunk: bytes, databases: Databases, shared: list[bytes]) -> None:
    _, db, count = _COUNTED.unpack_from(chunk)
    parts = unpack_items(chunk, _COUNTED.size, 2 * count, shared)
    for at in range(count):
        databases[db].load(parts[at], parts[count + at])


def _deadlines(db: int, positions: list[int], database: Database) -> bytes:
    count = len(positions)
    deadlines = [database.deadlines.at(position) for position in positions]
    return _COUNTED.pack(b"D", db, count) + pack(f"<{count}I{count}Q", *positions, *deadlines)
