"""One simulated node: log, forming, replicas and router on a faulty disk and a skewed clock."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, ClassVar, Protocol

from respkv.cluster.bootstrap import Question
from respkv.cluster.initial_cluster import Genesis
from respkv.cluster.join import Answer
from respkv.errors import CommandError
from respkv.log.apply_marks import ApplyMarks
from respkv.log.damage import LogDamaged
from respkv.log.wal import Wal
from respkv.node.cluster import coordinator as product
from respkv.node.disk_watch import DiskWatch
from respkv.replica.log_writer import LogWriter
from respkv.replica.protocol.codec import PeerMessage
from respkv.replica.replica import Replica
from respkv.replica.snapshots.builder import build_snapshot
from respkv.replica.snapshots.manager import (
    SnapshotJob,
    SnapshotKeeper,
    begin_snapshots,
    due_snapshots,
)
from respkv.simulation.host import PORT_BASE, Host
from respkv.simulation.peers import Frame, SimulatedPeers
from respkv.simulation.world import MILLISECOND, SECOND, Network, World
from respkv.steps import Steps, finish

DIRECTORY = "data"
SEGMENT_BYTES = 16 << 10
LOG_BYTES_BETWEEN_SNAPSHOTS = 64 << 10
LOG_CACHE_BYTES = 1 << 10  # a few entries: whoever lags at all is served from the disk
LIVE_SNAPSHOT_ONE_IN = 4  # is written by the server, as after its process was killed for memory
DISK_FULL = b"MISCONF no room for another segment of the log"
ASK_AGAIN = 50 * MILLISECOND
NEWCOMER_ASKS_AGAIN = 500 * MILLISECOND
ANSWER_TIMEOUT = 2 * SECOND

Run = Callable[[Callable[[], object]], object]  # calls something in one simulated process


class Surroundings(Protocol):
    """What a machine needs of the others; `Machines` says what each call does."""

    world: World
    network: Network
    places: dict[int, int]

    def node_joined(self, node: Any) -> None: ...
    def node_died(self, node: Any, power_loss: bool) -> None: ...
    def dialed(self, node: Any, number: int) -> None: ...
    def tell(self, node: Any, number: int, announcement: bytes) -> None: ...
    def publish(self, node: Any, number: int, channel: bytes, message: bytes) -> None: ...
    def ask(
        self, asker: Any, number: int, argv: list[bytes], take: Callable[[Answer], None]
    ) -> None: ...


class Member(product.Cluster):
    """The product's own cluster side, on a simulated network."""

    def __init__(self, host: "Machine") -> None:
        self._host = host
        super().__init__(host.node, host.disk, DIRECTORY, host.adopt)

    def _new_network(self, genesis: Genesis, introduction: bytes) -> Any:
        return SimulatedPeers(self.view, self._host)

    def _forget_peer(self, number: int) -> None:
        self.network.links.pop(number, None)


class Machine(Host):
    """`incarnation` tells its lives apart; `booted` says that it serves."""

    log_bytes_between_snapshots: ClassVar[int] = LOG_BYTES_BETWEEN_SNAPSHOTS

    def __init__(self, others: Surroundings, number: int, options: dict[str, str]) -> None:
        super().__init__(others.world, number, options)
        self._others = others
        self.alive = False
        self.paused = False
        self.booted = False
        self.number = number  # of the member that runs here: another one once it is replaced
        self.stopped = False  # for good
        self.incarnation = 0
        self.complaint = ""  # why it cannot form
        self.member: Member
        self._delayed: list[Callable[[], object]] = []
        self._saved: dict[int, SnapshotKeeper] = {}
        self._saving = False

    @property
    def keepers(self) -> dict[int, SnapshotKeeper]:
        """The snapshots of each partition."""
        return self.member.partitions.keepers

    @property
    def partitions(self) -> dict[int, Replica]:
        """The replicas by partition."""
        return self.member.partitions.replicas

    @property
    def groups(self) -> dict[int, Replica]:
        """The replicas by partition, and that of the metadata group."""
        return self.member.partitions.groups

    def replicas(self) -> list[Replica]:
        """Return the replicas on this node."""
        return list(self.partitions.values())

    # --- life and death ----------------------------------------------------------------------

    def boot(self) -> None:
        """Recover from the disk, form the cluster if that is still to be done, and join."""
        self.reset()
        self.incarnation += 1
        self.alive = True
        self.booted = self.paused = self._saving = False
        self.complaint = ""
        self._delayed = []
        self.guard(self._boot)

    def _boot(self) -> None:
        """Peers' questions about forming are answered while the log is still being read."""
        opening = Wal.opening(self.disk, DIRECTORY, SEGMENT_BYTES)
        next(opening)
        self.apply_marks = ApplyMarks(self.disk, DIRECTORY)
        self.member = Member(self)
        self._disk_watch = DiskWatch(self.node)
        self.later(self.world.between(0, 10 * MILLISECOND), lambda: self._open(opening))

    def _open(self, opening: Steps[Wal]) -> None:
        self.wal = finish(opening)
        self.wal.cache_bytes = LOG_CACHE_BYTES
        self.log_writer = LogWriter(self.wal, self, wait_for_sync=True)
        self.wal.when_full = self._refuse_writes_when_full
        self._form()

    def _join(self) -> None:
        member = self.member
        member.take_roster()
        self.number = member.view.own_number
        finish(member.recovering())
        node = self.node
        node.router = router = member.start()
        if isinstance(router, Replica):
            node.replica = router
        member._follow_register()
        node.cluster = member
        node.loading = False
        node.update_guard()
        self.booted = True
        self._others.node_joined(self)
        self.later(self.world.between(0, 100 * MILLISECOND), self._tick)

    def crash(self, power_loss: bool) -> None:
        """Stop here and now; what the disk keeps depends on how."""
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
        """The node was told to stop, and ends once it has answered."""
        self.later(MILLISECOND, lambda: self.crash(power_loss=False))

    def guard(self, call: Callable[[], object]) -> None:
        """Run something in the node's process."""
        call()

    def new_child(self) -> Run:
        """Return how to run something in a new process beside it."""
        return lambda call: call()

    def later(self, delay: int, call: Callable[[], object]) -> None:
        """Call something of this life of the node."""
        incarnation = self.incarnation

        def run() -> None:
            if self.alive and incarnation == self.incarnation:
                self.handle(call)

        self.world.after(delay, run)

    def handle(self, call: Callable[[], object]) -> None:
        """Run something now, or when the node goes on after a pause."""
        if self.paused:
            self._delayed.append(call)
        else:
            self.guard(call)

    def resume(self) -> None:
        """Go on after a pause, with all that has piled up."""
        if self.alive and self.paused:
            self.paused = False
            delayed, self._delayed = self._delayed, []
            incarnation = self.incarnation
            for call in delayed:
                if self.alive and incarnation == self.incarnation:
                    self.guard(call)

    @property
    def led(self) -> list[Replica]:
        """The replicas here that take themselves for leaders."""
        return [replica for replica in self.replicas() if replica.leads] if self.booted else []

    def hand_over(self, partition: int, to: int) -> None:
        """The operator wants another node to lead a partition."""
        self.member.transfer(partition, to, False)

    # --- forming -----------------------------------------------------------------------------

    def _form(self) -> None:
        """Ask until the membership is confirmed, as node/forming does."""
        forming = self.member.forming
        if forming.kept.is_confirmed:
            self._join()
            return
        questions = forming.round()
        self._ask(questions, next(questions))

    def _ask(self, questions: Any, question: Question) -> None:
        forming = self.member.forming
        argv = forming.command(question)
        answers: list[Answer] = [None] * len(forming.peers)
        missing = set(range(len(answers)))

        def take(position: int, answer: Answer) -> None:
            if position in missing:
                answers[position] = answer
                missing.discard(position)
                if not missing:
                    self._answered(questions, answers)

        for position, (_, port) in enumerate(forming.peers):
            self._others.ask(self, port - PORT_BASE, argv, partial(take, position))
            self.later(ANSWER_TIMEOUT, partial(take, position, None))

    def _answered(self, questions: Any, answers: list[Answer]) -> None:
        try:
            question = questions.send(answers)
        except StopIteration as end:
            self.complaint = "; ".join(end.value)
            if self.complaint:
                self.world.count("forming refused")
            if self.member.forming.kept.is_confirmed:
                self._form()
            else:
                newcomer = self.member.forming.is_newcomer
                self.later(NEWCOMER_ASKS_AGAIN if newcomer else ASK_AGAIN, self._form)
        else:
            self._ask(questions, question)

    def answer(self, argv: list[bytes]) -> Answer:
        """Answer a peer's question about forming."""
        try:
            answer: Answer = self.member.forming.answer(argv, self.monotonic_ms()) or b"+OK"
        except CommandError as error:
            answer = b"-" + error.text
        return answer

    # --- Wires -------------------------------------------------------------------------------

    def dial(self, number: int) -> None:
        """Open a link with a member, if that runs."""
        self._others.dialed(self, number)

    def tell(self, number: int, announcement: bytes) -> None:
        """Carry an announcement."""
        self._others.tell(self, number, announcement)

    def publish(self, number: int, channel: bytes, message: bytes) -> None:
        """Carry a message for subscribers."""
        self._others.publish(self, number, channel, message)

    def carry(self, number: int, messages: list[tuple[int, PeerMessage]]) -> None:
        """Carry the messages of a turn."""
        network, recipient = self._others.network, self._others.places[number]
        if len(messages) > 1 and self.world.happens(network.splitting):
            for one in messages:  # as when a connection breaks between two of them
                network.send(Frame(self.id, recipient, [one]))
        else:
            network.send(Frame(self.id, recipient, messages))

    # --- turns -------------------------------------------------------------------------------

    def receive(self, frame: Frame) -> None:
        """Take what a peer said in one turn."""
        if self.booted:
            for partition, message in frame.messages:
                if message.recipient == self.number:  # and not who was here before
                    self.member.partitions.take_message(partition, message)

    def on_end_of_turn(self) -> None:
        """Answer those in WAIT, and look at the memory."""
        self.member.partitions.end_turn()
        if self.node.memory.limit_bytes:
            self.node.memory.end_turn()

    def _tick(self) -> None:
        self.later(100 * MILLISECOND * 1000 // self.speed_per_mille, self._tick)
        if self.log_writer.idle:
            self.wal.seal()
        else:
            self.request_end_of_turn()  # what found no room before may be written now
        self._disk_watch.tick()
        self.member.tick(self._disk_watch.is_stalled)
        self.node.users.look()
        self._snapshot_if_due()
        self._keep_spare()
        self.node.close_answered()

    def _keep_spare(self) -> None:
        """Have a spare segment, or refuse writes while there is no room for one."""
        path = self.wal.begin_spare()
        if path is not None:
            failure = None
            try:
                self.wal.fill_spare(path)
            except OSError as error:
                failure = error
            self.wal.end_spare(path, failure)
        self._refuse_writes_when_full()

    def _refuse_writes_when_full(self) -> None:
        refusal = DISK_FULL if self.wal.full else b""
        replicas = self.replicas()
        if refusal and any(not replica.refusals.all_writes for replica in replicas):
            self.world.count("disks full")
        for replica in replicas:
            replica.refusals.refuse_writes(refusal)

    # --- snapshots ---------------------------------------------------------------------------

    def _snapshot_if_due(self) -> None:
        if self._saving:
            return
        due = due_snapshots(
            self.keepers.values(), self.wal, self.log_bytes_between_snapshots, oldest_only=True
        )
        if due:
            self._saving = True
            if self.world.between(1, LIVE_SNAPSHOT_ONE_IN) == 1:
                self.log_writer.call_when_written(lambda: self._begin_live(due[0]))
                return
            child = self.new_child()
            self._saved = {keeper.partition: keeper for keeper in due}
            begin_snapshots(
                due, self.wal, self.log_writer, lambda jobs: self._build_next(jobs, child)
            )

    def _begin_live(self, keeper: SnapshotKeeper) -> None:
        self.wal.roll()
        self.later(MILLISECOND, partial(self._write_live, keeper, keeper.writing_live()))

    def _write_live(self, keeper: SnapshotKeeper, steps: Steps[bool]) -> None:
        try:
            next(steps)
        except StopIteration as end:
            ok = end.value
        except OSError:
            ok = False
        else:
            delay = self.world.between(100, 20 * MILLISECOND)
            self.later(delay, partial(self._write_live, keeper, steps))
            return
        if ok:
            self.live_snapshot_written(keeper.partition)
        keeper.ended(ok, partial(setattr, self, "_saving", False))

    def live_snapshot_written(self, partition: int) -> None:
        """The server has written one itself; the replica is still paused."""
        self.world.count("snapshots written by the server")

    def _build_next(self, jobs: list[SnapshotJob] | None, child: Run) -> None:
        """One partition after the other, as the child process does beside the running server."""
        if not jobs:
            self._saving = False
            return
        job = jobs[0]
        self.member.comparing.begun([job])
        steps = build_snapshot(
            self.disk, DIRECTORY, job.segments, job.partition, job.index, job.term,
            self.config["databases"],
        )  # fmt: skip
        self._build(steps, jobs, child)

    def snapshot_built(self, job: SnapshotJob, digest: bytes) -> None:
        """One is on the disk."""
        self.world.count("snapshots built")

    def _build(self, steps: Iterator[None], jobs: list[SnapshotJob], child: Run) -> None:
        job = jobs[0]
        keeper = self._saved[job.partition]  # its partition may have left this node
        try:
            child(lambda: next(steps))
        except StopIteration as end:
            self.snapshot_built(job, end.value)
            digest = end.value.hex()

            def recorded() -> None:
                if keeper.snapshot_index == job.index:
                    self.member.comparing.durable(job.partition, job.index, digest)
                self._build_next(jobs[1:], child)

            keeper.ended(True, recorded)
        except (OSError, LogDamaged) as error:
            if isinstance(error, LogDamaged) and keeper.needs(job):
                raise
            self.world.count("snapshots failed")
            keeper.ended(False, lambda: self._build_next(jobs[1:], child))
        else:
            delay = self.world.between(100, 5 * MILLISECOND)
            self.later(delay, lambda: self._build(steps, jobs, child))
