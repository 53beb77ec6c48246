"""Sizes the rounds in which writers are admitted, by the time that their commands take to run."""

from typing import Final

from respkv.node.runtime.node_runtime import NodeRuntime

ROUND_MS: Final = 20  # of execution, with a fast disk and near peers
LATENCY_MS_MAX: Final = 100  # a disk that hangs must not cause huge rounds afterwards
FIRST_SIZE: Final = 32  # commands
GROWTH_MAX: Final = 4
WORK_SHARE_MIN: Final = 0.1  # a round that mostly waits, as for a peer's disk, may be larger


class RoundSize:
    """The number of commands that a round admits.

    It follows execution time, not the time until the replies: that includes the disk, the network
    and the rounds of other nodes, none of which a smaller round would shorten.
    """

    def __init__(self, runtime: NodeRuntime) -> None:
        self.commands = FIRST_SIZE
        self.whole_ms = ROUND_MS
        self.target_ms: float = ROUND_MS  # this node's share of that
        self._runtime = runtime
        self._syncs, self._sync_seconds, self._sync_ms = 0, 0.0, 0.0
        self._recent_commands = self._recent_ms = 0.0  # decaying sums

    def reset(self) -> None:
        """Forget what commands cost: the next overload may have others."""
        self.commands = FIRST_SIZE
        self._recent_commands = self._recent_ms = 0.0

    def tick(self, nodes: int) -> None:
        """Lengthen the rounds by the latency of a commit, during which the node would be idle.

        So many `nodes` share that time.
        """
        runtime = self._runtime
        if runtime.syncs > self._syncs:
            seconds = (runtime.sync_seconds - self._sync_seconds) / (runtime.syncs - self._syncs)
            sync_ms = min(1000 * seconds, LATENCY_MS_MAX) * runtime.log_writer.wait_for_sync
            self._sync_ms += (sync_ms - self._sync_ms) / 4
            self._syncs, self._sync_seconds = runtime.syncs, runtime.sync_seconds
        latency_ms = min(self._sync_ms + runtime.peer_clocks.round_trip_ms(), LATENCY_MS_MAX)
        self.whole_ms = int(ROUND_MS + 2 * latency_ms)
        self.target_ms = self.whole_ms / max(nodes, 1)

    def record(self, commands: int, work_ms: int, elapsed_ms: int) -> None:
        """Adapt to a round that has been answered."""
        self._recent_commands = self._recent_commands / 2 + commands
        self._recent_ms = self._recent_ms / 2 + work_ms
        wanted_ms = max(self.target_ms, min(WORK_SHARE_MIN * elapsed_ms, LATENCY_MS_MAX))
        fitting = int(self._recent_commands * wanted_ms / max(self._recent_ms, 1))
        self.commands = max(1, min(fitting, max(self.commands, GROWTH_MAX * commands)))
