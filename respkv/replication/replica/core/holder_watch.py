"""Measures how long a leader's entries wait for each holder of a lease, after a quorum has them."""

from typing import Final

from respkv.replication.consensus.raft import Raft
from respkv.replication.replica.runtime import Runtime

SAMPLE_MS: Final = 5
REPORT_MS: Final = 100  # a longer wait is reported in parts


class HolderWatch:
    """Samples the missing receipts, for as long as one is missing.

    Reading a clock when a receipt is handled would blame the holder for the leader's own stalls.
    Between two samples, the leader has read its sockets. So a wait counts only if it lasts for two
    samples, and a late sample adds no more than two periods.
    """

    def __init__(self, raft: Raft, runtime: Runtime) -> None:
        self._raft, self._runtime = raft, runtime
        self._is_scheduled = False
        self._awaited = self._scheduled_ms = 0  # the quorum's index and the time, when it was
        # By holder that the last sample has missed: the samples in a row, and their unreported time
        self._waits: dict[int, tuple[int, int]] = {}

    def watch(self) -> None:
        """Schedule a sample if a receipt is missing, or a wait has yet to end."""
        if self._is_scheduled:
            return
        index = self._raft.quorum_index() if self._raft.grants.holders else 0
        if self._waits or self._raft.grants.received(index) < index:
            self._is_scheduled = True
            self._awaited, self._scheduled_ms = index, self._runtime.monotonic_ms()
            self._runtime.call_later(SAMPLE_MS / 1000, self._sample)

    def _sample(self) -> None:
        elapsed_ms = min(self._runtime.monotonic_ms() - self._scheduled_ms, 2 * SAMPLE_MS)
        ended, self._waits = self._waits, {}
        for holder in self._raft.grants.holders:
            # While a script runs, the leader handles no receipts.
            if holder.receipt < self._awaited and not self._raft.is_reserved:
                samples, waited_ms = ended.pop(holder.peer, (0, 0))
                waited_ms += elapsed_ms
                if waited_ms >= REPORT_MS:
                    self._runtime.note_holder_wait(holder.peer, waited_ms)
                    waited_ms = 0
                self._waits[holder.peer] = samples + 1, waited_ms
        for peer, (samples, waited_ms) in ended.items():
            if samples > 1 and waited_ms:
                self._runtime.note_holder_wait(peer, waited_ms)
        self._is_scheduled = False
        self.watch()
