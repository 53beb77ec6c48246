"""One simulated machine: it boots, crashes and pauses a real node, and carries its messages."""

from collections.abc import Callable, Coroutine
from functools import partial
from itertools import chain
from typing import Any, ClassVar, Protocol

from respkv.base.config import Config
from respkv.base.errors import CommandError
from respkv.base.steps import Waits, finish
from respkv.data.budget.resident import HostMemory
from respkv.data.keyspace.cache.cache import PAGE_BYTES
from respkv.data.keyspace.cache.value_records import ATTACHED_ELEMENTS
from respkv.replication.cluster.bootstrap import BootstrapRequest
from respkv.replication.cluster.initial_cluster import InitialCluster
from respkv.replication.cluster.join import Answer
from respkv.replication.cluster.storage import Address
from respkv.replication.replica.protocol.codec import PeerMessage
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.snapshots.manager import SnapshotManager
from respkv.server.daemon.life_cycle import Environment, LifeCycle
from respkv.server.member.coordination.coordinator import ClusterCoordinator
from respkv.server.member.membership.discovery import Discovery
from respkv.server.member.membership.gossip import Gossip, GossipOwner
from respkv.server.member.membership.member import ClusterMember
from respkv.server.node.node import Node
from respkv.testing.simulation.bandwidth import LimitedLink
from respkv.testing.simulation.host import DIRECTORY, PORT_BASE, Host
from respkv.testing.simulation.peers import Frame, SimulatedPeers
from respkv.testing.simulation.world import MILLISECOND, SECOND, Network, World

CACHE_BYTES = (0, 2 << 10, 16 << 10, 64 << 20)  # each process draws one, so that replicas differ
PAGE_LIMITS = ((0, 16), (2, 128), (8, 64), (ATTACHED_ELEMENTS, PAGE_BYTES))  # likewise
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
    limited_links: dict[tuple[int, int], LimitedLink]

    def node_joined(self, node: Any) -> None: ...
    def node_died(self, node: Any, power_loss: bool) -> None: ...
    def dialed(self, node: Any, number: int) -> None: ...
    def send_announcement(self, node: Any, number: int, announcement: bytes) -> None: ...
    def publish(self, node: Any, number: int, channel: bytes, message: bytes) -> None: ...
    def ask(
        self, sender: Any, number: int, argv: list[bytes], on_answer: Callable[[Answer], None]
    ) -> None: ...


class SimulatedGossip(Gossip):
    """The real gossip, connected to the simulated network."""

    def __init__(self, host: Machine, owner: GossipOwner) -> None:
        self._host = host
        super().__init__(owner, host.disk, DIRECTORY)

    def listen(self) -> None:
        pass

    def announce_changes(self) -> None:
        pass  # the simulated links have no handshake

    def _new_network(self, initial_cluster: InitialCluster, introduction: bytes) -> Any:
        return SimulatedPeers(self._view, self._host)

    def digest_computed(self, partition: int, index: int, digest: str) -> None:
        self._host.digest_computed(partition, index, digest)
        super().digest_computed(partition, index, digest)

    def _forget_peer(self, number: int) -> None:
        self.network.links.pop(number, None)


class SimulatedProcess(LifeCycle):
    """The real life cycle of a node, on a simulated machine."""

    def __init__(self, host: Machine) -> None:
        self._host = host
        environment = Environment(
            host.loop,
            host,
            host.disk,
            DIRECTORY,
            run_id=f"{host.id}",
            login_token=f"token of {host.id}.{host.incarnation}",
            clock=float,
            memory=HostMemory(
                lambda: host.group_memory_limit,
                machine_bytes=host.memory_bytes,
                scale=host.memory_scale,
            ),
            segment_bytes=SEGMENT_BYTES,
        )
        super().__init__(host.config, environment)

    def stop(self) -> None:
        self._host.retire()

    def spawn(self, work: Coroutine[object, object, None]) -> None:
        work.close()
        raise NotImplementedError("a simulated node has no asyncio loop")

    def call_nodes(
        self, addresses: list[Address], command: list[bytes], done: Callable[[list[Answer]], None]
    ) -> None:
        self._host.call_nodes(addresses, command, done)

    def _new_gossip(self, owner: GossipOwner) -> Gossip:
        return SimulatedGossip(self._host, owner)

    def _adopt(self, replica: Replica) -> None:
        super()._adopt(replica)
        if self._is_log_open:  # not the placeholder
            self._host.replica_opened(replica)


class Machine(Host):
    """A simulated node. `incarnation` counts its starts; `booted` is true once it has replicas."""

    log_bytes_between_snapshots: ClassVar[int] = LOG_BYTES_BETWEEN_SNAPSHOTS

    def __init__(self, others: ClusterNetwork, number: int, options: dict[str, str]) -> None:
        super().__init__(others.world, number)
        self.options = {
            "snapshot-log-bytes": f"{self.log_bytes_between_snapshots}",
            "cluster-secret": "simulated",  # nodes with a password need one
            **options,
            "port": f"{PORT_BASE + number}",
        }
        self.config = Config()
        for name, text in self.options.items():
            self.config.set(name, text, "simulation")
        self._others = others
        self.alive = False
        self.paused = False
        self.booted = False
        self.number = number  # the member number; changes when the node is replaced
        self.stopped = False  # permanently
        self.incarnation = 0
        self.memory_bytes = 0  # 0: unknown
        self.group_memory_limit = 0  # in bytes, as of a control group; 0: none
        self.memory_scale = 1  # divides the memory that a limit leaves the next process
        self.bootstrap_error = ""  # why bootstrap is not complete
        self.life_cycle: SimulatedProcess
        self.node: Node
        self._delayed: list[Callable[[], object]] = []

    @property
    def is_standalone(self) -> bool:
        """Whether the current process has no peers, and so no `member`."""
        return self.life_cycle.discovery is None

    @property
    def discovery(self) -> Discovery:
        assert self.life_cycle.discovery is not None
        return self.life_cycle.discovery

    @property
    def member(self) -> ClusterMember:
        assert self.life_cycle.member is not None
        return self.life_cycle.member

    @property
    def coordinator(self) -> ClusterCoordinator:
        assert self.life_cycle.coordinator is not None
        return self.life_cycle.coordinator

    @property
    def snapshot_managers(self) -> dict[int, SnapshotManager]:
        """The snapshot managers by partition."""
        return {manager.partition: manager for manager in self.node.snapshot_managers()}

    @property
    def partitions(self) -> dict[int, Replica]:
        """The replicas by partition."""
        return {replica.partition: replica for replica in self.node.replicas()}

    @property
    def groups(self) -> dict[int, Replica]:
        """The replicas by partition, including that of the metadata group."""
        return self.partitions if self.life_cycle.member is None else self.member.partitions.groups

    def replicas(self) -> list[Replica]:
        """Return the replicas on this node."""
        return self.node.replicas()

    # --- life cycle --------------------------------------------------------------------------

    def boot(self) -> None:
        """Start the process: recover from disk, bootstrap if necessary, and join the cluster."""
        self.incarnation += 1
        self.reset()
        self.alive = True
        self.booted = self.paused = False
        self.bootstrap_error = ""
        self._delayed = []
        self.guard(self._boot)

    def reset(self) -> None:
        """Assemble a new process, with limits so small that a short run reaches them."""
        super().reset()
        pages, cache = divmod(self.rng.below(len(PAGE_LIMITS) * len(CACHE_BYTES)), len(CACHE_BYTES))
        if "cache-memory" not in self.options:
            self.config.set("cache-memory", f"{CACHE_BYTES[cache]}", "simulation")
        self.life_cycle = SimulatedProcess(self)
        self.node = self.life_cycle.node
        volume, budget = self.storage.volume, self.storage.budget
        volume.file_bytes_min, volume.buffer_bytes = 2 << 10, 256
        budget.paged_elements, budget.page_bytes = PAGE_LIMITS[pages]

    def _boot(self) -> None:
        """Begin recovery. Peers' bootstrap requests are answered while the WAL is being read."""
        self.life_cycle.open_directory()
        self.later(self.world.between(0, 10 * MILLISECOND), self._open)

    def _open(self) -> None:
        finish(self.life_cycle.opening_log())
        self.wal.cache_bytes = LOG_CACHE_BYTES
        if self.is_standalone:
            self._join()
        elif self.discovery.formation.meeting.is_new:
            self.discovery.formation.start(self._join)
        else:
            self._bootstrap()

    def _join(self) -> None:
        if not self.is_standalone:
            self.number = self.life_cycle.become_member(self.discovery).view.own_number
        finish(self.life_cycle.starting_replicas())
        self.booted = True
        self._others.node_joined(self)

    def replica_opened(self, replica: Replica) -> None:
        """See a replica before it applies its first entry; a hook for subclasses."""

    def shut_down(self) -> None:
        """Stop gracefully, as on SIGTERM."""
        life_cycle = self.life_cycle
        if not life_cycle.is_stopping:
            self._wait_through(chain(life_cycle.ending_service(), life_cycle.closing_files()))

    def _wait_through(self, waits: Waits) -> None:
        seconds = None if self.has_failed else next(waits, None)
        if seconds is not None:
            self.loop.call_later(seconds, partial(self._wait_through, waits))
        elif not self.has_failed:
            self.stopped_cleanly()

    def stopped_cleanly(self) -> None:
        """End the process, which has closed its files; a hook for subclasses."""
        self.crash(power_loss=False)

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

    def run_slow_command(self, milliseconds: int) -> None:
        """Pause for a time that counts as a long turn, and not as a freeze."""
        self.paused = True
        self.long_turns_ms += milliseconds
        self.world.after(milliseconds * MILLISECOND, self.resume)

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
        bootstrapper = self.discovery.bootstrapper
        if bootstrapper.store.is_confirmed:
            self._join()
            return
        questions = bootstrapper.round()
        self._ask(questions, next(questions))

    def _ask(self, questions: Any, question: BootstrapRequest) -> None:
        bootstrapper = self.discovery.bootstrapper
        answered = partial(self._round_answered, questions)
        self.call_nodes(bootstrapper.peers, bootstrapper.command(question), answered)

    def call_nodes(
        self, addresses: list[Address], command: list[bytes], done: Callable[[list[Answer]], None]
    ) -> None:
        """Send a bootstrap request to several machines, as `PeerCaller` does."""
        answers: list[Answer] = [None] * len(addresses)
        missing = set(range(len(answers)))

        def on_answer(position: int, answer: Answer) -> None:
            if position in missing:
                answers[position] = answer
                missing.discard(position)
                if not missing:
                    done(answers)

        for position, (_, port) in enumerate(addresses):
            self._others.ask(self, port - PORT_BASE, command, partial(on_answer, position))
            self.later(ANSWER_TIMEOUT, partial(on_answer, position, None))

    def _round_answered(self, questions: Any, answers: list[Answer]) -> None:
        try:
            question = questions.send(answers)
        except StopIteration as end:
            self.bootstrap_error = "; ".join(end.value)
            if self.bootstrap_error:
                self.world.count("bootstraps refused")
            if self.discovery.bootstrapper.store.is_confirmed:
                self._bootstrap()
            else:
                is_joining = self.discovery.bootstrapper.is_joining
                self.later(JOIN_RETRY if is_joining else BOOTSTRAP_RETRY, self._bootstrap)
        else:
            self._ask(questions, question)

    def answer(self, argv: list[bytes]) -> Answer:
        """Answer a peer's bootstrap request."""
        try:
            answer: Answer = self.discovery.bootstrapper.answer(argv, self.monotonic_ms()) or b"+OK"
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
        transmit = partial(self._others.publish, self, number, channel, message)
        if (link := self._limited_link(number)) is not None:
            link.publish(len(channel) + len(message), transmit)
        else:
            transmit()

    def carry(self, number: int, messages: list[tuple[int, PeerMessage]]) -> None:
        """Send one turn's messages to a member."""
        transmit = partial(self.transmit, number, self.incarnation)
        if (link := self._limited_link(number)) is not None:
            link.send(messages, transmit)
        else:
            transmit(messages)

    def _limited_link(self, number: int) -> LimitedLink | None:
        return self._others.limited_links.get((self.id, self._others.machine_of[number]))

    def transmit(
        self, number: int, incarnation: int, messages: list[tuple[int, PeerMessage]]
    ) -> None:
        """Put messages on the network, sometimes split into separate frames."""
        network, recipient = self._others.network, self._others.machine_of[number]
        if len(messages) > 1 and self.world.happens(network.splitting):
            for one in messages:  # as if the connection broke between two messages
                network.send(Frame(self.id, recipient, [one], incarnation))
        else:
            network.send(Frame(self.id, recipient, messages, incarnation))

    # --- turns -------------------------------------------------------------------------------

    def receive(self, frame: Frame) -> None:
        """Handle a frame from a peer."""
        if self.booted and not self.is_closed:
            for partition, message in frame.messages:
                # Not addressed to a member that this one replaced
                if message.recipient == self.number:
                    self.member.partitions.handle_message(partition, message)

    def digest_computed(self, partition: int, index: int, digest: str) -> None:
        """See the digest of a checkpoint before the other replicas do; a hook for subclasses."""
