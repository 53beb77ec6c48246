"""Decides which checkpoints of a replica get a digest, and computes it.

Digests are comparable only for the same entry, so the followers take a checkpoint at the index that
their leader announces. `consistency_check.py` compares the results.
"""

import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.groups import group_name
from respkv.data.log.snapshot import SnapshotName
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.snapshots.hooks import CheckpointHooks
from respkv.replication.replica.snapshots.saved_states import SavedStates

logger = logging.getLogger("respkv")

ALWAYS_DIGESTED_BYTES: Final = 1 << 20  # of data; such a digest takes milliseconds
# In place of an index, a leader first announces this. All replicas then begin no routine checkpoint
# for a while, since those are due at the same time, and a busy follower would miss the index.
DIGEST_SOON: Final = -1
DIGEST_NOTICE_MS: Final = 1_000


class Digests:
    """One replica's digests."""

    def __init__(self, replica: Replica, saved: SavedStates, hooks: CheckpointHooks) -> None:
        self.leader_index = 0  # at which the leader takes a digest; 0: none is ahead
        self._replica = replica
        self._saved = saved
        self._hooks = hooks
        self._postponed_until_ms = 0

    @property
    def are_cheap(self) -> bool:
        """Whether the data is so small that every checkpoint gets a digest."""
        return self._replica.keyspace.used_bytes() <= ALWAYS_DIGESTED_BYTES

    @property
    def postpone_checkpoints(self) -> bool:
        """Whether routine checkpoints wait for the leader's index; see `DIGEST_SOON`."""
        return self._replica.runtime.monotonic_ms() < self._postponed_until_ms

    def announce(self) -> None:
        """As the leader, give the followers notice of a digest."""
        if not self.are_cheap:
            self._postponed_until_ms = self._replica.runtime.monotonic_ms() + DIGEST_NOTICE_MS
            self._hooks.digest_begun(self._replica.partition, DIGEST_SOON)

    def follow(self, index: int) -> None:
        """Record the index that the leader has announced."""
        postponed_ms = 3 * DIGEST_NOTICE_MS if index == DIGEST_SOON else 0
        self._postponed_until_ms = self._replica.runtime.monotonic_ms() + postponed_ms
        self.leader_index = index

    def pop_due(self) -> bool:
        """Return whether the last applied entry is the leader's; forget an index that is past."""
        index, applied_index = self.leader_index, self._replica.applied_index
        if self._saved.is_closed or applied_index >= index:
            self.leader_index = 0
        return applied_index == index > self._saved.base.index and not self._saved.is_closed

    def begun(self, state: SnapshotName) -> None:
        """As the leader, announce the index of a checkpoint that will get a digest."""
        if self._replica.leads:
            self._hooks.digest_begun(state.partition, state.index)

    def compute(self, state: SnapshotName, then: Callable[[str], None]) -> None:
        """Compute and report the digest of a checkpoint; `then` gets it, or "" after a failure."""
        replaced = self._replica.keyspaces_replaced
        self._saved.export(state, False, partial(self._computed, state, replaced, then))

    def _computed(
        self, state: SnapshotName, replaced: int, then: Callable[[str], None], digest: str
    ) -> None:
        then(digest)
        if digest and self._replica.keyspaces_replaced == replaced:
            logger.info(
                "checkpoint of %s at index %d is durable, digest %s",
                group_name(state.partition),
                state.index,
                digest,
            )
            self._hooks.digest_computed(state.partition, state.index, digest)
