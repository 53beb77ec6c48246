"""A keyspace beside the replay, in which the server's own commands run on given states of keys."""

from typing import Final

from respkv.base.semantics import SEMANTICS
from respkv.base.steps import FREED_AT_ONCE
from respkv.data.commands.generic.restores import UndoneKey
from respkv.data.commands.table import resolve
from respkv.data.keyspace.context import IN_REPLAY, WRITING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Argv
from respkv.tools.backup.key_state import KeyState, state_of
from respkv.tools.backup.scratch import Scratch
from respkv.tools.backup.undo.trace import Key

CACHE_BYTES: Final = 16 << 20


class Shadow:
    """Holds keys of all partitions and databases. Its time stays 0, so nothing expires in it.

    It must be closed. Methods raise like `Scratch`.
    """

    def __init__(self) -> None:
        self._scratch = Scratch(CACHE_BYTES)
        self._keyspace = Keyspace(1, self._scratch.backing)

    def put(self, key: Key, state: KeyState) -> None:
        """Give a key a state, as UNDO does."""
        self.run(key, UndoneKey(*key, 0, 0, *state).call())

    def run(self, key: Key, call: Argv, semantics: int = SEMANTICS) -> Reply:
        """Run a command whose first argument stands for the key, or raise CommandError."""
        keyspace, argv = self._keyspace, [call[0], _name_of(key), *call[2:]]
        while keyspace.free_some(FREED_AT_ONCE):
            pass
        self._scratch.maintain(keyspace)
        keyspace.begin_entry(1, keyspace.context.index + 1, 0, semantics)
        outer = keyspace.context.enter(IN_REPLAY | WRITING)
        try:
            return resolve(argv).handler(keyspace, argv)
        finally:
            keyspace.context.leave(outer)
            keyspace.end_entry()

    def state(self, key: Key) -> KeyState:
        """Return a key's state."""
        return state_of(self._keyspace, 0, _name_of(key), 0)

    def close(self) -> None:
        """Delete the files."""
        self._scratch.close()


def _name_of(key: Key) -> bytes:
    return b"%d:%b" % key
