"""The admission queue: while the node is behind, writers wait here, and are admitted in rounds.

`budget/DESIGN.md` has the rules and their reasons.
"""

from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from respkv.data.keyspace.command_stats import CommandStats
from respkv.replication.replica.maxmemory import MemoryGuard
from respkv.replication.replica.replica import Replica
from respkv.server.node.admission.cleanup import CleanupLag
from respkv.server.node.admission.round_size import RoundSize, Work
from respkv.server.node.admission.rounds import Rounds, fails_commands
from respkv.server.node.clients.session import Session
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.inbox import ReadyList, Wait
from respkv.server.runtime.node_runtime import NodeRuntime

BURST_BYTES: Final = 512 << 10  # of pipelines in one turn, whose cost is not known yet
POLL_SECONDS: Final = 0.005
LINGER_MS: Final = 1_000  # without a long wait, before the queue is bypassed again


class QueuedWriter(NamedTuple):
    """A client's requests in the queue."""

    work: Work
    replica: Replica | None  # of its first write
    wait: Wait
    since: float  # by the clock of `CommandStats`


class AdmissionQueue:
    """First in, first out. It drops nothing: a client that has closed keeps its place."""

    def __init__(
        self,
        runtime: NodeRuntime,
        replicas: Callable[[], list[Replica]],
        memory: MemoryGuard,
        stats: CommandStats,
        ready: ReadyList,
        is_paused: Callable[[], bool],
    ) -> None:
        self.is_active = False  # otherwise writers bypass the queue
        self.burst_bytes = 0  # in this turn
        self.admitted = 0  # commands that have waited
        self._runtime = runtime
        self._replicas = replicas
        self._stats = stats
        self._ready = ready
        self._is_paused = is_paused
        self._size = RoundSize(runtime)
        self._cleanup = CleanupLag(replicas, memory)
        self._rounds = Rounds(replicas, self._size, self._cleanup)
        self._waiting: OrderedDict[Session, QueuedWriter] = OrderedDict()
        self._needed_ms = 0  # when a client last waited for longer than a round

    def __len__(self) -> int:
        return len(self._waiting)

    def longest_wait_ms(self) -> int:
        """Return how long the oldest client in the queue has waited."""
        oldest = next(iter(self._waiting.values()), None)
        return 0 if oldest is None else self._runtime.monotonic_ms() - oldest.wait.began_ms

    # --- falling behind ----------------------------------------------------------------------

    def tick(self) -> None:
        """Follow the latency of commits, and check for a backlog of expired keys."""
        self._size.tick()
        self._runtime.behind_ms = 2 * self._size.target_ms
        self._cleanup.tick()
        if self._cleanup.exists:
            self.activate()

    def note_burst(self, size: int) -> None:
        """Count a pipeline that has bypassed the queue."""
        self.burst_bytes += size
        if self.burst_bytes > BURST_BYTES:
            self.activate()

    def note_behind(self) -> None:
        """Handle a write that has waited for much work of this node's clients."""
        self.activate()
        self._needed_ms = self._runtime.fast_monotonic_ms()
        self._rounds.use_up()  # its commands may cost more than those of the last round

    def activate(self) -> None:
        """Begin to queue writers; what is in flight counts as the first round."""
        if self.is_active:
            return
        self.is_active = True
        self._needed_ms = self._runtime.monotonic_ms()
        self._rounds.start(self._needed_ms)
        self._runtime.call_later(POLL_SECONDS, self._poll)

    # --- clients -----------------------------------------------------------------------------

    def hold(self, client: Session, work: Work, replica: Replica | None) -> Wait | None:
        """Admit requests with a write, or make their client wait."""
        if replica is not None and fails_commands(replica):
            return None
        if self._rounds.room > 0 and not self._rounds.is_overdue(replica):
            self._rounds.add(work)
            return None
        wait = client.inbox.begin_wait(reasons.ADMISSION)
        wait.clean_up = partial(self._waiting.pop, client, None)
        self._waiting[client] = QueuedWriter(work, replica, wait, self._stats.clock())
        return wait

    def _admit(self, clients: list[Session]) -> None:
        for client in clients:
            writer = self._waiting.pop(client)
            self._rounds.add(writer.work)
            commands = sum([count for _, count in writer.work])
            self.admitted += commands
            self._stats.record_wait(self._stats.waits.admission, commands, writer.since)
            writer.wait.clean_up = None
            writer.wait.end()
        self._ready.run()  # the round must know the batches that it awaits

    # --- rounds ------------------------------------------------------------------------------

    def _poll(self) -> None:
        now_ms = self._runtime.monotonic_ms()
        is_running = self._rounds.is_running
        if self.longest_wait_ms() >= self._size.target_ms or self._cleanup.exists:
            self._needed_ms = now_ms
        elif now_ms - self._needed_ms >= LINGER_MS and not (self._waiting or is_running):
            self.is_active = False
            self._rounds.stop()
            return
        self._runtime.call_later(POLL_SECONDS, self._poll)
        if self._is_paused():  # the pause decides about them
            self._admit(list(self._waiting))
        elif failing := [each for each in self._replicas() if fails_commands(each)]:
            self._admit([c for c, w in self._waiting.items() if w.replica in failing])
        self.advance()

    def advance(self) -> None:
        """Fill the current round. Once it is full and answered, begin the next one."""
        now_ms = self._runtime.monotonic_ms()
        rounds = self._rounds
        if rounds.open_next(now_ms):
            if rounds.room > 0 and self._waiting:
                self._admit(self._choose())
            rounds.close_if_full(now_ms)

    def _choose(self) -> list[Session]:
        chosen, room = [], self._rounds.room
        for client, writer in self._waiting.items():
            if room <= 0:
                break
            if not self._rounds.is_overdue(writer.replica):
                chosen.append(client)
                room -= self._size.share_of(writer.work)
        return chosen
