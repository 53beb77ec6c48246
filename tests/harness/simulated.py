"""A cluster of simulated nodes for tests: the product's own logic on virtual time.

Inside `with SimulatedCluster()`, `time` is virtual in the test's thread. It passes only while the
test waits, in `recv` or in `tests.harness.wait.wait_until`, so a busy machine changes nothing. Sockets,
TLS, signals, SAVE and the command-line tools need real processes (`tests.harness.local_cluster`).
"""

import errno
import logging
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any, Self

import redis

from respkv.base.config import Config, ConfigError
from respkv.base.errors import CommittedEntryConflict
from respkv.data.log.damage import ForeignDirectory
from respkv.data.scripts import engine
from respkv.replication.cluster.replacements import joined_node_number
from respkv.replication.replica.protocol.codec import PeerMessage
from respkv.testing.simulation import patches
from respkv.testing.simulation.bandwidth import LimitedLink
from respkv.testing.simulation.host import PORT_BASE
from respkv.testing.simulation.machine import DIRECTORY, PAGE_LIMITS, Machine
from respkv.testing.simulation.machines import Machines, addresses_of
from respkv.testing.simulation.peers import Frame
from respkv.testing.simulation.stage import FIRST_CLIENT_PORT
from respkv.testing.simulation.world import MILLISECOND, World
from tests.harness.cluster import Cluster, Node, ReplicatedCluster
from tests.harness.sockets import Task, VirtualSocket, connection_class
from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.simulation.model.limits import Limits

# Not pytest's modules, which must go on measuring real time.
ON_VIRTUAL_TIME = frozenset({"time", "os", "random", "uuid", "respkv", "redis"})
POLL_INTERVAL = 100 * MILLISECOND  # one tick: asking the nodes costs more than running them
CHECKS_PER_SLICE = 10  # a script is suspended after this many clock checks


class _Machine(Machine):
    """A machine with its own log and Lua state, whose links keep messages in order as TCP does."""

    # The simulator's tiny limits would have tests spend most of their time on snapshots.
    log_bytes_between_snapshots = 16 << 20

    def __init__(self, network: _Network, number: int, options: dict[str, str]) -> None:
        super().__init__(network, number, options)
        self.log: list[str] = []
        self._network = network
        self.may_exit = False  # if set, a refusal to start is expected and only stops this node
        self._engine: engine.Engine | None = None
        self._clock_checks = (0, 0)  # clock checks: at which time, and how many

    def boot(self) -> None:
        """Start a new process, without earlier CONFIG SET changes or cached scripts."""
        self.config = Config()
        for name, text in self.options.items():
            self.config.set(name, text, "simulation")
        self._engine = None
        super().boot()

    def guard(self, call: Callable[[], object]) -> None:
        """Run code of this node. An exception is recorded, since a client library may swallow it."""
        network = self._network
        outer, network.current = network.current, self
        outer_engine, engine._engine = engine._engine, self._engine
        try:
            call()
        except (MemoryError, ImportError) as error:  # a test has injected it
            self.log.append(f"the process ends with {error!r}")
            self.crash(power_loss=False)
        except Exception as error:
            if self.may_exit and isinstance(
                error, ForeignDirectory | CommittedEntryConflict | ConfigError
            ):
                self.log.append(str(error))
                self.crash(power_loss=False)
                return
            network.failure = network.failure or error
            raise
        finally:
            network.current = outer
            self._engine, engine._engine = engine._engine, outer_engine

    def transmit(
        self, number: int, incarnation: int, messages: list[tuple[int, PeerMessage]]
    ) -> None:
        """Deliver the messages of a turn after a fixed delay, unless the link is cut."""
        network = self._network
        frame = Frame(self.id, network.machine_of[number], messages)
        if (frame.sender, frame.recipient) not in network.network.cut:
            delay = network.latency(frame.sender, frame.recipient)
            self.world.after(delay, lambda: network._deliver(frame))

    def is_time_up(self, began_ms: int) -> bool:
        """Count clock checks, since virtual time does not pass while a script runs."""
        at, count = self._clock_checks
        self._clock_checks = self.world.now, count + 1 if at == self.world.now else 0
        return self._clock_checks[1] >= CHECKS_PER_SLICE

    def step_time(self) -> int:
        """Return how long a slice of long work takes."""
        return 20 * MILLISECOND


class _Network(Machines[_Machine]):
    """The machines, and the clients' connections to them."""

    def __init__(self, world: World, count: int, options: dict[str, str]) -> None:
        super().__init__(world, count)
        self.nodes = {number: _Machine(self, number, options) for number in self.machine_of}
        self.current: _Machine | None = None  # the machine whose code is running
        self.failure: Exception | None = None  # the first exception in any node
        self.delays: dict[tuple[int, int], int] = {}  # of the links that are slower than usual
        self.stalled_until: dict[tuple[int, int], int] = {}
        self._sockets: list[VirtualSocket] = []

    def latency(self, sender: int, recipient: int) -> int:
        link = sender, recipient
        stall = self.stalled_until.get(link, 0) - self.world.now
        return max(self.delays.get(link, MILLISECOND), stall)

    def connect(self, port: int, seconds: float | None) -> VirtualSocket:
        machine = self.nodes[port - PORT_BASE]
        if not (machine.booted or (machine.alive and machine.node.readiness.starts_empty)):
            raise ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
        self._sockets.append(
            VirtualSocket(machine, FIRST_CLIENT_PORT + len(self._sockets), seconds)
        )
        return self._sockets[-1]

    def node_died(self, node: _Machine, power_loss: bool) -> None:
        super().node_died(node, power_loss)
        for connection in self._sockets:
            if connection.wire.machine is node:
                connection.reset()


class _NodeLogs(logging.Handler):
    """Appends each record to the log of the machine that made it."""

    def __init__(self, network: _Network) -> None:
        super().__init__()
        self._network = network

    def emit(self, record: logging.LogRecord) -> None:
        if self._network.current is not None:
            self._network.current.log.append(self.format(record))


class SimulatedNode(Node):
    """One node of a `SimulatedCluster`."""

    def __init__(self, network: _Network, number: int) -> None:
        self.port = PORT_BASE + number
        self.machine = network.nodes[number]
        self._network = network
        # Referenced to the end, or the garbage collector would decide when they disconnect.
        self._clients: list[Any] = []

    @property
    def is_running(self) -> bool:
        return self.machine.alive

    def launch(self) -> None:
        self.machine.boot()

    def launch_until_exit(self) -> str:
        """Start the node, wait until it refuses to run, and return its last log line."""
        world = self._network.world
        self.machine.may_exit = True
        self.launch()
        deadline = world.now + round(WAIT_TIMEOUT_SECONDS * 1000) * MILLISECOND
        while self.is_running:
            assert world.now < deadline, f"the node keeps running:\n{self.log_text()}"
            world.run_until(world.now + POLL_INTERVAL)
        self.machine.may_exit = False
        return self.machine.log[-1]

    def kill(self) -> None:
        """Crash the process, as kill -9 does."""
        self.machine.crash(power_loss=False)

    def pause(self) -> None:
        """Suspend the process as SIGSTOP does: its connections stay open."""
        self.machine.paused = True

    def resume(self) -> None:
        self.machine.resume()

    def work(self, seconds: float) -> None:
        """Keep the event loop busy from now on, as a slow command does."""
        self.machine.run_slow_command(round(seconds * 1000))

    def hang_disk(self, seconds: float) -> None:
        """Delay every fsync until `seconds` from now."""
        self.machine.disk_hangs_until = self.machine.world.now + round(seconds * 1000) * MILLISECOND

    def connect(self, seconds: float = WAIT_TIMEOUT_SECONDS) -> VirtualSocket:
        return self._network.connect(self.port, seconds)

    def redis(self, single_connection_client: bool = False, **options: Any) -> redis.Redis:
        """Return a redis-py client of this node, which never sends a command twice."""
        pool = redis.ConnectionPool.from_url(self._url, **self._client_options(options))
        client = redis.Redis(
            connection_pool=pool, single_connection_client=single_connection_client
        )
        client.auto_close_connection_pool = True
        self._clients.append(client)
        return client

    def redis_cluster(self, **options: Any) -> Any:
        """Return a redis-py cluster client that starts from this node."""
        client = redis.RedisCluster.from_url(self._url, **self._client_options(options))
        self._clients.append(client)
        return client

    @property
    def _url(self) -> str:
        return f"redis://127.0.0.1:{self.port}"

    def _client_options(self, options: dict[str, Any]) -> dict[str, Any]:
        kind = connection_class(self._network.connect)
        return {"connection_class": kind, "socket_timeout": WAIT_TIMEOUT_SECONDS, **options}

    def open_links(self) -> int:
        return sum(link.up for link in self.machine.member.network.links.values())

    def membership_file(self) -> bytes:
        file = self.machine.disk.open(f"{DIRECTORY}/cluster")
        return file.read_at(0, file.size())

    def log_text(self) -> str:
        return "\n".join(self.machine.log)


class SimulatedCluster(Cluster[SimulatedNode]):
    """Nodes in cluster mode; a context manager that begins with a settled cluster.

    `options` are as on the command line. Leaving it fails the test if a node has raised an
    exception or logged an internal error, or if a task has failed unnoticed.
    """

    def __init__(self, *options: str, count: int = 3, seed: int = 1) -> None:
        names = [name.removeprefix("--") for name in options[::2]]
        settings = {"cluster-enabled": "yes", "cluster-peers": addresses_of(count)}
        settings.update(zip(names, options[1::2], strict=True))
        if not settings["cluster-peers"]:
            del settings["cluster-peers"]
        if settings["cluster-enabled"] == "yes":
            settings["databases"] = "1"
        self.world = World(seed)
        self._network = _Network(self.world, count, settings)
        self.nodes = [SimulatedNode(self._network, number) for number in self._network.nodes]
        self._tasks: list[Task] = []

    def __enter__(self) -> Self:
        Limits().apply()  # a simulator run in this process may have left smaller ones
        with ExitStack() as stack:
            stack.enter_context(patches.installed(ON_VIRTUAL_TIME))
            stack.enter_context(patches.following(self.world))
            logger, handler = logging.getLogger("respkv"), _NodeLogs(self._network)
            stack.callback(logger.setLevel, logger.level)
            stack.callback(logger.removeHandler, handler)
            logger.setLevel(logging.INFO)
            logger.addHandler(handler)
            self.start(*self.nodes)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()
        for error in (self._network.failure, *[task.error for task in self._tasks]):
            if error is not None:
                raise error
        assert self.errors_logged() == []

    @property
    def current(self) -> SimulatedNode | None:
        """The node whose code is running, for a fault that is injected into that code."""
        return next((node for node in self.nodes if node.machine is self._network.current), None)

    def start_joining_node(self) -> str:
        """Append a node with the first one's options that asks to join; return its id."""
        network, number = self._network, len(self.nodes) + 1
        options = {**self.nodes[0].machine.options, "cluster-join": addresses_of(1)}
        del options["cluster-peers"]
        machine = network.nodes[number] = _Machine(network, number, options)
        self.nodes.append(SimulatedNode(network, number))
        machine.boot()
        node_id = machine.discovery.membership.node_id
        network.machine_of[joined_node_number(node_id)] = number
        return node_id

    def spawn(self, work: Callable[[], Any]) -> Task:
        """Run a client concurrently with the test, starting when the test next waits."""
        self._tasks.append(Task(self.world, work))
        return self._tasks[-1]

    def use_default_page_limits(self) -> None:
        """Page only large collections, for a test that depends on the size of small ones."""
        for node in self.nodes:
            budget = node.machine.storage.budget
            budget.paged_elements, budget.page_bytes = PAGE_LIMITS[-1]

    def advance(self, seconds: float) -> None:
        """Let virtual time pass."""
        self.world.run_until(self.world.now + round(seconds * 1000) * MILLISECOND)

    def cut(self, node: SimulatedNode, inbound: bool = True) -> None:
        """Drop all messages between this node and its peers, or only those that it sends.

        Clients still reach it.
        """
        network = self._network.network
        links = network.isolate(node.machine.id)
        if not inbound:
            network.heal({link for link in links if link[1] == node.machine.id})

    def delay(self, sender: SimulatedNode, recipient: SimulatedNode, seconds: float) -> None:
        """Make the link from one node to another take this long."""
        link = sender.machine.id, recipient.machine.id
        self._network.delays[link] = round(seconds * 1000 * MILLISECOND)

    def limit(
        self, sender: SimulatedNode, recipient: SimulatedNode, bytes_per_second: int
    ) -> LimitedLink:
        """Give the link from one node to another a bandwidth; the result counts its bytes."""
        link = LimitedLink(self.world, bytes_per_second)
        self._network.limited_links[sender.machine.id, recipient.machine.id] = link
        return link

    def stall(self, sender: SimulatedNode, recipient: SimulatedNode, seconds: float) -> None:
        """Hold a link's messages for this long and then deliver them, as TCP does in an outage."""
        link = sender.machine.id, recipient.machine.id
        self._network.stalled_until[link] = self.world.now + round(seconds * 1000) * MILLISECOND

    def heal(self, settle: bool = True) -> None:
        """End all cuts, and by default wait until the cluster has settled."""
        self._network.network.cut.clear()
        if settle:
            self.wait_settled()

    def _wait(self, condition: Callable[[], object], explain: Callable[[], str] = str) -> None:
        def holds() -> bool:
            if condition():
                return True
            self.world.run_until(self.world.now + POLL_INTERVAL)
            return False

        super()._wait(holds, explain)


class SimulatedReplicatedCluster(SimulatedCluster, ReplicatedCluster[SimulatedNode]):
    """Nodes in replicated mode; `clients` has a redis-py client of each."""

    def __init__(self, *options: str, **others: Any) -> None:
        super().__init__("--cluster-enabled", "no", *options, **others)
        self.clients = [node.redis() for node in self.nodes]


class SimulatedServer(SimulatedCluster):
    """A standalone server, which is `nodes[0]`."""

    def __init__(self, *options: str, seed: int = 1) -> None:
        mode = "--cluster-enabled", "no", "--cluster-peers", ""
        super().__init__(*mode, *options, count=1, seed=seed)

    def leader(self) -> SimulatedNode:
        return self.nodes[0]

    def _unsettled(self) -> str:
        machine = self.nodes[0].machine
        return "it is loading" if machine.alive and machine.node.loading else ""
