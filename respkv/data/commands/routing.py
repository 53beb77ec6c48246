"""Hash slot routing: the slot that all keys of a command must share."""

from respkv.base.errors import CrossSlot
from respkv.data.commands.table import (
    CONNECTION,
    MOVABLE_KEYS,
    PUBSUB,
    SCRIPT,
    Argv,
    Command,
    keys_of,
)
from respkv.data.keyspace.local import NodeEnvironment
from respkv.data.keyspace.slots import slot_of


def is_routed(command: Command) -> bool:
    """Return whether keys or shard channels decide where the command runs."""
    return not command.flags & CONNECTION or bool(command.flags & PUBSUB and command.specs)


def count_cross_slot(node: NodeEnvironment, command: Command, argvs: list[Argv]) -> None:
    """Count the calls whose keys are in several slots. Scripts are counted when they run."""
    if not command.flags & SCRIPT:
        for argv in argvs:
            keys = keys_of(command, argv)
            if len(keys) > 1 and spans_slots(keys):
                node.count_cross_slot((command.inner or command).display_name)


def spans_slots(keys: list[bytes]) -> bool:
    """Return whether the keys are in several slots."""
    first = slot_of(keys[0]) if keys else 0
    return any(slot_of(key) != first for key in keys[1:])


def slot_of_command(command: Command, argv: Argv) -> int:
    """Return the hash slot of the command's keys; `command` is the result of `resolve(argv)`.

    Returns -1 for a command without keys, which any node may run.

    Raises:
        CrossSlot: the keys hash to different slots.
    """
    # Fast path: nearly every command has one key at a fixed position. This costs 50 ns on top of
    # the hash.
    first, last, _ = command.keys
    has_one = first == (len(argv) + last if last < 0 else last)
    if has_one and not command.flags & MOVABLE_KEYS:
        return slot_of(argv[first]) if first else -1
    slot = -1
    for key in keys_of(command, argv):
        other = slot_of(key)
        if slot != other and slot >= 0:
            raise CrossSlot()
        slot = other
    return slot
