"""A simulated node that the invariants watch, and that troubles strike at the worst times."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from respkv.clock import SeededChance
from respkv.cluster.join import Answer
from respkv.cluster.topology import Register
from respkv.consensus.messages import TIMEOUT_NOW, VOTE, VOTE_REPLY, Message
from respkv.errors import CommandError
from respkv.keyspace.keyspace import Change
from respkv.log.damage import ForeignDirectory, LogDamaged
from respkv.log.segment import segment_names
from respkv.replica.client import Client
from respkv.replica.protocol.codec import PeerMessage
from respkv.replica.protocol.forward import REFUSED, Forward, ForwardAnswer
from respkv.replica.replica import Replica
from respkv.replica.runtime import Audience
from respkv.replica.snapshots.builder import load_latest
from respkv.replica.snapshots.manager import SnapshotJob
from respkv.simulation.faulty_disk import FaultyDisk, SimulatedCrash
from respkv.simulation.machine import DIRECTORY, Machine, Run
from respkv.simulation.machines import addresses_of
from respkv.simulation.violation import Violation
from respkv.simulation.world import MILLISECOND
from respkv.steps import finish
from tests.simulation.model.poison_entries import EndedByEntry, FatalMarks
from tests.simulation.model.process import Process

if TYPE_CHECKING:
    from tests.simulation.model.cluster import Cluster

SAMPLES = 5  # of keys, when one is to be evicted


class Listeners(Audience):
    """Nobody tracks keys here; somebody hears what a script says of its key."""

    def __init__(self, cluster: "Cluster") -> None:
        self._cluster = cluster

    def keys_changed(self, client: Client | None, changes: list[Change]) -> None:
        """Nobody asks."""

    def publish(self, channel: bytes, message: bytes, to_shard: bool) -> None:
        """Note it."""
        self._cluster.scripts.marks.heard(message)


class SimulatedNode(Machine):
    """One of a `Cluster`."""

    def __init__(self, cluster: "Cluster", number: int) -> None:
        self.simulation = cluster
        timeouts_ms = cluster.troubles.election_timeouts_ms
        timeout_ms = timeouts_ms[(cluster.world.seed + number) % len(timeouts_ms)]
        options = {
            "cluster-election-timeout-ms": f"{timeout_ms}",
            "cluster-peers" if number <= cluster.size else "cluster-join": addresses_of(
                cluster.size
            ),
            "cluster-partitions": f"{cluster.partitions}",
            "cluster-enabled": "yes" if cluster.databases == 1 else "no",
            "databases": f"{cluster.databases}",
            "read-consistency": "lease" if cluster.troubles.leases else "readindex",
        }
        super().__init__(cluster, number, options)
        self.quick_syncs = cluster.troubles.quick_syncs
        self.slow_scripts = cluster.troubles.slow_scripts
        # What was durable when its disk was lost: from then on it must never take part again.
        self.lost_disk: FaultyDisk | None = None
        self.let_in = False  # unless an operator has given it its place back
        self.given_up: list[FaultyDisk] = []  # of voters here that were removed as lost
        self.has_joined = False  # ever
        self.power_losses = 700  # per mille: of crashes at a disk operation
        self.told = b""  # the genesis that others have heard this node keeps
        self.told_id = ""

    @property
    def is_lost(self) -> bool:
        """Whether its disk has forgotten what it promised."""
        return self.lost_disk is not None and not self.let_in

    # --- life and death ----------------------------------------------------------------------

    def reset(self) -> None:
        """What differs between nodes must not show in what they hold."""
        super().reset()
        self.process = Process()
        self.audience = Listeners(self.simulation)
        self._forwarded: set[tuple[int, int, int]] = set()
        self.node.limits.take(lambda _: self.id * 2 - 2)
        self.node.limits.refuses_huge = False
        self.node.limits.in_cluster = self.simulation.databases == 1

    def _boot(self) -> None:
        self.simulation.troubles.booting(self)
        super()._boot()
        self.simulation.invariants.read_back(self)

    def _join(self) -> None:
        self.simulation.invariants.check_genesis(self)
        super()._join()

    def crash(self, power_loss: bool) -> None:
        """Count what this life has seen, and end it."""
        if self.alive:
            if not (self.booted or self.told):
                self.world.count("crashes while forming")
            self.count_events()
        super().crash(power_loss)

    def wipe(self) -> None:
        """Somebody replaces the machine, and keeps its address."""
        self.world.count("wiped nodes")
        self.crash(power_loss=True)
        self.lost_disk = self.disk.durable_image()
        self.forget_everything()
        self.let_in = False

    def forget_everything(self) -> None:
        """Begin with an empty disk, as another node."""
        self.disk = FaultyDisk(SeededChance(self.world.chance.below(1 << 62)))
        self.told, self.told_id = b"", ""

    def retire(self) -> None:
        """The node was removed from its cluster, and ends once it has answered."""
        incarnation = self.incarnation
        is_given_up = self._was_taken_for_lost()

        def end() -> None:
            if self.incarnation == incarnation:
                self.crash(power_loss=False)
                if is_given_up:
                    self.given_up.append(self.disk.durable_image())
                self.simulation.retired(self)

        self.world.after(MILLISECOND, end)

    def _was_taken_for_lost(self) -> bool:
        """Return whether it was removed while it still voted, and so has handed nothing over."""
        register = Register.decode(self.member.membership.register)
        voters = {voter for place in register.places.values() for voter in place.voters}
        return any([self.simulation.places[at] == self.id for at in voters - {*register.members}])

    def destroy_log(self) -> None:
        """Somebody deletes the segments and leaves the rest: this voter must never come back."""
        self.world.count("logs destroyed")
        self.crash(power_loss=False)
        self.lost_disk = self.disk.durable_image()
        for name in segment_names(self.disk, DIRECTORY):
            self.disk.remove(f"{DIRECTORY}/{name}")
        self.disk.sync_directory(DIRECTORY)

    def count_events(self) -> None:
        """Add up what this life has seen, for the report."""
        if self.booted:
            for replica in self.replicas():
                self.world.count("keys evicted", replica.keyspace.evicted)
                self.world.count("fatal entries left out", len(replica.fatal.left_out))
                self.world.count("elections", replica.raft.elections_started)
                self.world.count("reads in a lease", replica.lease_reads)
                self.world.count("truncations", replica.raft.truncations)
            for keeper in self.keepers.values():
                self.world.count("snapshots installed", keeper.installed)
            self.world.count(
                "connections closed with an unknown outcome", self.node.unknown_outcomes
            )

    def guard(self, call: Callable[[], object]) -> None:
        """Run something that may crash at a disk operation, or fail on the disk."""
        try:
            self.process.run(call)
        except EndedByEntry:
            self.crash(power_loss=False)
        except SimulatedCrash:
            self.crash(power_loss=self.world.happens(self.power_losses))
        except OSError:
            self.world.count("disk errors")
            self.crash(power_loss=False)  # a failed disk stops the node, it is never worked around
        except (
            ForeignDirectory
        ):  # right, if it has crashed between hearing of its removal and ending
            if self.told_id not in Register.decode(self.member.membership.register).gone:
                raise
            self.retire()
        except LogDamaged:
            if not self.is_lost:
                raise
            self.world.count("destroyed logs refused")
            self.alive = False
            self.stopped = True
        else:
            if self.booted:
                self.simulation.invariants.check(self)

    def new_child(self) -> Run:
        """It has a state of Lua of its own."""
        return Process().run

    # --- troubles ----------------------------------------------------------------------------

    def marks_of(self, replica: Replica) -> Any:
        """Some entries may end this process."""
        marks = super().marks_of(replica)
        if self.simulation.troubles.with_fatal_entries:
            return FatalMarks(marks, self, replica)
        return marks

    def step_time(self) -> int:
        """Now and then a step takes as long as thousands do."""
        troubles = self.simulation.troubles
        delay = super().step_time()
        if not troubles.over and self.world.happens(troubles.long_steps):
            delay *= 1000
            if self.world.happens(troubles.kills_of_scripts):
                self.later(delay // 2, self._end_scripts)
        return delay

    def _end_scripts(self) -> None:
        """Somebody has no patience with them."""
        try:
            self.node.end_scripts()
        except CommandError as error:
            self.world.count("scripts not ended", error.text.startswith(b"UNKILLABLE"))
        else:
            self.world.count("scripts ended")

    def limit_memory(self, limit_bytes: int, policy: str) -> None:
        """CONFIG SET maxmemory."""
        if self.booted:
            self.handle(lambda: self.node.memory.limit(limit_bytes, policy, SAMPLES))

    # --- what the invariants see -------------------------------------------------------------

    def adopt(self, replica: Replica) -> None:
        """Watch it from the first entry on."""
        super().adopt(replica)
        replica.busy_after_ms = self.simulation.troubles.busy_after_ms
        self.simulation.invariants.watch(self, replica)

    def answer(self, argv: list[bytes]) -> Answer:
        """What a peer hears about forming is for ever."""
        answer = super().answer(argv)
        self.simulation.invariants.told(self)
        return answer

    def live_snapshot_written(self, partition: int) -> None:
        """The file must hold the state that the paused replica has."""
        super().live_snapshot_written(partition)
        replica = self.groups.get(partition)
        if replica is not None:
            loading = load_latest(self.disk, DIRECTORY, partition, replica.applied_index, 1)
            keyspace, index, _ = finish(loading)
            if index != replica.applied_index or keyspace.digest() != replica.keyspace.digest():
                raise Violation(f"node {self.id} changed its state during snapshot {index}")

    def snapshot_built(self, job: SnapshotJob, digest: bytes) -> None:
        """Compare it with the others."""
        super().snapshot_built(job, digest)
        self.simulation.invariants.state_seen(self, job.partition, job.index, digest)

    def carry(self, number: int, messages: list[tuple[int, PeerMessage]]) -> None:
        """Look at what leaves."""
        super().carry(number, messages)
        for partition, message in messages:
            if isinstance(message, Message):
                self._take_note(partition, message)
            elif isinstance(message, Forward):
                self._count_forward(message)
            elif isinstance(message, ForwardAnswer) and message.said == REFUSED:
                self.world.count("forwarded batches refused")

    def _count_forward(self, message: Forward) -> None:
        count = self.world.count
        place = message.start, message.term, message.number
        count("batches forwarded again" if place in self._forwarded else "batches forwarded")
        self._forwarded.add(place)
        if message.runs_first:
            count("batches with scripts forwarded")

    def _take_note(self, partition: int, message: Message) -> None:
        """A vote that others hear of is for ever."""
        invariants = self.simulation.invariants.partitions[partition]
        if message.kind == TIMEOUT_NOW and not message.reject and partition in self.partitions:
            led = self.partitions[partition]
            self.simulation.troubles.transfer_ordered(self, led, message.recipient)
        if message.kind == VOTE:
            invariants.voted(self, message.term, self.number)
        elif message.kind == VOTE_REPLY and not message.reject:
            invariants.voted(self, message.term, message.recipient)
            self.simulation.troubles.voted(self)
