"""Decides how long a leader keeps the log before a checkpoint, to spare a follower a snapshot."""

from typing import Final

from respkv.replication.replica.replica import Replica
from respkv.replication.replica.snapshots.saved_states import SavedStates

DELETION_WAIT_MS: Final = 5_000  # for a follower that lacks a mass deletion to make progress


class LogRetention:
    """Follows how far one replica's followers are behind."""

    def __init__(self, replica: Replica, saved: SavedStates) -> None:
        self.is_sending = False  # a snapshot, whose receiver will need the log after it
        self._replica = replica
        self._saved = saved
        self._peak_bytes = 0  # of the data, since the last mass deletion
        self._deletion_index = 0
        self._matches: dict[int, int] = {}  # of the followers that respond, and lack that entry
        self._progress_ms = 0  # when those last changed

    def has_lagging_follower(self, index: int) -> bool:
        """Return whether a follower that responds lacks the entry `index`."""
        return bool(self._lagging_followers(index))

    def keeps_log(self, index: int) -> bool:
        """Return whether keeping the entries up to `index` is cheaper than sending a snapshot."""
        raft, storage = self._replica.raft, self._replica.runtime.storage
        # Loading a large value makes a follower silent.
        if self.has_lagging_follower(index) or self.is_sending:
            return storage.waits_for_lagging and not self.is_deletion_stuck()
        # A new leader's match is 0. A follower that is known to need a transfer gains nothing.
        matches = self._followers_behind(index).values()
        may_catch_up = any([not 0 < match < raft.log.base_index for match in matches])
        return may_catch_up and storage.waits_for_silent

    def watch_size(self) -> None:
        """Notice a mass deletion, and the progress of the followers that lack it."""
        replica, used = self._replica, self._replica.keyspace.used_bytes()
        self._peak_bytes = max(self._peak_bytes, used)
        if used + replica.store.volume.file_bytes_min < self._peak_bytes * 3 // 4:
            self._peak_bytes, self._deletion_index = used, replica.applied_index
            self._progress_ms = replica.runtime.monotonic_ms()
        matches = self._lagging_followers(self._deletion_index)
        if matches != self._matches:
            self._matches, self._progress_ms = matches, replica.runtime.monotonic_ms()

    def is_deletion_stuck(self) -> bool:
        """Return whether a follower is stuck before a mass deletion: a full disk needs its snapshot."""
        waited_ms = self._replica.runtime.monotonic_ms() - self._progress_ms
        return (
            self._deletion_index > self._saved.base.index
            and waited_ms >= DELETION_WAIT_MS
            and bool(self._matches)
        )

    def _lagging_followers(self, index: int) -> dict[int, int]:
        """Like `_followers_behind`, without the followers that are silent."""
        behind, silent = self._followers_behind(index), self._replica.raft.silent_peers()
        return {peer: match for peer, match in behind.items() if peer not in silent}

    def _followers_behind(self, index: int) -> dict[int, int]:
        """Return the match index of each follower that lacks the entry `index`."""
        raft = self._replica.raft
        matches = {peer: raft.last_index - lag for peer, lag in raft.lags().items()}
        return {peer: match for peer, match in matches.items() if match < index}
