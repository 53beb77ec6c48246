"""The simulated `Runtime` of a real node: clocks, fsyncs and threads on virtual time."""

from collections.abc import Callable
from functools import partial

from respkv.base.clock import SeededRng
from respkv.base.steps import Steps, failure_of
from respkv.server.runtime.node_runtime import NodeRuntime
from respkv.testing.simulation.faulty_disk import FaultyDisk
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND, SECOND, World

WALL_AT_START_MS = 1_700_000_000_000
DIRECTORY = "data"
PORT_BASE = 7000  # a node's port is this plus its number
MACHINE_FAULTS = (OSError, MemoryError, ImportError)


class Timer:
    """A cancellable timer."""

    def __init__(self, call: Callable[[], object]) -> None:
        self._call: Callable[[], object] | None = call

    def cancel(self) -> None:
        """Cancel the call."""
        self._call = None

    def fire(self) -> None:
        """Run the call, unless it was cancelled."""
        if self._call is not None:
            self._call()


class HostLoop:
    """The event loop of a simulated process."""

    def __init__(self, host: Host) -> None:
        self._host = host

    def call_soon(self, call: Callable[[], object]) -> None:
        """Schedule a call after the other events of this instant, or of the CPU's busy time."""
        self._host.later(max(self._host.busy_until - self._host.world.now, 0), call)

    def call_later(self, seconds: float, call: Callable[[], object]) -> Timer:
        """Schedule a call after `seconds` on this machine's drifting clock."""
        timer, host = Timer(call), self._host
        host.later(int(seconds * SECOND) * 1000 // host.speed_per_mille, timer.fire)
        return timer


class Host(NodeRuntime):
    """One machine's clocks and disk, as the runtime of its current process."""

    def __init__(self, world: World, number: int) -> None:
        self.world = world
        self.id = number
        self.rng = SeededRng(world.rng.below(1 << 62))
        self.disk = FaultyDisk(SeededRng(world.rng.below(1 << 62)))
        self.loop = HostLoop(self)
        self.skew_ms = 0
        self.speed_per_mille = 1000
        self.sync_us = (50, 2000)
        self.slice_gap_us = (1, MILLISECOND)  # between two slices of long work
        self.disk_hangs_until = 0  # no sync completes before this time
        self.busy_until = 0  # see `spend`
        self._work_ms = 0
        self.long_turns_ms = 0  # the pauses that stand for a slow command, rather than a freeze
        self.quick_syncs = 200  # per mille of syncs that complete inline, within the turn
        self.slow_scripts = 0  # per mille of a script's time checks that suspend it

    def reset(self) -> None:
        """Discard all in-memory state, as a process restart does."""
        NodeRuntime.__init__(self, self.loop, self.rng)
        self.background_syncs = 0  # those of `disk.syncs` that the event loop has not waited for

    def later(self, delay: int, call: Callable[[], object]) -> None:
        """Schedule a call in this process; it is dropped if the process dies first."""
        raise NotImplementedError

    def fail(self, error: BaseException) -> None:
        """Let a fault of the machine stop the node. Raise anything else: a crash, or a bug."""
        if not isinstance(error, MACHINE_FAULTS):
            raise error
        super().fail(error)

    def _exit(self, error: BaseException) -> None:
        """Raise the error a little later: a real process handles events while it winds down."""

        def end() -> None:
            raise error

        self.later(self.world.between(0, 20 * MILLISECOND), end)

    # --- Runtime -----------------------------------------------------------------------------

    def now_ms(self) -> int:
        """Return the wall clock, which is skewed and can jump."""
        return WALL_AT_START_MS + self.world.now // MILLISECOND + self.skew_ms

    def now_us(self) -> int:
        """Like `now_ms`, in microseconds."""
        return 1000 * self.now_ms() + self.world.now % MILLISECOND

    def monotonic_ms(self) -> int:
        """Return the monotonic clock, which drifts slightly."""
        return self.world.now * self.speed_per_mille // (1000 * MILLISECOND)

    def monotonic_us(self) -> int:
        """Like `monotonic_ms`, in microseconds."""
        return self.world.now * self.speed_per_mille // 1000

    def work_ms(self) -> int:
        """Return the CPU time that `spend` has counted."""
        return self._work_ms

    def runnable_ms(self) -> int:
        return self.long_turns_ms

    def report_bug(self, message: str) -> None:
        """Fail the simulation."""
        raise Violation(message)

    def spend(self, cpu_ms: int) -> None:
        """Count slow work. A tenth of it delays the next turn, so that input arrives in between."""
        self._work_ms += cpu_ms
        self.busy_until = max(self.busy_until, self.world.now) + cpu_ms * MILLISECOND // 10

    def call_after_input(self, call: Callable[[], object]) -> None:
        """Schedule a call after a random delay, which models one turn of the loop."""
        self.later(self.world.between(*self.slice_gap_us), partial(self.call_or_fail, call))

    def start_sync(self, lsn: int) -> None:
        """Sync the WAL, inline or after a random delay during which the node may crash."""
        self.send_messages()
        file = self.wal.sync_file
        self.has_quick_syncs = self.quick_syncs > 0
        if self.world.happens(self.quick_syncs) and self.world.now >= self.disk_hangs_until:
            file.datasync()
            self.log_writer.synced(lsn)
            return
        began = self.world.now

        def complete() -> None:
            file.datasync()
            self._time_sync((self.world.now - began) / MILLISECOND / 1000)
            self.background_syncs += 1
            self._end_sync(lsn)

        self._use_disk(self.world.between(*self.sync_us), partial(self.call_or_fail, complete))

    def _use_disk(self, delay: int, call: Callable[[], None]) -> None:
        """Run `call` after a delay, and not while the disk hangs."""

        def attempt() -> None:
            if self.world.now < self.disk_hangs_until:
                self._use_disk(50 * MILLISECOND, call)
            else:
                call()

        self.later(delay, attempt)

    def is_time_up(self, began_ms: int) -> bool:
        """Decide at random whether a running script has used up its time slice."""
        stops = self.world.happens(self.slow_scripts)
        self.world.count("scripts left in the middle", stops)
        return stops

    def run_steps(self, steps: Steps[None]) -> None:
        """Run an incremental job, one step per event."""
        if next(steps, None) is not None:
            self.later(self.step_time(), partial(self.call_or_fail, partial(self.run_steps, steps)))

    def run_blocking(
        self, call: Callable[[], None], then: Callable[[OSError | None], None]
    ) -> None:
        """Run a call after a random delay, and `then` after another; the node may crash in between."""

        def run() -> None:
            before = self.disk.syncs
            failure = failure_of(call)
            self.background_syncs += self.disk.syncs - before
            self.later(self.world.between(0, MILLISECOND), partial(ended, failure))

        def ended(failure: OSError | None) -> None:
            self.blocking_calls -= 1
            self.call_or_fail(partial(then, failure))

        self.blocking_calls += 1
        self._use_disk(self.world.between(*self.sync_us), run)

    def step_time(self) -> int:
        """Return the delay before the next step, in microseconds."""
        return self.world.between(100, MILLISECOND)
