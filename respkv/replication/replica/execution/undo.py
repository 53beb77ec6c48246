"""Undoes a script that has reached a limit, by rebuilding the keyspace without its writes.

1. `drop_results` drops the data and what the batch has produced. The state becomes UNDOING.
2. `rebuilding` adds the whole log, which ends before that batch, to the saved state.
3. The batch runs again with an error in place of the call, and calls with similar traits wait.

The replica counts as running the script meanwhile: it keeps its leadership, its applied index and
the replies of the wave's earlier batches, and clients only wait.
"""

import logging
from collections.abc import Iterator
from typing import Final
from zlib import crc32

from respkv.base.clock import TimeSlice
from respkv.base.entry import Entry
from respkv.base.errors import ScriptUndone
from respkv.base.script_sha import sha_of
from respkv.base.steps import Steps
from respkv.data.commands.table import Argv
from respkv.data.keyspace.keyspace import Keyspace
from respkv.replication.replica.execution.replay import EntryReplay
from respkv.replication.replica.execution.speculation import Speculation
from respkv.replication.replica.execution.transaction import Transaction
from respkv.replication.replica.protocol.forward import Undo
from respkv.replication.replica.runtime import Runtime

logger = logging.getLogger("respkv")

# An undo also has the search indexes built anew, which counts toward its cost.
INDEXED_BYTES_PER_MS: Final = 5_000
INDEXING_MS_MAX: Final = 12_000
FREED_PER_STEP: Final = 1_000
SLICE_MS: Final = 5
LOGGED_KEYS_MAX: Final = 4
TRAIT_WORDS_MAX: Final = 64
TRAIT_WORD_BYTES_MAX: Final = 1024
_ADVICE: Final = (
    b". The script was undone, so nothing was changed. Move its data in portions, with plain "
    b"commands or another script; see docs/troubleshooting.md#a-script-was-undone"
)


def drop_results(speculation: Speculation, keyspace: Keyspace, undone: ScriptUndone) -> Undo:
    """Log that a call of EVAL or FCALL has reached a limit, and drop its batch's results and data."""
    argv, error_line = undone.argv, undone.cause.removesuffix(b".") + _ADVICE
    keys = argv[3 : 3 + min(int(argv[2]), LOGGED_KEYS_MAX)]
    logger.warning(
        "script %s with the keys %s in database %d has reached a limit: %s",
        _name_of(argv).decode(errors="replace"),
        [key[:64].decode(errors="replace") for key in keys],
        undone.db,
        error_line.decode(),
        extra={"fields": {"event": "script_undone"}},
    )
    for outcome in speculation.outcomes:
        if isinstance(outcome.item.handler, Transaction):
            outcome.item.handler.forget_run()
    cost_ms = min(keyspace.local.index_memory.used_bytes // INDEXED_BYTES_PER_MS, INDEXING_MS_MAX)
    if keyspace.local.changed:
        keyspace.local.changed = []
    keyspace.drop_data()
    return Undo(cost_ms, traits_of(argv), speculation.pop_running_call(), error_line)


def replaying(keyspace: Keyspace, entries: Iterator[Entry], runtime: Runtime) -> Steps[None]:
    """Apply all entries after a saved state, committed or not.

    Raises:
        LogDamaged, OSError: a file cannot be read.
    """
    time_slice = TimeSlice(runtime, SLICE_MS)
    for entry in entries:
        replay = EntryReplay(keyspace, entry, None, None, time_slice)
        is_finished = False
        while not is_finished:
            time_slice.begin()
            is_finished = replay.run()
            child, keyspace.split_off = keyspace.split_off, None
            if child is not None:  # the first run of this entry has started it
                child.drop_data()
                yield from freeing_dropped(child)
            yield from freeing_dropped(keyspace)
            yield 0


def freeing_dropped(keyspace: Keyspace) -> Steps[None]:
    """Free the memory that `Keyspace.drop_data` has queued."""
    while keyspace.free_some(FREED_PER_STEP):
        yield 0


def traits_of(argv: Argv) -> list[int]:
    """Return the numbers by which calls of scripts are compared.

    The first stands for the script. The others stand for each word in its position, for the digits
    of a number, and for each doubling of the words' size above 1 KiB.
    """
    words = argv[2:TRAIT_WORDS_MAX]
    size = sum([len(word) for word in argv[3:]])
    return [
        crc32(_name_of(argv)),
        *[crc32(b"%d=%b" % (at, word[:TRAIT_WORD_BYTES_MAX])) for at, word in enumerate(words)],
        *[crc32(b"%d#%d" % (at, len(word))) for at, word in enumerate(words) if word.isdigit()],
        *range(10, size.bit_length()),
    ]


def _name_of(argv: Argv) -> bytes:
    has_source = argv[0].upper() in (b"EVAL", b"EVAL_RO")
    return sha_of(argv[1]) if has_source else argv[1].lower()
