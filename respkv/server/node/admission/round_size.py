"""Sizes the rounds in which writers are admitted, by the time that their commands take to run."""

from typing import Final

from respkv.server.runtime.node_runtime import NodeRuntime

ROUND_MS: Final = 20  # of execution, with a fast disk and near peers
LATENCY_MS_MAX: Final = 100  # a disk that hangs must not cause huge rounds afterwards
FIRST_SIZE: Final = 4  # commands of a kind whose cost is unknown
GROWTH_MAX: Final = 4
WORK_SHARE_MIN: Final = 0.1  # a round that mostly waits, as for a peer's disk, may be larger
KINDS_MAX: Final = 256  # further kinds share one estimate

Work = list[tuple[int, int]]  # kinds of commands, such as one script, each with a count


class _Estimate:
    """How many commands of one kind fill a round."""

    def __init__(self) -> None:
        self.size = float(FIRST_SIZE)
        self._recent_commands = self._recent_ms = 0.0  # decaying sums

    def record(self, commands: int, work_ms: float, wanted_ms: float, growth: float) -> None:
        self._recent_commands = self._recent_commands / 2 + commands
        self._recent_ms = self._recent_ms / 2 + work_ms
        fitting = self._recent_commands * wanted_ms / self._recent_ms
        self.size = max(1.0, min(fitting, max(growth * self.size, GROWTH_MAX * commands)))


class RoundSize:
    """Estimates the share of a round that commands take.

    It follows execution time, not the time until the replies: that includes the disk, the network
    and the rounds of other nodes, none of which a smaller round would shorten. Each kind has its
    own estimate, or many cheap commands would make room for as many expensive ones.
    """

    def __init__(self, runtime: NodeRuntime) -> None:
        self.target_ms = ROUND_MS
        self._runtime = runtime
        self._syncs, self._sync_seconds, self._sync_ms = 0, 0.0, 0.0
        self._estimates: dict[int, _Estimate] = {}  # by kind
        self._admitted: dict[_Estimate, int] = {}  # commands, in the current round

    def reset(self) -> None:
        """Forget what commands cost: the next overload may have others."""
        self._estimates, self._admitted = {}, {}

    def tick(self) -> None:
        """Lengthen the rounds by the latency of a commit, during which the node would be idle."""
        runtime = self._runtime
        if runtime.syncs > self._syncs:
            seconds = (runtime.sync_seconds - self._sync_seconds) / (runtime.syncs - self._syncs)
            sync_ms = min(1000 * seconds, LATENCY_MS_MAX) * runtime.log_writer.wait_for_sync
            self._sync_ms += (sync_ms - self._sync_ms) / 4
            self._syncs, self._sync_seconds = runtime.syncs, runtime.sync_seconds
        latency_ms = min(self._sync_ms + runtime.peer_clocks.round_trip_ms(), LATENCY_MS_MAX)
        self.target_ms = int(ROUND_MS + 2 * latency_ms)

    def share_of(self, work: Work) -> float:
        """Return the share of a round that these commands take."""
        share = 0.0
        for kind, commands in work:
            share += commands / self._estimate_of(kind).size
        return share

    def count(self, work: Work) -> float:
        """Add commands to the current round, and return their share of it."""
        for kind, commands in work:
            estimate = self._estimate_of(kind)
            self._admitted[estimate] = self._admitted.get(estimate, 0) + commands
        return self.share_of(work)

    def record(self, work_ms: int, elapsed_ms: int) -> None:
        """Adapt to a round that has been answered; its time is divided by the estimated shares."""
        wanted_ms = max(float(self.target_ms), min(WORK_SHARE_MIN * elapsed_ms, LATENCY_MS_MAX))
        shares = sum([commands / each.size for each, commands in self._admitted.items()])
        for each, commands in self._admitted.items():
            part = commands / each.size / shares
            # A round says little about a kind that was a small part of it.
            growth = 1 + (GROWTH_MAX - 1) * min(part * len(self._admitted), 1.0)
            each.record(commands, max(work_ms, 0.5) * part, wanted_ms, growth)

    def begin_round(self) -> None:
        """Forget the commands of the last round."""
        self._admitted = {}

    def _estimate_of(self, kind: int) -> _Estimate:
        estimate = self._estimates.get(kind)
        if estimate is None:
            if kind and len(self._estimates) >= KINDS_MAX:
                return self._estimate_of(0)
            estimate = self._estimates[kind] = _Estimate()
        return estimate
