"""Ends the deliveries of `redeliver-keys`: each is confirmed, or its elements are returned.

A node knows which deliveries its clients may have, and which they are proven to have. Once a tick
it compares that with the replicated table, and returns every other delivery that names it. So
restarts, snapshots, abandoned clients and lost batches need no handling of their own. REQUESTS.md
has the rules.
"""

from typing import Final

from respkv.data.commands.common.blocking import LIST_POPS
from respkv.data.commands.generic.once_replies import ARRAY_BYTES_MAX
from respkv.data.commands.table import Argv, Command, keys_of
from respkv.data.keyspace.deliveries import Delivery, node_of
from respkv.replication.replica.client import Client, Pop
from respkv.replication.replica.core.base import ReplicaBase, internal_command
from respkv.replication.replica.outages import DELAYED_MS, STALL_MS

PIPELINED_MAX: Final = (
    32  # unconfirmed pops of a connection; TCP's acknowledgement proves older ones
)
SILENT_MS: Final = 3_000  # from TCP's acknowledgement of the reply: the worker's time to copy it
SUSPECT_MS: Final = 3_000  # a close so near to a failure may be the client's reaction to it
LOST_MS: Final = 2_000  # a node that is absent for less may only lag
SEAL_MS: Final = 60_000  # for the client of a pop with a ticket to say whether it has the reply
TOKENS_MAX: Final = 1_000  # in one command
BULK_BYTES_MIN: Final = 6  # that RESP adds to a string
KOMBU: Final = b"@kombu"  # in `redeliver-keys`: all keys of a BRPOP, if one has the separator
KOMBU_SEPARATOR: Final = b"\x06\x16"  # between a queue's name and a priority


class Confirmations:
    """A token of this node is in at most one of `_held`, `_closed` and `_proven`."""

    def __init__(self) -> None:
        self._names: set[bytes] = set()
        self._prefixes: list[bytes] = []
        self._covers_kombu = False
        self._held: dict[bytes, Pop] = {}  # by open connections; also in their `Client.pops`
        self._closed: dict[bytes, int] = {}  # with the time of the close
        self._proven: dict[bytes, int] = {}  # with the serial of the confirming batch, or 0
        self._unlogged: list[bytes] = []  # those with 0
        self._is_carried = False  # since the last tick, a call has carried confirmations
        self.has_had_pops = False
        self._first_pop_ms = (
            0  # a node's start looks like a failure to it, but cost no client a job
        )
        self._failure_ms = -SUSPECT_MS  # when a peer was last found lost
        self._term = self._term_ms = 0  # the term at the last tick, and since when
        self.stopping: set[int] = set()  # the nodes for whose stop this one holds its pops
        self.stopped: set[int] = set()  # the peers whose loss is no failure
        self._absent_ms: dict[int, int] = {}  # on the leader: since when, by node
        self._serial = 0  # of the last batch that `tick` has added to
        self._confirm_command = internal_command(b"RESPKV.CONFIRM")
        self._return_command = internal_command(b"RESPKV.RETURN")

    def configure(self, patterns: list[bytes]) -> None:
        """Redeliver these keys for later calls; a name that ends in a star is a prefix."""
        self._names, self._covers_kombu = set(patterns), KOMBU in patterns
        self._prefixes = [each[:-1] for each in patterns if each.endswith(b"*")]

    def end(self) -> None:
        """Redeliver nothing any more, as the partition enters cluster mode."""
        self.configure([])
        for pop in self._held.values():
            pop.client.pops = None
        self._held, self._closed, self._proven, self._unlogged = {}, {}, {}, []

    # --- calls -------------------------------------------------------------------------------

    def mask_of(self, client: Client, command: Command, argv: Argv) -> bytes:
        """Return which keys of a blocking call are redelivered; empty if none is."""
        if not self._names or command.name not in LIST_POPS or client.is_muted:
            return b""
        keys = keys_of(command, argv) if command.name == b"BLMPOP" else argv[1:-1]
        matches = 0
        for key in keys:
            if self._covers_kombu and KOMBU_SEPARATOR in key and command.name == b"BRPOP":
                return b"1" * len(keys)
            matches += self._is_redelivered(key)
        if matches == 0 or matches == len(keys):
            return b"1" * matches
        return b"".join([b"1" if self._is_redelivered(key) else b"0" for key in keys])

    def _is_redelivered(self, key: bytes) -> bool:
        for prefix in self._prefixes:
            if key.startswith(prefix):
                return True
        return key in self._names

    def submitted(self, replica: ReplicaBase, client: Client, token: bytes) -> None:
        """Hold the token of a call with a mask. The client's earlier calls have ended."""
        if not self.has_had_pops:
            self.has_had_pops, self._first_pop_ms = True, replica.runtime.monotonic_ms()
        pops = client.pops
        if pops is None:
            pops = client.pops = []
        elif _has_no_delivery(replica, pops[-1]):
            del self._held[pops.pop().token]
        elif len(pops) >= PIPELINED_MAX:
            first_kept = pops[len(pops) - PIPELINED_MAX + 1]
            self.client_spoke(replica, client, min(first_kept.offset, client.received_bytes() or 0))
        pop = self._held[token] = Pop(client, token, client.next_reply_offset())
        pops.append(pop)

    def unblocked(self, client: Client) -> None:
        """Note where the reply of a blocked call begins: others may have been written meanwhile."""
        pops, call = client.pops, client.submitted_call
        if pops is not None and call is not None and pops[-1].token == call.token:
            pops[-1].offset = client.next_reply_offset()

    def carry(self, serial: int, argv: Argv) -> None:
        """Append the tokens to confirm to a command of the batch with this serial."""
        while self._unlogged and len(argv) < TOKENS_MAX:
            token = self._unlogged.pop()
            argv.append(token)
            self._proven[token], self._is_carried = serial, True

    # --- proofs ------------------------------------------------------------------------------

    def client_spoke(self, replica: ReplicaBase, client: Client, written_bytes: int) -> None:
        """Take input as the proof that the client has the replies that were written before it."""
        for token in self._release(replica, client, written_bytes):
            self._prove(token)

    def awaits_receipt(self, replica: ReplicaBase, client: Client) -> bool:
        """Return whether the client's host has yet to acknowledge the reply of a delivery."""
        table, received_bytes = replica.keyspace.deliveries.by_token, client.received_bytes()
        if received_bytes is None:  # the last finding stays
            return False
        is_awaited = False
        for pop in client.pops or []:
            delivery = table.get(pop.token)
            pop.is_unreceived = delivery is not None and received_bytes < _end_of(pop, delivery)
            is_awaited = is_awaited or pop.is_unreceived
        return is_awaited

    def client_closed(
        self, replica: ReplicaBase, client: Client, written_bytes: int, was_unheard: bool
    ) -> None:
        """Forget a client, and so return what it has not got. `was_unheard`: during a stall."""
        is_suspect = (client.blocking_calls > 1 or was_unheard) and not replica.is_sole_voter
        unreceived = {pop.token for pop in client.pops or [] if pop.is_unreceived}
        for token in self._release(replica, client, written_bytes):
            if token in unreceived:
                continue
            if is_suspect or _is_only_copy(replica.keyspace.deliveries.by_token.get(token)):
                self._closed[token] = replica.runtime.monotonic_ms()
            else:
                self._prove(token)
        for pop in client.pops or []:
            del self._held[pop.token]
        client.pops = None

    def _release(self, replica: ReplicaBase, client: Client, reached_bytes: int) -> list[bytes]:
        """Stop holding the pops whose replies are within so much output; return the deliveries."""
        table, pops = replica.keyspace.deliveries.by_token, client.pops
        tokens: list[bytes] = []
        while pops and (len(pops) > 1 or _has_ended(replica, pops[0])):
            delivery = table.get(pops[0].token)
            if delivery is not None:
                if reached_bytes < _end_of(pops[0], delivery):
                    break
                tokens.append(pops[0].token)
            elif reached_bytes > pops[0].offset and not _has_no_delivery(replica, pops[0]):
                tokens.append(pops[0].token)
            del self._held[pops.pop(0).token]
        if not pops:
            client.pops = None
        return tokens

    def _prove(self, token: bytes) -> None:
        self._proven[token] = 0
        self._unlogged.append(token)

    # --- stops and failures ------------------------------------------------------------------

    def peer_changed(self, replica: ReplicaBase, peer: int, is_up: bool, is_silent: bool) -> None:
        """Note a failure: a client may have several connections, and close all if one breaks.

        A peer that falls silent just after a slow command of this node is running that command too.
        """
        runtime = replica.runtime
        now_ms = runtime.monotonic_ms()
        is_busy = is_silent and runtime.long_turns.longest_since(now_ms - SUSPECT_MS) >= DELAYED_MS
        if is_up:
            self.stopped.discard(peer)
        elif peer not in self.stopped and not is_busy:
            self._failure_ms = now_ms

    def peer_stopped(self, peer: int) -> None:
        """Note that a peer is about to end, and has closed its clients when no job was new."""
        self.stopped.add(peer)
        self.stopping.discard(peer)

    def prove_before_stop(self, replica: ReplicaBase) -> list[bytes]:
        """Take all received replies for proven; return the tokens that await their confirmation."""
        for client in self._holders():
            self.client_spoke(replica, client, client.received_bytes() or 0)
        self._decide_closed(replica, is_stopping=True)
        return list(self._proven)

    def confirm_before_stop(self, replica: ReplicaBase) -> bool:
        """Confirm the replies that clients have received; return whether all of that is applied."""
        self.prove_before_stop(replica)
        self._is_carried = False
        self._reconcile(replica, [])
        is_awaited = any([self.awaits_receipt(replica, each) for each in self._holders()])
        return not (self._proven or is_awaited)

    def adopt(self, tokens: list[bytes]) -> None:
        """Confirm for a peer that has left the group."""
        for token in tokens:
            if token not in self._proven:
                self._prove(token)

    def _holders(self) -> list[Client]:
        return list(dict.fromkeys([pop.client for pop in self._held.values()]))

    # --- the tick ----------------------------------------------------------------------------

    def tick(self, replica: ReplicaBase, unresponsive: list[int]) -> None:
        """Log what no call has confirmed, and return the elements that no client may have."""
        if self._term != replica.raft.term:
            self._term, self._term_ms = replica.raft.term, replica.runtime.monotonic_ms()
        if replica.keyspace.deliveries.by_token or self._proven or self._closed or self._absent_ms:
            self._decide_closed(replica, is_stopping=False)
            self._reconcile(replica, self._lost_nodes(replica, unresponsive))
        self._is_carried = False

    def _lost_nodes(self, replica: ReplicaBase, unresponsive: list[int]) -> list[int]:
        """On the leader, return the nodes that have had deliveries and been absent for long."""
        tokens = replica.keyspace.deliveries.by_token if replica.leads else {}
        now_ms, raft = replica.runtime.monotonic_ms(), replica.raft
        self._absent_ms = {
            node: self._absent_ms.get(node, now_ms)
            for node in {node_of(token) for token in tokens}
            if node in unresponsive or not raft.is_member(node)
        }
        return [node for node, since_ms in self._absent_ms.items() if now_ms - since_ms >= LOST_MS]

    def _decide_closed(self, replica: ReplicaBase, is_stopping: bool) -> None:
        now_ms = replica.runtime.monotonic_ms()
        for token, closed_ms in list(self._closed.items()):
            if self._is_near_failure(replica, closed_ms):
                del self._closed[token]
            elif is_stopping or now_ms >= closed_ms + SUSPECT_MS:
                del self._closed[token]
                self._prove(token)

    def _is_near_failure(self, replica: ReplicaBase, time_ms: int) -> bool:
        """Return whether, since shortly before a time, a peer failed or this node could not serve."""
        since_ms = max(time_ms - SUSPECT_MS, self._first_pop_ms)
        outage_ms = replica.outages.longest_since(since_ms)
        long_turns = replica.runtime.long_turns
        if not since_ms < self._term_ms <= long_turns.last_ms + STALL_MS:  # the term outlasted them
            outage_ms -= long_turns.longest_since(since_ms)
        frozen_ms = replica.runtime.freezes.longest_since(since_ms)  # a leader's term may go on
        return self._failure_ms > since_ms or max(outage_ms, frozen_ms) >= DELAYED_MS

    def _reconcile(self, replica: ReplicaBase, lost_nodes: list[int]) -> None:
        proposals, keyspace = replica.proposals, replica.keyspace
        if self._serial > proposals.done_serial or replica.state.is_lost or replica.redirects:
            return
        if not (replica.serving or replica.follows) or replica.refusals.all_writes:
            return
        returned = self._orphans(replica, lost_nodes)
        self._retry_confirmations(replica)
        if self._unlogged and not self._is_carried:
            argv = [self._confirm_command.name]
            self.carry(proposals.current.serial, argv)
            replica.log_argv(self._confirm_command, argv)
            self._serial = proposals.current.serial
        if returned and not keyspace.node.is_paused:
            # The newest first, so that the oldest is the next to be taken.
            replica.log_internal(self._return_command, *returned[::-1][:TOKENS_MAX])
            self._serial = proposals.current.serial

    def _orphans(self, replica: ReplicaBase, lost_nodes: list[int]) -> list[bytes]:
        """Return the deliveries that this node must return, and prove those of silent clients."""
        raft = replica.raft
        orphans: list[bytes] = []
        received: dict[Client, int | None] = {}  # one system call each, for however many pops
        for token, delivery in replica.keyspace.deliveries.by_token.items():
            pop = self._held.get(token)
            if pop is not None:
                if pop.client not in received:
                    received[pop.client] = pop.client.received_bytes()
                if (received_bytes := received[pop.client]) is not None:
                    self._check_silence(replica, pop, delivery, received_bytes)
                continue
            if delivery.client and replica.log_clock.now_ms() < delivery.taken_ms + SEAL_MS:
                continue
            node = node_of(token)
            if node == raft.node_id:
                if token not in self._closed and token not in self._proven:
                    orphans.append(token)
            elif node in lost_nodes and token not in self._proven:
                orphans.append(token)
        return orphans

    def _check_silence(
        self, replica: ReplicaBase, pop: Pop, delivery: Delivery, received_bytes: int
    ) -> None:
        """Take silence after the reply as proof, unless a failure may be holding up the client."""
        now_ms, client, end = replica.runtime.monotonic_ms(), pop.client, _end_of(pop, delivery)
        if pop.received_ms:
            if now_ms - pop.received_ms >= SILENT_MS and not self._is_near_failure(replica, now_ms):
                self.client_spoke(replica, client, min(end, received_bytes))
        elif received_bytes >= end:
            pop.received_ms, pop.is_unreceived = now_ms, False
        elif replica.log_clock.now_ms() - delivery.taken_ms >= SILENT_MS:
            pop.is_unreceived = True  # so TCP's timeout returns the job

    def _retry_confirmations(self, replica: ReplicaBase) -> None:
        """Forget the confirmations that are applied, and repeat those whose batch was lost."""
        table, done_serial = replica.keyspace.deliveries.by_token, replica.proposals.done_serial
        for token, serial in list(self._proven.items()):
            if 0 < serial <= done_serial:
                if token in table:
                    self._prove(token)
                else:
                    del self._proven[token]


def _has_ended(replica: ReplicaBase, pop: Pop) -> bool:
    """Return whether the call of a pop is over; the rest of its pipeline need not be."""
    client = pop.client
    call = client.submitted_call
    if call is None or call.token != pop.token:
        return True
    return not client.is_blocked and call.serial <= replica.proposals.done_serial


def _has_no_delivery(replica: ReplicaBase, pop: Pop) -> bool:
    """Return whether that is certain: a script may have flushed it, and yet be undone."""
    return pop.token not in replica.keyspace.deliveries.by_token and not replica.state.speculation


def _is_only_copy(delivery: Delivery | None) -> bool:
    """Return whether a seal may follow the close, and might find no stored reply with the job."""
    return (
        delivery is not None
        and delivery.client != b""
        and delivery.payload_bytes > ARRAY_BYTES_MAX // 2
    )


def _end_of(pop: Pop, delivery: Delivery) -> int:
    """Return how much output the client has at least, once it has the reply to a pop."""
    return pop.offset + delivery.payload_bytes + BULK_BYTES_MIN * (delivery.count + 1)
