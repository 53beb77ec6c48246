"""A simulated node with hooks for the invariants and for faults at critical moments."""

import errno
from collections.abc import Callable
from typing import TYPE_CHECKING, cast

from respkv.base.clock import SeededRng
from respkv.base.errors import CommandError
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.local import Change
from respkv.data.log.damage import ForeignDirectory, LogDamaged
from respkv.data.log.segment import segment_names
from respkv.data.storage.damage import RecordDamaged, Unreadable
from respkv.replication.cluster.join import Answer
from respkv.replication.cluster.topology import Topology
from respkv.replication.consensus.messages import TIMEOUT_NOW, VOTE, VOTE_REPLY, Message
from respkv.replication.replica.client import Client
from respkv.replication.replica.protocol.codec import PeerMessage
from respkv.replication.replica.protocol.forward import REFUSED, Forward, ForwardAnswer
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.runtime import Notifier
from respkv.testing.simulation.faulty_disk import FaultyDisk, SimulatedCrash
from respkv.testing.simulation.machine import DIRECTORY, Machine
from respkv.testing.simulation.machines import addresses_of
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND
from tests.simulation.model.damage import check_zeroed_block
from tests.simulation.model.moves import watch_moves
from tests.simulation.model.poison_entries import PoisonCrash, PoisonMarks
from tests.simulation.model.process import Process
from tests.simulation.model.saved_states import check_durable
from tests.simulation.workloads import pipelines

if TYPE_CHECKING:
    from tests.simulation.model.cluster import Cluster

SAMPLES = 5  # keys sampled per eviction
SLOW_WRITE_MS = 20
REPLAY_IN_ONE_TURN_MS_MAX = 1_000  # each of five partitions may take a slice, and a wave more


class RecordingNotifier(Notifier):
    """A notifier that passes key changes on, and records the messages that scripts publish."""

    def __init__(self, cluster: Cluster, own: Notifier) -> None:
        self._cluster, self._own = cluster, own

    def keys_changed(self, client: Client | None, changes: list[Change]) -> None:
        """Invalidate the keys at tracking clients."""
        self._own.keys_changed(client, changes)

    def publish(self, channel: bytes, message: bytes, to_shard: bool) -> None:
        """Record that a script has published the name of its mark."""
        if channel != pipelines.CHANNEL:
            self._cluster.scripts.marks.published(message)

    def changes_missed(self) -> None:
        """Close the tracking clients."""
        self._own.changes_missed()

    def messages_lost(self) -> None:
        """Do nothing: there is no subscriber to disconnect."""


class SimulatedNode(Machine):
    """One node of a simulated `Cluster`."""

    def __init__(self, cluster: Cluster, number: int) -> None:
        self.simulation = cluster
        timeouts_ms = cluster.faults.election_timeouts_ms
        timeout_ms = timeouts_ms[(cluster.world.seed + number) % len(timeouts_ms)]
        options = {
            "cluster-election-timeout-ms": f"{timeout_ms}",
            "cluster-peers" if number <= cluster.size else "cluster-join": addresses_of(
                cluster.size
            ),
            "cluster-partitions": f"{cluster.layout.initial}",
            "read-consistency": cluster.faults.read_consistency(number),
        }
        options = cluster.options.given | ({} if cluster.is_standalone else options)
        super().__init__(cluster, number, options)
        self.quick_syncs = cluster.faults.quick_syncs
        self.slow_scripts = cluster.faults.slow_scripts
        # The durable contents of the disk when it was lost. The node must not participate
        # afterwards, unless an operator has readmitted it.
        self.lost_disk: FaultyDisk | None = None
        self.readmitted = False
        self.has_bit_flips = False
        self.reads_fail_until = 0
        self._has_had_read_errors = False
        self.writes_until_failure = 0  # in the entry being applied; 0: none fails
        self._replay_ms = 0  # of the running event
        self.has_dropped_state = False  # to make room for a snapshot; a restart then misses it
        self.given_up: list[FaultyDisk] = []  # disks of voters that were removed as lost
        self.has_joined = False  # at any time in this run
        self.power_losses = 700  # per mille: of crashes at a disk operation
        self.announced_cluster = b""  # the initial cluster that this node has announced to peers
        self.announced_id = ""

    @property
    def is_lost(self) -> bool:
        """Whether the node has lost its durable state and has not been readmitted."""
        return self.lost_disk is not None and not self.readmitted

    @property
    def has_reliable_reads(self) -> bool:
        """Whether a check may read the node's data without meeting a fault."""
        return not (self.has_bit_flips or self.disk.read_errno)

    # --- start and crash -----------------------------------------------------------------------

    def reset(self) -> None:
        """Set up a new process, with per-node limits that must not affect the replicated state."""
        is_replicated = self.simulation.starts_replicated  # the last process may have sharded
        self.config.set("cluster-enabled", "no" if is_replicated else "yes", "simulation")
        self.config.set("databases", "2" if is_replicated else "1", "simulation")
        super().reset()
        self.process = Process()
        self.notifier = RecordingNotifier(self.simulation, self.notifier)
        self._was_full = False
        self.writes_until_failure = 0
        self._forwarded: set[tuple[int, int, int]] = set()
        self.node.environment.configure(lambda _: self.id * 2 - 2)
        self.node.environment.refuses_huge = False
        self.node.environment.in_cluster = not is_replicated

    def _boot(self) -> None:
        self.update_read_errors()
        self.simulation.faults.booting(self)
        super()._boot()
        if not self.is_standalone:
            self.simulation.invariants.read_back(self)

    def _open(self) -> None:
        """Every third start is on a copy of the directory that nobody has synced."""
        disk = self.disk
        if self.incarnation % 3 == 2 and disk.crash_at < 0 and not disk.fail_next:
            self.world.count("starts on an unsynced copy")
            for name in disk.names(DIRECTORY):
                if not name.startswith("cluster"):  # this start has written those already
                    disk.forget_syncs(f"{DIRECTORY}/{name}")
        super()._open()

    def _join(self) -> None:
        if self.is_standalone:
            self.world.count("standalone starts")
            self.has_joined = True
            super()._join()
            return
        self.simulation.invariants.check_bootstrap(self)
        super()._join()
        self.simulation.repairs.watch(self)
        watch_moves(self)

    def crash(self, power_loss: bool) -> None:
        """Add this process's counters to the totals, and crash it."""
        if self.alive:
            if not (self.booted or self.announced_cluster):
                self.world.count("crashes during bootstrap")
            self.count_events()
        super().crash(power_loss and self.simulation.options.survives_power_loss)

    def wipe(self) -> None:
        """Replace the machine by an empty one at the same address."""
        self.world.count("wiped nodes")
        self.crash(power_loss=True)
        self.lost_disk = self.disk.durable_image()
        self.forget_everything()
        self.readmitted = False

    def forget_everything(self) -> None:
        """Install an empty disk, so that the machine starts as a new node."""
        self.disk = FaultyDisk(SeededRng(self.world.rng.below(1 << 62)))
        self.announced_cluster, self.announced_id = b"", ""

    def retire(self) -> None:
        """Exit after replying, because the node was removed from its cluster."""
        incarnation = self.incarnation
        is_given_up = self._was_removed_as_lost()

        def end() -> None:
            if self.incarnation == incarnation:
                self.crash(power_loss=False)
                if is_given_up:
                    self.given_up.append(self.disk.durable_image())
                self.simulation.retired(self)

        self.world.after(MILLISECOND, end)

    def _was_removed_as_lost(self) -> bool:
        """Return whether the node was removed while still a voter, before its replicas moved."""
        topology = Topology.decode(self.discovery.membership.topology)
        voters = {voter for placement in topology.placements.values() for voter in placement.voters}
        return any(
            [self.simulation.machine_of[at] == self.id for at in voters - {*topology.members}]
        )

    def destroy_log(self) -> None:
        """Delete the WAL segments but no other file; this voter must then refuse to start."""
        self.world.count("logs destroyed")
        self.crash(power_loss=False)
        self.lost_disk = self.disk.durable_image()
        for name in segment_names(self.disk, DIRECTORY):
            self.disk.remove(f"{DIRECTORY}/{name}")
        self.disk.sync_directory(DIRECTORY)

    def count_events(self) -> None:
        """Add this process's counters to the totals of the run."""
        if self.booted:
            for replica in self.replicas():
                self.world.count("keys evicted", replica.keyspace.local.stats.evicted)
                self.world.count("poison entries skipped", len(replica.poison.skipped))
                self.world.count("elections", replica.raft.elections_started)
                self.world.count("reads in a lease", replica.lease_reads)
                self.world.count("truncations", replica.raft.truncations)
            admitted = self.node.command_stats.waits.admission.calls
            self.world.count("waits for admission", admitted)
            self.world.count("damage repaired", self.storage.damage_repairs)
            for manager in self.snapshot_managers.values():
                self.world.count("snapshots installed", manager.installed)
            self.world.count("evicted values read", self.storage.budget.misses)
            self.world.count("compactions", self.storage.volume.compactions)
            self.world.count(
                "connections closed with an unknown outcome", self.node.stats.unknown_outcomes
            )

    def guard(self, call: Callable[[], object]) -> None:
        """Run node code, and handle simulated crashes and disk errors."""
        outer, self.simulation.current, self._replay_ms = self.simulation.current, self, 0
        try:
            self._run_guarded(call)
        finally:
            self.simulation.current = outer

    def _run_guarded(self, call: Callable[[], object]) -> None:
        try:
            self.process.run(call)
        except PoisonCrash, MemoryError, ImportError:
            self.crash(power_loss=False)
        except Unreadable as error:
            if not self._has_had_read_errors:
                raise Violation(f"node {self.id} has lost a file: {error}") from error
            self.world.count("stops for read errors")
            self.crash(power_loss=False)
        except SimulatedCrash:
            self.crash(power_loss=self.world.happens(self.power_losses))
        except (RecordDamaged, FileNotFoundError) as error:  # no fault changes durable data
            raise Violation(f"node {self.id} has lost a file's content: {error}") from error
        except OSError:
            self.world.count("disk errors")
            self.crash(power_loss=False)  # a disk error stops the node; there is no workaround
        except (
            ForeignDirectory
        ):  # expected if the node crashed between learning of its removal and exiting
            if self.announced_id not in Topology.decode(self.discovery.membership.topology).removed:
                raise
            self.retire()
        except LogDamaged:
            if not self.is_lost:
                raise
            self.world.count("destroyed logs refused")
            self.alive = False
            self.stopped = True
        else:
            if self.storage.damage_found and not (
                self.has_bit_flips or self.has_dropped_state or self._has_had_read_errors
            ):
                raise Violation(f"node {self.id} finds damage that no fault has caused")
            if self._replay_ms > REPLAY_IN_ONE_TURN_MS_MAX:
                raise Violation(f"node {self.id} replays for {self._replay_ms} ms without a pause")
            if self.booted and not self.has_failed:
                self.world.count("disks full", bool(self.node.write_refusal) > self._was_full)
                self._was_full = bool(self.node.write_refusal)
                self.simulation.invariants.check(self)

    # --- faults --------------------------------------------------------------------------------

    def fail_reads(self, microseconds: int) -> None:
        """Let every read of the disk fail for a while, also in later processes."""
        self.world.count("read errors")
        self._has_had_read_errors = True
        self.reads_fail_until = max(self.reads_fail_until, self.world.now + microseconds)
        self.update_read_errors()
        self.world.after(microseconds, self.update_read_errors)

    def update_read_errors(self) -> None:
        """Make the disk agree with `reads_fail_until`."""
        self.disk.read_errno = errno.EIO * (self.world.now < self.reads_fail_until)

    def before_write(self, keyspace: Keyspace) -> None:
        """Let a write be slow, or meet a fault of the machine."""
        world, faults = self.world, self.simulation.faults
        if world.happens(faults.slow_writes):
            self.spend(SLOW_WRITE_MS)
            self._replay_ms += SLOW_WRITE_MS * keyspace.context.is_replayed
        if self.writes_until_failure:
            self.writes_until_failure -= 1
            if not self.writes_until_failure:
                world.count("crashes on poison entries")
                raise MemoryError
        if faults.failed_writes and not faults.over and not world.rng.below(faults.failed_writes):
            world.count("faults in handlers")
            raise (MemoryError, ImportError)[world.rng.below(2)]

    def stopped_cleanly(self) -> None:
        """Check a copy of the disk, on which a block of the log is lost."""
        self.world.count("clean stops")
        check_zeroed_block(self.world, self.disk)
        super().stopped_cleanly()

    def step_time(self) -> int:
        """Return the duration of a step, which is occasionally a thousand times the usual one."""
        faults = self.simulation.faults
        delay = super().step_time()
        if not faults.over and self.world.happens(faults.long_steps):
            delay *= 1000
            if self.world.happens(faults.kills_of_scripts):
                self.later(delay // 2, self._kill_scripts)
        return delay

    def _kill_scripts(self) -> None:
        """Kill the running scripts, as SCRIPT KILL does."""
        try:
            self.node.script_control.kill()
        except CommandError as error:
            self.world.count("scripts unkillable", error.text.startswith(b"UNKILLABLE"))
        else:
            self.world.count("scripts killed")

    def save(self) -> None:
        """Take checkpoints as BGSAVE does, which keeps no log for a follower that is down."""
        if self.booted and not self.node.checkpoints.running:
            self.node.checkpoints.start(lambda ok: self.world.count("snapshots failed", not ok))

    def limit_memory(self, limit_bytes: int, policy: str) -> None:
        """Set maxmemory and its policy, as CONFIG SET does."""
        if self.booted:
            self.handle(lambda: self.node.memory.limit(limit_bytes, policy, SAMPLES))

    # --- hooks for the invariants --------------------------------------------------------------

    def replica_opened(self, replica: Replica) -> None:
        """Put a replica under the invariants before it applies its first entry."""
        self.simulation.faults.replaying(self)
        if self.simulation.faults.with_poison_entries:
            marks = PoisonMarks(replica.poison.marks, self, replica)
            replica.poison.marks = cast(memoryview, marks)
        replica.busy_after_ms = self.simulation.faults.busy_after_ms
        self.simulation.invariants.watch(self, replica)

    def answer(self, argv: list[bytes]) -> Answer:
        """Answer a bootstrap request, and record what the node has thereby announced."""
        answer = super().answer(argv)
        self.simulation.invariants.record_announcement(self)
        return answer

    def digest_computed(self, partition: int, index: int, digest: str) -> None:
        """Compare the digest of a checkpoint's files with the state of the other replicas."""
        self.world.count("snapshots built")
        if self.has_reliable_reads:
            check_durable(self, partition, index)
        self.simulation.invariants.state_seen(self, partition, index, bytes.fromhex(digest))

    def carry(self, number: int, messages: list[tuple[int, PeerMessage]]) -> None:
        """Send messages, and inspect them for votes, transfers and forwarded batches."""
        super().carry(number, messages)
        for partition, message in messages:
            if isinstance(message, Message):
                self._observe(partition, message)
            elif isinstance(message, Forward):
                self._count_forward(message)
            elif isinstance(message, ForwardAnswer) and message.status == REFUSED:
                self.world.count("forwarded batches refused")

    def _count_forward(self, message: Forward) -> None:
        count = self.world.count
        batch_id = message.start, message.term, message.number
        count("batches forwarded again" if batch_id in self._forwarded else "batches forwarded")
        self._forwarded.add(batch_id)
        if message.is_speculative:
            count("batches with scripts forwarded")

    def _observe(self, partition: int, message: Message) -> None:
        """Report outgoing votes and transfers to the invariants and the fault injector."""
        invariants = self.simulation.invariants.partitions[partition]
        if message.kind == TIMEOUT_NOW and not message.reject and partition in self.partitions:
            led = self.partitions[partition]
            self.simulation.faults.transfer_started(self, led, message.recipient)
        if message.kind == VOTE:
            invariants.voted(self, message.term, self.number)
        elif message.kind == VOTE_REPLY and not message.reject:
            invariants.voted(self, message.term, message.recipient)
            self.simulation.faults.voted(self)
