"""Per-node command statistics: call counts, failures and latency histograms."""

from collections import deque
from collections.abc import Callable, Collection, Mapping
from math import ceil
from typing import Any, Final

from librt.vecs import extend, vec
from mypy_extensions import i64

from respkv.data.keyspace.positions.requests import unwrapped

STEPS: Final = 32  # histogram buckets per power of two
MICROSECOND: Final = 1_000
SECOND: Final = 1_000_000_000  # longer durations share the last bucket
SLOW_NEVER: Final = 1e9
SCRIPT_CALLS_MAX: Final = 128  # slow calls that wait for the end of their scripts
RECENT_HANDLERS: Final = 256  # a power of two
SPELLINGS_MAX: Final = 1_024  # of command names, cached for handlers that are wrapped

# Gets a call, its duration, its client, and whether it has kept this node's other clients waiting.
SlowCallHook = Callable[[list[bytes], float, object, bool], None]

_NO_HANDLER: Final = object()
_numbers: Final[dict[str, int]] = {}
_names: Final[list[str]] = []  # by number


def number_of(name: str) -> int:
    """Return the number under which a command's calls are counted in this process."""
    if name not in _numbers:
        _numbers[name] = len(_names)
        _names.append(name)
    return _numbers[name]


class CommandTimes:
    """Call count, total time and latency histogram; a script's time includes its commands."""

    def __init__(self) -> None:
        self.calls: int = 0
        self.seconds: float = 0.0
        self.by_bucket = vec[i64]()  # calls per histogram bucket, indexed by `bucket_of`

    def durations(self) -> dict[int, int]:
        """Return the call count of each non-empty bucket, in ascending order of duration."""
        counts = self.by_bucket
        return {int(at): int(counts[at]) for at in range(len(counts)) if counts[at] != 0}

    def percentile_us(self, percent: float) -> float:
        """Return the upper bound of the bucket that has a percentile of the durations."""
        counts = self.by_bucket
        total: i64 = 0
        for calls in counts:
            total += calls
        left: i64 = ceil(percent / 100 * int(total))
        found: i64 = 0
        bucket: i64 = 0
        for calls in counts:
            if calls:
                left, found = left - calls, bucket
                if left <= 0:
                    break
            bucket += 1  # noqa: SIM113 - `enumerate` would box it
        return bucket_upper_bound(found) / MICROSECOND

    def count_duration(self, nanoseconds: i64, calls: i64) -> None:
        """Add calls to the histogram."""
        bucket = bucket_of(nanoseconds)
        if bucket >= len(self.by_bucket):
            self.by_bucket = extend(self.by_bucket, [0] * (bucket + 1 - len(self.by_bucket)))
        self.by_bucket[bucket] += calls


class WaitTimes:
    """Reads and writes wait for the disk or other nodes, and writers before that for admission."""

    def __init__(self) -> None:
        self.read, self.write, self.admission = CommandTimes(), CommandTimes(), CommandTimes()


def bucket_of(nanoseconds: i64) -> i64:
    """Return the histogram bucket of a duration; a bucket is at most 3 % wide."""
    shift: i64 = int(nanoseconds >> 6).bit_length()
    return shift * STEPS + (nanoseconds >> shift)


def bucket_upper_bound(bucket: int) -> int:
    """Return a bucket's upper bound, in nanoseconds."""
    shift = max(0, bucket // STEPS - 1)
    return ((bucket - shift * STEPS + 1) << shift) - 1


class CommandStats:
    """The data behind INFO commandstats, keyed by the command names shown there.

    `names` maps handlers to command names. A wrapper that replaces a handler is counted under the
    command that was called. `clock` returns seconds; without a clock all times are 0. Calls of
    `quick` handlers take about equally long, so a run of them is timed as a whole.
    """

    def __init__(
        self,
        names: Mapping[Any, str] | None = None,
        clock: Callable[[], float] = float,
        quick: Collection[Any] = (),
    ) -> None:
        self.clock = clock
        self.counts_durations = False
        self.total_calls: i64 = 0
        self._slow_seconds = SLOW_NEVER
        self.reports_all = False  # the threshold is 0
        self._script_calls: deque[tuple[list[bytes], list[bytes], float]] = deque(
            maxlen=SCRIPT_CALLS_MAX
        )
        self._on_slow_call: SlowCallHook = lambda *_: None
        # Receives calls, their replies and their client; None unless large replies are logged.
        self.on_replies: Callable[[list[list[bytes]], list[Any], object], None] | None = None
        # Likewise with their duration, also for the commands of transactions; None unless sampling.
        self.on_calls: Callable[[list[list[bytes]], list[Any], object, float], None] | None = None
        self._names = {} if names is None else dict(names)
        self._quick = frozenset(quick)
        self._by_handler: dict[Any, CommandTimes] = {}
        # A cache of that by the handlers' addresses, which saves hashing them.
        self._recent_handlers: list[object] = [_NO_HANDLER] * RECENT_HANDLERS
        self._recent_times = [CommandTimes()] * RECENT_HANDLERS
        self._by_spelling: dict[bytes, CommandTimes] = {}
        self._calls = vec[i64]()  # indexed by `number_of`
        self.rejected: dict[str, int] = {}  # calls that were refused before they ran
        self.failed: dict[str, int] = {}
        self.observed: dict[str, int] = {}  # the calls of `respkv top` and of the key browser
        self.spent: dict[str, CommandTimes] = {}
        self.waits = WaitTimes()

    def report_slow_calls(self, seconds: float, report: SlowCallHook) -> None:
        """Pass each call that is this slow to `report`."""
        self._slow_seconds, self._on_slow_call = seconds, report
        self.reports_all = not seconds

    def note_script_call(self, script: list[bytes], argv: list[bytes], seconds: float) -> None:
        """Keep a slow call until its script is reported, because only then is the client known."""
        if seconds >= self._slow_seconds:
            self._script_calls.append((script, argv, seconds))

    def pop_script_calls(self, script: list[bytes]) -> list[tuple[list[bytes], float]]:
        """Return the slow calls of this EVAL or FCALL, with their seconds."""
        calls = self._script_calls
        self._script_calls = deque([each for each in calls if each[0] is not script], calls.maxlen)
        return [(argv, seconds) for caller, argv, seconds in calls if caller is script]

    def call(self, number: i64, calls: i64 = 1) -> None:
        """Count calls of the command with this number."""
        if number >= len(self._calls):
            self._calls = extend(self._calls, [0] * (number + 1 - len(self._calls)))
        self._calls[number] += calls
        self.total_calls += calls

    def retract(self, name: str, calls: int = 1) -> None:
        """Take back calls that have not run, and are counted again when they do."""
        self.call(number_of(name), -calls)

    def calls(self) -> dict[str, int]:
        """Return the number of calls of each command that has any."""
        counts = self._calls
        return {_names[at]: int(counts[at]) for at in range(len(counts)) if counts[at] != 0}

    def note_observer(self, name: str, calls: int) -> None:
        """Mark calls that were counted as not those of an application."""
        self.observed[name] = self.observed.get(name, 0) + calls

    def reject(self, name: str) -> None:
        """Count a call that is refused before it runs."""
        self.rejected[name] = self.rejected.get(name, 0) + 1

    def fail(self, handler: Any, argv: list[bytes]) -> None:
        """Count a call that ran and returned an error."""
        name = self.name_of(handler, argv)
        self.failed[name] = self.failed.get(name, 0) + 1

    def ends_of(self, handler: Any, argvs: list[list[bytes]]) -> list[float] | None:
        """Return a list for each call's end time, or None if the run is timed as a whole."""
        return None if len(argvs) == 1 or handler in self._quick else []

    def record(
        self,
        handler: Any,
        argvs: list[list[bytes]],
        calls: int,
        began: float,
        client: object = None,
        ends: list[float] | None = None,
        replies: list[Any] | None = None,
        served: float = 0.0,
        has_blocked: bool = False,
    ) -> float:
        """Record `calls` calls that started at clock time `began`; return the current time.

        `ends` is the list from `ends_of`, filled with each call's end time. The clock counts as
        stopped for the seconds in which blocked calls were `served`. If the last call
        `has_blocked`, a threshold of 0 leaves its report to `record_served`.
        """
        now = self.clock() - served
        if self.on_replies is not None and replies:
            self.on_replies([unwrapped(argv) for argv in argvs], replies, client)
        if self.on_calls is not None:
            self.on_calls(
                [unwrapped(argv) for argv in argvs[:calls]], replies or [], client, now - began
            )
        spent = self._times_of(handler, argvs[0])
        reported = calls - 1 if has_blocked and self.reports_all else calls
        if ends:
            for position, end in enumerate(ends):
                if self._add(spent, 1, end - began) and position < reported:
                    self._report_slow(argvs[position], end - began, client)
                began = end
        elif self._add(spent, calls, now - began):
            for argv in argvs[:reported]:
                self._report_slow(argv, (now - began) / calls, client)
        return now

    def record_one(
        self, handler: Any, argv: list[bytes], began: float, client: object, reply: object = None
    ) -> float:
        """Like `record`, for a single call."""
        now = self.clock()
        if self.on_calls is not None:
            self.on_calls([unwrapped(argv)], [reply], client, now - began)
        if self._add(self._times_of(handler, argv), 1, now - began):
            self._report_slow(argv, now - began, client)
        return now

    def record_forwarded(
        self,
        handler: Any,
        argv: list[bytes],
        seconds: float,
        client: object,
        reply: object,
        has_blocked: bool = False,
    ) -> None:
        """Record a call that the leader has run for a client of this node; see `record`."""
        if self.on_calls is not None:
            self.on_calls([unwrapped(argv)], [reply], client, seconds)
        is_slow = self._add(self._times_of(handler, argv), 1, seconds)
        if is_slow and (self._slow_seconds or not has_blocked):
            self._on_slow_call(unwrapped(argv), seconds, client, False)

    def note_run_for_peer(self, argv: list[bytes], seconds: float) -> None:
        """Report a forwarded call if it was slow. Its client's node counts its time."""
        if seconds >= self._slow_seconds:
            self._report_slow(argv, seconds, None)

    def record_slices(
        self, name: str, argv: list[bytes], seconds: float, client: object, is_span: bool = False
    ) -> None:
        """Add the later slices of a call. In the histogram they replace the shortest call."""
        spent = self.spent[name] = self.spent.get(name) or CommandTimes()
        spent.seconds += seconds
        durations, nanoseconds = spent.durations(), int(min(seconds, 1.0) * 1e9)
        if self.counts_durations and durations and min(durations) < bucket_of(nanoseconds):
            spent.count_duration(bucket_upper_bound(min(durations)), -1)
            spent.count_duration(nanoseconds, 1)
        if seconds >= self._slow_seconds:
            self._on_slow_call(argv, seconds, client, is_span)

    def record_served(self, argv: list[bytes], seconds: float, client: object) -> None:
        """Add the time of ending a blocked call, which was counted when it blocked."""
        if 0 < self._slow_seconds <= seconds:
            self.record_slices(self.name_of(None, argv), argv, seconds, client, True)
            return
        self._times_of(None, argv).seconds += seconds
        if self.reports_all:
            self._report_slow(argv, seconds, client)

    def _report_slow(self, argv: list[bytes], seconds: float, client: object) -> None:
        self._on_slow_call(unwrapped(argv), seconds, client, True)

    def _add(self, spent: CommandTimes, calls: int, total_seconds: float) -> bool:
        """Add calls that took equally long; return whether they were slow."""
        spent.calls += calls
        spent.seconds += total_seconds
        seconds = total_seconds / calls
        if self.counts_durations:
            spent.count_duration(int(seconds * 1e9) if seconds < 1.0 else SECOND, calls)
        return seconds >= self._slow_seconds

    def record_wait(self, waits: CommandTimes, calls: int, since: float) -> float:
        """Record calls that waited together since the first one arrived; return for how long."""
        waits.calls += calls
        seconds = self.clock() - since
        waits.seconds += calls * seconds
        if self.counts_durations and seconds >= 0.0:
            waits.count_duration(int(seconds * 1e9), calls)  # no limit: a failover takes seconds
        return seconds

    def call_of(self, argv: list[bytes]) -> list[bytes]:
        """Return the call that statistics show for a request: it has no RESPKV.ONCE around it."""
        return unwrapped(argv)

    def name_of(self, handler: Any, argv: list[bytes]) -> str:
        """Return the name of the command that a handler runs."""
        call = unwrapped(argv)
        name = self._names.get(handler) if call is argv else None
        return name or call[0].decode(errors="replace").lower()

    def reset(self) -> None:
        """Reset all counts and times (CONFIG RESETSTAT)."""
        self._by_handler.clear()
        self._recent_handlers = [_NO_HANDLER] * RECENT_HANDLERS
        self._by_spelling.clear()
        self._calls, self.total_calls = vec[i64](), 0
        self.rejected, self.failed, self.observed, self.spent = {}, {}, {}, {}
        self.waits = WaitTimes()

    def _times_of(self, handler: Any, argv: list[bytes]) -> CommandTimes:
        address: i64 = id(handler)
        slot = (address >> 4) & (RECENT_HANDLERS - 1)
        if handler is self._recent_handlers[slot]:
            return self._recent_times[slot]
        spent = self._by_handler.get(handler)
        if spent is not None:
            self._recent_handlers[slot], self._recent_times[slot] = handler, spent
            return spent
        call = unwrapped(argv)
        if call is not argv:
            return self._by_spelling.get(call[0]) or self._times_of(None, call)
        is_named = handler in self._names
        spent = None if is_named else self._by_spelling.get(argv[0])
        if spent is None:
            name = self.name_of(handler, argv)
            spent = self.spent[name] = self.spent.get(name) or CommandTimes()
            if is_named:
                self._by_handler[handler] = spent
            elif len(self._by_spelling) < SPELLINGS_MAX:
                self._by_spelling[argv[0]] = spent
        return spent
