"""Checks of checkpoints: they hold what the log gives, are durable, and leave no files behind."""

from respkv.entry import Entry
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.snapshots.state import state_digest
from respkv.log.snapshot import CHECKPOINT_PREFIX, SNAPSHOT_PREFIX, checkpoints, snapshots
from respkv.replica.apply.replay import apply_entry
from respkv.simulation.host import DIRECTORY
from respkv.simulation.machine import Machine
from respkv.simulation.violation import Violation
from respkv.storage.manifest import read_manifest
from respkv.storage.volume import owner_of


class Replay:
    """A partition's committed entries, and the digests of all its checkpoints."""

    def __init__(self, partition: int) -> None:
        self.partition = partition
        self.databases = 0  # before the first entry
        self.entries: list[Entry] = []
        self.digests: dict[int, bytes] = {}

    def check(self) -> None:
        """Apply the entries to a keyspace that has no files, and compare each digest."""
        keyspace = Keyspace(max(self.databases, 1))
        for entry in self.entries[: max(self.digests, default=0)]:
            apply_entry(keyspace, entry)
            if entry.index in self.digests and self.digests[entry.index] != state_digest(keyspace):
                raise Violation(
                    f"checkpoint {entry.index} of partition {self.partition} differs from the log"
                )


def check_durable(node: Machine, partition: int, index: int) -> None:
    """Check that a power loss would keep all files of the written checkpoints, and count them."""
    volume, image = node.storage.volume, node.disk.durable_image()
    for state in checkpoints(node.disk, DIRECTORY, partition):
        if state.index <= index:  # the log still begins after an earlier one
            manifest = read_manifest(volume, state.checkpoint)
            node.world.count("checkpoints with index deltas", len(manifest.indexes) > 1)
            node.world.count("checkpoints with attachments", bool(manifest.attachments))
            sizes = {name: fields[1] for name, fields in manifest.records.items()}
            sizes.update({state.checkpoint: 1, **manifest.indexes, **manifest.attachments})
            names = image.names(DIRECTORY)
            for name, size in sizes.items():
                if name not in names or image.open(volume.path(name)).size() < size:
                    raise Violation(f"{name} of {state.checkpoint} is not durable on {node.id}")


def misplaced_files(node: Machine) -> list[str]:
    """Return the files that an idle node has but does not need, or needs but does not have."""
    names = node.disk.names(DIRECTORY)
    found = {
        name
        for name in names
        if owner_of(name) is not None
        or name.startswith(CHECKPOINT_PREFIX)
        or (name.startswith(SNAPSHOT_PREFIX) and name.endswith(".new"))
    }
    needed: set[str] = set()
    for partition, manager in node.snapshot_managers.items():
        store, base = node.groups[partition].store, manager.saved.base
        needed.update([file.name for file in store.records.files.values() if file.written])
        needed.update(store.indexes, store.attachments)
        for state in checkpoints(node.disk, DIRECTORY, partition):
            awaits_followers = state.index > base.index and manager.checkpointer.job.is_running
            if state.index == base.index or awaits_followers:
                needed.add(state.checkpoint)
                needed.update(read_manifest(store.volume, state.checkpoint).files())
        exported = snapshots(node.disk, DIRECTORY, partition)
        found.update([state.name for state in exported if state.index < base.index])
    return sorted(found ^ needed)
