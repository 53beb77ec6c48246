"""What a replica's checkpoints need from the rest of the node."""

from collections.abc import Callable
from typing import Protocol

from respkv.base.steps import Work
from respkv.data.log.snapshot import SnapshotName

# Runs `export.exporting` in a child process, and passes on the digest; "" for a failure.
ChildExport = Callable[[SnapshotName, str, Callable[[str], None]], None]


class CheckpointHooks(Protocol):
    """The node's part in a checkpoint. `index` is the log index of the partition's checkpoint."""

    @property
    def export_in_child(self) -> ChildExport | None:
        """How to export a large checkpoint; None if this process must do it."""

    def before_truncating(self, partition: int, index: int) -> Work[None]:
        """Copy the entries that are needed after the log has been truncated."""

    def is_log_needed(self, partition: int) -> bool:
        """Return whether a child could still need this partition's log to get its first state."""

    def has_dependent_child(self, partition: int) -> bool:
        """Return whether one on this node does, so that no snapshot may replace that log."""

    def digest_begun(self, partition: int, index: int) -> None:
        """Have the followers take a digest at the same entry as this leader."""

    def digest_computed(self, partition: int, index: int, digest: str) -> None:
        """Compare a digest with those of the other replicas."""
