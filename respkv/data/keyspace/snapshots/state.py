"""Dumps, loads and hashes the whole replicated state of a keyspace."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from functools import partial
from itertools import chain
from typing import Final, NamedTuple

from respkv.base.errors import InvariantViolation
from respkv.base.semantics import SCAN_SEMANTICS, SHARED_STRINGS_SEMANTICS
from respkv.base.steps import Steps, finish
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.cache.pinned import paged_head
from respkv.data.keyspace.cluster_wide.versioned import VersionedState
from respkv.data.keyspace.feed import Feed
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.paged.forms import open_paged
from respkv.data.keyspace.snapshots import chunk_format
from respkv.data.keyspace.strings.digests import StringHasher
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.packed import Packer
from respkv.data.keyspace.strings.shared import SharedStrings
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.keyspace.types.values import Container


def state_digest(keyspace: Keyspace) -> bytes:
    """Return a hash that is equal exactly if the states are equal (encodings aside)."""
    digest = chunk_format.Digest()
    for chunk in state_digest_chunks(keyspace):
        digest.add(chunk)
    return digest.value()


def state_digest_chunks(keyspace: Keyspace) -> Iterator[bytes]:
    """Return the chunks that the digest covers; nothing may change the keyspace meanwhile."""
    hashes = StringHasher()
    yield _header(keyspace)
    for section in SECTIONS:
        if section.dump is _dump_feed:
            yield from feed_chunks(keyspace.feed, hashes)
        elif section.dump is not _dump_terms:  # an election changes no data
            yield from section.dump(keyspace)
    for db, database in keyspace.databases.items():
        yield from chunk_format.packed_chunks(db, database, hashes)


def dump_state(keyspace: Keyspace) -> Iterator[bytes]:
    """Return the state as chunks, each about 64 KiB, one value, or a part of a large container.

    Every node that knows the semantics of the last entry can load them.
    Nothing may change the keyspace while the iterator is in use.
    """
    yield from first_chunks(keyspace)
    shared = SharedStrings() if keyspace.context.semantics >= SHARED_STRINGS_SEMANTICS else None
    for db, database in keyspace.databases.items():
        yield from chunk_format.database_chunks(db, database, shared)


def first_chunks(keyspace: Keyspace) -> Iterator[bytes]:
    """Return the header, and the chunks of the state outside the databases."""
    yield _header(keyspace)
    for section in SECTIONS:
        yield from section.dump(keyspace)


def inherited_chunks(keyspace: Keyspace) -> Iterator[bytes]:
    """Return those of the `first_chunks` that the child of a split loads; see `finish_split`."""
    yield _header(keyspace)
    for section in SECTIONS:
        if section.is_inherited:
            yield from section.dump(keyspace)


def freeze_first_chunks(keyspace: Keyspace, thaw: ExitStack) -> Iterator[bytes]:
    """Like `first_chunks`, while the state changes until `thaw` is closed. Empty chunks are steps."""
    sections = [
        section.freeze(keyspace, thaw) if section.freeze else list(section.dump(keyspace))
        for section in SECTIONS
    ]
    return chain([_header(keyspace)], *sections)


def _header(keyspace: Keyspace) -> bytes:
    return chunk_format.header(
        keyspace.now_ms, len(keyspace.databases), memoryview(keyspace.counters)
    )


def load_state(chunks: Iterable[bytes], backing: Backing | None = None) -> Keyspace:
    """Rebuild a keyspace from exactly the chunks that `dump_state` returned.

    Raises:
        InvariantViolation: the chunks are not a snapshot, or their format is unknown.
    """
    return finish(load_state_incrementally(chunks, backing))


def load_state_incrementally(
    chunks: Iterable[bytes], backing: Backing | None = None
) -> Steps[Keyspace]:
    """Like `load_state`, but incrementally: at most one chunk per step."""
    unread = iter(chunks)
    header = next(unread, None)
    if header is None:
        raise InvariantViolation("the snapshot is empty")
    now_ms, databases, counters = chunk_format.read_header(header)
    keyspace = Keyspace(databases, backing)
    keyspace.now_ms = keyspace.context.leader_ms = now_ms
    keyspace.load_counters(counters)
    reader = chunk_format.Reader(keyspace.databases)
    yield len(header)
    for chunk in unread:
        if reader.begins(b"C", chunk, chunk_format.CHUNK_BYTES):
            yield from reader.reading_container(chunk, unread)
            continue
        if reader.begins(b"E", chunk):
            dump = reader.dump_of(chunk, unread)
            _load_feed_head(keyspace, dump)
            _use_feed(keyspace, (yield from reader.loading_value(Stream.type_code, chunk, dump)))
        elif joined := reader.join(chunk):
            if section := _SECTION_OF_TAG.get(joined[:1]):
                section.load(keyspace, joined)
            else:
                reader.read(joined)
        yield len(chunk)
    return keyspace


# --- the state outside the databases -------------------------------------------------------------


class Section(NamedTuple):
    """One piece of replicated state outside the databases.

    `dump` returns chunks that begin with `tag`, and `load` gets each of them, with its parts joined.
    State that was never used has no chunk, so that older releases can load the snapshot and compute
    the same digest. State that can be large has `freeze`; see `freeze_first_chunks`.
    """

    tag: bytes
    dump: Callable[[Keyspace], Iterable[bytes]]
    load: Callable[[Keyspace, bytes], None]
    freeze: Callable[[Keyspace, ExitStack], Iterable[bytes]] | None = None
    is_inherited: bool = True


def _dump_clock_offset(keyspace: Keyspace) -> Iterator[bytes]:
    if keyspace.clock_offset_ms:
        yield chunk_format.clock_offset(keyspace.clock_offset_ms)


def _load_clock_offset(keyspace: Keyspace, chunk: bytes) -> None:
    keyspace.clock_offset_ms = chunk_format.read_clock_offset(chunk)


def _dump_blocked(keyspace: Keyspace) -> Iterator[bytes]:
    if keyspace.blocked.by_id:
        yield keyspace.blocked.dump()


def _dump_deliveries(keyspace: Keyspace) -> Iterator[bytes]:
    in_parts = partial(chunk_format.in_parts, part_bytes=chunk_format.PART_BYTES)
    return chain.from_iterable(map(in_parts, keyspace.deliveries.dump()))


def _load_deliveries(keyspace: Keyspace, chunk: bytes) -> None:
    keyspace.deliveries.load(chunk, keyspace.backing)


def _dump_returns(keyspace: Keyspace) -> Iterator[bytes]:
    if keyspace.deliveries.returned or keyspace.deliveries.dropped:
        yield keyspace.deliveries.dump_totals()


def _dump_imports(keyspace: Keyspace) -> Iterator[bytes]:
    if keyspace.imports.is_used():
        yield keyspace.imports.dump()


def _load_imports(keyspace: Keyspace, chunk: bytes) -> None:
    keyspace.imports.load(chunk)
    keyspace.watches_writes = bool(keyspace.imports.write_policy)


def _dump_restore(keyspace: Keyspace) -> Iterator[bytes]:
    if keyspace.restore.run:
        yield keyspace.restore.dump()


def _dump_split(keyspace: Keyspace) -> Iterator[bytes]:
    if keyspace.split.partitions:
        yield keyspace.split.dump()


def _dump_scans(keyspace: Keyspace) -> Iterable[bytes]:
    return keyspace.scans.dump() if keyspace.context.semantics >= SCAN_SEMANTICS else ()


def _dump_terms(keyspace: Keyspace) -> Iterator[bytes]:
    return keyspace.terms.dump()


def _dump_requests(keyspace: Keyspace) -> Iterator[bytes]:
    return keyspace.requests.dump()


def _load_requests(keyspace: Keyspace, chunk: bytes) -> None:
    keyspace.requests.load(chunk)


def _freeze_requests(keyspace: Keyspace, thaw: ExitStack) -> Iterable[bytes]:
    return keyspace.requests.freeze(thaw)


def feed_chunks(feed: Feed, packer: Packer) -> Iterable[bytes]:
    """Return the chunk of the change feed, if it has one; see `container_chunks`."""
    if not feed.name:
        return ()
    return chunk_format.container_chunks(b"E" + feed.dump_head(), feed.stream, packer)


def _dump_feed(keyspace: Keyspace) -> Iterable[bytes]:
    return feed_chunks(keyspace.feed, SharedStrings())


def _freeze_feed(keyspace: Keyspace, thaw: ExitStack) -> Iterable[bytes]:
    head, stream = keyspace.feed.dump_head(), keyspace.feed.stream
    if not stream.is_paged():
        return list(_dump_feed(keyspace))
    return [b"e%b%c%b" % (head, stream.type_code, paged_head(stream))]


def _open_feed(keyspace: Keyspace, chunk: bytes) -> None:
    dump = DumpReader(chunk)
    _load_feed_head(keyspace, dump)
    _use_feed(keyspace, open_paged(keyspace.backing.subtables, dump.read_rest()))


def _load_feed_head(keyspace: Keyspace, dump: DumpReader) -> None:
    dump.read(1)
    keyspace.feed.load_head(dump)


def _use_feed(keyspace: Keyspace, stream: Container) -> None:
    assert isinstance(stream, Stream)
    keyspace.feed.use(stream)
    keyspace.has_feed = keyspace.feed.keep > 0
    for call in keyspace.blocked.by_id.values():  # their chunk comes first
        keyspace.feed.note_blocked(call.db, call.keys)


def _dump_split_id(keyspace: Keyspace) -> Iterator[bytes]:
    if keyspace.feed.split_id:
        yield b"N" + keyspace.feed.split_id.to_bytes(16, "little")


def _load_split_id(keyspace: Keyspace, chunk: bytes) -> None:
    keyspace.feed.split_id = int.from_bytes(chunk[1:], "little")


def _dump_index_copy(keyspace: Keyspace) -> Iterator[bytes]:
    if keyspace.indexes.is_copy:
        yield b"x"


def _load_index_copy(keyspace: Keyspace, chunk: bytes) -> None:
    keyspace.indexes.is_copy = True


def _versioned(tag: bytes, state_of: Callable[[Keyspace], VersionedState]) -> Section:
    def dump(keyspace: Keyspace) -> Iterator[bytes]:
        state = state_of(keyspace)
        if state.version:
            yield from chunk_format.in_parts(state.dump(), chunk_format.PART_BYTES)

    return Section(tag, dump, lambda keyspace, chunk: state_of(keyspace).load(chunk))


# In the order of their chunks, on which the digest depends. `chunk_format.py` lists all tags.
SECTIONS: Final = (
    Section(b"O", _dump_clock_offset, _load_clock_offset),
    Section(
        b"W",
        _dump_blocked,
        lambda keyspace, chunk: keyspace.blocked.load(chunk),
        is_inherited=False,
    ),
    Section(
        b"Q", _dump_deliveries, _load_deliveries, lambda keyspace, _: _dump_deliveries(keyspace)
    ),
    Section(b"q", _dump_returns, lambda keyspace, chunk: keyspace.deliveries.load_totals(chunk)),
    Section(b"I", _dump_imports, _load_imports),
    Section(b"B", _dump_restore, lambda keyspace, chunk: keyspace.restore.load(chunk)),
    Section(b"R", _dump_requests, _load_requests, _freeze_requests, is_inherited=False),
    Section(b"e", _dump_feed, _open_feed, _freeze_feed, is_inherited=False),
    Section(b"N", _dump_split_id, _load_split_id, is_inherited=False),
    _versioned(b"F", lambda keyspace: keyspace.libraries),
    _versioned(b"U", lambda keyspace: keyspace.users),
    _versioned(b"G", lambda keyspace: keyspace.settings),
    _versioned(b"X", lambda keyspace: keyspace.indexes),
    Section(b"x", _dump_index_copy, _load_index_copy),
    Section(b"P", _dump_split, lambda keyspace, chunk: keyspace.split.load(chunk)),
    Section(
        b"V",
        lambda keyspace: keyspace.recent_changes.dump(),
        lambda keyspace, chunk: keyspace.recent_changes.load(chunk),
    ),
    Section(b"Y", _dump_scans, lambda keyspace, chunk: keyspace.scans.load(chunk)),
    Section(
        b"A",
        _dump_terms,
        lambda keyspace, chunk: keyspace.terms.load(chunk),
        is_inherited=False,
    ),
)
_SECTION_OF_TAG: Final = {section.tag: section for section in SECTIONS}
