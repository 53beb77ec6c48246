"""Replays entries so that a tool can look at the state around each of their commands."""

from functools import partial

from respkv.base.entry import Entry
from respkv.data.commands.table import Handler
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Argv, Run
from respkv.replication.replica.execution.replay import EntryReplay
from respkv.replication.replica.execution.transaction import Transaction


class Observer:
    """Applies entries as a replica does. Subclasses extend `run_atomic` and `run_command`."""

    replay: EntryReplay  # of the current entry

    def observe(self, keyspace: Keyspace, entry: Entry, runs: list[Run] | None) -> None:
        """Apply an entry. `runs` is the result of `parse_entry`."""
        self.replay = EntryReplay(keyspace, entry, None, runs, None)
        self.replay.wrap = self._wrap
        self.replay.run()

    def run_atomic(self, handler: Handler, keyspace: Keyspace, argv: Argv) -> Reply:
        """Run a transaction, the effects of a script, or a command outside of both."""
        return handler(keyspace, argv)

    def run_command(self, handler: Handler, keyspace: Keyspace, argv: Argv) -> Reply:
        """Run one command, within `run_atomic`."""
        return handler(keyspace, argv)

    def _wrap(self, handler: Handler) -> Handler:
        if not isinstance(handler, Transaction):
            return partial(self.run_atomic, partial(self.run_command, handler))
        handler.commands = [
            (partial(self.run_command, each), argv, is_local)
            for each, argv, is_local in handler.commands
        ]
        return partial(self.run_atomic, handler)
