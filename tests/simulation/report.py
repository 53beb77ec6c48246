"""Totals over seeds, and the coverage check: every listed event must have occurred."""

from collections.abc import Sequence

MUST_HAPPEN = (
    "ok",
    "unknown",
    "failed",
    "elections",
    "truncations",
    "snapshots built",
    "snapshots failed",
    "snapshots installed",
    "snapshot chunks",
    "checkpoints compared with the log",
    "checkpoints with index deltas",
    "checkpoints with attachments",
    "compactions",
    "evicted values read",
    "values flattened",
    "flat values scanned",
    "flat values thawed",
    "nodes joined",
    "standalone starts",
    "seeds with appendfsync everysec",
    "seeds with appendfsync no",
    "unsynced entries lost",
    "memory limits",
    "waits for admission",
    "bootstrap requests",
    "bootstraps refused",
    "crashes during bootstrap",
    "wiped nodes",
    "redirections",
    "kills",
    "power losses",
    "torn writes",
    "lost writes",
    "disk errors",
    "disks full",
    "restarts",
    "pauses",
    "memory shortages",
    "keys evicted",
    "isolations",
    "one-way cuts",
    "clock jumps",
    "clocks wrong by days",
    "deadlines checked",
    "logs destroyed",
    "destroyed logs refused",
    "messages lost",
    "messages doubled",
    "messages late",
    "transactions done",
    "transactions aborted",
    "aborts checked",
    "transfers",
    "transfers lost",
    "disks hung",
    "reads confirmed late",
    "disconnects while blocked",
    "overtakings",
    "reads in a lease",
    "connections closed with an unknown outcome",
    "durability checks",
    "digests compared",
    "keys checked",
    "slots checked for cycles",
    "single-slot transactions",
    "transactions of unknown outcome",
    "queues checked",
    "elements popped from queues",
    "sorted sets checked",
    "elements popped from sorted sets",
    "blocked calls unblocked",
    "blocked calls served before unblock",
    "pops of unknown outcome",
    "blocked pops served",
    "blocked pops timed out",
    "streams checked",
    "stream entries delivered",
    "stream entries acknowledged",
    "stream entries claimed",
    "blocked consumers served",
    "script keys checked",
    "scripts sent",
    "scripts called by SHA",
    "NOSCRIPT errors",
    "scripts failed half-way",
    "scripts without effect in transactions",
    "scripts left in the middle",
    "scripts killed",
    "scripts unkillable",
    "script-killed errors received",
    "calls refused with BUSY",
    "pipelines checked for holes",
    "passing refusals in pipelines",
    "commands behind a busy script",
    "scripts undone",
    "speculative batches",
    "batches split",
    "states lost",
    "batches forwarded",
    "batches forwarded again",
    "batches with scripts forwarded",
    "batches of a lost leader forwarded",
    "calls blocked again",
    "states rebuilt",
    "poison entries",
    "crashes on poison entries",
    "poison entries skipped",
    "answered entries that became poison",
    "entries paused",
    "faults in handlers",
    "crashes aimed at recovery",
    "clean stops",
    "read errors",
    "blocks zeroed",
    "script messages published",
    "marks read",
    "marks listed",
    "conversions to cluster mode",
    "repairs",
    "repaired nodes back",
    "splits",
    "splits aborted",
    "splits replayed",
)
FAULTS = (
    "read errors",
    "faults in handlers",
    "wiped nodes",
    "kills",
    "power losses",
    "torn writes",
    "lost writes",
    "disk errors",
    "disks full",
    "disks hung",
    "pauses",
    "memory shortages",
    "isolations",
    "one-way cuts",
    "clock jumps",
    "clocks wrong by days",
    "logs destroyed",
    "messages lost",
    "messages doubled",
    "messages late",
)
MANY_SEEDS = 100  # with at least this many seeds, an event that never occurred is a failure


class Totals:
    """The sums of the counters of all seeds."""

    def __init__(self) -> None:
        self.counts: dict[str, int] = {}
        self.seeds = 0
        self.violations = 0

    def add(self, counts: dict[str, int], violations: int, seeds: int = 1) -> None:
        """Add the counters of a run, which counts as this many seeds."""
        self.seeds += seeds
        self.violations += violations
        for name, count in counts.items():
            self.counts[name] = self.counts.get(name, 0) + count

    def table(self, shown: Sequence[str] = ()) -> list[str]:
        """Return a line for each counter in `shown`, or for every counter."""
        kinds = shown or sorted(self.counts)
        return [f"{name:<44}{self.counts.get(name, 0):>12,}" for name in kinds]

    def summary(self, seconds: int) -> str:
        """Return a one-line summary of the run."""
        faults = sum(self.counts.get(name, 0) for name in FAULTS)
        return (
            f"{self.seeds} seeds, {self.seeds * seconds / 3600:.1f} simulated hours, "
            f"{faults:,} faults, {self.violations} violations"
        )

    def unproved(self) -> list[str]:
        """Return the coverage failures of a run with many seeds."""
        if self.seeds < MANY_SEEDS:
            return []
        found = [
            f"not covered: {name} (the count is zero)"
            for name in MUST_HAPPEN
            if not self.counts.get(name)
        ]
        if self.counts.get("healthy ok", 0) < self.counts.get("healthy not ok", 0):
            found.append("fewer than half of the operations succeeded after healing")
        return found
