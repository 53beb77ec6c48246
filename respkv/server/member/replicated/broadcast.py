"""Replicated mode: broadcasts the commands that concern every node's clients or scripts.

Such a command runs on every reachable node, and the replies are merged into one. A node that does
not reply in time is left out, and CLIENT KILL then fails. The same RPCs carry subscriber counts and
the CLIENT PAUSE state.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from respkv.base.errors import CommandError
from respkv.data.acl.visibility import stats_shown_to
from respkv.data.commands.table import DIVIDES, Command, resolve
from respkv.data.scripts.cache import EVAL_SCRIPTS_MAX
from respkv.data.wire.reply import OK, Reply, Verbatim
from respkv.data.wire.run import Argv
from respkv.replication.replica.execution.call import execute
from respkv.server.member.multiraft.node_rpc import ANSWER_SECONDS, NodeRpc
from respkv.server.member.multiraft.partitions import Partitions
from respkv.server.member.pubsub.subscriber_gossip import Report, SubscriberGossip
from respkv.server.member.replicated.remote_session import RemoteSession
from respkv.server.node.clients.internal_client import InternalClient
from respkv.server.node.clients.pause import BROADCAST_DRAIN_MS, NOT_PAUSED
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.inbox import Wait
from respkv.server.pubsub.remote_subscribers import RemoteSubscribers

STATE_TICKS: Final = 10  # interval of the STATE messages, by which a node detects missed updates
PAUSE_RETRY_SECONDS: Final = 0.05  # while there is no leader

# RPCs between nodes, in addition to the broadcast commands below.
GET_SCRIPT: Final = b"SCRIPT-TEXT"
PAUSED_NODES: Final = b"PAUSED-NODES"
STATE: Final = b"STATE"
SUBSCRIBERS: Final = b"SUBSCRIBERS"
SUBSCRIBERS_TO_ACKNOWLEDGE: Final = b"SUBSCRIBERS-TO-ACKNOWLEDGE"
SUBSCRIBERS_RECEIVED: Final = b"SUBSCRIBERS-RECEIVED"
SUBSCRIBERS_WANTED: Final = b"SUBSCRIBERS-WANTED"

UNBLOCK_TIMED_OUT: Final = (
    b"TRYAGAIN a node did not reply in time; the client may or may not be unblocked"
)
KILL_INCOMPLETE: Final = (
    b"ERR no reply from %b, where matching clients may still be connected; the other nodes have "
    b"killed %d. Repeat the command when all nodes are up"
)

# Merges the nodes' replies into one; this node's own reply comes first.
Combine = Callable[[list[Reply]], Reply]


def _merge_own(replies: list[Reply]) -> Reply:
    return replies[0]


def _merge_client_list(replies: list[Reply]) -> Reply:
    if isinstance(replies[0], CommandError):
        return replies[0]
    others = [reply for reply in replies[1:] if isinstance(reply, bytes)]
    return Verbatim(b"".join([replies[0].text, *others]))


def _merge_client_kill(replies: list[Reply]) -> Reply:
    if isinstance(replies[0], int):
        return sum([reply for reply in replies if isinstance(reply, int)])
    return OK if OK in replies else replies[0]


def _merge_script_kill(replies: list[Reply]) -> Reply:
    if OK in replies:
        return OK
    errors = [reply for reply in replies if isinstance(reply, CommandError)]
    return max(errors, key=lambda error: not error.text.startswith(b"NOTBUSY"))


def _merge_function_stats(replies: list[Reply]) -> Reply:
    """Merge FUNCTION STATS: this node's reply, with the function that any peer is running."""
    own, *others = replies
    for reply in others:
        if isinstance(reply, CommandError):
            return reply
        if isinstance(own, dict) and reply[1] is not None:
            fields = reply[1]
            own[b"running_script"] = dict(zip(fields[::2], fields[1::2], strict=True))
    return own


def _merge_unblock(replies: list[Reply]) -> Reply:
    return 1 if 1 in replies else replies[0]


BROADCAST_COMMANDS: Final[dict[bytes, Combine]] = {
    b"CLIENT|KILL": _merge_client_kill,
    b"CLIENT|LIST": _merge_client_list,
    b"CLIENT|PAUSE": _merge_own,  # see `_pause`
    b"CLIENT|UNBLOCK": _merge_unblock,
    b"CLIENT|UNPAUSE": _merge_own,
    b"FUNCTION|KILL": _merge_script_kill,
    b"FUNCTION|STATS": _merge_function_stats,
    b"SCRIPT|FLUSH": _merge_own,
    b"SCRIPT|KILL": _merge_script_kill,
    b"SCRIPT|LOAD": _merge_own,
}

# Also sent to a frozen node, which runs them when it resumes. The client does not wait for that.
SENT_TO_SILENT_NODES: Final = frozenset((b"CLIENT|KILL", b"SCRIPT|FLUSH"))


def _merged(client: Session, command: Command, replies: list[Reply]) -> Reply:
    reply = BROADCAST_COMMANDS[command.name](replies)
    return stats_shown_to(client.permissions, reply) if command.name == b"FUNCTION|STATS" else reply


class Broadcaster:
    """Broadcasts CLIENT, SCRIPT and FUNCTION commands, and merges the replies."""

    def __init__(self, node: Node, partitions: Partitions, calls: NodeRpc, starts: int) -> None:
        """`starts` is this node's start count."""
        self._node = node
        self._view = partitions.view
        self._partitions = partitions
        self._calls = calls
        self._call = calls.call
        self._ticks = 0
        self._reachable: set[int] = set()
        # In cluster time: the last CLIENT PAUSE or UNPAUSE, the last UNPAUSE alone, and the last
        # PAUSE that a peer has reported.
        self._pause_changed_ms = self._unpaused_ms = self._reported_pause_ms = 0
        self.gossip = SubscriberGossip(
            node.pubsub, self._linked_peers, node.call_soon, self._send_subscribers, starts
        )

    def stop(self) -> None:
        """Leave commands and subscriptions to cluster mode."""
        self._node.pubsub.remote_subscribers = RemoteSubscribers()
        self.gossip.await_only([])
        self._partitions.release_held()

    # --- commands of clients -----------------------------------------------------------------

    def is_broadcast(self, command: Command) -> bool:
        """See `Mode.is_broadcast`."""
        return command.name in BROADCAST_COMMANDS and not command.flags & DIVIDES

    def ask_peers(self, client: Session, calls: list[tuple[Command, Argv, Argv]]) -> Wait:
        """See `Mode.ask_peers`. A call has its command, its arguments, and those as they were sent."""
        known = client.inbox.peer_replies = client.inbox.peer_replies or {}
        requests: dict[bytes | int, Argv] = {}  # by a script's name, or like `known`
        for command, argv, sent in calls:
            known[id(sent)] = {}
            if command.name in BROADCAST_COMMANDS:
                requests[id(sent)] = argv
                self._notify_silent(command, argv)
            # More would evict each other.
            for sha in self._node.scripts.missing(command, argv)[:EVAL_SCRIPTS_MAX]:
                requests[sha] = [GET_SCRIPT, sha]
        wait = client.inbox.begin_wait(reasons.PEERS)

        def answered(key: bytes | int, replies: dict[int, Reply]) -> None:
            if isinstance(key, int):
                known[key] = replies
            else:
                self._load_sources(list(replies.values()))
            del requests[key]
            if not requests:
                wait.end()

        for key, argv in list(requests.items()):
            self._call(self._view.reachable_peers(), argv, partial(answered, key))
        return wait

    def _load_sources(self, sources: list[Reply]) -> None:
        for source in sources:
            if isinstance(source, bytes):
                self._node.scripts.load_if_valid(source)
            elif isinstance(source, list) and isinstance(source[0], bytes):
                with suppress(CommandError):
                    self._node.scripts.load(source[0])

    def _notify_silent(self, command: Command, argv: Argv) -> None:
        if command.name in SENT_TO_SILENT_NODES:
            for node in sorted(self._partitions.detector.silent):
                self._calls.notify(node, argv)

    def intercept(self, client: Session, command: Command, argv: Argv) -> bool:
        """Take over a command that is broadcast; return False for any other."""
        if command.name not in BROADCAST_COMMANDS or client.transaction is not None:
            return False
        stats = self._node.command_stats
        began = stats.clock()
        self._run_for(client, command, argv)
        stats.record_one(command.handler, argv, began, client)
        return True

    def _run_for(self, client: Session, command: Command, argv: Argv) -> None:
        known = (client.inbox.peer_replies or {}).pop(id(argv), None)
        if known is not None:
            self._node.router.answer(client, self._run_last(client, command, argv, known))
            return
        others, wait = len(self._view.reachable_peers()), client.inbox.begin_wait(reasons.PEERS)

        def answer(replies: list[Reply]) -> None:
            # Reads behind CLIENT PAUSE must see the writes that it has awaited, so they need a new round.
            client.input_serial = self._node.runtime.inputs = self._node.runtime.inputs + 1
            client.finish(wait, _merged(client, command, replies))

        def answer_all(replies: dict[int, Reply]) -> None:
            own = replies.pop(self._view.own_number)
            if command.name == b"CLIENT|UNBLOCK" and len(replies) < others:
                own = own or CommandError(UNBLOCK_TIMED_OUT)
            answer([own, *replies.values()])

        def kill_locally(replies: dict[int, Reply]) -> None:
            """Run CLIENT KILL locally last, because it may close the calling client."""
            is_awaited = wait.is_pending
            merged = self._run_last(client, command, argv, replies)
            if is_awaited:
                self._node.router.answer(client, merged)
                wait.end()

        self._notify_silent(command, argv)
        if command.name == b"CLIENT|PAUSE":
            self._pause(argv, self._node.runtime.monotonic_ms(), answer)
        elif command.name in (b"CLIENT|LIST", b"SCRIPT|FLUSH"):
            # As the client: for SKIPME, and so that this node dates the flush.
            own_reply = execute(command.handler, client, argv)
            self._call(
                self._view.reachable_peers(),
                argv,
                lambda replies: answer([own_reply, *replies.values()]),
            )
        elif command.name == b"CLIENT|KILL":
            self._call(self._view.reachable_peers(), argv, kill_locally)
        else:
            self._call([self._view.own_number, *self._view.reachable_peers()], argv, answer_all)

    def _run_last(
        self, client: Session, command: Command, argv: Argv, replies: dict[int, Reply]
    ) -> Reply:
        """Run a command on this node, and merge its reply with those that the peers have sent."""
        own = execute(command.handler, client, argv)
        merged = _merged(client, command, [own, *replies.values()])
        silent = sorted(self._view.nodes.keys() - {self._view.own_number, *replies})
        if command.name != b"CLIENT|KILL" or not silent or merged is OK:
            return merged
        if len(argv) > 3:  # it has filters, rather than an address
            if not isinstance(merged, int):
                return merged
            filters = self._node.client_filters(argv)
            if filters.finds_all(merged):
                return merged
            self._node.note_missed_kill(silent, filters)
        nodes = [self._view.nodes[number] for number in silent]
        names = " and ".join([f"node {each.host}:{each.port} ({each.node_id})" for each in nodes])
        killed = merged if isinstance(merged, int) else 0
        return CommandError(KILL_INCOMPLETE % (names.encode(), killed))

    def _pause(self, argv: Argv, began_ms: int, answer: Callable[[list[Reply]], None]) -> None:
        """Broadcast CLIENT PAUSE; reply once all nodes pause and the last write is applied.

        From then on no leader, present or future, accepts writes from nodes that did not reply.
        """

        def paused(replies: dict[int, Reply]) -> None:
            errors = [reply for reply in replies.values() if isinstance(reply, CommandError)]
            if errors:
                answer(errors[:1])
                return
            nodes = list(replies)
            self._call(nodes, [PAUSED_NODES, *[b"%d" % node for node in nodes]], confirmed)

        def confirmed(replies: dict[int, Reply]) -> None:
            if 1 in replies.values():
                answer([OK])
            elif self._node.runtime.monotonic_ms() - began_ms > ANSWER_SECONDS * 1000:
                answer([CommandError(NOT_PAUSED)])
            else:  # the leader is about to change
                self._node.call_later(
                    PAUSE_RETRY_SECONDS, lambda: self._pause(argv, began_ms, answer)
                )

        self._call([self._view.own_number, *self._view.reachable_peers()], argv, paused)

    # --- RPC handlers ------------------------------------------------------------------------

    def handle_rpc(self, node: int, argv: Argv, answered: Callable[[Reply], None]) -> None:
        """Handle an RPC from a node, which may be this one."""
        name = argv[0]
        if name == GET_SCRIPT:
            source = self._node.scripts.source_of(argv[1])
            is_pinned = source is not None and self._node.scripts.is_pinned(source)
            answered([source] if is_pinned else source)
        elif name in (SUBSCRIBERS, SUBSCRIBERS_TO_ACKNOWLEDGE):
            self._handle_subscribers(node, argv)
        elif name == SUBSCRIBERS_RECEIVED:
            self.gossip.acknowledged(node, int(argv[1]))
        elif name == SUBSCRIBERS_WANTED:
            self.gossip.send_all(node)
        elif name == PAUSED_NODES:
            self._partitions.hold_all_but({int(word) for word in argv[1:]})
            self._confirm_as_leader(answered)
        elif name == STATE:
            self._handle_state(node, *[int(word) for word in argv[1:]])
        else:
            self._run_command(argv, answered)

    def _run_command(self, argv: Argv, answered: Callable[[Reply], None]) -> None:
        try:
            command = resolve(argv)
        except CommandError as error:  # it comes from a newer release
            answered(error)
            return
        if not self._node.pause.active:
            self._partitions.release_held()  # the batches held by a pause that has just ended
        session = RemoteSession(self._node, answered)
        reply = execute(command.handler, session, argv)
        if command.name in (b"CLIENT|PAUSE", b"CLIENT|UNPAUSE"):
            now_ms = self._node.cluster_time.now_ms()
            self._pause_changed_ms = max(now_ms, self._pause_changed_ms + 1)
            if command.name == b"CLIENT|UNPAUSE":
                self._unpaused_ms = self._pause_changed_ms
        if not isinstance(reply, Wait):
            self._node.router.answer(session, reply)

    def _confirm_as_leader(self, answered: Callable[[Reply], None]) -> None:
        """Answer 1 once all accepted writes are applied, if this node has led throughout."""
        replica = self._node.replica
        term = replica.leading_term

        def confirmed(reply: Reply) -> None:
            answered(int(replica.leading_term == replica.raft.term == term and reply == OK))

        def drained(is_done: bool) -> None:
            if is_done:  # another node may already lead
                replica.submit_empty_read(InternalClient(0, confirmed, lambda: answered(0)))
            else:
                answered(0)

        if term:
            self._node.drain(BROADCAST_DRAIN_MS).then(drained)
        else:
            answered(0)

    # --- one-way messages --------------------------------------------------------------------

    def tick(self) -> None:
        """Drop unreachable peers' subscriber counts, and send STATE to the peers that are due."""
        self._ticks += 1
        reachable = set(self._view.reachable_peers())
        for node in self._reachable - reachable:
            self.gossip.forget(node)
        for node in reachable if self._ticks % STATE_TICKS == 0 else reachable - self._reachable:
            self._send_state(node)
        self._reachable = reachable
        self._await_reachable()
        self.gossip.tick()

    def peer_reached(self, node: int) -> None:
        """Exchange the subscriber counts with a peer that may have missed or discarded some."""
        self._await_reachable()
        self.gossip.send_all(node)
        if not self.gossip.has_counts(node):
            self._calls.notify(node, [SUBSCRIBERS_WANTED])

    def _await_reachable(self) -> None:
        self.gossip.await_only(self._view.reachable_peers())

    def _linked_peers(self) -> list[int]:
        """A frozen node gets the reports too, and reads them before its clients' later commands."""
        return [*self._view.reachable_peers(), *sorted(self._partitions.detector.silent)]

    def _send_subscribers(self, node: int, report: Report) -> None:
        name = SUBSCRIBERS_TO_ACKNOWLEDGE if report.is_awaited else SUBSCRIBERS
        argv = [name, b"%d" % report.sequence, b"%d" % report.is_reset, *report.fields]
        self._calls.notify(node, argv)

    def _handle_subscribers(self, node: int, argv: Argv) -> None:
        had_counts = self.gossip.has_counts(node)
        self.gossip.receive(node, int(argv[1]), argv[2] == b"1", argv[3:])
        if self.gossip.has_counts(node):
            if argv[0] == SUBSCRIBERS_TO_ACKNOWLEDGE:
                self._calls.notify(node, [SUBSCRIBERS_RECEIVED, argv[1]])
        elif had_counts:
            self._calls.notify(node, [SUBSCRIBERS_WANTED])

    def _send_state(self, node: int) -> None:
        """Report the active pause, or else the last UNPAUSE: an expired pause ends no other."""
        pause = self._node.pause
        left_ms, everything = (0, False) if pause.is_local else pause.remaining()
        changed_ms = self._pause_changed_ms if left_ms else self._unpaused_ms
        numbers = self.gossip.last_sent(node), changed_ms, left_ms, everything
        self._calls.notify(node, [STATE, *[b"%d" % each for each in numbers]])

    def _handle_state(
        self, node: int, sequence: int, changed_ms: int, left_ms: int, everything: int
    ) -> None:
        """Catch up on subscriber counts and pause changes missed while unreachable or down."""
        if not self.gossip.has_all(node, sequence):
            self._calls.notify(node, [SUBSCRIBERS_WANTED])
        pause = self._node.pause
        if left_ms and changed_ms > max(self._unpaused_ms, self._reported_pause_ms):
            self._reported_pause_ms = changed_ms
            self._pause_changed_ms = max(self._pause_changed_ms, changed_ms)
            pause.begin(left_ms, everything == 1)
        elif not left_ms and changed_ms > self._pause_changed_ms:
            self._pause_changed_ms = self._unpaused_ms = changed_ms
            if pause.active and not pause.is_local:
                pause.end()
