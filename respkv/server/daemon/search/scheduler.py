"""Holds a client's search until the index is nearly current, so that it pauses no other client.

This only schedules. The command itself makes sure that it misses nothing (`Indexer.make_current`).
"""

from collections.abc import Callable
from functools import partial

from respkv.data.acl.denial import Denial
from respkv.data.acl.user import User
from respkv.data.commands.generic.once import checksum_of
from respkv.data.commands.table import WRITE, Argv, Command, resolve
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.search.definitions import (
    DROP_STEP_KEYS,
    deletes_documents,
    index_denial,
    index_name,
)
from respkv.data.wire.reply import Reply
from respkv.server.daemon.search.array_replies import wants_arrays, with_array_replies
from respkv.server.daemon.search.drop import SteppedDrop
from respkv.server.daemon.search.indexings import Indexings
from respkv.server.daemon.search.saved_indexes import SavedIndexes
from respkv.server.frontend.once import record_name
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node
from respkv.server.node.routing.router import ClusterRouter
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.inbox import IDLE, Wait


class SearchScheduler:
    """Implements `SearchService`."""

    def __init__(self, node: Node, saved: SavedIndexes | None) -> None:
        # They load msgspec, whose failure `preload` must report first.
        from respkv.server.daemon.search.cluster.commands import ClusterCommands
        from respkv.server.daemon.search.cluster.part_server import PartServer

        self.indexings = Indexings(node, saved, self._may_retry)
        self._node = node
        self._cluster_commands = ClusterCommands(node, self.indexings)
        self._part_server = PartServer(node, self.indexings)

    def tick(self) -> None:
        self.indexings.tick()
        self._cluster_commands.tick()
        self._part_server.tick()

    def startup_progress(self) -> str:
        return self.indexings.startup_progress()

    def unindexed(self) -> list[int]:
        return self.indexings.unindexed()

    def run_in_cluster(
        self, client: Session, command: Command, argv: Argv, done: Callable[[Reply], None]
    ) -> None:
        self._cluster_commands.run(client, command, argv, done)

    def answer_part(self, sender: int, argv: Argv, answered: Callable[[Reply], None]) -> None:
        self._part_server.answer(argv, answered)

    def for_client(self, client: Session, command: Command) -> Command:
        has_arrays = wants_arrays(client) and not command.flags & WRITE
        return with_array_replies(command) if has_arrays else command

    def indexer_of(self, keyspace: Keyspace) -> object:
        return self.indexings.indexer_of(keyspace)

    def pending_keys(self) -> int:
        return self.indexings.pending_keys()

    def hold_write(self, client: Session, command: Command, argv: Argv) -> Wait | None:
        return self.indexings.backpressure.hold(client, command, argv)

    def intercept(self, client: Session, command: Command, argv: Argv, sent: Argv) -> bool:
        node = self._node
        is_routed = isinstance(node.router, ClusterRouter)  # then each partition does the waiting
        is_alone = sent is argv and client.transaction is None
        client.last_search = argv if is_alone and not is_routed else None
        if (waited := client.inbox.take_resumed(reasons.SEARCH)) is not None:
            if waited.has_timed_out:
                client.last_search = None
            return False
        if client.permissions and (denial := self.denial(client.permissions, argv)):
            if is_routed and not node.router.is_idle(client):
                return False  # it is dispatched again
            context = b"toplevel" if client.transaction is None else b"multi"
            node.users.log_denial(
                client, denial.kind, context, denial.target, client.login.user_name
            )
            return False  # the command refuses it, by the ACL at its log position
        if is_routed:
            return False
        if command.flags & WRITE:
            return command.name == b"FT.DROPINDEX" and self._drops_in_steps(
                client, command, argv, sent
            )
        replica, name, indexing = node.replica, index_name(argv), self.indexings.first
        if client.batch_serial > replica.proposals.done_serial:
            self._put_back(client, command, sent)  # its own writes may add to the backlog
            client.await_replies(reasons.REPLIES)
        elif name not in replica.keyspace.indexes.by_name and not replica.is_current():
            wait = self._defer(client, command, sent)  # another node may just have created it
            node.confirm_users(lambda _: node.call_soon(partial(self._wait, wait, argv)))
        elif not indexing.is_ready(command.name, name, indexing.previous_suffices(argv)):
            self._wait(self._defer(client, command, sent), argv)
        else:
            return False
        return True

    def retries(self, client: Session, argv: Argv) -> bool:
        """Retry a call whose index has fallen behind during its ReadIndex round."""
        if not _is_last(client, argv):
            return False
        wait = self._defer(client, resolve(argv), argv)
        self._node.call_soon(partial(self._wait, wait, argv))
        return True

    def _may_retry(self, argv: Argv) -> bool:
        if isinstance(self._node.router, ClusterRouter):
            return True
        return any([_is_last(client, argv) for client in self._node.clients.values()])

    def denial(self, user: User, argv: Argv) -> Denial | None:
        replicas = self._node.replicas()
        return index_denial(replicas[0].keyspace, user, argv) if replicas else None

    def _defer(self, client: Session, command: Command, sent: Argv) -> Wait:
        self._put_back(client, command, sent)
        return client.inbox.begin_wait(reasons.SEARCH)

    def _put_back(self, client: Session, command: Command, sent: Argv) -> None:
        self._node.command_stats.retract(command.display_name)
        client.activity.commands -= 1
        client.inbox.put_back([sent])

    def _wait(self, wait: Wait, argv: Argv) -> None:
        self.indexings.wait(self.indexings.first, argv, partial(_end_wait, wait))

    def _drops_in_steps(self, client: Session, command: Command, argv: Argv, sent: Argv) -> bool:
        node = self._node
        if client.transaction is not None or not deletes_documents(argv):
            return False
        if not node.router.is_idle(client):
            self._put_back(client, command, sent)
            client.await_replies(reasons.REPLIES)
            return True
        if node.replica.keyspace.databases[0].size() <= DROP_STEP_KEYS:
            return False
        arguments = [argv[1]]
        if sent is not argv:
            arguments += [record_name(client, sent[1]), sent[2], b"%d" % checksum_of(argv)]
        done = partial(client.finish, client.inbox.begin_wait(reasons.LONG_WRITE))
        SteppedDrop(node.replica, node.loop, client, arguments, done).next_step()
        return True


def _is_last(client: Session, argv: Argv) -> bool:
    """Return whether a call is its client's last command, so that no later one can overtake it."""
    return (
        argv is client.last_search
        and client.last_command == resolve(argv).display_name
        and client.inbox.state == IDLE
    )


def _end_wait(wait: Wait, is_ready: bool) -> None:
    wait.has_timed_out = not is_ready
    wait.end()
