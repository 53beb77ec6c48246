"""Counters of commands, waits and fsyncs: read from INFO, and turned into rates and percentiles."""

from collections import Counter, defaultdict
from typing import Final

from respkv.replication.cluster.info_parser import parse_info_value

# Monitoring and handshake commands, which are left out of the statistics.
MONITORING_COMMANDS: Final = frozenset(
    """info command client|list auth hello client|setinfo client|setname slowlog|get slowlog|len
    respkv.cluster respkv.form respkv.members respkv.probe respkv.semantics cluster|slots
    cluster|info cluster|nodes cluster|myid
    acl|getuser config|get latency|latest respkv.top respkv.largest respkv.denied
    client|no-touch""".split()
)
COMMAND_KINDS: Final = ("read", "write", "other")
EVICTED: Final = "evicted keys"  # no error code has a space
_REDIRECTS: Final = ("MOVED", "ASK")  # clients follow them, so they do not count as errors
_TIMERS: Final = {  # the INFO fields with the count and the total time
    "read_wait": ("reads_waited", "read_wait_seconds"),
    "write_wait": ("writes_waited", "write_wait_seconds"),
    "admission": ("admissions_waited", "admission_wait_seconds"),
    "fsync": ("syncs", "sync_seconds"),
}
_COUNTS: Final = ("calls", "usec", "failed_calls", "rejected_calls")  # calls excludes rejected ones
_HISTOGRAMS: Final = ("write_wait", "read_wait", "read_execution")


def application_commands(fields: dict[str, str]) -> dict[str, Counter[str]]:
    """Return INFO commandstats without monitoring. Our scans take their share of the time along."""
    observed, found = parse_info_value(fields.get("observer_calls", "")), {}
    for name, value in fields.items():
        command = name.removeprefix("cmdstat_")
        if command != name and command not in MONITORING_COMMANDS:
            parts = parse_info_value(value)
            counts = found[command] = Counter({each: int(parts.get(each, 0)) for each in _COUNTS})
            if own := min(int(observed.get(command, 0)), counts["calls"]):
                counts.subtract({"calls": own, "usec": counts["usec"] * own // counts["calls"]})
    return found


class Activity:
    """What one or more nodes did, since they started or during an interval."""

    def __init__(self) -> None:
        self.calls: Counter[str] = Counter()  # by kind of command, or by timer
        self.usec: Counter[str] = Counter()
        self.errors: Counter[str] = Counter()  # by code
        self.evictions = 0
        # Each histogram has the calls by the upper bound of their duration, in microseconds.
        self._histograms: defaultdict[str, Counter[int]] = defaultdict(Counter)

    @classmethod
    def from_info(cls, fields: dict[str, str], kinds: dict[str, str]) -> Activity:
        """Read a node's counters. `kinds` maps command names to "read" or "write"."""
        activity = cls()
        for command, counts in application_commands(fields).items():
            kind = kinds.get(command, "other")
            activity.calls[kind] += counts["calls"]
            activity.usec[kind] += counts["usec"]
        for name, value in fields.items():
            if (code := name.removeprefix("errorstat_")) != name and code not in _REDIRECTS:
                activity.errors[code] = int(parse_info_value(value)["count"])
        activity.evictions = int(fields.get("evicted_keys", 0))
        for timer, (count, seconds) in _TIMERS.items():
            activity.calls[timer] = int(fields.get(count, 0))
            activity.usec[timer] = round(float(fields.get(seconds, 0)) * 1e6)
        for name in _HISTOGRAMS:
            for bound, calls in parse_info_value(fields.get(f"{name}_histogram_usec", "")).items():
                activity._histograms[name][int(bound)] = int(calls)
        return activity

    def since(self, before: Activity) -> Activity:
        """Return the increase since `before`. A counter that was reset has none."""
        increase = Activity()
        increase.calls, increase.usec = self.calls - before.calls, self.usec - before.usec
        increase.errors = self.errors - before.errors
        increase.evictions = max(self.evictions - before.evictions, 0)
        for name, histogram in self._histograms.items():
            increase._histograms[name] = histogram - before._histograms[name]
        return increase

    def add(self, other: Activity) -> None:
        """Add the activity of another node or interval."""
        self.calls.update(other.calls)
        self.usec.update(other.usec)
        self.errors.update(other.errors)
        self.evictions += other.evictions
        for name, histogram in other._histograms.items():
            self._histograms[name].update(histogram)

    def commands(self) -> int:
        """Return the number of commands of all kinds."""
        return sum([self.calls[kind] for kind in COMMAND_KINDS])

    def error_rates(self, seconds: float) -> dict[str, float]:
        """Return the errors a second by their code, and the evictions as `EVICTED`, if any."""
        counts = self.errors + Counter({EVICTED: self.evictions})
        return {name: round(count / seconds, 1) for name, count in counts.items()}

    def mean_ms(self, name: str, *added: str) -> float | None:
        """Return the mean time per call of `name`, plus the time of `added`; None without calls."""
        usec = sum([self.usec[each] for each in (name, *added)])
        return round(usec / self.calls[name] / 1000, 4) if self.calls[name] else None

    def write_percentile_ms(self, percent: int) -> float | None:
        """Return a percentile of the time from a write's dispatch to its reply."""
        waits = self._histograms["write_wait"]
        return _percentile(waits, percent) / 1000 if waits else None

    def read_percentile_ms(self, percent: int) -> float | None:
        """Estimate a percentile of read latency: that of the wait plus that of the execution.

        Reads on a standalone node, or under a lease, usually do not wait at all.
        """
        executions, waits = self._histograms["read_execution"], self._histograms["read_wait"]
        if not executions:
            return None
        waits = waits + Counter({0: executions.total() - waits.total()})
        return (_percentile(waits, percent) + _percentile(executions, percent)) / 1000


def _percentile(histogram: Counter[int], percent: int) -> int:
    """Return the upper bound of the bucket that holds a percentile."""
    remaining = histogram.total() * percent / 100
    for bound in sorted(histogram):
        remaining -= histogram[bound]
        if remaining <= 0:
            return bound
    return 0
