"""Holds a client's search until the index is nearly current, so that it pauses no other client.

This only schedules. The command itself makes sure that it misses nothing (`Indexer.make_current`).
"""

from functools import partial
from typing import Final

from respkv.base.errors import CommandError
from respkv.data.acl.denial import Denial
from respkv.data.acl.user import User
from respkv.data.commands.generic.once import checksum_of
from respkv.data.commands.table import WRITE, Argv, Command, resolve
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.search.definitions import (
    DROP_STEP_KEYS,
    IN_CLUSTER_MODE,
    deletes_documents,
    index_denial,
    index_name,
)
from respkv.server.daemon.search.array_replies import with_array_replies
from respkv.server.daemon.search.backpressure import Backpressure
from respkv.server.daemon.search.drop import SteppedDrop
from respkv.server.daemon.search.indexing import Indexing
from respkv.server.daemon.search.memory import IndexBudget
from respkv.server.daemon.search.progress import BuildLog, describe_builds
from respkv.server.daemon.search.saved_indexes import SavedIndexes
from respkv.server.frontend.once import record_name
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.inbox import IDLE, Wait

INLINE_KEYS: Final = 16  # the backlog that is left to the command
INLINE_EXPIRIES: Final = 2_000  # likewise, of documents that expire until it runs
EXPIRY_MARGIN_MS: Final = 20
WAIT_MS_MAX: Final = 10_000  # for a backlog
BUILD_WAIT_MS_MAX: Final = 3_000
# After backpressure, a new backlog must be noticed sooner than at the next tick.
POLL_SECONDS: Final = 0.005
POLLING_MS: Final = 1_000


class SearchScheduler:
    """Implements `SearchService`."""

    def __init__(self, node: Node, saved: SavedIndexes | None) -> None:
        self._saved = saved
        if saved is not None:
            saved.lacks_memory = node.memory_limit.is_near
        self._budget = IndexBudget(node)
        self.indexing = Indexing(
            node.runtime,
            lambda: node.replica.keyspace,
            self._stepped,
            self._may_retry,
            self._budget,
            saved,
        )
        self._node = node
        self._backpressure = Backpressure(node)
        self._is_polling = False
        self._build_log = BuildLog()
        self._has_been_ready = False
        # By command, index and whether the index from before FT.ALTER suffices: the clients, and
        # since when the first has waited for the backlog.
        self._waiting: dict[tuple[Command, bytes, bool], tuple[list[Wait], int]] = {}

    def tick(self) -> None:
        if self.indexing.indexer and self.indexing.indexer.follows(self._node.replica.keyspace):
            self.indexing.indexer.tick()
            self._budget.tick(self.indexing.indexer)
        elif self.indexing.indexer is None:
            self._budget.tick(None)
        if self.indexing.indexer or not (self._node.in_cluster_mode or self._node.loading):
            self.indexing.start()
        if self._waiting or self._node.throttles_indexed:  # also if the last index has gone
            self._stepped()
        node, indexer = self._node, self.indexing.indexer
        self._build_log.tick(indexer, node.runtime.monotonic_ms())
        for local in indexer.by_name.values() if indexer else ():
            local.cursors.expire()
        if not (self._has_been_ready or node.readiness.reason(node.loading)):
            self._has_been_ready = True
        if self._saved is not None:
            is_disk_full = bool(node.replica.refusals.all_writes)
            self._saved.tick(indexer, self._has_been_ready, is_disk_full)

    def startup_progress(self) -> str:
        node = self._node
        if (
            self._has_been_ready
            or node.in_cluster_mode
            or isinstance(self.indexing.index_class, bytes)
        ):
            return ""
        if not node.replica.keyspace.indexes.by_name:
            return ""
        return describe_builds(self.indexing.indexer and self.indexing.update())

    def for_client(self, client: Session, command: Command) -> Command:
        is_glide = client.resp == 3 and client.library.name.lower().startswith(b"glide")
        return with_array_replies(command) if is_glide and not command.flags & WRITE else command

    def indexer_of(self, keyspace: Keyspace) -> object:
        return self.indexing.indexer_of(keyspace)

    def pending_keys(self) -> int:
        indexer = self.indexing.indexer and self.indexing.update()
        if indexer is None:
            return 0
        unlisted = sum([max(each.total - each.visited, 0) for each in indexer.walks()])
        return unlisted + sum([local.pending_keys() for local in indexer.by_name.values()])

    def hold_write(self, client: Session, command: Command, argv: Argv) -> Wait | None:
        return self._backpressure.hold(client, command, argv)

    def intercept(self, client: Session, command: Command, argv: Argv, sent: Argv) -> bool:
        node = self._node
        client.last_search = argv if sent is argv and client.transaction is None else None
        if (waited := client.inbox.take_resumed(reasons.SEARCH)) is not None:
            if waited.has_timed_out:
                client.last_search = None
            return False
        if client.permissions and (denial := self.denial(client.permissions, argv)):
            context = b"toplevel" if client.transaction is None else b"multi"
            node.users.log_denial(
                client, denial.kind, context, denial.target, client.login.user_name
            )
            return False  # the command refuses it, by the ACL at its log position
        if node.in_cluster_mode:
            if client.transaction is None:
                node.router.answer(client, CommandError(IN_CLUSTER_MODE))
            return client.transaction is None
        if command.flags & WRITE:
            return command.name == b"FT.DROPINDEX" and self._drops_in_steps(
                client, command, argv, sent
            )
        replica, name = node.replica, index_name(argv)
        if client.batch_serial > replica.proposals.done_serial:
            self._put_back(client, command, sent)  # its own writes may add to the backlog
            client.await_replies(reasons.REPLIES)
        elif name not in replica.keyspace.indexes.by_name and not replica.is_current():
            wait = self._defer(client, command, sent)  # another node may just have created it
            node.confirm_users(lambda _: node.call_soon(partial(self._wait, wait, command, argv)))
        elif not self._is_ready(command, name, self._previous_suffices(argv)):
            self._wait(self._defer(client, command, sent), command, argv)
        else:
            return False
        return True

    def retries(self, client: Session, argv: Argv) -> bool:
        """Retry a call whose index has fallen behind during its ReadIndex round."""
        if not _is_last(client, argv):
            return False
        command = resolve(argv)
        wait = self._defer(client, command, argv)
        self._node.call_soon(partial(self._wait, wait, command, argv))
        return True

    def _may_retry(self, argv: Argv) -> bool:
        return any([_is_last(client, argv) for client in self._node.clients.values()])

    def denial(self, user: User, argv: Argv) -> Denial | None:
        node = self._node
        return None if node.in_cluster_mode else index_denial(node.replica.keyspace, user, argv)

    def _defer(self, client: Session, command: Command, sent: Argv) -> Wait:
        self._put_back(client, command, sent)
        return client.inbox.begin_wait(reasons.SEARCH)

    def _put_back(self, client: Session, command: Command, sent: Argv) -> None:
        self._node.command_stats.retract(command.display_name)
        client.activity.commands -= 1
        client.inbox.put_back([sent])

    def _wait(self, wait: Wait, command: Command, argv: Argv) -> None:
        now_ms = self._node.runtime.monotonic_ms()
        call = command, index_name(argv), self._previous_suffices(argv)
        self._waiting.setdefault(call, ([], now_ms))[0].append(wait)
        self._stepped()
        self.indexing.start()

    def _previous_suffices(self, argv: Argv) -> bool:
        indexer = self.indexing.update()
        return indexer is not None and indexer.previous_for(argv) is not None

    def _is_ready(self, command: Command, name: bytes, previous_suffices: bool) -> bool:
        indexer = self.indexing.update()
        if name not in self._node.replica.keyspace.indexes.by_name:
            return True
        if indexer is None:
            return self.indexing.index_class is not None
        local = indexer.by_name[name]
        if previous_suffices:
            local = indexer.previous.get(name, local)
        if command.name == b"FT.CURSOR":
            return True
        if local.is_building:
            return command.name == b"FT.INFO" and local.is_in_long_build()
        soon_ms = self._node.replica.log_clock.now_ms() + EXPIRY_MARGIN_MS
        return (
            local.is_nearly_current(INLINE_KEYS)
            and local.deadlines.count_before(soon_ms) <= INLINE_EXPIRIES
        )

    def _stepped(self) -> None:
        """End the waits that are no longer needed: first those of searches."""
        node, now_ms = self._node, self._node.runtime.monotonic_ms()
        for call, (waits, since_ms) in list(self._waiting.items()):
            is_ready, indexer = self._is_ready(*call), self.indexing.indexer
            local = indexer.by_name.get(call[1]) if indexer and not call[2] else None
            wait_ms = BUILD_WAIT_MS_MAX if local and local.is_in_long_build() else WAIT_MS_MAX
            if not is_ready and indexer is None:  # the libraries are being imported
                self._waiting[call] = [each for each in waits if each.is_pending], now_ms
            elif is_ready or now_ms - since_ms > wait_ms:
                for wait in self._waiting.pop(call)[0]:
                    wait.has_timed_out = not is_ready
                    wait.end()
        self._backpressure.update(self.indexing.indexer)
        if not self._is_polling and now_ms - self._backpressure.active_ms < POLLING_MS:
            self._is_polling = True
            node.call_later(POLL_SECONDS, self._poll)

    def _poll(self) -> None:
        self._is_polling = False
        self.tick()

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
