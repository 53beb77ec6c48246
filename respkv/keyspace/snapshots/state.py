"""Dumps, loads and hashes the whole replicated state of a keyspace."""

from collections.abc import Iterable, Iterator
from typing import Final

from respkv.errors import InvariantViolation
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.snapshots import chunk_format
from respkv.keyspace.strings.digests import StringHasher
from respkv.keyspace.strings.shared import SharedStrings
from respkv.steps import Steps, finish

SHARED_STRINGS_SEMANTICS: Final = 4  # from this version on, snapshots may have T and L chunks


def state_digest(keyspace: Keyspace) -> bytes:
    """Return a hash that is equal exactly if the states are equal (encodings aside)."""
    digest = chunk_format.Digest()
    for chunk in state_digest_chunks(keyspace):
        digest.add(chunk)
    return digest.value()


def state_digest_chunks(keyspace: Keyspace) -> Iterator[bytes]:
    """Return the chunks that the digest covers; nothing may change the keyspace meanwhile."""
    yield from _first_chunks(keyspace)
    hashes = StringHasher()
    for db, database in enumerate(keyspace.databases):
        yield from chunk_format.digest_chunks(db, database, hashes)


def dump_state(keyspace: Keyspace) -> Iterator[bytes]:
    """Return the state as chunks, each about 64 KiB or one large value.

    Every node that knows the semantics of the last entry can load them.
    Nothing may change the keyspace while the iterator is in use.
    """
    yield from _first_chunks(keyspace)
    shared = SharedStrings() if keyspace.semantics >= SHARED_STRINGS_SEMANTICS else None
    for db, database in enumerate(keyspace.databases):
        yield from chunk_format.database_chunks(db, database, shared)


def _first_chunks(keyspace: Keyspace) -> Iterator[bytes]:
    yield chunk_format.header(keyspace.now_ms, len(keyspace.databases), keyspace.counters)
    if keyspace.clock_offset_ms:
        yield chunk_format.clock_offset(keyspace.clock_offset_ms)
    if keyspace.blocked.by_id:
        yield keyspace.blocked.dump()
    if keyspace.imports.is_used():
        yield keyspace.imports.dump()
    if keyspace.restore.run:
        yield keyspace.restore.dump()
    yield from keyspace.requests.dump()
    if keyspace.feed.name:
        yield from chunk_format.in_parts(keyspace.feed.dump(), chunk_format.PART_BYTES)
    for state in (keyspace.libraries, keyspace.users, keyspace.settings):
        if state.version:
            yield from chunk_format.in_parts(state.dump(), chunk_format.PART_BYTES)


def load_state(chunks: Iterable[bytes]) -> Keyspace:
    """Rebuild a keyspace from exactly the chunks that `dump_state` returned.

    Raises:
        InvariantViolation: the chunks are not a snapshot, or their format is unknown.
    """
    return finish(load_state_incrementally(chunks))


def load_state_incrementally(chunks: Iterable[bytes]) -> Steps[Keyspace]:
    """Like `load_state`, but incrementally: one chunk per step."""
    keyspace: Keyspace | None = None
    reader = chunk_format.Reader([])
    for chunk in chunks:
        if keyspace is None:
            now_ms, databases, counters = chunk_format.read_header(chunk)
            keyspace = Keyspace(databases)
            keyspace.now_ms = keyspace.leader_ms = now_ms
            keyspace.counters = counters
            reader = chunk_format.Reader(keyspace.databases)
        elif joined := reader.join(chunk):
            if joined[:1] == b"W":
                keyspace.blocked.load(joined)
            elif joined[:1] == b"I":
                keyspace.imports.load(joined)
                keyspace.watches_writes = bool(keyspace.imports.write_policy)
            elif joined[:1] == b"B":
                keyspace.restore.load(joined)
            elif joined[:1] == b"R":
                keyspace.requests.load(joined)
            elif joined[:1] == b"E":
                _load_feed(keyspace, joined)
            elif joined[:1] == b"O":
                keyspace.clock_offset_ms = chunk_format.read_clock_offset(joined)
            elif joined[:1] == b"F":
                keyspace.libraries.load(joined)
            elif joined[:1] == b"U":
                keyspace.users.load(joined)
            elif joined[:1] == b"G":
                keyspace.settings.load(joined)
            else:
                reader.read(joined)
        yield len(chunk)
    if keyspace is None:
        raise InvariantViolation("the snapshot is empty")
    return keyspace


def _load_feed(keyspace: Keyspace, chunk: bytes) -> None:
    keyspace.feed.load(chunk)
    keyspace.has_feed = keyspace.feed.keep > 0
    for call in keyspace.blocked.by_id.values():  # their chunk comes first
        keyspace.feed.note_blocked(call.db, call.keys)
