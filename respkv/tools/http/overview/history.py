"""The last hour of statistics, in memory and at three resolutions, for the dashboard's charts."""

from collections import Counter, defaultdict, deque
from typing import Final

from respkv.tools.http.overview.activity import Activity
from respkv.tools.http.overview.model import HISTORY_SECONDS, NodePoint, Overview, Point

RESOLUTIONS: Final = {300: 1, 900: 5, HISTORY_SECONDS: 15}  # seconds kept: seconds per point
JITTER_SECONDS: Final = 0.5  # a point may be this much shorter than its resolution


class Interval:
    """Accumulates polls into one point. Histograms are added, as percentiles cannot be averaged."""

    def __init__(self) -> None:
        self.seconds = 0.0
        self._activity: defaultdict[str, Activity] = defaultdict(Activity)  # by node id
        self._memory_bytes: dict[str, int] = {}
        self._lag_entries: dict[str, int] = {}
        self._was_down = False

    def add(self, overview: Overview, activity: dict[str, Activity], seconds: float) -> None:
        """Add a poll, and what each node did in the `seconds` before it."""
        self.seconds += seconds
        self._was_down |= overview["state"] == "down"
        for node_id, increase in activity.items():
            self._activity[node_id].add(increase)
        for node in overview["nodes"]:
            if node["up"]:
                self._memory_bytes[node["id"]] = node["memory_bytes"]
        lags: Counter[str] = Counter()
        for partition in overview["partitions"]:
            for follower in partition["followers"]:
                # A new leader assumes that a follower it has not heard from lacks the whole log.
                if follower["up"] and follower["lag_entries"] is not None:
                    lags[follower["id"]] += follower["lag_entries"]
        for node_id, lag in lags.items():
            self._lag_entries[node_id] = max(lag, self._lag_entries.get(node_id, 0))

    def point(self, end: float) -> Point:
        """Return the statistics of the interval, which ends at the Unix time `end`."""
        total = Activity()
        for activity in self._activity.values():
            total.add(activity)
        return Point(
            time=end,
            seconds=round(self.seconds, 3),
            was_down=self._was_down,
            reads_per_second=self._rate(total.calls["read"]),
            writes_per_second=self._rate(total.calls["write"]),
            others_per_second=self._rate(total.calls["other"]),
            read_p50_ms=total.read_percentile_ms(50),
            read_p99_ms=total.read_percentile_ms(99),
            write_p50_ms=total.write_percentile_ms(50),
            write_p99_ms=total.write_percentile_ms(99),
            nodes={each: self._node_point(each) for each in self._memory_bytes | self._lag_entries},
        )

    def _rate(self, calls: int) -> float | None:
        return round(calls / self.seconds, 1) if self._activity else None

    def _node_point(self, node_id: str) -> NodePoint:
        activity = self._activity.get(node_id)
        return NodePoint(
            calls_per_second=self._rate(activity.commands()) if activity else None,
            errors_per_second=self._rate(activity.errors.total()) if activity else None,
            evictions_per_second=self._rate(activity.evictions) if activity else None,
            admission_ms=activity.mean_ms("admission") if activity else None,
            fsync_ms=activity.mean_ms("fsync") if activity else None,
            lag_entries=self._lag_entries.get(node_id),
            memory_bytes=self._memory_bytes.get(node_id),
        )


class History:
    """A bounded series of points for each resolution."""

    def __init__(self) -> None:
        self._open = {span: Interval() for span in RESOLUTIONS}
        self._points = {
            span: deque[Point](maxlen=int(span / (step - JITTER_SECONDS)))
            for span, step in RESOLUTIONS.items()
        }

    def add(self, overview: Overview, activity: dict[str, Activity], seconds: float) -> None:
        """Record a poll, and what each node did in the `seconds` before it."""
        for span, step in RESOLUTIONS.items():
            interval = self._open[span]
            interval.add(overview, activity, seconds)
            if interval.seconds >= step - JITTER_SECONDS:
                self._points[span].append(interval.point(overview["time"]))
                self._open[span] = Interval()

    def points(self, seconds: int, after: float) -> list[Point]:
        """Return the points after a Unix time, at the finest resolution that covers `seconds`."""
        span = min([span for span in RESOLUTIONS if span >= seconds])
        return [point for point in self._points[span] if point["time"] > after]
