"""Cluster mode: each command goes to its partition, and each client's replies keep its order.

`ClusterRouter` takes the place of a standalone node's one replica. A client has a *stream* for each
partition it talks to, and that partition's replica sees the stream as its client. The client's own
queue keeps the order in which replies of different streams leave.
"""

from collections.abc import Callable
from typing import Any, Final

from respkv.cluster.redirect import redirect
from respkv.cluster.view import ClusterView
from respkv.commands.routing import is_routed, slot_of_command
from respkv.commands.table import BLOCKING, SCRIPT, WRITE, Command, resolve, resolve_logged
from respkv.config import Config
from respkv.errors import (
    CommandError,
    CrossSlot,
    KeylessInTransaction,
    MapIsOld,
    Moved,
    SlotNotServed,
)
from respkv.keyspace.keyspace import Watched
from respkv.keyspace.slots import slot_of
from respkv.node.clients.session import Session
from respkv.node.routing.fan_out import COMBINED, Gathering
from respkv.node.routing.keyless_scripts import KeylessScripts
from respkv.node.routing.keys_fan_out import Listing, copy_keys
from respkv.node.routing.leader_rpc import LeaderCalls
from respkv.node.routing.reply_order import Lane, Stream
from respkv.node.routing.stale_slot_maps import ClientKey, ShownMaps
from respkv.node.runtime.loop import Loop
from respkv.replica.apply.transaction import Transaction, execute
from respkv.replica.replica import Replica
from respkv.replica.runtime import Runtime
from respkv.wire.reply import Reply
from respkv.wire.run import Argv, encode_command
from respkv.wire.streamed_reply import encode_or_begin

UNROUTED: Final = -1  # a command without keys
SHARED: Final = frozenset((b"DBSIZE", b"KEYS", b"SCAN"))  # each master answers for its share


class ClusterRouter:
    """Does for a node in cluster mode what `Replica` does for a standalone one."""

    def __init__(
        self,
        view: ClusterView,
        replicas: dict[int, Replica],
        calls: LeaderCalls,
        keyless: KeylessScripts,
        runtime: Runtime,
        loop: Loop,
        config: Config,
    ) -> None:
        self.view = view
        self._partition_of_slot = view.partition_of_slot
        self._keyless = keyless
        self._runtime = runtime
        self._loop = loop
        self._config = config
        self.replicas = replicas
        self.calls = calls
        self._shown_maps = ShownMaps()
        self.redirections = 0  # clients sent elsewhere
        self._lanes: dict[int, Lane] = {}
        self._held: list[Session] = []

    # --- what connections call ---------------------------------------------------------------

    def begin_input(self) -> None:
        """Commands that came together follow."""

    def is_idle(self, connection: Session) -> bool:
        """Return whether every command of the client has been answered."""
        lane = self._lanes.get(connection.id)
        return lane is None or not (lane.order or lane.is_gathering)

    def answer(self, connection: Session, reply: Reply) -> None:
        """Give a reply that is known already, in its turn."""
        lane = self._lane(connection)
        if lane.order:
            if type(reply) is not bytes and isinstance(reply, CommandError):
                connection.count_error(reply)
            lane.order.append((None, 1, encode_or_begin(reply, connection.resp)))
        else:
            if not connection.replies:
                self._runtime.replies_ready(connection)
            connection.reply(reply)

    def submit_write(
        self, connection: Session, command: Command, argvs: list[Argv], raw: bytes
    ) -> None:
        """Queue a run of a command that may change the keyspace; `raw` is its RESP form."""
        self._submit(connection, command, argvs, raw, logged=True)

    def submit_read(self, connection: Session, command: Command, argvs: list[Argv]) -> None:
        """Queue a run of a command that only reads."""
        self._submit(connection, command, argvs, b"", logged=False)

    def submit_watch(self, connection: Session, watches: list[Watched], argv: Argv) -> None:
        """Answer WATCH; EXEC behind it waits until `watches` has its keys."""
        slots = {slot_of(key) for key in argv[1:]}
        if len(slots) > 1:
            self.answer(connection, CrossSlot())
            return
        slot = slots.pop()
        replica = self._leading(slot)
        if replica is None:
            refusal = self.redirection(connection, slot)
            if not (isinstance(refusal, SlotNotServed) and self._hold(connection, [argv])):
                self.answer(connection, refusal)
            return
        lane = self._lane(connection)
        if lane.watches is not watches:
            lane.watches, lane.watched_slots = watches, set()
        lane.watched_slots.add(slot)  # known now; the rest only once the read is served
        replica.submit_watch(self._expecting(connection, lane, replica), watches, argv)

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
            self.answer(connection, CrossSlot())
        elif not slots and transaction.has_scripts:
            self._keyless.run(connection, transaction, argv, [])
        elif not slots:
            self.answer(connection, transaction(self._keyless.keyspace(), argv))
        else:
            slot = next(iter(slots))
            replica = self._leading(slot)
            follower = None if replica is not None or raws else self._following(connection, slot)
            if follower is not None:
                stream = self._expecting(connection, self._lane(connection), follower)
                follower.submit_stale_read(stream, transaction, [argv])
                return
            if replica is None:
                self.answer(connection, self.redirection(connection, slot))
                return
            stream = self._expecting(connection, self._lane(connection), replica)
            replica.submit_transaction(stream, transaction, raws, argv, changes_db)

    def _slots_of(self, connection: Session, transaction: Transaction) -> set[int]:
        if transaction.slots is not None:
            return transaction.slots
        lane = self._lane(connection)
        slots = set(lane.watched_slots) if lane.watches is transaction.watches else set()
        for _, command_argv, _ in transaction.commands:
            command = resolve_logged(command_argv)
            if is_routed(command):
                slots.add(slot_of_command(command, command_argv))
        slots.discard(UNROUTED)
        transaction.slots = slots
        return slots

    def holds_queued(self, connection: Session, command: Command, argv: Argv) -> bool:
        """Check a command that MULTI queues, so that EXEC does not fail later.

        Return whether it waits for a leader, and is queued again later.

        Raises:
            CommandError: its keys are in several slots, another node leads theirs, or it is one
                for all partitions.
        """
        if command.name in COMBINED:
            raise KeylessInTransaction
        slot = slot_of_command(command, argv)
        if slot == UNROUTED:
            return False
        if not command.flags & WRITE and self._following(connection, slot) is not None:
            return False
        return self._waits_for_leader(connection, slot, argv)

    def replica_for(self, connection: Session, argv: Argv) -> Replica | None:
        """Return the replica that serves the keys; None: the command waits for a leader.

        Raises:
            CommandError: they are in several slots, or another node leads theirs.
        """
        slot = slot_of_command(resolve(argv), argv)
        if self._waits_for_leader(connection, slot, argv):
            return None
        return self._leading(slot)

    def holds_exec(self, connection: Session, transaction: Transaction, argv: Argv) -> bool:
        """Return whether EXEC waits for a leader; a redirection is left to the submission."""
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
        raise error

    def copies(self, connection: Session) -> tuple[int, bool]:
        """Return how many other nodes hold the client's writes on disk, and if more may follow.

        Once this node no longer leads one of the partitions, it learns of no further copies there.
        For a client that wrote nothing, the nodes that could hold a copy are counted.
        """
        written = [
            (self.replicas.get(partition), stream.written_index)
            for partition, stream in self._lane(connection).streams.items()
            if stream.written_index
        ]
        if not written:
            others = [
                node.up
                for number, node in self.view.nodes.items()
                if number != self.view.own_number
            ]
            return min(self.view.replication_factor - 1, sum(others)), True
        majority = self.view.replication_factor // 2  # has what a copy held that has left
        return (
            min([majority if each is None else each.copies(index) for each, index in written]),
            all([each is not None and each.leads for each, _ in written]),
        )

    def client_closed(self, connection: Session) -> None:
        """Cancel the client's blocking command if that is not applied yet, and refuse later ones."""
        connection.has_closed = True
        lane = self._lanes.get(connection.id)
        for partition, stream in () if lane is None else lane.streams.items():
            if partition in self.replicas:
                self.replicas[partition].client_closed(stream)

    def forget(self, connection: Session) -> None:
        """The client is gone; what it proposed goes on without it."""
        lane = self._lanes.pop(connection.id, None)
        if lane is not None:
            lane.close()
            is_short = not lane.masters.issuperset(self.view.preferred)
            if lane.has_map and connection.library and is_short:
                self._shown_maps.leave(_client_key(connection), lane.masters)
        if connection in self._held:
            self._held.remove(connection)

    # --- commands to partitions --------------------------------------------------------------

    def _submit(
        self,
        connection: Session,
        command: Command,
        argvs: list[Argv],
        raw: bytes,
        logged: bool,
    ) -> None:
        shares: dict[Stream, list[Argv]] = {}
        lane = self._lane(connection)
        routed = 0
        for position, argv in enumerate(argvs):
            try:
                slot = slot_of_command(command, argv)
            except CrossSlot as error:
                self.answer(connection, error)
                continue
            if slot == UNROUTED:
                if command.flags & SCRIPT:
                    following = argvs[position + 1 :]
                    scripts = self._keyless
                    if not scripts.run(connection, command.handler, argv, following):
                        break
                    continue
                if command.name not in COMBINED:  # OBJECT HELP: it looks at no keyspace
                    self.answer(
                        connection, execute(command.handler, self._keyless.keyspace(), argv)
                    )
                    continue
                self._submit_shares(command, shares, b"", logged)
                self._gather(connection, command, argvs[position:])
                return
            replica = self._leading(slot)
            if replica is None and not command.flags & WRITE:
                replica = self._following(connection, slot)
            if replica is not None:
                stream = self._expecting(connection, lane, replica)
                if command.flags & BLOCKING:
                    stream.waits_for_slot = slot
                    stream.has_closed = connection.has_closed
                if len(argvs) == 1:
                    self._submit_share(stream, command, argvs, raw, logged)
                    return
                shares.setdefault(stream, []).append(argv)
                routed += 1
                continue
            refusal = self.redirection(connection, slot)
            if isinstance(refusal, SlotNotServed) and self._hold(connection, argvs[position:]):
                break
            self.answer(connection, refusal)
        is_whole = len(shares) == 1 and routed == len(argvs)
        self._submit_shares(command, shares, raw if is_whole else b"", logged)

    def _submit_shares(
        self, command: Command, shares: dict[Stream, list[Argv]], raw: bytes, logged: bool
    ) -> None:
        for stream, argvs in shares.items():
            self._submit_share(stream, command, argvs, raw, logged)

    def _submit_share(
        self, stream: Stream, command: Command, argvs: list[Argv], raw: bytes, logged: bool
    ) -> None:
        """Submit one partition's commands; `raw` is theirs, or empty."""
        replica = self.replicas[stream.partition]
        if logged:
            raw = raw or b"".join([encode_command(argv) for argv in argvs])
            replica.submit_write(stream, command, argvs, raw)
        elif replica.leads:
            replica.begin_input()
            replica.submit_read(stream, command, argvs)
        else:
            replica.submit_stale_read(stream, command.handler, argvs)

    def redirection(self, connection: Session, slot: int, to_itself: bool = False) -> CommandError:
        """Return the error for a command that this node cannot serve; see `redirect`."""
        preferred = self._config["cluster-preferred-endpoint-type"]
        error = redirect(self.view, slot, connection.entrance, preferred, to_itself)
        self.redirections += isinstance(error, Moved)
        return error

    def _moved(self, connection: Session, slot: int) -> CommandError:
        """Return the error for a client whose blocking call ended with this node's leadership.

        The client got nothing, and has to wait at the new leader. Redis does the same when a slot
        moves away.
        """
        return self.redirection(connection, slot, to_itself=True)

    def leads(self, key: bytes) -> bool:
        """Return whether this node leads the slot of a key or shard channel."""
        return self._leading(slot_of(key)) is not None

    def _leading(self, slot: int) -> Replica | None:
        """Return the replica that serves a slot; None when none on this node leads it."""
        replica = self.replicas.get(self._partition_of_slot[slot])
        return replica if replica is not None and replica.leads else None

    def _following(self, connection: Session, slot: int) -> Replica | None:
        """Return the follower here that a READONLY client may read a slot from; None for none."""
        if not connection.reads_followers:
            return None
        replica = self.replicas.get(self._partition_of_slot[slot])
        return replica if replica is not None and replica.follows else None

    def _lane(self, connection: Session) -> Lane:
        lane = self._lanes.get(connection.id)
        if lane is None:
            lane = self._lanes[connection.id] = Lane(self.view.telling())
        return lane

    def _stream(self, connection: Session, lane: Lane, partition: int) -> Stream:
        stream = lane.streams.get(partition)
        if stream is None:
            stream = lane.streams[partition] = Stream(connection, lane, partition, self._moved)
        stream.author = connection.author
        return stream

    def _expecting(self, connection: Session, lane: Lane, replica: Replica) -> Stream:
        """Return the stream to a replica; the client's next reply will come from there."""
        stream = self._stream(connection, lane, replica.partition)
        lane.expect(stream)
        return stream

    # --- commands that wait for a leader ------------------------------------------------------

    def _hold(self, connection: Session, argvs: list[Argv]) -> bool:
        """Keep commands until their slot has a leader; False when they have waited long enough."""
        lane = self._lane(connection)
        if lane.has_waited:
            return False
        if not lane.held_since_ms:
            lane.held_since_ms = self._runtime.monotonic_ms()
        connection.wait_with(argvs)
        if connection not in self._held:
            self._held.append(connection)
        return True

    def retry_held(self) -> None:
        """Try commands again that wait for a leader: one may be known, or they waited too long."""
        held, self._held = self._held, []
        for connection in held:
            if connection.id not in self._lanes:
                continue  # closed while an earlier one went on
            lane = self._lanes[connection.id]
            waited_ms = self._runtime.monotonic_ms() - lane.held_since_ms
            lane.has_waited = waited_ms >= self._config["cluster-hold-ms"]
            connection.go_on()
            lane.has_waited = False
            if connection not in self._held:
                lane.held_since_ms = 0

    # --- commands for all keys ---------------------------------------------------------------

    def map_shown(self, connection: Session) -> None:
        """The client has asked who the masters are."""
        lane = self._lane(connection)
        lane.masters, lane.has_map = self.view.telling(), True

    def _has_old_map(self, connection: Session, lane: Lane) -> bool:
        """Return, once, whether the client may not know a master that answers for a share now."""
        if not lane.has_map:
            lane.has_map = True
            lane.masters &= self._shown_maps.take(_client_key(connection)) or lane.masters
        masters = self.view.telling()
        is_old = self.view.semantics >= 4 and not masters <= lane.masters
        if is_old:
            lane.masters = masters
        return is_old

    def _partitions_for(self, command: Command) -> list[int]:
        """Return the partitions that a command for all keys covers when it is sent to this node.

        A command that changes or picks keys covers every partition it can, so it does not matter
        which nodes the client knows. Replies to KEYS, SCAN and DBSIZE are put together by the
        client, so one node answers for each partition, whichever node leads it meanwhile.

        By semantics 3 a node can ask no other, so it answers for what it leads.
        """
        if self.view.semantics < 4:
            return [number for number, replica in sorted(self.replicas.items()) if replica.leads]
        if command.flags & WRITE:
            return list(range(self.view.partitions))
        if command.name == b"RANDOMKEY":
            return sorted(self.replicas)
        return [
            number
            for number, replica in sorted(self.replicas.items())
            if self.view.teller(number, replica.raft.voters) == self.view.own_number
        ]

    def _gather(self, connection: Session, command: Command, argvs: list[Argv]) -> None:
        """Run a command on all partitions that it covers; the client's other commands wait."""
        if not self.is_idle(connection):
            connection.wait_with(argvs)
            connection.call_when_answered(lambda: None)
            return
        wanted = self._partitions_for(command)
        if not all(map(self.view.live_leader, {*wanted, *self.replicas})):
            # This node may lead the partition in a moment, and then its keys belong to the answer.
            if not self._hold(connection, argvs):
                for _ in argvs:
                    self.answer(connection, SlotNotServed())
            return
        lane = self._lane(connection)
        if command.name in SHARED and self._has_old_map(connection, lane):
            self.answer(connection, MapIsOld())
            if argvs[1:]:
                self._gather(connection, command, argvs[1:])
            return
        lane.is_gathering = True

        def done(reply: Reply) -> None:
            lane.is_gathering = False
            if self._lanes.get(connection.id) is not lane:
                return  # the client is gone
            if gathering.has_unknown and command.flags & WRITE:
                connection.close_unknown()
                return
            for number, part in gathering.parts.items():
                if part.written_index:
                    self._stream(connection, lane, number).written_index = part.written_index
            self.answer(connection, reply)
            self._loop.call_soon(connection.go_on)

        connection.wait_with(argvs[1:])
        copies_keys = command.name == b"KEYS"
        gathering = Gathering(
            self.replicas,
            wanted,
            self.calls,
            command.with_handler(copy_keys) if copies_keys else command,
            argvs[0],
            COMBINED[command.name],
            self._listing(connection, argvs[0], done) if copies_keys else done,
        )
        gathering.start(self.view.partitions, self._runtime.chance)

    def _listing(
        self,
        connection: Session,
        argv: Argv,
        done: Callable[[Reply], None],
    ) -> Callable[[Reply], None]:
        """Return a function that sends the keys that KEYS has copied; `done` gets errors."""
        lane = self._lane(connection)

        def listed(encoded: bytes) -> None:
            lane.is_gathering = False
            self._runtime.replies_ready(connection)
            connection.take_encoded([encoded])
            self._loop.call_soon(connection.go_on)

        def copied(reply: Any) -> None:
            if isinstance(reply, CommandError):
                done(reply)
                return
            listing = Listing(
                self.replicas,
                argv[1],
                self._loop.call_soon,
                lambda: self._lanes.get(connection.id) is lane,
                listed,
            )
            listing.start(reply)

        return copied

    # --- replies -----------------------------------------------------------------------------

    def drain(self, connection: Session) -> None:
        """Pass on the replies whose turn has come."""
        lane = self._lanes.get(connection.id)
        if lane is not None:
            lane.drain(connection)


def _client_key(connection: Session) -> ClientKey:
    return connection.peer.rpartition(":")[0], connection.library
