"""Cluster mode: routes each command to its partition, and preserves each client's reply order.

`ClusterRouter` replaces the single replica of a standalone node. A connection has a
`PartitionClient` for each partition it uses, which that partition's replica sees as its client. The
connection's `ReplyOrder` merges their replies back into request order.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from respkv.base.config import Config
from respkv.base.errors import (
    CommandError,
    CrossSlot,
    KeylessInTransaction,
    LeadersChanged,
    Moved,
    NeedsUpgrade,
    SlotNotServed,
    StaleSlotMap,
    copy_of,
)
from respkv.base.semantics import CLUSTER_SEARCH_SEMANTICS
from respkv.data.commands.arguments import int64_or_none
from respkv.data.commands.common.scan_cursor import EXTENDED
from respkv.data.commands.routing import is_routed, slot_of_command
from respkv.data.commands.table import (
    BLOCKING,
    INDEXED,
    SCRIPT,
    WRITE,
    Command,
    resolve,
    resolve_logged,
)
from respkv.data.commands.transactions import condition_keys
from respkv.data.keyspace.cluster_wide.functions import Libraries
from respkv.data.keyspace.command_stats import CommandStats
from respkv.data.keyspace.keyspace import Watched
from respkv.data.keyspace.slots import slot_of
from respkv.data.wire.reply import OK, Reply, is_error
from respkv.data.wire.run import Argv, encode_command
from respkv.data.wire.streamed_reply import encode_or_begin
from respkv.replication.cluster.redirect import moved_to, redirect
from respkv.replication.cluster.view import ClusterView
from respkv.replication.replica.client import Client
from respkv.replication.replica.core.late_writes import exceeds_limits, is_late, is_late_anywhere
from respkv.replication.replica.execution.call import execute
from respkv.replication.replica.execution.transaction import Transaction
from respkv.replication.replica.execution.watch import WatchList
from respkv.replication.replica.pipeline import Pipeline
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.runtime import Runtime
from respkv.server.node.clients.session import Session
from respkv.server.node.routing.fan_out import FAN_OUT_COMMANDS, SHOWS_LIBRARIES, FanOut
from respkv.server.node.routing.keyless_scripts import KeylessScripts
from respkv.server.node.routing.keys_fan_out import keys_of_partition
from respkv.server.node.routing.leader_rpc import FLUSHES, OMITTED, LeaderRpc
from respkv.server.node.routing.propagation import LibraryPropagator, Propagator
from respkv.server.node.routing.remote_libraries import RemoteLibraries
from respkv.server.node.routing.reply_order import (
    LogOrder,
    OrderedCall,
    PartitionClient,
    ReplyOrder,
)
from respkv.server.node.routing.scan import KeyShares
from respkv.server.node.routing.scan_call import ScanCall
from respkv.server.node.routing.slot_maps import REFRESH_ON_ERROR, ClientKey, SlotMaps
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.inbox import Wait
from respkv.server.runtime.loop import Loop

UNROUTED: Final = -1  # a command without keys
RETRY_SECONDS: Final = 0.01  # for a part of a command whose partition is between leaders
# Each master covers its own partitions.
SHARDED_READS: Final = frozenset((b"DBSIZE", b"KEYS", b"SCAN"))


class ClusterRouter:
    """Offers connections the interface of `Replica`, on top of many partitions."""

    def __init__(
        self,
        view: ClusterView,
        replicas: dict[int, Replica],
        calls: LeaderRpc,
        users: Propagator,
        libraries: LibraryPropagator,
        remote_libraries: RemoteLibraries,
        keyless: KeylessScripts,
        runtime: Runtime,
        loop: Loop,
        config: Config,
        stats: CommandStats,
        search: Callable[[Session, Command, Argv, Callable[[Reply], None]], None],
    ) -> None:
        self.view = view
        self._partition_of_slot = view.partition_of_slot
        self._keyless = keyless
        self._runtime = runtime
        self._loop = loop
        self._config = config
        self._stats = stats
        self._search = search
        self.replicas = replicas
        self.calls = calls
        self.shares = KeyShares(view, replicas, runtime)
        self.users = users
        self._libraries = libraries
        self._remote_libraries = remote_libraries
        self._slot_maps = SlotMaps()
        self._losses_sent: dict[str, int] = {}  # by client host: the last loss it was notified of
        self.redirections = 0  # MOVED replies sent
        self._reply_orders: dict[int, ReplyOrder] = {}
        self._log_order = LogOrder(loop.call_soon)
        self._held: list[Wait] = []  # for a leader

    # --- what connections call ---------------------------------------------------------------

    def begin_input(self) -> None:
        """Do nothing: the router calls `begin_input` on each replica that it reads from."""

    def is_idle(self, connection: Session) -> bool:
        """Return whether every command of the client has been answered."""
        reply_order = self._reply_orders.get(connection.id)
        return reply_order is None or not (reply_order.awaited or reply_order.in_fan_out)

    def answer(self, connection: Session, reply: Reply) -> None:
        """Queue a ready reply behind the client's outstanding ones."""
        reply_order = self._reply_order(connection)
        if reply_order.awaited:
            if is_error(reply):
                connection.count_error(reply)
            reply_order.awaited.append((None, 1, encode_or_begin(reply, connection.resp)))
        else:
            if not connection.replies:
                self._runtime.replies_ready(connection)
            connection.reply(reply)

    def answer_in_order(
        self, connection: Session, handler: Callable[[Any, Argv], Reply], argv: Argv
    ) -> None:
        """Reply with `handler(connection, argv)`, called once the earlier commands are answered."""
        reply_order = self._reply_order(connection)
        if reply_order.awaited:
            reply_order.add_call(OrderedCall(partial(_reply_with, connection, handler, argv), True))
        else:
            self.answer(connection, execute(handler, connection, argv))

    def answer_after_pipeline(
        self, connection: Session, handler: Callable[[Any, Argv], Reply], argv: Argv
    ) -> None:
        """Like `answer_in_order`, but the commands that are dispatched with it run first too."""
        reply_order = self._reply_order(connection)
        call = OrderedCall(partial(_reply_with, connection, handler, argv), True)
        call.is_open = True
        reply_order.add_call(call)
        self._loop.call_soon(partial(reply_order.await_later, connection, call))

    def call_in_order(self, connection: Session, call: Callable[[], None]) -> None:
        """Invoke `call` once the client's commands so far are answered; later ones do not wait."""
        reply_order = self._reply_order(connection)
        if reply_order.awaited:
            reply_order.add_call(OrderedCall(call, False))
        else:
            call()

    def expect_writes(self, connection: Session, slots: list[int]) -> None:
        """Record where a pipeline writes: its reads in other partitions need no entry."""
        partitions = [self._partition_of_slot[slot] for slot in slots if slot != UNROUTED]
        self._reply_order(connection).written_partitions = partitions

    def submit_write(
        self, connection: Session, command: Command, argvs: list[Argv], raw: bytes
    ) -> None:
        """Queue a run of a command that may change the keyspace; `raw` is its RESP form."""
        self._submit(connection, command, argvs, raw, logged=True)

    def submit_read(self, connection: Session, command: Command, argvs: list[Argv]) -> None:
        """Queue a run of a command that only reads."""
        self._submit(connection, command, argvs, b"", logged=False)

    def submit_watch(self, connection: Session, watches: WatchList, argv: Argv) -> None:
        """Submit WATCH; a later EXEC waits until `watches` holds its keys."""
        slots = {slot_of(key) for key in argv[1:]}
        if len(slots) > 1:
            self._reject(connection, CrossSlot())
            return
        slot = slots.pop()
        replica = self._leading(slot)
        if replica is None:
            refusal = self.redirection(connection, slot)
            if not (isinstance(refusal, SlotNotServed) and self._hold(connection, [argv])):
                self._reject(connection, refusal)
            return
        reply_order = self._reply_order(connection)
        if reply_order.watches is not watches.states:
            reply_order.watches, reply_order.watched_slots = watches.states, set()
        reply_order.watched_slots.add(slot)  # the slot is known now, the keys only after the read
        replica.submit_watch(self._expecting(connection, reply_order, replica), watches, argv)

    def submit_transaction(
        self,
        connection: Session,
        transaction: Transaction,
        raws: list[bytes],
        argv: Argv,
        changes_db: bool = False,
    ) -> None:
        """Queue MULTI ... EXEC, all of whose keys must be in one slot."""
        slots = self._slots_of(connection, transaction)
        if len(slots) > 1:
            self._reject(connection, CrossSlot())
        elif not slots and transaction.has_scripts:
            uses_libraries = any([_uses_libraries(each[1]) for each in transaction.commands])
            self._run_keyless(connection, transaction, [argv], uses_libraries)
        elif not slots:
            self.answer(connection, transaction(self._keyless.keyspace(), argv))
        else:
            slot = next(iter(slots))
            replica = self._leading(slot)
            needs_leader = replica is not None or raws or transaction.ticket is not None
            follower = None if needs_leader else self._following(connection, slot)
            if follower is not None:
                source = self._expecting(connection, self._reply_order(connection), follower)
                follower.submit_stale_read(source, transaction, [argv])
                return
            if replica is None:
                self._reject(connection, self.redirection(connection, slot))
                return
            source = self._expecting(connection, self._reply_order(connection), replica)
            replica.routed_calls += len(transaction.commands)
            replica.submit_transaction(source, transaction, raws, argv, changes_db)

    def source_of(self, connection: Session, transaction: Transaction) -> PartitionClient | None:
        """Return the partition client for a transaction, if it has one slot, which this node leads."""
        slots = self._slots_of(connection, transaction)
        replica = self._leading(next(iter(slots))) if len(slots) == 1 else None
        if replica is None:
            return None
        return self._partition_client(connection, self._reply_order(connection), replica.partition)

    def _slots_of(self, connection: Session, transaction: Transaction) -> set[int]:
        if transaction.slots is not None:
            return transaction.slots
        reply_order = self._reply_order(connection)
        slots = (
            set(reply_order.watched_slots) if reply_order.watches is transaction.watches else set()
        )
        if transaction.conditions is not None:
            slots.update(map(slot_of, condition_keys(transaction.conditions)))
        for _, command_argv, _ in transaction.commands:
            command = resolve_logged(command_argv)
            if is_routed(command):
                slots.add(slot_of_command(command, command_argv))
        slots.discard(UNROUTED)
        transaction.slots = slots
        return slots

    def holds_queued(self, connection: Session, command: Command, argv: Argv) -> bool:
        """Check a command that MULTI queues, so that EXEC does not fail later.

        Return whether the command is held until its slot has a leader; it is then queued again.

        Raises:
            CommandError: its keys span several slots, another node leads their slot, or the
                command needs a fan-out.
        """
        if not is_routed(command):
            return False
        if covers_all_slots(command):
            raise KeylessInTransaction
        slot = slot_of_command(command, argv)
        if slot == UNROUTED:
            return False
        if not command.flags & WRITE and self._following(connection, slot) is not None:
            return False
        return self._waits_for_leader(connection, slot, argv)

    def replica_for(self, connection: Session, argv: Argv) -> Replica | None:
        """Return the replica that serves a command's keys; None if it was held or rejected."""
        try:
            slot = slot_of_command(resolve(argv), argv)
            return None if self._waits_for_leader(connection, slot, argv) else self._leading(slot)
        except CommandError as error:
            self._reject(connection, error)
            return None

    def holds_exec(self, connection: Session, transaction: Transaction, argv: Argv) -> bool:
        """Return whether EXEC is held for a leader; `submit_transaction` handles redirects."""
        slots = self._slots_of(connection, transaction)
        if len(slots) != 1:
            return False
        slot = next(iter(slots))
        if not transaction.writes and self._following(connection, slot) is not None:
            return False
        try:
            return self._waits_for_leader(connection, slot, argv)
        except CommandError:
            return False

    def _waits_for_leader(self, connection: Session, slot: int, argv: Argv) -> bool:
        if self._leading(slot) is not None:
            return False
        error = self.redirection(connection, slot)
        if isinstance(error, SlotNotServed) and self._hold(connection, [argv]):
            return True
        raise copy_of(error)

    def awaits_watch(self, connection: Session) -> bool:
        """Return whether EXEC must wait, because a WATCH of the client is unanswered."""
        sources = self._reply_order(connection).partition_clients.values()
        return any(source.watches_in_flight > 0 for source in sources)

    def is_busy_for(self, command: Command, argv: Argv) -> bool:
        """Return whether a long script holds the command's partition."""
        slot = slot_of_command(command, argv) if is_routed(command) else UNROUTED
        replica = None if slot == UNROUTED else self.replicas.get(self._partition_of_slot[slot])
        return replica is not None and replica.is_busy_for(command, argv)

    def change_users(self, argv: Argv, client: Client) -> None:
        """Submit an ACL change for all partitions."""
        self.users.submit(argv, client)

    def read_any(self, command: Command, argv: Argv, client: Client) -> None:
        """Run a linearizable read on any local replica."""
        self.calls.read_any(command, argv, client)

    def written_indexes(self, connection: Session) -> dict[int, int]:
        """Return the log index of the client's last write in each partition that it wrote to."""
        reply_order = self._reply_orders.get(connection.id)
        if reply_order is None:
            return {}
        sources = reply_order.partition_clients.values()
        return {each.partition: each.written_index for each in sources if each.written_index}

    def acknowledging_replicas(self, connection: Session) -> tuple[int, bool]:
        """Return how many peers hold the client's writes on disk, and whether that may still rise.

        Once this node stops leading one of the partitions, it sees no further acknowledgements
        there. The client must have written.
        """
        written = [
            (self.replicas.get(partition), index)
            for partition, index in self.written_indexes(connection).items()
        ]
        majority = self.view.replication_factor // 2  # lower bound if the replica has moved away
        return min(
            [
                (majority, False) if each is None else (each.followers_holding(index), each.leads)
                for each, index in written
            ]
        )

    def adopt(self, connection: Session, watches: list[Watched]) -> None:
        """Take over an idle client from the only replica of replicated mode."""
        reply_order = self._reply_order(connection)
        reply_order.masters = frozenset([self.view.own_number])  # which had all keys so far
        reply_order.has_map = True
        reply_order.watches = watches
        reply_order.watched_slots = {slot_of(watched[1]) for watched in watches}
        self._partition_client(connection, reply_order, 0).written_index = connection.written_index

    def client_closed(self, connection: Session) -> None:
        """Cancel the client's blocking command if that is not applied yet, and refuse later ones."""
        connection.has_closed = True
        reply_order = self._reply_orders.get(connection.id)
        for partition, source in (
            () if reply_order is None else reply_order.partition_clients.items()
        ):
            if partition in self.replicas:
                self.replicas[partition].client_closed(source)

    def forget(self, connection: Session) -> None:
        """Drop a closed client's state; writes that it has proposed still commit."""
        reply_order = self._reply_orders.pop(connection.id, None)
        if reply_order is not None:
            reply_order.close()
            if reply_order.scanner is not None:
                self.shares.history.note_closed(reply_order.scanner)
            lacks_master = not reply_order.masters.issuperset(self.view.preferred)
            if reply_order.has_map and connection.library.name and lacks_master:
                self._slot_maps.add_incomplete(_client_key(connection), reply_order.masters)

    # --- commands to partitions --------------------------------------------------------------

    def _submit(
        self,
        connection: Session,
        command: Command,
        argvs: list[Argv],
        raw: bytes,
        logged: bool,
    ) -> None:
        shares: dict[PartitionClient, list[Argv]] = {}
        reply_order = self._reply_order(connection)
        routed = 0
        for position, argv in enumerate(argvs):
            try:
                slot = slot_of_command(command, argv)
            except CrossSlot as error:
                self._reject(connection, error)
                continue
            if slot == UNROUTED:
                if command.flags & SCRIPT or (
                    command.name in SHOWS_LIBRARIES and not self.replicas
                ):
                    rest = argvs[position:]
                    if not self._run_keyless(
                        connection, command.handler, rest, _uses_libraries(argv)
                    ):
                        self._uncount(connection, len(rest) - 1)
                        break
                    continue
                if command.group == "search" and self.view.semantics < CLUSTER_SEARCH_SEMANTICS:
                    if command.flags & INDEXED:
                        self._reject(connection, NeedsUpgrade())
                    else:
                        self.answer(connection, command.handler(self._keyless.keyspace(), argv))
                    continue
                # OBJECT HELP and the like need no keyspace. An empty node flushes only itself.
                if not covers_all_slots(command) or (command.name in FLUSHES and self._is_empty()):
                    self.answer(
                        connection, execute(command.handler, self._keyless.keyspace(), argv)
                    )
                    continue
                self._submit_shares(command, shares, b"", logged)
                self._fan_out(connection, command, argvs[position:])
                return
            replica = self._leading(slot)
            if replica is None and not command.flags & WRITE:
                replica = self._following(connection, slot)
            if (
                logged
                and replica is not None
                and is_late(replica, connection, connection.arrived_ms)
            ):
                for _ in argvs[position:]:  # those of other partitions too
                    self._reject(connection, CommandError(connection.late_error))
                break
            if replica is not None:
                source = self._expecting(connection, reply_order, replica)
                if command.flags & BLOCKING:
                    source.waits_for_slot = slot
                    source.has_closed = connection.has_closed
                if len(argvs) == 1:
                    self._submit_share(replica, source, command, argvs, raw, logged)
                    return
                shares.setdefault(source, []).append(argv)
                routed += 1
                continue
            refusal = self.redirection(connection, slot)
            if isinstance(refusal, SlotNotServed) and self._hold(connection, argvs[position:]):
                break
            self._reject(connection, refusal)
        is_one_partition = len(shares) == 1 and routed == len(argvs)
        self._submit_shares(command, shares, raw if is_one_partition else b"", logged)

    def _is_empty(self) -> bool:
        """Return whether the topology gives this node no replica, although one may be left over."""
        own = self.view.own_number
        return own not in self.view.shown and not any([own in each for each in self.view.voters])

    def _run_keyless(
        self,
        connection: Session,
        handler: Callable[[Any, Argv], Reply],
        argvs: list[Argv],
        uses_libraries: bool,
    ) -> bool:
        """Run the first of `argvs` as `KeylessScripts.run` does; the others wait if it must."""
        if self.replicas or not uses_libraries:
            return self._keyless.run(connection, handler, argvs[0], argvs[1:])
        connection.inbox.put_back(argvs[1:])
        connection.inbox.begin_wait(reasons.KEYLESS_SCRIPT)
        self._remote_libraries.fetch(partial(self._run_with, connection, handler, argvs[0]))
        return False

    def _run_with(
        self,
        connection: Session,
        handler: Callable[[Any, Argv], Reply],
        argv: Argv,
        libraries: Libraries | None,
    ) -> None:
        if libraries is None:
            self.answer(connection, LeadersChanged())
        if libraries is None or self._keyless.run(connection, handler, argv, [], libraries):
            connection.inbox.end_wait(reasons.KEYLESS_SCRIPT)

    def _submit_shares(
        self, command: Command, shares: dict[PartitionClient, list[Argv]], raw: bytes, logged: bool
    ) -> None:
        for source, argvs in shares.items():
            self._submit_share(self.replicas[source.partition], source, command, argvs, raw, logged)

    def _submit_share(
        self,
        replica: Replica,
        source: PartitionClient,
        command: Command,
        argvs: list[Argv],
        raw: bytes,
        logged: bool,
    ) -> None:
        """Submit one partition's commands; `raw` is their RESP form, or empty to encode them."""
        replica.routed_calls += len(argvs)
        if logged:
            raw = raw or b"".join([encode_command(argv) for argv in argvs])
            replica.submit_write(source, command, argvs, raw)
        elif replica.leads:
            replica.begin_input()
            replica.submit_read(source, command, argvs)
        else:
            replica.submit_stale_read(source, command.handler, argvs)

    def redirection(self, connection: Session, slot: int, to_itself: bool = False) -> CommandError:
        """Return the error for a command that this node cannot serve; see `redirect`."""
        preferred = self._config["cluster-preferred-endpoint-type"]
        error = redirect(self.view, slot, connection.endpoint, preferred, to_itself)
        self.redirections += isinstance(error, Moved)
        return error

    def moved(self, connection: Session, slot: int) -> CommandError:
        """Return MOVED for a command that was submitted before this node lost leadership.

        It is too late to hold the command. So during an election the error names this node, which
        holds the client's next attempt.
        """
        self.redirections += 1
        node = self.view.nodes[self.view.leader_of_slot(slot) or self.view.own_number]
        preferred = self._config["cluster-preferred-endpoint-type"]
        return moved_to(node, slot, connection.endpoint, preferred)

    def shard_nodes(self, channel: bytes) -> list[int]:
        """Return the nodes that get a shard channel's messages; a learner may soon serve it."""
        partition = self._partition_of_slot[slot_of(channel)]
        replica = self.replicas.get(partition)
        return self._voters(partition) + ([] if replica is None else list(replica.raft.learners))

    def serves_channel(self, channel: bytes) -> bool:
        """Return whether this node may have subscribers of a shard channel."""
        return self.view.own_number in self._voters(self._partition_of_slot[slot_of(channel)])

    def voting_partitions(self) -> list[int]:
        """Return the partitions in which this node votes."""
        own = self.view.own_number
        return [each for each in range(self.view.partitions) if own in self._voters(each)]

    def _voters(self, partition: int) -> list[int]:
        """Return a partition's voters; the view has those of a child that is not open yet."""
        replica = self.replicas.get(partition)
        voters = [] if replica is None else replica.raft.voters
        return voters or list(self.view.voters[partition])

    def leads(self, key: bytes) -> bool:
        """Return whether this node leads the slot of a key or shard channel, or is splitting it."""
        partition = self._partition_of_slot[slot_of(key)]
        replica = self.replicas.get(partition)
        if replica is not None and replica.leads:
            return True
        view = self.view
        return partition in view.new_children and view.presumed_leader(partition) == view.own_number

    def notifies_for(self, key: bytes) -> bool:
        """Return whether this node publishes a key's events: only its leader does."""
        return self.leads(key)

    def acl_replica(self) -> Replica | None:
        """Return any local replica that leads its partition and can serve reads, or None."""
        for replica in self.replicas.values():
            if replica.serving:
                return replica
        return None

    def replica_of(self, slot: int) -> Replica | None:
        """Return the local replica of a slot, in any role, or None."""
        return self.replicas.get(self._partition_of_slot[slot])

    def _leading(self, slot: int) -> Replica | None:
        """Return the local replica that leads a slot and takes commands, or None."""
        replica = self.replicas.get(self._partition_of_slot[slot])
        return replica if replica is not None and replica.takes_commands else None

    def _following(self, connection: Session, slot: int) -> Replica | None:
        """Return the local follower that a READONLY client may read a slot from, or None."""
        if not connection.reads_followers:
            return None
        replica = self.replicas.get(self._partition_of_slot[slot])
        return replica if replica is not None and replica.follows else None

    def _reply_order(self, connection: Session) -> ReplyOrder:
        reply_order = self._reply_orders.get(connection.id)
        if reply_order is None:
            reply_order = self._reply_orders[connection.id] = ReplyOrder(
                self.view.key_reporters(), self._log_order, self._runtime.monotonic_ms()
            )
            if self._losses_sent:
                reply_order.losses_known = self._losses_sent.get(_client_key(connection)[0], 0)
        return reply_order

    def _partition_client(
        self, connection: Session, reply_order: ReplyOrder, partition: int
    ) -> PartitionClient:
        source = reply_order.partition_clients.get(partition)
        if source is None:
            source = reply_order.partition_clients[partition] = PartitionClient(
                connection, reply_order, partition, self.moved, self._runtime
            )
        source.principal = connection.principal
        source.arrived_ms = connection.arrived_ms
        return source

    def _expecting(
        self, connection: Session, reply_order: ReplyOrder, replica: Replica
    ) -> PartitionClient:
        """Return the partition client for a replica, and record it as the next reply's source."""
        source = self._partition_client(connection, reply_order, replica.partition)
        reply_order.expect(source)
        whole = connection.pipeline
        if source.whole_pipeline is not whole:
            source.whole_pipeline = whole
            source.pipeline = None if whole is None else _part_of(whole, reply_order, source)
        return source

    # --- commands that do not run now ---------------------------------------------------------

    def _uncount(self, connection: Session, calls: int) -> None:
        """Retract calls of the current command, which the dispatcher counts before it submits."""
        self._stats.retract(connection.last_command, calls)
        connection.activity.commands -= calls

    def _reject(self, connection: Session, error: CommandError) -> None:
        """Refuse one call. As in Redis, it counts as rejected, and not as a call."""
        self._uncount(connection, 1)
        self._stats.reject(connection.last_command)
        self.answer(connection, error)

    def _defer(self, connection: Session, argvs: list[Argv]) -> None:
        """Return calls to the inbox; they are counted again when they run."""
        self._uncount(connection, len(argvs))
        connection.inbox.put_back(argvs)

    # --- commands that wait for a leader ------------------------------------------------------

    def _hold(self, connection: Session, argvs: list[Argv]) -> bool:
        """Hold commands until their slot has a leader; return False if the hold has timed out."""
        earlier, now_ms = connection.inbox.resumed, self._runtime.monotonic_ms()
        began_ms = now_ms
        if earlier is not None and earlier.reason is reasons.LEADER:  # a pipeline waits only once
            began_ms = earlier.began_ms
            if now_ms - began_ms >= self._config["cluster-hold-ms"]:
                return False
        self._defer(connection, argvs)
        self._held.append(connection.inbox.begin_wait(reasons.LEADER))
        self._held[-1].began_ms = began_ms
        return True

    def retry_held(self) -> None:
        """Retry held commands: a leader may have been elected, or the hold may have timed out."""
        held, self._held = self._held, []
        for wait in held:
            wait.end()

    # --- fan-out -----------------------------------------------------------------------------

    def record_slot_map(self, connection: Session, subcommand: bytes) -> None:
        """Record that the client has fetched the current slot map."""
        reply_order = self._reply_order(connection)
        reply_order.masters, reply_order.has_map = self.view.key_reporters(), True
        reply_order.map_ms = self._runtime.monotonic_ms()
        losses = reply_order.losses_known = self.shares.losses
        self._slot_maps.record(_client_key(connection), subcommand, reply_order.masters, losses)

    def has_sent_map(self, connection: Session) -> bool:
        """Return whether the client has fetched a slot map on this connection."""
        return self._reply_order(connection).has_map

    def has_lost_slots_since_map(self, connection: Session) -> bool:
        """Return whether that map may name this node for keys that it no longer reports."""
        self.shares.note_losses()
        reply_order = self._reply_order(connection)
        return reply_order.has_map and reply_order.losses_known != self.shares.losses

    def has_omitted(self, asked: Argv, partition: int) -> Reply:
        """Answer a peer's HAS_OMITTED."""
        if asked[0] == b"SCAN":
            return [b"0", self.shares.encoded_scans(int(asked[1]))]
        return CommandError(OMITTED) if self.shares.has_just_omitted(asked[0], partition) else OK

    def _knows_losses(self, connection: Session) -> bool:
        """Return whether the client has fetched the map since this node last lost slots."""
        maps = self._slot_maps.clients.get(_client_key(connection))
        return maps is not None and not maps.is_pooled and maps.losses_known == self.shares.losses

    def _has_missed_loss(self, connection: Session, reply_order: ReplyOrder) -> bool:
        """Return whether the client may have asked a new master too early; true once per loss.

        A host's later connections count as its retry.
        """
        losses = self.shares.losses
        if not self.shares.just_lost():
            self._losses_sent.clear()
            return False
        if reply_order.losses_known == losses:
            return False
        reply_order.losses_known = self._losses_sent[_client_key(connection)[0]] = losses
        return True

    def _has_stale_map(self, connection: Session, reply_order: ReplyOrder) -> bool:
        """Return whether the client's slot map may lack a master; true only once per change."""
        masters = self.view.key_reporters()
        maps = self._slot_maps.clients.get(_client_key(connection))
        if maps is None:  # its map is from another node
            if not reply_order.has_map and not connection.library.name.startswith(REFRESH_ON_ERROR):
                return False
        elif reply_order.has_map:
            maps.is_pooled = True
        elif maps.knows(masters):
            return False
        elif maps.incomplete and not reply_order.has_inherited_map:
            reply_order.has_inherited_map = True
            reply_order.masters &= maps.incomplete.pop()
        is_stale = not masters <= reply_order.masters
        if is_stale:
            reply_order.masters = masters
        return is_stale

    def _partitions_for(self, command: Command) -> list[int]:
        """Return the partitions that a keyspace-wide command covers when sent to this node.

        A command that changes or picks keys covers every partition it can, so it does not matter
        which nodes the client knows. The client merges the replies to KEYS and DBSIZE, so exactly
        one node answers for each partition. SCAN chooses its partitions page by page.
        """
        if command.flags & WRITE:
            return list(range(self.view.partitions))
        if command.name == b"RANDOMKEY":
            return self.shares.local()
        return self.shares.reported()

    def retry_fan_out(
        self, writer: Session | None, began_ms: int, submit: Callable[[], None]
    ) -> bool:
        """Schedule another attempt at a partition; return False if the command has waited enough."""
        waited_ms = self._runtime.monotonic_ms() - began_ms
        if writer is not None and exceeds_limits(self._runtime, writer, waited_ms):
            return False
        if waited_ms >= self._config["cluster-hold-ms"]:
            return False
        self._loop.call_later(RETRY_SECONDS, submit)
        return True

    def _fan_out(self, connection: Session, command: Command, argvs: list[Argv]) -> None:
        """Run a command on all partitions that it covers; the client's later commands wait."""
        if not self.is_idle(connection):
            self._defer(connection, argvs)
            connection.await_replies(reasons.FAN_OUT)
            return
        writer = connection if command.flags & WRITE else None
        if writer is not None and is_late_anywhere(self._runtime, self.replicas.values(), writer):
            for _ in argvs:
                self._reject(connection, CommandError(connection.late_error))
            return
        if command.group == "search":
            self._begin_fan_out(connection, argvs)
            self._search(connection, command, argvs[0], partial(self._end_search, connection))
            return
        self.shares.note_losses()
        wanted = self._partitions_for(command)
        if not all(map(self.view.live_leader, {*wanted, *self.replicas})):
            # This node may lead the partition in a moment, and then its keys belong to the answer.
            if not self._hold(connection, argvs):
                for _ in argvs:
                    self._reject(connection, SlotNotServed())
            return
        reply_order = self._reply_order(connection)
        is_listing = command.name in (b"KEYS", b"DBSIZE")
        checks_loss, adds_lost = is_listing, False
        if command.name == b"KEYS" and not reply_order.has_map:
            # With an old map it misses keys only if it asks a hash tag's master, or lacks a master.
            is_at_risk = b"{" in argvs[0][1] or self.shares.has_new_master()
            may_miss = is_at_risk and not self._knows_losses(connection)
            adds_lost = may_miss and set(self.shares.just_lost()).issubset(self.replicas)
            checks_loss = may_miss and not adds_lost
        has_missed_loss = checks_loss and self._has_missed_loss(connection, reply_order)
        if _needs_slot_map(command, argvs[0]) and self._has_stale_map(connection, reply_order):
            self._reject(connection, StaleSlotMap())
            if argvs[1:]:
                self._fan_out(connection, command, argvs[1:])
            return
        self._begin_fan_out(connection, argvs)
        fan_out: FanOut = FanOut(
            self.view,
            self.replicas,
            self.shares,
            self.calls,
            command.with_handler(keys_of_partition) if command.name == b"KEYS" else command,
            argvs[0],
            partial(self.retry_fan_out, writer, self._runtime.monotonic_ms()),
            lambda reply: self._end_fan_out(connection, reply_order, command, fan_out, reply),
        )
        fan_out.client = connection
        if is_listing:
            fan_out.start_listing(wanted, has_missed_loss, adds_lost)
        elif command.name == b"SCAN":
            host = connection.host
            fan_out.start_scan(
                ScanCall(self.view, self.shares, self.calls, self._runtime, reply_order, host)
            )
        else:
            fan_out.start(wanted, self._libraries, self._runtime.rng)

    def _begin_fan_out(self, connection: Session, argvs: list[Argv]) -> None:
        self._reply_order(connection).in_fan_out = True
        self._defer(connection, argvs[1:])
        connection.inbox.begin_wait(reasons.FAN_OUT)

    def _end_search(self, connection: Session, reply: Reply) -> None:
        """None is the reply to a change whose outcome is unknown."""
        reply_order = self._reply_orders.get(connection.id)
        if reply_order is None:
            return  # the client is gone
        reply_order.in_fan_out = False
        if reply is None:
            connection.close_unknown()
        else:
            self.answer(connection, reply)
            connection.inbox.end_wait(reasons.FAN_OUT)

    def _end_fan_out(
        self,
        connection: Session,
        reply_order: ReplyOrder,
        command: Command,
        fan_out: FanOut,
        reply: Reply,
    ) -> None:
        reply_order.in_fan_out = False
        if self._reply_orders.get(connection.id) is not reply_order:
            return  # the client is gone
        if fan_out.has_unknown and command.flags & WRITE:
            connection.close_unknown()
            return
        for number, part in fan_out.parts.items():
            if part.written_index:
                self._partition_client(
                    connection, reply_order, number
                ).written_index = part.written_index
        self.answer(connection, reply)
        connection.inbox.end_wait(reasons.FAN_OUT)

    # --- replies -----------------------------------------------------------------------------

    def push_in_order(self, connection: Session, push: Callable[[], None]) -> None:
        """Call `push` behind the replies to the commands that have run, and before all others.

        Such a reply may wait for another partition. If an invalidation overtook it, the client would
        cache the old value.
        """
        reply_order = self._reply_orders.get(connection.id)
        if reply_order is not None and reply_order.insert_behind_replies(OrderedCall(push, False)):
            reply_order.drain(connection)
        else:
            push()


def covers_all_slots(command: Command) -> bool:
    """Return whether a command without keys involves all partitions."""
    return command.name in FAN_OUT_COMMANDS or command.group == "search"


def _part_of(whole: Pipeline, reply_order: ReplyOrder, source: PartitionClient) -> Pipeline:
    part = Pipeline(whole.is_short, whole.size)
    part.reads_before_write = (
        whole.reads_before_write and source.partition in reply_order.written_partitions
    )
    return part


def _reply_with(connection: Session, handler: Callable[[Any, Argv], Reply], argv: Argv) -> None:
    connection.reply(execute(handler, connection, argv))


def _needs_slot_map(command: Command, argv: Argv) -> bool:
    """A scan that has begun keeps its slots, whichever masters appear meanwhile."""
    has_begun = command.name == b"SCAN" and (int64_or_none(argv[1]) or 0) >= EXTENDED
    return command.name in SHARDED_READS and not has_begun


def _client_key(connection: Session) -> ClientKey:
    return connection.host, connection.library.name


def _uses_libraries(argv: Argv) -> bool:
    return argv[0].upper() in (b"FCALL", b"FCALL_RO", b"FUNCTION")
