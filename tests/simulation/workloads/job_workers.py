"""Workers that pop jobs, each with the habits of some library."""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from respkv.base.errors import CommandError
from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.simulation.checkers.jobs import OTHER_KEY, REDELIVERED_KEYS, JobHistory, Pop
from tests.simulation.checkers.observed import UNKNOWN
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.model.sender import Sender

if TYPE_CHECKING:
    from tests.simulation.model.cluster import Cluster
    from tests.simulation.model.node import SimulatedNode

HABITS = ("copies", "stays", "connects", "pipelines", "gives up", "copies", "leaves", "lingers")
WAIT_MS_MAX = 1_200
LONG_JOB_MS_MAX = 16_000
TIMEOUT = 4 * SECOND  # for a reply; the run waits no longer for its clients
COPY_TIMEOUT = 1_500 * MILLISECOND
KEYS = (*REDELIVERED_KEYS, OTHER_KEY)
REPORT = [b"SET", b"done", b"-" * 100, b"GET"]  # its reply is longer than that of a pop


class Caller(Sender):
    """A client that sends when it is told to."""

    def connect(self, avoided: int = 0) -> SimulatedConnection | None:
        """Open a connection to any running node, as through a load balancer, unless one is open."""
        if self.connection is None:
            nodes = [at for at in self.cluster.nodes.values() if _accepts(at) and at.id != avoided]
            if nodes:
                self.connection = SimulatedConnection(self, nodes[self.world.rng.below(len(nodes))])
                self.opened()
        return self.connection

    def send(self, commands: list[list[bytes]], on_read: Callable[[], None]) -> None:
        """Send commands in one piece on the open connection."""
        connection = self.connection
        assert connection is not None

        def read() -> None:
            if connection.open:
                on_read()
                for argv in commands:
                    connection.command(0, *argv)
                connection.end_of_input()

        def arrive() -> None:
            if connection.is_node_running:
                connection.reach_socket(read)
            else:
                connection.break_off()

        connection.after_latency(arrive)


class Copier(Caller):
    """The second connection of a worker, over which it copies each job as Celery does."""

    def __init__(self, cluster: Cluster, on_end: Callable[[int], None]) -> None:
        """`on_end` gets 0 after a copy, or the node whose connection has failed."""
        super().__init__(cluster)
        self._on_end = on_end

    def start(self) -> None:
        """Do nothing: its worker drives it."""

    def copy(self, job: bytes) -> None:
        """Write the job over the open connection."""
        self.waits = True
        self._sent += 1
        self.send([[b"SET", b"unacked", job]], lambda: None)
        self.world.after(COPY_TIMEOUT, partial(self._time_out, self._sent))

    def _time_out(self, sent: int) -> None:
        if self.waits and sent == self._sent and self.connection is not None:
            self.connection.break_off()

    def handle_replies(self, connection: SimulatedConnection, values: list[Any]) -> None:
        """End the copy. After a refusal the worker keeps the job, and would try again."""
        if connection is self.connection and values:
            self.waits = False
            self._on_end(0)

    def lost(self, connection: SimulatedConnection) -> None:
        """Report the failure, unless the node has closed an idle connection, which a pool replaces."""
        if connection is self.connection:
            node, was_waiting = connection.node, self.waits
            self.connection, self.waits = None, False
            if was_waiting or not (node.booted or node.is_closed):
                self._on_end(node.id)


class Worker(Caller):
    """Pops, works for a while, and pops again.

    By its habit it `stays` connected, `connects` for each pop, `leaves` after some pops,
    `pipelines` its pops, `gives up` before the reply, `copies` each job at another node, or
    `lingers` over long jobs.
    """

    def __init__(self, cluster: Cluster, history: JobHistory, habit: str) -> None:
        super().__init__(cluster)
        self.copier = Copier(cluster, self._copy_ended)
        self._history = history
        self._habit = habit
        self._calls = 0  # the blocking ones of this connection
        self._unanswered: dict[SimulatedConnection, deque[Pop | None]] = {}  # None: no pop
        self._unproven: list[Pop] = []  # of this connection; they have jobs
        self._uncopied: Pop | None = None

    def soon(self) -> None:
        """Go on after the time that a job takes."""
        self._sent += 1
        longest_ms = (5, 200, 900)[self.world.rng.below(3)]
        if self._habit == "lingers" and self._unproven:
            longest_ms = LONG_JOB_MS_MAX
        delay = self.world.between(0, longest_ms * MILLISECOND)
        self.world.after(delay, partial(self._resume, self._sent))

    def _resume(self, sent: int) -> None:
        if sent != self._sent:
            return
        if self._uncopied is not None:
            self._copy(self._uncopied)
        elif self.stopped:
            self._close()
        elif (connection := self.connect()) is None:
            self.soon()
        else:
            if self._habit == "copies":
                self.copier.connect(connection.node.id)
            self._pop(connection)

    def opened(self) -> None:
        """Forget the last connection."""
        self._calls = 0

    # --- pops ----------------------------------------------------------------------------------

    def _pop(self, connection: SimulatedConnection) -> None:
        world, habit = self.world, self._habit
        is_pipeline = habit == "pipelines" or (habit == "gives up" and world.happens(300))
        length = world.between(2, 4) if is_pipeline else 1
        calls: list[tuple[Pop | None, list[bytes]]] = [
            self._new_pop(connection.node.id, WAIT_MS_MAX // length) for _ in range(length)
        ]
        self._calls += length
        if is_pipeline and world.happens(500):
            calls.insert(world.rng.below(length + 1), (None, REPORT))
        self._unanswered[connection] = deque([pop for pop, _ in calls])
        self.waits = True
        self._sent += 1
        self.send([argv for _, argv in calls], partial(self._prove, list(self._unproven)))
        timeout = TIMEOUT
        if habit == "gives up":
            timeout = world.between(0, (2, 10, 600)[world.rng.below(3)] * MILLISECOND)
        elif habit == "connects" and world.happens(200):
            connection.send_eof(goes_on_reading=True)
        elif habit == "stays" and world.happens(300):
            world.after(world.between(0, 10 * MILLISECOND), partial(self._ping, self._sent))
        world.after(timeout, partial(self._give_up, self._sent))

    def _new_pop(self, node: int, wait_ms_max: int) -> tuple[Pop, list[bytes]]:
        world, others = self.world, list(KEYS)
        keys = [others.pop(world.rng.below(len(others))) for _ in range(world.between(1, 3))]
        pop = Pop(node, keys, 1, world.now)
        self._history.pops.append(pop)
        seconds = b"%.3f" % (world.between(20, wait_ms_max) / 1000)
        if world.happens(700):
            return pop, [(b"BLPOP", b"BRPOP")[world.rng.below(2)], *keys, seconds]
        pop.count, side = world.between(1, 3), (b"LEFT", b"RIGHT")[world.rng.below(2)]
        return pop, [
            b"BLMPOP",
            seconds,
            b"%d" % len(keys),
            *keys,
            side,
            b"COUNT",
            b"%d" % pop.count,
        ]

    def _ping(self, sent: int) -> None:
        """Send input that is no proof, since the pop has no reply yet."""
        if sent == self._sent and self.connection is not None:
            self._unanswered[self.connection].append(None)
            self.send([[b"PING"]], lambda: None)

    def _prove(self, pops: list[Pop]) -> None:
        for pop in pops:
            pop.spoke = self.world.now
        self._unproven = [pop for pop in self._unproven if pop.spoke == UNKNOWN]

    def handle_replies(self, connection: SimulatedConnection, values: list[Any]) -> None:
        """Record the jobs, also those that arrive after a reset."""
        unanswered, is_current = self._unanswered[connection], connection is self.connection
        for value in values:
            pop = unanswered.popleft()
            if pop is None:
                continue
            pop.is_answered = True
            if value is not None and not isinstance(value, CommandError):
                pop.key, pop.jobs = value[0], value[1] if isinstance(value[1], list) else value[1:]
                pop.is_unread, pop.received = not is_current, self.world.now
                self.world.count(f"jobs popped by a worker that {self._habit}", len(pop.jobs))
                if is_current:
                    self._unproven.append(pop)
                    self._uncopied = pop if self._habit == "copies" else None
        if is_current and values and not unanswered:
            self.waits = False
            is_refused = self._habit == "copies" and isinstance(values[-1], CommandError)
            is_leaving = self._habit == "leaves" and self.world.happens(400)
            if is_refused or is_leaving or self._habit == "connects":
                self._close()
            self.soon()

    # --- copies --------------------------------------------------------------------------------

    def _copy(self, pop: Pop) -> None:
        if self.copier.connect(pop.node) is None:
            self._copy_ended(0)
        else:
            self.copier.copy(pop.jobs[0])

    def _copy_ended(self, failed_node: int) -> None:
        """After a failure, drop the job that is not copied yet, and close the healthy connection."""
        pop, self._uncopied = self._uncopied, None
        if failed_node and self.connection is not None and self.connection.open:
            if pop is not None:
                pop.failed_copy = failed_node
                self.world.count("jobs dropped after a failed copy", len(pop.jobs))
            self._close()
        self.soon()

    # --- the end of a connection ---------------------------------------------------------------

    def _give_up(self, sent: int) -> None:
        if sent == self._sent:
            self.world.count("pops given up")
            self._close()
            self.soon()

    def _close(self) -> None:
        connection = self.connection
        if connection is not None:
            self._forget()
            if not connection.has_sent_eof and self.world.happens(300):
                connection.leave()
            else:
                connection.send_eof(goes_on_reading=False)

    def _forget(self) -> None:
        for pop in self._unproven:
            pop.closed, pop.has_other_calls = self.world.now, self._calls > 1
        self._unproven, self.connection, self.waits = [], None, False

    def lost(self, connection: SimulatedConnection) -> None:
        """Go on with a new connection; a job that the worker has is not affected."""
        if connection is self.connection:
            self._forget()
            if not self.copier.waits:
                self.soon()


def _accepts(node: SimulatedNode) -> bool:
    return node.booted and not node.life_cycle.is_stopping
