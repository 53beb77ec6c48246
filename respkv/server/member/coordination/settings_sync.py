"""Commits changes of the shared options, and waits until the reachable nodes have them.

A change has three steps: an exchange with the peers, the commit, and a second exchange. In an
exchange every node confirms its state with a leader. The first one tells each node which of its
logins precede the change. After the second one, every reachable node enforces it.
"""

import json
from collections import deque
from collections.abc import Callable
from typing import Final

from respkv.base.config.tokenizer import to_bytes, to_text
from respkv.base.errors import NOTHING_CHANGED, CommandError
from respkv.data.commands.table import resolve_logged
from respkv.data.wire.reply import OK, Reply
from respkv.data.wire.run import Argv, encode_command
from respkv.server.member.multiraft.node_rpc import Answered
from respkv.server.member.multiraft.partitions import Partitions
from respkv.server.node.clients.internal_client import InternalClient
from respkv.server.node.cluster_service import SettingsChange
from respkv.server.node.node import Node
from respkv.server.node.routing.propagation import SOURCE_PARTITION
from respkv.server.node.shared_settings import PASSWORD

EXCHANGE: Final = b"SETTINGS"  # arguments: the sender's report and a password; reply: a report
RETRY_SECONDS: Final = 0.05  # while there is no leader
EDIT_RETRY_MS: Final = 1_000
QUEUED_MAX: Final = 10_000
TOO_MANY: Final = b"TRYAGAIN too many changes of options are waiting; " + NOTHING_CHANGED
NO_LEADER: Final = (
    b"TRYAGAIN this option applies to all nodes, and no leader can commit it; %b. "
    b"To change this node only, use RESPKV.CONFIG LOCAL option value" % NOTHING_CHANGED
)


class SettingsSync:
    """Makes this node's changes one at a time, so that they commit in the order of arrival."""

    def __init__(self, node: Node, partitions: Partitions, announce: Callable[[], None]) -> None:
        """`announce` sends the peers this node's announcement, which includes the shared options."""
        self._node = node
        self._settings = node.settings
        self._partitions = partitions
        self._announce = announce
        self._announced_version = node.settings.state.version
        self._queue: deque[tuple[SettingsChange, int]] = deque()  # with the deadline for a leader
        self._edit_due_ms = 0
        partitions.node_calls.handlers[EXCHANGE] = self._handle_exchange
        if self._announced_version or node.users.hash_logins.own_digest:
            announce()

    def tick(self) -> None:
        """Adopt and announce committed changes, and commit the edits that this start has found."""
        node, settings = self._node, self._settings
        settings.poll()
        if settings.state.version != self._announced_version:
            self._announced_version = settings.state.version
            self._announce()
        if not settings.edits or self._queue or node.loading:
            return
        if node.runtime.monotonic_ms() >= self._edit_due_ms:
            self._edit_due_ms = node.runtime.monotonic_ms() + EDIT_RETRY_MS
            password = node.config[PASSWORD] if PASSWORD in settings.edits else ""
            self.change(SettingsChange(settings.edit_command, lambda _: None, password))

    def polling_first(self, done: Callable[[bool], None]) -> Callable[[bool], None]:
        """Wrap the callback of an ACL confirmation that may confirm new logins.

        A login with a password that has changed must be closed before it counts as confirmed.
        """
        if self._node.users.confirmed_version >= 0:
            return done

        def confirmed(is_current: bool) -> None:
            self._settings.poll()
            done(is_current)

        return confirmed

    # --- changes -----------------------------------------------------------------------------

    def change(self, change: SettingsChange) -> None:
        """Queue a change, or refuse it if the queue is full."""
        node = self._node
        if len(self._queue) >= QUEUED_MAX:
            node.call_soon(lambda: change.done(CommandError(TOO_MANY)))
            return
        self._queue.append((change, node.runtime.monotonic_ms() + node.config["cluster-hold-ms"]))
        if len(self._queue) == 1:
            node.call_soon(self._begin)

    def _begin(self) -> None:
        def confirmed(is_current: bool) -> None:
            if not self._partitions.view.live_leader(SOURCE_PARTITION):
                self._retry(None)
            elif is_current:
                self._call_peers("", self._submit)
            elif self._node.loading or self._queue[0][1] <= self._node.runtime.monotonic_ms():
                self._retry(None)
            else:
                self._probe(self._retry)

        self._confirm("", confirmed)

    def _probe(self, done: Callable[[Reply], None]) -> None:
        """Run a read for its error: a failed confirmation does not tell the cause."""
        node, router = self._node, self._partitions.router
        reader = InternalClient(
            0,
            lambda reply: node.call_soon(lambda: done(reply)),
            lambda: node.call_soon(lambda: done(None)),
        )
        argv = [b"RESPKV.USERS", b"", b""]
        command = resolve_logged(argv).with_handler(lambda keyspace, argv: OK)
        if router is not None:
            router.calls.read_any(command, argv, reader)
        else:
            node.replica.begin_input()
            node.replica.submit_read(reader, command, [argv])

    def _retry(self, cause: Reply) -> None:
        """Refuse the changes that cannot wait, and begin again with the others."""
        if isinstance(cause, CommandError) and cause.text.startswith(b"BUSY "):
            self._end(cause)
            return
        now_ms = self._node.runtime.monotonic_ms()
        while self._queue and self._queue[0][1] <= now_ms:
            self._queue.popleft()[0].done(CommandError(NO_LEADER))
        if self._queue:
            self._node.call_later(RETRY_SECONDS, self._begin)

    def _submit(self) -> None:
        node = self._node
        try:
            argv = self._queue[0][0].prepare()
        except CommandError as error:
            self._end(error)
            return
        if not argv:
            self._end(OK)
            return
        client = InternalClient(
            0,
            lambda reply: node.call_soon(lambda: self._committed(reply)),
            lambda: node.call_soon(lambda: self._end(None)),
            self._queue[0][0].user,
        )
        if self._partitions.router is not None:
            self._partitions.settings.submit(argv, client)
        else:
            node.replica.submit_write(client, resolve_logged(argv), [argv], encode_command(argv))

    def _committed(self, reply: Reply) -> None:
        if isinstance(reply, CommandError):
            self._end(reply)
            return
        password = self._queue[0][0].password

        def confirmed(_: bool) -> None:
            version = self._settings.state.version

            def answered() -> None:
                if self._settings.state.version > version:  # this node had no current replica
                    self._call_peers(password, lambda: self._end(OK))
                else:
                    self._end(OK)

            self._call_peers(password, answered)

        self._confirm(password, confirmed)

    def _end(self, reply: Reply) -> None:
        change, _ = self._queue.popleft()
        if self._queue:
            self._node.call_soon(self._begin)
        change.done(reply)

    # --- exchanges ---------------------------------------------------------------------------

    def _confirm(self, password: str, done: Callable[[bool], None]) -> None:
        """Load all committed changes; `done` gets whether a leader has confirmed them."""

        def confirmed(is_current: bool) -> None:
            self._settings.poll()
            self._settings.learn_password(password)
            if is_current:
                self._settings.confirm_edits()
            done(is_current)

        node = self._node
        node.users.synchronize(lambda is_current: node.call_soon(lambda: confirmed(is_current)))

    def _call_peers(self, password: str, then: Callable[[], None]) -> None:
        def answered(replies: dict[int, Reply]) -> None:
            for reply in replies.values():
                if isinstance(reply, bytes):
                    self._settings.learn(json.loads(reply))
            self._settings.learn_password(password)
            then()

        peers = self._partitions.view.reachable_peers()
        argv = [EXCHANGE, self._report(), to_bytes(password)]
        self._partitions.node_calls.call(peers, argv, answered)

    def _handle_exchange(self, _: int, argv: Argv, answered: Answered) -> None:
        self._settings.learn(json.loads(argv[1]))
        self._confirm(to_text(argv[2]), lambda _: answered(self._report()))

    def _report(self) -> bytes:
        return json.dumps(self._settings.report()).encode()
