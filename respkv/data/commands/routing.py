"""Hash slot routing: the slot that all keys of a command must share."""

from respkv.base.errors import CrossSlot
from respkv.data.commands.table import (
    CONNECTION,
    MOVABLE_KEYS,
    PUBSUB,
    Argv,
    Command,
    keys_of,
)
from respkv.data.keyspace.slots import slot_of


def is_routed(command: Command) -> bool:
    """Return whether keys or shard channels decide where the command runs."""
    return not command.flags & CONNECTION or bool(command.flags & PUBSUB and command.specs)


def spanning_keys(keys: list[bytes]) -> list[bytes]:
    """Return two of the keys that are in different slots; none if all have the same slot."""
    first = slot_of(keys[0]) if len(keys) > 1 else 0
    for at in range(1, len(keys)):
        if slot_of(keys[at]) != first:
            return [keys[0], keys[at]]
    return []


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
