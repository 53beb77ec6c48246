"""RPCs to remote partition leaders, for keyspace-wide commands.

A write runs on the leader. A read uses ReadIndex: it runs on the local replica, once that has applied
all that the leader had committed when it received the request (Raft thesis, section 6.4). Only SCAN
can also run on the leader.

A reply is empty, an error, or a RESP array: the number of partitions after the partition's last
split, and for SCAN the cursor and the keys. The `index` of a request with a command is its deadline,
by the leader's monotonic clock. RESPKV.AUTHOR may precede the command.
"""

from collections.abc import Callable
from typing import Any, Final

from respkv.base.errors import CommandError, DataDamaged, LeadersChanged
from respkv.data.commands.arguments import int64_or_none
from respkv.data.commands.table import Command, resolve_logged
from respkv.data.storage.damage import RecordDamaged
from respkv.data.wire.reply import OK, Reply, SteppedReply
from respkv.data.wire.request import RequestParser, parse_batch
from respkv.data.wire.run import Argv, encode_command
from respkv.replication.cluster.rpc import LEADER_REPLY, LEADER_REQUEST, OUTCOME_UNKNOWN, RpcMessage
from respkv.replication.cluster.view import ClusterView
from respkv.replication.replica.client import Client
from respkv.replication.replica.outages import DELAYED_MS
from respkv.replication.replica.principal import on_behalf_of
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.runtime import Runtime
from respkv.server.node.clients.internal_client import InternalClient

FLUSHES: Final = (b"FLUSHALL", b"FLUSHDB")
CHANGE: Final = b"CHANGE-EVERYWHERE"
# Asks whether the leader has just answered a command without the partition: OK or OMITTED.
# With SCAN and a pattern's id, the reply is a page of the node's recent scans; before 0.10.0, OK.
HAS_OMITTED: Final = b"HAS-OMITTED"
OMITTED: Final = b"OMITTED"
TIMEOUT_MS: Final = 5_000  # for the leader to reply and the local replica to catch up
SCAN_COUNT_MAX: Final = 1_000  # a page for a peer is computed without yielding


class PendingCall:
    """An RPC that awaits the leader's reply, or a read that waits for the local replica."""

    def __init__(
        self,
        partition: int,
        leader: int,
        deadline_ms: int,
        client: Client,
        read: Callable[[], None] | None,
        on_split: Callable[[int], None] | None,
    ) -> None:
        self.on_split = on_split
        self.partition = partition
        self.leader = leader
        self.deadline_ms = deadline_ms
        self.client = client
        self.read = read  # None for a write
        self.index = 0  # the read index, once the leader has replied


class LeaderRpc:
    """Both ends of a node's leader RPCs. Messages may be lost, delayed or duplicated."""

    def __init__(
        self,
        view: ClusterView,
        replicas: dict[int, Replica],
        send: Callable[[int, RpcMessage], None],
        handle_change: Callable[[Argv, bool, Client], None],
        grow: Callable[[int], None],
        has_omitted: Callable[[Argv, int], Reply],
        clock: Runtime,
        starts: int,
    ) -> None:
        """`handle_change` serves the cluster-wide changes that peers request with `change`.

        `grow` learns of a number of partitions. `has_omitted` answers HAS_OMITTED.
        """
        self._grow = grow
        self._has_omitted = has_omitted
        self._view = view
        self._replicas = replicas
        self._send = send
        self._handle_change = handle_change
        self._clock = clock
        self._number = starts << 32  # above every request number of earlier processes
        self._unanswered: dict[int, PendingCall] = {}
        self.behind: list[PendingCall] = []
        # By sender and partition: the last write's number.
        self._last_write: dict[tuple[int, int], int] = {}

    # --- calling -----------------------------------------------------------------------------

    def run(
        self,
        partition: int,
        argv: Argv,
        client: Client,
        on_split: Callable[[int], None] | None = None,
    ) -> None:
        """Have the leader run a command; the client gets OK, a page, an error, or `close_unknown`.

        Before that, the view and `on_split` learn of the partition's last split before the command.
        """
        # The caller repeats a flush that came late, unless its client has closed meanwhile.
        is_flush = argv[0].upper() in FLUSHES
        delay_ms = min(self._clock.delayed_ms, DELAYED_MS) if is_flush else TIMEOUT_MS
        payload = encode_command(argv)
        if client.principal.name:
            payload = client.principal.encode_name() + payload
        self._call(partition, payload, client, None, on_split, delay_ms)

    def change(self, partition: int, argv: Argv, is_repeat: bool, client: Client) -> None:
        """Have the leader make a cluster-wide change; see `propagation.py`."""
        self.run(partition, [CHANGE, b"%d" % is_repeat, *argv], client)

    def read(self, replica: Replica, command: Command, argv: Argv, client: Client) -> None:
        """Run a linearizable read on a local follower, using ReadIndex."""

        def read() -> None:
            replica.submit_stale_read(client, command.handler, [argv])

        self._call(replica.partition, b"", client, read)

    def read_any(self, command: Command, argv: Argv, client: Client) -> None:
        """Run a linearizable read on any local replica, preferably a leader."""
        for replica in self._replicas.values():
            if replica.serving:
                replica.begin_input()
                replica.submit_read(client, command, [argv])
                return
        for partition, replica in self._replicas.items():
            if self._view.live_leader(partition):
                self.read(replica, command, argv, client)
                return
        client.reply(LeadersChanged())

    def _call(
        self,
        partition: int,
        payload: bytes,
        client: Client,
        read: Callable[[], None] | None,
        on_split: Callable[[int], None] | None = None,
        delay_ms: int = 0,
    ) -> None:
        view = self._view
        leader = view.live_leader(partition)
        if leader in (0, view.own_number):
            client.reply(LeadersChanged())
            return
        self._number += 1
        now_ms = self._clock.monotonic_ms()
        due_ms = self._clock.peer_clocks.deadline(leader, now_ms + delay_ms) if delay_ms else 0
        self._unanswered[self._number] = PendingCall(
            partition, leader, now_ms + TIMEOUT_MS, client, read, on_split
        )
        self._send(
            partition,
            RpcMessage(LEADER_REQUEST, view.own_number, leader, self._number, due_ms, payload),
        )

    def poll(self) -> None:
        """Run the reads whose replica has reached the read index; each turn calls it if any wait."""
        behind, self.behind = self.behind, []
        for pending in behind:
            self._read_or_wait(pending)

    def _read_or_wait(self, pending: PendingCall) -> None:
        replica = self._replicas.get(pending.partition)
        if replica is None:  # the replica has moved off this node meanwhile
            pending.client.reply(LeadersChanged())
        elif pending.read is not None and replica.applied_index >= pending.index:
            pending.read()
        else:
            self.behind.append(pending)

    def tick(self) -> None:
        """Fail RPCs that timed out or whose peer is unreachable, and reads sent to a former leader.

        A read is safe to retry. For a write, a former leader may still report the outcome.
        """
        now_ms = self._clock.monotonic_ms()
        view = self._view
        for number, pending in list(self._unanswered.items()):
            is_lost = view.live_leader(pending.partition) != pending.leader
            node = view.nodes.get(pending.leader)
            is_hopeless = pending.deadline_ms <= now_ms or node is None or not node.up
            if is_hopeless or (is_lost and pending.read is not None):
                del self._unanswered[number]
                if pending.read is None:
                    pending.client.close_unknown()
                else:
                    pending.client.reply(LeadersChanged())
        late = [pending for pending in self.behind if pending.deadline_ms <= now_ms]
        self.behind = [pending for pending in self.behind if pending.deadline_ms > now_ms]
        for pending in late:
            pending.client.reply(LeadersChanged())

    # --- receiving ---------------------------------------------------------------------------

    def handle_message(self, partition: int, call: RpcMessage) -> None:
        """Handle an incoming request or reply."""
        if call.kind == LEADER_REQUEST:
            self._handle_request(partition, call)
            return
        pending = self._unanswered.pop(call.number, None)
        if pending is None:
            return
        if call.kind == OUTCOME_UNKNOWN:
            pending.client.close_unknown()
        elif call.payload.startswith(b"*"):
            count, *page = parse_batch(call.payload)[0][0][0]
            self._grow(int(count))
            if pending.on_split is not None:
                pending.on_split(int(count))
            pending.client.reply([page[0], page[1:]] if page else OK)
        elif call.payload or pending.read is None:
            pending.client.reply(CommandError(call.payload) if call.payload else OK)
        else:
            pending.index = call.index
            self._read_or_wait(pending)

    def _handle_request(self, partition: int, request: RpcMessage) -> None:
        if request.payload:  # also if it is refused, since the sender then repeats the command
            key = request.sender, partition
            if request.number <= self._last_write.get(key, 0):
                return  # a duplicate
            self._last_write[key] = request.number
        replica = self._replicas.get(partition)
        if replica is None or not replica.leads or 0 < request.index < self._clock.monotonic_ms():
            self._answer(partition, request, LEADER_REPLY, LeadersChanged.default_text)
            return

        def answered(reply: Reply) -> None:
            payload = _payload(reply, replica.keyspace.split.partitions if request.payload else 0)
            self._answer(partition, request, LEADER_REPLY, payload, replica.applied_index)
            if not request.payload:  # the follower reads once it knows that index to be committed
                replica.raft.broadcast_commit()
                replica.log_writer.touch(replica)

        def lost() -> None:
            self._answer(partition, request, OUTCOME_UNKNOWN)

        client = InternalClient(0, answered, lost)
        if not request.payload:
            # A ReadIndex request: once this empty read is served, the applied index is high enough.
            replica.submit_empty_read(client)
            return
        *naming, (argvs, raw) = RequestParser().feed_logged(request.payload)
        if naming:
            client.principal = on_behalf_of(naming[0][0][0][1])
        if argvs[0][0] == CHANGE:
            self._handle_change(argvs[0][2:], argvs[0][1] == b"1", client)
        elif argvs[0][0] == HAS_OMITTED:
            client.reply(self._has_omitted(argvs[0][1:], partition))
        elif argvs[0][0].upper() == b"SCAN":
            replica.begin_input()
            replica.submit_read(client, resolve_logged(argvs[0]), [_with_limited_count(argvs[0])])
        else:
            replica.submit_write(client, resolve_logged(argvs[0]), argvs, raw)

    def _answer(
        self,
        partition: int,
        request: RpcMessage,
        kind: int,
        payload: bytes = b"",
        index: int = 0,
    ) -> None:
        own, caller = request.recipient, request.sender
        self._send(partition, RpcMessage(kind, own, caller, request.number, index, payload))


def _payload(reply: Any, partitions: int) -> bytes:
    if isinstance(reply, SteppedReply):
        try:
            reply = reply.finish()
        except RecordDamaged:
            reply = DataDamaged()
    if isinstance(reply, CommandError):
        return reply.text
    page = [reply[0], *reply[1]] if isinstance(reply, list) else []
    return encode_command([b"%d" % partitions, *page]) if partitions or page else b""


def _with_limited_count(argv: Argv) -> Argv:
    for at in range(3, len(argv), 2):
        if argv[at - 1].upper() == b"COUNT" and (int64_or_none(argv[at]) or 0) > SCAN_COUNT_MAX:
            argv[at] = b"%d" % SCAN_COUNT_MAX
    return argv
