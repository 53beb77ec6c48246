"""Refuses the writes of clients while `respkv import` is unfinished.

Replicas check each logged command, so the leader must check each effect before it logs it.
"""

from typing import Final

from respkv.base.errors import CommandError
from respkv.base.semantics import READ_ONLY_IMPORT_SEMANTICS
from respkv.data.commands.table import SCRIPT, WRITE, Argv, keys_of, resolve
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.positions.imports import REFUSE
from respkv.data.keyspace.positions.restore import TEMPORARY_PREFIX

IMPORTING: Final = (
    b"READONLY You can't write during an import. Write to its source until the import has "
    b"finished, or end it with respkv import --abort."
)
_OLD_TEXT: Final = (  # RESPKV.ONCE may have stored it
    b"READONLY You can't write during an import. Write to its source until respkv import --finish."
)
# FLUSHALL cancels an import. The tool sends FUNCTION and FT.* outside its batches, so only the
# connection shows whose they are; see `frontend/importing.py`.
_NEVER_REFUSED: Final = (b"RESPKV.", b"FLUSHALL", b"FUNCTION", b"FT.")


def is_read_only(keyspace: Keyspace) -> bool:
    """Return whether an import refuses the writes of clients, whichever policy it has asked for."""
    return keyspace.watches_writes and keyspace.context.semantics >= READ_ONLY_IMPORT_SEMANTICS


def write_refusal(keyspace: Keyspace, argv: Argv) -> CommandError | None:
    """Return the error for a client's call if it is a write that the open import refuses."""
    name = argv[0].upper() if argv else b""
    if not is_read_only(keyspace):
        is_refused = keyspace.imports.write_policy == REFUSE and _is_write(keyspace, name, argv)
        return CommandError(_OLD_TEXT) if is_refused else None
    if name == b"RESPKV.POPULATE" or (name != b"PFCOUNT" and _is_write(keyspace, name, argv)):
        return CommandError(IMPORTING)
    return None


def refuse_blocked_calls(keyspace: Keyspace) -> None:
    """End the blocked pops and group reads, which would otherwise take imported elements."""
    for call in list(keyspace.blocked.by_id.values()):
        is_on_feed = any([keyspace.is_feed(key) for key in call.keys])
        if call.argv[0].upper() != b"XREAD" and not is_on_feed:
            keyspace.blocked.answer(call, CommandError(IMPORTING))


def _is_write(keyspace: Keyspace, name: bytes, argv: Argv) -> bool:
    if not name or (name.startswith(_NEVER_REFUSED) and name != b"RESPKV.GEOSTORE"):
        return False
    try:
        found = resolve(argv)
        if found.flags & (WRITE | SCRIPT) != WRITE:  # each call of a script is checked
            return False
        keys = keys_of(found, argv)
    except CommandError:
        return False  # its handler fails too
    # The tool stores geo searches under a temporary key, and the feed's groups are not data.
    return not any([key.startswith(TEMPORARY_PREFIX) or keyspace.is_feed(key) for key in keys])
