"""The admission queue: while the node is behind, writers wait here, and are admitted in rounds.

`node/DESIGN.md` has the rules and their reasons.
"""

from collections import OrderedDict, deque
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from respkv.keyspace.command_stats import CommandStats
from respkv.node.admission.cleanup import CleanupLag
from respkv.node.admission.round_size import RoundSize, Work
from respkv.node.admission.rounds import Rounds, fails_commands
from respkv.node.clients.session import Session
from respkv.node.runtime.node_runtime import NodeRuntime
from respkv.replica.delays import DELAYED_MS
from respkv.replica.maxmemory import MemoryGuard
from respkv.replica.replica import Replica

BURST_BYTES: Final = 512 << 10  # of pipelines in one turn, whose cost is not known yet
POLL_SECONDS: Final = 0.005
HOLD_IDLE_POLLS: Final = 50  # see `keep_place`
HOLD_MS_MAX: Final = 2_000
GIVING_UP_MS: Final = 30  # a client that closes sooner after its request has not waited for it
NEWEST_FIRST_MS: Final = 1_000  # after a client has given up
OLDEST_SHARE: Final = 1 / 8  # of each round, while the newest go first
OVERTAKING_MS_MAX: Final = 2_000  # between two arrivals; well below the age of a late write
LINGER_MS: Final = 1_000  # without a long wait, before the queue is bypassed again
STANDSTILL_MS: Final = 1_000  # without an admission, as behind a hung disk, which delays writes


class QueuedWriter(NamedTuple):
    """A client's requests in the queue."""

    work: Work
    replica: Replica | None  # of its first write
    since_ms: int
    since: float  # by the clock of `CommandStats`


class AdmissionQueue:
    """Oldest first; but newest first while clients give up, since the oldest would do so next."""

    def __init__(
        self,
        runtime: NodeRuntime,
        replicas: Callable[[], list[Replica]],
        memory: MemoryGuard,
        stats: CommandStats,
        is_paused: Callable[[], bool],
    ) -> None:
        self.is_active = False  # otherwise writers bypass the queue
        self.burst_bytes = 0  # in this turn
        self.abandoned = 0  # clients that gave up while they waited
        self._runtime = runtime
        self._replicas = replicas
        self._stats = stats
        self._is_paused = is_paused
        self._size = RoundSize(runtime)
        self._cleanup = CleanupLag(replicas, memory)
        self._rounds = Rounds(replicas, self._size, self._cleanup)
        self._waiting: OrderedDict[Session, QueuedWriter] = OrderedDict()
        self._input_ms: dict[Session, int] = {}  # of the writers that have sent more since
        self._closes: deque[tuple[int, int, Callable[[], bool]]] = deque()  # see `keep_place`
        self._idle_polls = 0  # at which no full round was running
        self._polls_ms: deque[int] = deque([0], 2)
        self._needed_ms = 0  # when a client last waited for longer than a round
        self._newest_first_until_ms = 0
        self._timeout_ms = 0  # the longest wait of the clients that have just given up
        self._timeout_until_ms = 0
        self._overtaken_ms = 0  # writers from before this time have been overtaken
        self._admitted_ms = 0  # when a client last left the queue in its turn
        self._standstill_ms = 0, 0  # the start and the end of the last one
        self._oldest_credit = 0.0  # a share of a round

    def __len__(self) -> int:
        return len(self._waiting)

    @property
    def is_newest_first(self) -> bool:
        """Whether clients have just given up."""
        return self._runtime.fast_monotonic_ms() < self._newest_first_until_ms

    def longest_wait_ms(self) -> int:
        """Return how long the oldest client in the queue has waited."""
        oldest = next(iter(self._waiting.values()), None)
        return 0 if oldest is None else self._runtime.monotonic_ms() - oldest.since_ms

    # --- falling behind ----------------------------------------------------------------------

    def tick(self) -> None:
        """Follow the latency of commits, and check for a backlog of expired keys."""
        replicas = self._replicas()
        # In replicated mode a reply also waits for the rounds of the other nodes.
        is_shared = (
            self.is_newest_first and len(replicas) == 1 and replicas[0].routing.forwards_writes
        )
        self._size.tick(len(replicas[0].raft.voters) if is_shared else 1)
        self._runtime.behind_ms = 2 * self._size.whole_ms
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

    def holds(self, client: Session, work: Work, replica: Replica | None) -> bool:
        """Return whether requests with a write must wait. If so, `client.admit` follows."""
        if replica is not None and fails_commands(replica):
            return False
        has_room = self._rounds.room > 0 and not (self._closes or self._rounds.is_overdue(replica))
        if client.has_waited_for_setup and client.poll_closed():
            client.has_given_up = True
            self.note_abandoned()
        if client.has_given_up:
            return False
        if has_room or client.poll_closed():
            self._rounds.add(work)
            return False
        now_ms = self._runtime.monotonic_ms()
        self._waiting[client] = QueuedWriter(work, replica, now_ms, self._stats.clock())
        return True

    def note_input(self, client: Session) -> None:
        """Note that a waiting client has sent more."""
        self._input_ms[client] = self._runtime.fast_monotonic_ms()

    def client_closed(self, client: Session) -> None:
        """Drop the writes of a client that gave up, or submit them before any can overtake them."""
        writer = self._waiting[client]
        # The sockets were polled between the last two timers, and the close had not arrived then.
        waited_ms = self._polls_ms[0] - self._input_ms.get(client, writer.since_ms)
        if waited_ms >= GIVING_UP_MS or client.has_waited_for_setup:
            client.has_given_up = True
            self.note_abandoned()
            self._note_timeout(waited_ms)
        else:
            self._rounds.add(writer.work)
        self.forget(client)
        client.admit(0)

    def _note_timeout(self, waited_ms: int) -> None:
        now_ms = self._runtime.fast_monotonic_ms()
        if waited_ms >= self._timeout_ms or now_ms >= self._timeout_until_ms:
            self._timeout_ms, self._timeout_until_ms = waited_ms, now_ms + NEWEST_FIRST_MS

    def note_abandoned(self) -> None:
        """Count a client that has given up."""
        self.abandoned += 1
        self._newest_first_until_ms = self._runtime.fast_monotonic_ms() + NEWEST_FIRST_MS

    def keep_place(self, has_unsubmitted: Callable[[], bool]) -> None:
        """Hold the writers that arrive from now on, until a closed client's writes are submitted.

        A pipeline may advance in steps. So that it cannot stall the node, it gets only
        `HOLD_IDLE_POLLS`, or `HOLD_MS_MAX` while its steps wait for rounds.
        """
        if self.is_active and has_unsubmitted():
            self._closes.append((self._runtime.monotonic_ms(), self._idle_polls, has_unsubmitted))

    def forget(self, client: Session) -> None:
        """Remove a client, whether or not it waits."""
        self._waiting.pop(client, None)
        self._input_ms.pop(client, None)

    def _admit(self, clients: list[Session], now_ms: int) -> None:
        if clients:
            if now_ms - self._admitted_ms >= STANDSTILL_MS:
                self._standstill_ms = self._admitted_ms, now_ms
            self._admitted_ms = now_ms
        for client in clients:
            writer = self._waiting.get(client)
            if writer is None:
                continue  # an earlier client has killed it
            self.forget(client)
            self._rounds.add(writer.work)
            commands = sum([count for _, count in writer.work])
            self._stats.record_wait("admission", commands, writer.since)
            began_ms, ended_ms = self._standstill_ms
            waited_ms = ended_ms - max(began_ms, writer.since_ms)
            if writer.since_ms < self._overtaken_ms:  # otherwise only other nodes have passed it
                waited_ms = max(waited_ms, min(now_ms - writer.since_ms, OVERTAKING_MS_MAX))
            client.admit(waited_ms if waited_ms >= DELAYED_MS else 0)

    # --- rounds ------------------------------------------------------------------------------

    def _poll(self) -> None:
        now_ms = self._runtime.monotonic_ms()
        self._polls_ms.append(now_ms)
        is_running = self._rounds.is_running
        if not is_running:
            self._idle_polls += 1
        if self.longest_wait_ms() >= self._size.target_ms or self._cleanup.exists:
            self._needed_ms = now_ms
        elif now_ms - self._needed_ms >= LINGER_MS and not (self._waiting or is_running):
            self.is_active = False
            self._rounds.stop()
            self._closes.clear()
            return
        self._runtime.call_later(POLL_SECONDS, self._poll)
        if self._is_paused():  # the pause decides about them
            self._admit(list(self._waiting), now_ms)
        elif failing := [each for each in self._replicas() if fails_commands(each)]:
            self._admit([c for c, w in self._waiting.items() if w.replica in failing], now_ms)
        # These may not be read any more, so their close would go unnoticed.
        for client in [each for each in self._input_ms if each.poll_closed()]:
            if client in self._waiting:
                self.note_input(client)  # it may have sent until now
                self.client_closed(client)
        self.advance()

    def advance(self) -> None:
        """Fill the current round. Once it is full and answered, begin the next one."""
        now_ms = self._runtime.monotonic_ms()
        closes = self._closes
        while closes:
            closed_ms, idle_polls, has_unsubmitted = closes[0]
            has_polls_left = self._idle_polls - idle_polls < HOLD_IDLE_POLLS
            if has_polls_left and now_ms - closed_ms < HOLD_MS_MAX and has_unsubmitted():
                break
            closes.popleft()
        rounds = self._rounds
        if rounds.open_next(now_ms):
            if rounds.room > 0 and self._waiting:
                self._admit(self._choose(now_ms), now_ms)
            rounds.close_if_full(now_ms)

    def _choose(self, now_ms: int) -> list[Session]:
        chosen: dict[Session, None] = {}
        room, waited_ms = self._rounds.room, self.longest_wait_ms()
        is_patient = waited_ms > max(OVERTAKING_MS_MAX, self._timeout_ms + OVERTAKING_MS_MAX // 2)
        if not self.is_newest_first or is_patient:
            self._take(self._waiting, room, chosen)
            return list(chosen)
        self._overtaken_ms = now_ms
        oldest = self._take(self._waiting, self._oldest_credit, chosen)
        last_ms = now_ms - waited_ms + OVERTAKING_MS_MAX
        newest = self._take(reversed(self._waiting), room - oldest, chosen, last_ms)
        self._take(self._waiting, room - oldest - newest, chosen)
        credit = self._oldest_credit - oldest + OLDEST_SHARE * (oldest + newest)
        self._oldest_credit = min(credit, room)
        return list(chosen)

    def _take(
        self,
        clients: Iterable[Session],
        room: float,
        chosen: dict[Session, None],
        last_ms: int = 0,
    ) -> float:
        """Add clients to `chosen` until they fill `room`; return their share of a round.

        Those that arrived after `last_ms` are skipped, unless it is 0.
        """
        taken = 0.0
        for client in clients:
            if taken >= room:
                break
            writer = self._waiting[client]
            if 0 < last_ms < writer.since_ms:
                continue
            if self._closes and writer.since_ms >= self._closes[0][0]:
                continue
            if client not in chosen and not self._rounds.is_overdue(writer.replica):
                chosen[client] = None
                taken += self._size.share_of(writer.work)
        return taken
