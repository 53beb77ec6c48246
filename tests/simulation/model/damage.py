"""Damaged files: bit flips that other nodes must repair, and zeroed blocks of a stopped log."""

from typing import TYPE_CHECKING

from respkv.data.log.damage import LogDamaged
from respkv.data.log.recovery import recover
from respkv.data.log.segment import segment_names
from respkv.data.log.snapshot import CHECKPOINT_PREFIX, MIRROR_PREFIX, SNAPSHOT_PREFIX
from respkv.data.log.wal import Wal
from respkv.data.storage.volume import owner_of
from respkv.testing.simulation.faulty_disk import FaultyDisk
from respkv.testing.simulation.host import DIRECTORY
from respkv.testing.simulation.machine import SEGMENT_BYTES
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND, World

if TYPE_CHECKING:
    from tests.simulation.model.node import SimulatedNode

BLOCK_BYTES = 1024


def keep_flipping(node: SimulatedNode) -> None:
    """Damage a few files every few seconds, also while the node is down."""
    world, disk = node.world, node.disk
    node.has_bit_flips = True
    if node.simulation.faults.over:
        if node.booted:  # the final checks come before the next routine scrub
            for manager in node.snapshot_managers.values():
                manager.saved.is_suspect = True
        return
    if node.booted and world.happens(100):
        node.handle(node.save)  # most runs would have few files
    for name in disk.names(DIRECTORY) if world.happens(100) else ():
        is_data = owner_of(name) is not None or name.startswith(
            (CHECKPOINT_PREFIX, MIRROR_PREFIX, SNAPSHOT_PREFIX)
        )
        if (
            is_data
            and world.happens(300)
            and (size := len(disk._names[f"{DIRECTORY}/{name}"].durable))
        ):
            world.count("bits flipped")
            disk.flip_bit(f"{DIRECTORY}/{name}", world.rng.below(8 * size))
    world.after(300 * MILLISECOND, lambda: keep_flipping(node))


def check_zeroed_block(world: World, stopped: FaultyDisk) -> None:
    """Open a copy of a cleanly stopped node's disk that has lost one block."""
    disk = stopped.durable_image()
    recovery = recover(disk, DIRECTORY)
    last = recovery.segments[-1]
    name, offset = last.name, (0, last.end - 1)[world.rng.below(2)]
    if world.happens(300):
        segment = recovery.segments[world.rng.below(len(recovery.segments))]
        name, offset = segment.name, world.rng.below(segment.end)
    file = disk.open(f"{DIRECTORY}/{name}")
    offset -= offset % BLOCK_BYTES
    file.write_at(offset, bytes(min(BLOCK_BYTES, file.size() - offset)))
    file.datasync()
    names = segment_names(disk, DIRECTORY)
    world.count("blocks zeroed")
    try:
        found = Wal.open(disk, DIRECTORY, SEGMENT_BYTES).recovered
    except LogDamaged:
        if segment_names(disk, DIRECTORY) != names:
            raise Violation(f"a refused start deletes one of {names}") from None
        return
    for number, before in recovery.partitions.items():
        after = found.get(number)
        if after is None or (after.last_index, after.term) != (before.last_index, before.term):
            raise Violation(f"zeros at byte {offset} of {name} cost partition {number} its tail")
