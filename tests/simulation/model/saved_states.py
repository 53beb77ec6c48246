"""Checks of checkpoints: they hold what the log gives, are durable, and leave no files behind."""

from respkv.base.entry import Entry
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.local import NoNode
from respkv.data.keyspace.slots import SLOTS, slot_of
from respkv.data.keyspace.snapshots.feed_streams import own_names
from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest
from respkv.data.log.snapshot import (
    CHECKPOINT_PREFIX,
    SNAPSHOT_PREFIX,
    checkpoints,
    original_names,
    snapshots,
)
from respkv.data.storage.manifest import read_manifest
from respkv.data.storage.volume import copies_of, owner_of
from respkv.replication.replica.execution.replay import apply_entry
from respkv.testing.simulation.host import DIRECTORY
from respkv.testing.simulation.machine import Machine
from respkv.testing.simulation.violation import Violation


class Replay:
    """A partition's committed entries, and the digests of all its checkpoints."""

    def __init__(self, partition: int, slots: range) -> None:
        self.partition = partition
        self.databases = 0  # before the first entry
        self.entries: list[Entry] = []
        self.digests: dict[int, bytes] = {}
        self.children: dict[int, Replay] = {}  # by the index of the split
        self._slots = slots
        self._inherited: Keyspace | None = None

    def check(self) -> None:
        """Apply the entries to a keyspace that has no files, and compare each digest.

        A parent must be checked before its children.
        """
        keyspace = self._inherited or Keyspace(max(self.databases, 1))
        keyspace.node.services = NoNode(lambda _: Backing())
        end = None if self.children or self._inherited else max(self.digests, default=0)
        for entry in self.entries[:end]:
            keyspace.local.changed = []
            if entry.index in self.children:
                self._split(keyspace, entry, self.children[entry.index])
            else:
                apply_entry(keyspace, entry)
            # A split invalidates the feed's former names, which are no keys, for tracking clients.
            names = own_names(keyspace) if keyspace.has_feed else []
            for key in keyspace.local.changed:
                if key in names and not keyspace.databases[0].contains(key):
                    continue
                if isinstance(key, bytes) and slot_of(key) not in self._slots:
                    raise Violation(f"partition {self.partition} writes the foreign key {key!r}")
            if entry.index in self.digests and self.digests[entry.index] != state_digest(keyspace):
                raise Violation(
                    f"checkpoint {entry.index} of partition {self.partition} differs from the log"
                )

    def _split(self, keyspace: Keyspace, entry: Entry, child: Replay) -> None:
        """Check that each side has exactly the keys of its slots, unchanged."""
        self._slots = range(self._slots.start, child._slots.start)
        before = load_state(dump_state(keyspace))
        apply_entry(keyspace, entry)
        child._inherited, keyspace.split_off = keyspace.split_off, None
        for side, state in ((self, keyspace), (child, child._inherited)):
            if state is None or _content(state, range(SLOTS)) != _content(before, side._slots):
                raise Violation(f"a split has changed the keys of partition {side.partition}")


def _content(keyspace: Keyspace, slots: range) -> bytes:
    """Return a digest of the clients' keys in these slots, whatever their order."""
    ordered = Keyspace(1)
    items = load_state(dump_state(keyspace)).databases[0].iter_items()
    for key, value, deadline_ms in sorted(items, key=lambda item: item[0]):
        if slot_of(key) in slots and not key.startswith(b"__feed__"):
            ordered.store(0, key, value, deadline_ms)
    return state_digest(ordered)


def check_durable(node: Machine, partition: int, index: int) -> None:
    """Check that a power loss would keep all files of the written checkpoints, and count them."""
    volume = node.storage.volume
    for state in checkpoints(node.disk, DIRECTORY, partition):
        if state.index <= index:  # the log still begins after an earlier one
            manifest = read_manifest(volume, state.checkpoint)
            node.world.count("checkpoints with index deltas", len(manifest.indexes) > 1)
            node.world.count("checkpoints with attachments", bool(manifest.attachments))
            sizes = {name: fields[1] for name, fields in manifest.records.items()}
            sizes.update({state.checkpoint: 1, **manifest.indexes, **manifest.attachments})
            for name, size in sizes.items():
                if max([node.disk.durable_size(volume.path(at)) for at in copies_of(name)]) < size:
                    raise Violation(f"{name} of {state.checkpoint} is not durable on {node.id}")


def misplaced_files(node: Machine) -> list[str]:
    """Return the files that an idle node has but does not need, or needs but does not have."""
    names = original_names(node.disk, DIRECTORY)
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
