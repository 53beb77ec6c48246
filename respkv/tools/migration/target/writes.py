"""Puts the keys of a snapshot and the commands of a stream into batches."""

from collections.abc import Iterable
from typing import Final

from respkv.base.errors import CommandError
from respkv.data.keyspace.rdb.lzf import EXPANSION_MAX
from respkv.data.keyspace.type_table.base import PIECE_BYTES
from respkv.data.modules.json.decorators import JSON_WRITES
from respkv.data.modules.json.value import Document
from respkv.data.wire.run import Argv
from respkv.tools.admin.formatting import shown
from respkv.tools.migration.errors import MigrationError
from respkv.tools.migration.files.rdb import KeyRecord
from respkv.tools.migration.target.batches import ROUND_BYTES, Batches
from respkv.tools.migration.target.deployment import COMMAND
from respkv.tools.migration.target.indexes import CREATE, DROP
from respkv.tools.migration.target.json_writes import JsonWrites
from respkv.tools.migration.target.translation import (
    GEO_STORES,
    Translator,
    Write,
    portable_payload,
)
from respkv.tools.remote.client import ErrorReply, pack_command
from respkv.tools.remote.errors import FLUSHALL_ADVICE
from respkv.tools.remote.indexes import Definitions, drop_index, put_index
from respkv.tools.remote.large_values import temporary_key, writing_commands

SMALL_BYTES: Final = PIECE_BYTES // EXPANSION_MAX  # encoded; such a value fits into one command
TRANSACTION_BYTES_MAX: Final = 16 << 20  # a longer transaction is divided among several batches
_OUTSIDE_BATCHES: Final = GEO_STORES | {b"FUNCTION", b"FLUSHDB", CREATE, DROP}
_STORE_OPTIONS: Final = (b"STORE", b"STOREDIST")


def write_keys(
    batches: Batches, records: Iterable[KeyRecord], expired_ms: int = 0, replaces: bool = False
) -> None:
    """Write keys, except those with a deadline up to `expired_ms`, and wait for the commit.

    `replaces`: the target may have some of the keys already.
    """
    add, source_db, db, key = batches.add, -1, None, None
    try:
        for number, key, value, deadline_ms, size in records:
            if number != source_db:
                source_db, db = number, batches.deployment.database_for(number, batches.request)
            if db is None or 0 < deadline_ms <= expired_ms:
                continue
            if value[0] == "string" and len(value[1]) <= PIECE_BYTES:
                if deadline_ms:
                    add(db, key, pack_command((b"SET", key, value[1], b"PXAT", deadline_ms)))
                else:
                    add(db, key, pack_command((b"SET", key, value[1])))
                if batches.size >= ROUND_BYTES:
                    batches.send()
                continue
            if replaces:
                add(db, key, pack_command((b"DEL", key)))
            is_small = size <= SMALL_BYTES
            for command in writing_commands(key, value, deadline_ms, is_small, portable_payload):
                add(db, key, pack_command(command))
                if batches.size >= ROUND_BYTES:
                    batches.send()
        batches.flush()
    except ErrorReply as refusal:
        if key is not None:
            refusal.add_note(f"The last key read was {shown(key)}.")
        raise


def write_libraries(batches: Batches, codes: list[bytes]) -> None:
    """Load function libraries; no batch may be in flight."""
    for code in codes:
        _run_function(batches, [b"FUNCTION", b"LOAD", b"REPLACE", code])


def write_indexes(batches: Batches, indexes: Definitions) -> None:
    """Create or replace search indexes; no batch may be in flight."""
    for name, arguments in indexes.items():
        _change_index(batches, [CREATE, name, *arguments])


def write_command(batches: Batches, translator: Translator, writes: list[Write], end: int) -> None:
    """Queue the writes of the command that ends at the offset `end`, or at NO_OFFSET in a file."""
    name = writes[0][2][0] if writes else b""
    is_outside = name in _OUTSIDE_BATCHES or (
        name in JSON_WRITES and any([translator.json.needs_document(each[2]) for each in writes])
    )
    if is_outside:
        batches.flush()  # so that a restart repeats no earlier command, and at most this one
    batches.offset, batches.stream_db = end, translator.db
    for db, key, argv in writes:
        if not is_outside:
            batches.add(db, key, pack_command(tuple(argv)))
        elif argv[0] == b"FUNCTION":
            _run_function(batches, argv)
        elif argv[0] in (CREATE, DROP):
            _change_index(batches, argv)
        elif argv[0] == b"FLUSHDB":
            batches.clear(db)
        elif batches.is_due(key) and name in JSON_WRITES:
            _resolve_path(batches, translator.json, db, argv)
        elif batches.is_due(key):
            _store_geo_search(batches, db, key, argv)
    if batches.size >= (TRANSACTION_BYTES_MAX if translator.is_in_transaction else ROUND_BYTES):
        batches.send()


def _change_index(batches: Batches, argv: Argv) -> None:
    batches.check_open()  # no position fences this command
    try:
        if argv[0] == CREATE:
            put_index(batches.deployment.define, argv[1], argv[2:])
        else:
            drop_index(batches.deployment.define, *argv[1:])
    except ErrorReply as refusal:
        refusal.add_note(f"The command was {argv[0].decode()} {shown(argv[1])}.")
        raise


def _run_function(batches: Batches, argv: Argv) -> None:
    batches.check_open()  # no position fences this command
    try:
        batches.deployment.define(*argv)
    except ErrorReply as refusal:
        if str(refusal).startswith(("OOM", "NOPERM")):
            raise
        if str(refusal) != "ERR Library not found":  # of a repeated DELETE
            library = shown(argv[-1].partition(b"\n")[0])
            raise MigrationError(
                f"the target refuses the function library {library} ({refusal}): change or delete "
                "it at the source"
            ) from None


def _resolve_path(batches: Batches, json: JsonWrites, db: int, argv: Argv) -> None:
    """Queue a JSON write with its query replaced by the matches, as a leader would log it."""
    router, key = batches.deployment.router, argv[1]

    def find(name: bytes) -> Document | None:
        text = router.call(COMMAND, b"DOCUMENT", name, key=name)
        return None if text is None else Document(text)

    router.select(db)
    try:
        if call := json.resolved(argv, find) if json.needs_document(argv) else argv:
            batches.add(db, key, pack_command(tuple(call)))
    except CommandError as error:
        raise MigrationError(
            f"respkv refuses the path of the source's {argv[0].decode()} {shown(key)} "
            f"({error.text.decode(errors='replace')}): empty the target with {FLUSHALL_ADVICE}, "
            "and import an RDB file or with --scan"
        ) from None
    router.select(0)


def _store_geo_search(batches: Batches, db: int, key: bytes, argv: Argv) -> None:
    """Let the leader search into a temporary key, which the batch then renames.

    A batch cannot hold the search itself, whose result depends on the machine.
    """
    at = 1
    if argv[0] != b"GEOSEARCHSTORE":
        stores = [at for at in range(5, len(argv) - 1) if argv[at].upper() in _STORE_OPTIONS]
        if not stores:
            return
        at = stores[-1] + 1
    destination, router = argv[at], batches.deployment.router
    argv[at] = temporary_key(key, 0)
    router.select(db)
    count = router.call(*argv, key=key)
    router.select(0)
    command = (b"RENAME", argv[at], destination) if count else (b"DEL", destination)
    batches.add(db, key, pack_command(command))
