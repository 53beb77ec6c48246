"""Wakes blocked XREADGROUP CLAIM calls when a pending entry has been idle for long enough.

No command marks that moment, and only a log entry may serve a blocked call. The leader therefore
asks `claimable_keys` once a tick, and logs RESPKV.WAKE for each result.
"""

from respkv.base.semantics import NEWER_COMMANDS_SEMANTICS
from respkv.data.commands.streams.lookup import peek_readable
from respkv.data.commands.streams.reads import blocked_claim
from respkv.data.commands.table import INTERNAL, WRITE, Argv, command
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.streams.stream import Stream


def claimable_keys(keyspace: Keyspace, now_ms: int) -> list[tuple[int, bytes]]:
    """Return each (database, key) on which a blocked call could claim an entry at this log time."""
    waits = dict.fromkeys(  # the consumers of a group usually wait for the same thing
        (call.db, key, *blocked_claim(call.argv))
        for call in keyspace.blocked.claiming.values()
        for key in call.keys
    )
    found: dict[tuple[int, bytes], None] = {}
    for db, key, name, min_idle_ms in waits:
        stream = peek_readable(keyspace, db, key)
        if (
            isinstance(stream, Stream)
            and name in stream.groups
            and stream.idle_entries(stream.groups[name], now_ms - min_idle_ms, 1)
        ):
            found[db, key] = None
    return list(found)


@command(name="RESPKV.WAKE", arity=3, flags=WRITE | INTERNAL, group="internal",
         since=NEWER_COMMANDS_SEMANTICS)  # fmt: skip
def wake(keyspace: Keyspace, argv: Argv) -> None:
    """Try to serve the calls that are blocked on key argv[2] of database argv[1]."""
    keyspace.blocked.mark_ready(int(argv[1]), argv[2])
