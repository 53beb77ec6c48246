"""Hash slot routing: the slot that all keys of a command must share."""

from respkv.commands.table import CONNECTION, MOVABLE_KEYS, PUBSUB, Argv, Command, keys_of
from respkv.errors import CrossSlot
from respkv.keyspace.slots import slot_of


def is_routed(command: Command) -> bool:
    """Return whether keys or shard channels decide where the command runs."""
    return not command.flags & CONNECTION or bool(command.flags & PUBSUB and command.specs)


def slot_of_command(command: Command, argv: Argv) -> int:
    """Return the hash slot of the command's keys; `command` is the result of `resolve(argv)`.

    Returns -1 for a command without keys, which any node may run.

    Raises:
        CrossSlot: the keys hash to different slots.
    """
    # Fast path: nearly every command has one key at a fixed position. This costs 50 ns on top of
    # the hash (bench/micro/slots.py).
    first, last, _ = command.keys
    if first == last and not command.flags & MOVABLE_KEYS:
        return slot_of(argv[first]) if first else -1
    slot = -1
    for key in keys_of(command, argv):
        other = slot_of(key)
        if slot != other and slot >= 0:
            raise CrossSlot()
        slot = other
    return slot
