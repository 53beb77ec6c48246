"""Connects the replicas' checkpoints to backups, splits and the consistency check."""

from respkv.base.steps import Work
from respkv.replication.replica.snapshots.hooks import ChildExport
from respkv.server.node.node import Node


class NodeCheckpointHooks:
    """Implements `CheckpointHooks` in whichever mode the node is when a hook is called."""

    def __init__(self, node: Node) -> None:
        self._node = node

    @property
    def export_in_child(self) -> ChildExport | None:
        return self._node.process.export_in_child

    def before_truncating(self, partition: int, index: int) -> Work[None]:
        return self._node.backups.keeping(partition, index)

    def is_log_needed(self, partition: int) -> bool:
        return self._node.mode.is_log_needed(partition)

    def has_dependent_child(self, partition: int) -> bool:
        return self._node.mode.has_dependent_child(partition)

    def digest_begun(self, partition: int, index: int) -> None:
        self._node.mode.digest_begun(partition, index)

    def digest_computed(self, partition: int, index: int, digest: str) -> None:
        self._node.mode.digest_computed(partition, index, digest)
