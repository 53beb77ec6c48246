"""One simulated node: WAL, bootstrap, replicas and router on a faulty disk and a skewed clock."""

from collections.abc import Callable
from functools import partial
from typing import Any, ClassVar, Protocol

from respkv.cluster.bootstrap import BootstrapRequest
from respkv.cluster.initial_cluster import InitialCluster
from respkv.cluster.join import Answer
from respkv.errors import CommandError
from respkv.log.apply_marks import ApplyMarks
from respkv.log.wal import Wal
from respkv.node.cluster import coordinator as product
from respkv.node.damage_watch import DamageWatch
from respkv.node.disk_space import DiskSpace
from respkv.node.disk_watch import DiskWatch
from respkv.node.search.scheduler import SearchScheduler
from respkv.replica.log_writer import LogWriter
from respkv.replica.protocol.codec import PeerMessage
from respkv.replica.replica import Replica
from respkv.replica.snapshots.manager import (
    SnapshotManager,
)
from respkv.simulation.host import DIRECTORY, PORT_BASE, Host
from respkv.simulation.peers import Frame, SimulatedPeers
from respkv.simulation.world import MILLISECOND, SECOND, Network, World
from respkv.steps import Steps, finish

SEGMENT_BYTES = 16 << 10
LOG_BYTES_BETWEEN_SNAPSHOTS = 64 << 10
LOG_CACHE_BYTES = 1 << 10  # a few entries, so that any lagging follower is served from disk
BOOTSTRAP_RETRY = 50 * MILLISECOND
JOIN_RETRY = 500 * MILLISECOND
ANSWER_TIMEOUT = 2 * SECOND


class ClusterNetwork(Protocol):
    """A machine's interface to the rest of the cluster; `Machines` implements it."""

    world: World
    network: Network
    machine_of: dict[int, int]

    def node_joined(self, node: Any) -> None: ...
    def node_died(self, node: Any, power_loss: bool) -> None: ...
    def dialed(self, node: Any, number: int) -> None: ...
    def send_announcement(self, node: Any, number: int, announcement: bytes) -> None: ...
    def publish(self, node: Any, number: int, channel: bytes, message: bytes) -> None: ...
    def ask(
        self, sender: Any, number: int, argv: list[bytes], on_answer: Callable[[Answer], None]
    ) -> None: ...


class Member(product.ClusterCoordinator):
    """The real cluster coordinator, connected to the simulated network."""

    def __init__(self, host: "Machine") -> None:
        self._host = host
        super().__init__(host.node, host.disk, DIRECTORY, host.adopt)

    def _new_network(self, initial_cluster: InitialCluster, introduction: bytes) -> Any:
        return SimulatedPeers(self.view, self._host)

    def digest_computed(self, partition: int, index: int, digest: str) -> None:
        self._host.digest_computed(partition, index, digest)
        super().digest_computed(partition, index, digest)

    def _forget_peer(self, number: int) -> None:
        self.network.links.pop(number, None)


class Machine(Host):
    """A simulated node. `incarnation` counts its starts; `booted` is true once it serves."""

    log_bytes_between_snapshots: ClassVar[int] = LOG_BYTES_BETWEEN_SNAPSHOTS

    def __init__(self, others: ClusterNetwork, number: int, options: dict[str, str]) -> None:
        options = {"snapshot-log-bytes": f"{self.log_bytes_between_snapshots}", **options}
        super().__init__(others.world, number, options)
        self._others = others
        self.alive = False
        self.paused = False
        self.booted = False
        self.number = number  # the member number; changes when the node is replaced
        self.stopped = False  # permanently
        self.incarnation = 0
        self.bootstrap_error = ""  # why bootstrap is not complete
        self.member: Member
        self._delayed: list[Callable[[], object]] = []

    @property
    def snapshot_managers(self) -> dict[int, SnapshotManager]:
        """The snapshot managers by partition."""
        return self.member.partitions.snapshot_managers

    @property
    def partitions(self) -> dict[int, Replica]:
        """The replicas by partition."""
        return self.member.partitions.replicas

    @property
    def groups(self) -> dict[int, Replica]:
        """The replicas by partition, including that of the metadata group."""
        return self.member.partitions.groups

    def replicas(self) -> list[Replica]:
        """Return the replicas on this node."""
        return list(self.partitions.values())

    # --- life cycle --------------------------------------------------------------------------

    def boot(self) -> None:
        """Start the process: recover from disk, bootstrap if necessary, and join the cluster."""
        self.reset()
        self.incarnation += 1
        self.alive = True
        self.booted = self.paused = False
        self.bootstrap_error = ""
        self._delayed = []
        self.guard(self._boot)

    def _boot(self) -> None:
        """Begin recovery. Peers' bootstrap requests are answered while the WAL is being read."""
        opening = Wal.opening(self.disk, DIRECTORY, SEGMENT_BYTES)
        next(opening)
        self.apply_marks = ApplyMarks(self.disk, DIRECTORY)
        self.member = Member(self)
        self._disk_watch = DiskWatch(self.node)
        self._disk_space = DiskSpace(self.node, SEGMENT_BYTES)
        self._damage_watch = DamageWatch(self.node)
        self.node.search = SearchScheduler(self.node, None)
        self.later(self.world.between(0, 10 * MILLISECOND), lambda: self._open(opening))

    def _open(self, opening: Steps[Wal]) -> None:
        self.wal = finish(opening)
        self.wal.cache_bytes = LOG_CACHE_BYTES
        self.log_writer = LogWriter(self.wal, self, True, self._disk_space.update_refusal)
        self._bootstrap()

    def _join(self) -> None:
        member = self.member
        member.load_topology()
        self.number = member.view.own_number
        finish(member.recover())
        node = self.node
        node.router = router = member.start()
        if isinstance(router, Replica):
            node.replica = router
        member._follow_topology()
        node.cluster = member
        node.loading = False
        node.update_guard()
        self.booted = True
        self._others.node_joined(self)
        self.later(self.world.between(0, 100 * MILLISECOND), self._tick)

    def crash(self, power_loss: bool) -> None:
        """Stop immediately. A power loss also drops or tears unsynced writes."""
        if not self.alive:
            return
        self.world.count("power losses" if power_loss else "kills")
        self.alive = False
        self.booted = False
        self.disk = self.disk.after_power_loss() if power_loss else self.disk.after_kill()
        self.world.count("torn writes", self.disk.torn_writes)
        self.world.count("lost writes", self.disk.lost_writes)
        self.disk.torn_writes = self.disk.lost_writes = 0
        self._others.node_died(self, power_loss)

    def retire(self) -> None:
        """Exit shortly, leaving time to send pending replies."""
        self.later(MILLISECOND, lambda: self.crash(power_loss=False))

    def guard(self, call: Callable[[], object]) -> None:
        """Run a call in the node's process; a hook for subclasses."""
        call()

    def later(self, delay: int, call: Callable[[], object]) -> None:
        """Schedule a call that runs only if this incarnation is still alive."""
        incarnation = self.incarnation

        def run() -> None:
            if self.alive and incarnation == self.incarnation:
                self.handle(call)

        self.world.after(delay, run)

    def handle(self, call: Callable[[], object]) -> None:
        """Run a call now, or queue it while the node is paused."""
        if self.paused:
            self._delayed.append(call)
        else:
            self.guard(call)

    def resume(self) -> None:
        """End a pause, and run the queued calls."""
        if self.alive and self.paused:
            self.paused = False
            delayed, self._delayed = self._delayed, []
            incarnation = self.incarnation
            for call in delayed:
                if self.alive and incarnation == self.incarnation:
                    self.guard(call)

    @property
    def led(self) -> list[Replica]:
        """The local replicas that consider themselves leaders."""
        return [replica for replica in self.replicas() if replica.leads] if self.booted else []

    def transfer_leadership(self, partition: int, to: int) -> None:
        """Transfer a partition's leadership, as on an operator's request."""
        self.member.transfer(partition, to, False)

    # --- bootstrap ---------------------------------------------------------------------------

    def _bootstrap(self) -> None:
        """Run bootstrap rounds until membership is confirmed, as `run_bootstrap` does."""
        bootstrapper = self.member.bootstrapper
        if bootstrapper.store.is_confirmed:
            self._join()
            return
        questions = bootstrapper.round()
        self._ask(questions, next(questions))

    def _ask(self, questions: Any, question: BootstrapRequest) -> None:
        bootstrapper = self.member.bootstrapper
        argv = bootstrapper.command(question)
        answers: list[Answer] = [None] * len(bootstrapper.peers)
        missing = set(range(len(answers)))

        def on_answer(position: int, answer: Answer) -> None:
            if position in missing:
                answers[position] = answer
                missing.discard(position)
                if not missing:
                    self._answered(questions, answers)

        for position, (_, port) in enumerate(bootstrapper.peers):
            self._others.ask(self, port - PORT_BASE, argv, partial(on_answer, position))
            self.later(ANSWER_TIMEOUT, partial(on_answer, position, None))

    def _answered(self, questions: Any, answers: list[Answer]) -> None:
        try:
            question = questions.send(answers)
        except StopIteration as end:
            self.bootstrap_error = "; ".join(end.value)
            if self.bootstrap_error:
                self.world.count("bootstraps refused")
            if self.member.bootstrapper.store.is_confirmed:
                self._bootstrap()
            else:
                is_joining = self.member.bootstrapper.is_joining
                self.later(JOIN_RETRY if is_joining else BOOTSTRAP_RETRY, self._bootstrap)
        else:
            self._ask(questions, question)

    def answer(self, argv: list[bytes]) -> Answer:
        """Answer a peer's bootstrap request."""
        try:
            answer: Answer = self.member.bootstrapper.answer(argv, self.monotonic_ms()) or b"+OK"
        except CommandError as error:
            answer = b"-" + error.text
        return answer

    # --- Wires -------------------------------------------------------------------------------

    def dial(self, number: int) -> None:
        """Open a link to a member, if it is running."""
        self._others.dialed(self, number)

    def send_announcement(self, number: int, announcement: bytes) -> None:
        """Send an announcement to a member."""
        self._others.send_announcement(self, number, announcement)

    def publish(self, number: int, channel: bytes, message: bytes) -> None:
        """Send a pub/sub message to a member."""
        self._others.publish(self, number, channel, message)

    def carry(self, number: int, messages: list[tuple[int, PeerMessage]]) -> None:
        """Send one turn's messages to a member, sometimes split into separate frames."""
        network, recipient = self._others.network, self._others.machine_of[number]
        if len(messages) > 1 and self.world.happens(network.splitting):
            for one in messages:  # as if the connection broke between two messages
                network.send(Frame(self.id, recipient, [one]))
        else:
            network.send(Frame(self.id, recipient, messages))

    # --- turns -------------------------------------------------------------------------------

    def receive(self, frame: Frame) -> None:
        """Handle a frame from a peer."""
        if self.booted:
            for partition, message in frame.messages:
                # Not addressed to a member that this one replaced
                if message.recipient == self.number:
                    self.member.partitions.handle_message(partition, message)

    def digest_computed(self, partition: int, index: int, digest: str) -> None:
        """See the digest of a checkpoint before the other replicas do; a hook for subclasses."""

    def _tick(self) -> None:
        self.later(100 * MILLISECOND * 1000 // self.speed_per_mille, self._tick)
        if self.log_writer.idle:
            self.log_writer.seal()
        else:
            self.request_end_of_turn()  # retry writes that failed on a full disk
        self._disk_watch.tick()
        self._damage_watch.tick()
        self.member.tick(self._disk_watch.is_stalled)
        self.node.users.poll()
        self._disk_space.tick()
        self.world.count("disks full", bool(self.node.write_refusal))
        self.node.checkpoints.tick()
        self.storage.tick(self.cache_bytes)
        self._disk_space.replenish_spares()
        self.node.search.tick()
        self.node.close_answered()
