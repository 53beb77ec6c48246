"""Holds a client's search until the index is nearly current, so that it pauses no other client.

This only schedules. The command itself makes sure that it misses nothing (`Indexer.make_current`).
"""

from functools import partial
from typing import Final

from respkv.commands.generic.once import checksum_of
from respkv.commands.table import WRITE, Argv, Command
from respkv.errors import CommandError
from respkv.node.clients.session import Session
from respkv.node.frontend.once import record_name
from respkv.node.node import Node
from respkv.node.search.drop import SteppedDrop
from respkv.node.search.indexing import Indexing
from respkv.search.definitions import DROP_STEP_KEYS, IN_CLUSTER_MODE, deletes_documents
from respkv.wire.reply import Reply

INLINE_KEYS: Final = 16  # the backlog that is left to the command


class SearchScheduler:
    """Implements `SearchService`."""

    def __init__(self, node: Node) -> None:
        self.indexing = Indexing(node.runtime, lambda: node.replica.keyspace, self._release_ready)
        self._node = node
        self._waiting: dict[Session, tuple[Command, bytes]] = {}  # with the index's name
        self._released: Session | None = None  # whose next command is not held again
        node.environment.indexer_of = self.indexing.indexer_of

    def tick(self) -> None:
        if self.indexing.indexer or not (self._node.in_cluster_mode or self._node.loading):
            self.indexing.start()

    def pending_keys(self) -> int:
        indexer = self.indexing.indexer and self.indexing.update()
        if indexer is None:
            return 0
        return indexer.backlog_size() + sum(
            [each.total - each.visited for each in indexer.builds()]
        )

    def intercept(self, client: Session, command: Command, argv: Argv, sent: Argv) -> bool:
        node = self._node
        if client is self._released:
            self._released = None
            return False
        if node.in_cluster_mode:
            if client.transaction is None:
                node.router.answer(client, CommandError(IN_CLUSTER_MODE))
            return client.transaction is None
        if command.flags & WRITE:
            return self._drops_in_steps(client, command, argv, sent)
        replica, name = node.replica, argv[1]
        if client.held or client.batch_serial > replica.proposals.done_serial:
            self._defer(client, command, sent)  # its own writes may add to the backlog
            client.call_when_answered(lambda: None)
        elif name not in replica.keyspace.indexes.by_name and not replica.is_current():
            self._defer(client, command, sent)  # perhaps it was just created on another node
            node.confirm_users(lambda _: node.call_soon(partial(self._wait, client, command, name)))
        elif not self._is_ready(command, name):
            self._defer(client, command, sent)
            self._wait(client, command, name)
        else:
            return False
        return True

    def _defer(self, client: Session, command: Command, sent: Argv) -> None:
        self._node.command_stats.call(command.display_name, -1)  # it is dispatched again
        client.wait_with([sent])

    def _wait(self, client: Session, command: Command, name: bytes) -> None:
        self._waiting[client] = command, name
        self._release_ready()
        self.indexing.start()

    def _is_ready(self, command: Command, name: bytes) -> bool:
        indexer = self.indexing.update()
        if name not in self._node.replica.keyspace.indexes.by_name:
            return True
        if indexer is None:
            return self.indexing.index_class is not None
        local = indexer.by_name[name]
        if local.build is not None:
            return command.name == b"FT.INFO" and local.is_in_long_build()
        return indexer.backlog_size() <= INLINE_KEYS

    def _release_ready(self) -> bool:
        """Resume the clients that need not wait any more; return whether any awaits the backlog."""
        unready = {call for call in set(self._waiting.values()) if not self._is_ready(*call)}
        for client, call in list(self._waiting.items()):
            if call not in unready or client.closing:
                del self._waiting[client]
                self._node.call_soon(partial(self._resume, client))
        indexer = self.indexing.indexer
        return indexer is not None and any([not indexer.by_name[name].build for _, name in unready])

    def _resume(self, client: Session) -> None:
        self._released = client
        client.resume()
        self._released = None

    def _drops_in_steps(self, client: Session, command: Command, argv: Argv, sent: Argv) -> bool:
        node = self._node
        if client.transaction is not None or not deletes_documents(argv):
            return False
        if not node.router.is_idle(client):
            self._defer(client, command, sent)
            client.call_when_answered(lambda: None)
            return True
        if node.replica.keyspace.databases[0].size() <= DROP_STEP_KEYS:
            return False
        arguments = [argv[1]]
        if sent is not argv:
            arguments += [record_name(client, sent[1]), sent[2], b"%d" % checksum_of(argv)]

        def done(reply: Reply) -> None:
            node.router.answer(client, reply)
            client.resume()

        client.wait()
        SteppedDrop(node.replica, node.loop, client, arguments, done).next_step()
        return True
