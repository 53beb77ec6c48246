"""Bit flips in the data files of one node, which the others must be able to repair."""

from typing import TYPE_CHECKING

from respkv.log.snapshot import CHECKPOINT_PREFIX, MIRROR_PREFIX, SNAPSHOT_PREFIX
from respkv.simulation.host import DIRECTORY
from respkv.simulation.world import MILLISECOND
from respkv.storage.volume import owner_of

if TYPE_CHECKING:
    from tests.simulation.model.node import SimulatedNode


def keep_flipping(node: "SimulatedNode") -> None:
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
