"""Refuses the writes of clients under `respkv import --refuse-writes`.

Replicas check each logged command, so the leader must check each effect before it logs it.
"""

from typing import Final

from respkv.commands.table import SCRIPT, WRITE, Argv, keys_of, resolve
from respkv.errors import CommandError
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.positions.imports import REFUSE
from respkv.keyspace.positions.restore import TEMPORARY_PREFIX

_READ_ONLY: Final = (
    b"READONLY You can't write during an import. Write to its source until respkv import --finish."
)
# FLUSHALL cancels an import, and the tool sends FUNCTION and FT.* outside its batches.
_NEVER_REFUSED: Final = (b"RESPKV.", b"FLUSHALL", b"FUNCTION", b"FT.")


def write_refusal(keyspace: Keyspace, argv: Argv) -> CommandError | None:
    """Return the error for a client's call if it is a write that the open import refuses."""
    if (
        keyspace.imports.write_policy != REFUSE
        or not argv
        or argv[0].upper().startswith(_NEVER_REFUSED)
    ):
        return None
    try:
        found = resolve(argv)
        if found.flags & (WRITE | SCRIPT) != WRITE:  # each call of a script is checked
            return None
        keys = keys_of(found, argv)
    except CommandError:
        return None  # its handler fails too
    # The tool stores geo searches under a temporary key, and the feed's groups are not data.
    if any([key.startswith(TEMPORARY_PREFIX) or keyspace.is_feed(key) for key in keys]):
        return None
    return CommandError(_READ_ONLY)
