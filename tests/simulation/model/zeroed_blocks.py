"""A block of a stopped node's log reads as zeros: the log must be whole, or be refused."""

from respkv.log.damage import LogDamaged
from respkv.log.recovery import recover
from respkv.log.segment import segment_names
from respkv.log.wal import Wal
from respkv.simulation.faulty_disk import FaultyDisk
from respkv.simulation.host import DIRECTORY
from respkv.simulation.machine import SEGMENT_BYTES
from respkv.simulation.violation import Violation
from respkv.simulation.world import World

BLOCK_BYTES = 1024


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
