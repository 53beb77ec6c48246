"""Key access flags of a call (RO, RW, OW, ...), for ACL checks and COMMAND GETKEYSANDFLAGS."""

from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.table import Argv, Command


def accesses(command: Command, argv: Argv) -> list[tuple[int, str]]:
    """Return the position and the key-spec flags of each key in `argv`.

    A shard channel is listed like a key, with the flag `not_key`.
    """
    return [
        (position, _access_of(spec, argv)) for spec in command.specs for position in spec.find(argv)
    ]


def _access_of(spec: KeySpec, argv: Argv) -> str:
    """Return a key spec's flags for this call; `variable_flags` depend on the options."""
    if "variable_flags" not in spec.access:
        return spec.access
    if argv[0].upper() == b"BITFIELD":
        return "RO access" if _only_reads(argv) else "RW access update"
    if argv[0].upper() == b"DELEX":
        return "RW delete" if len(argv) == 4 else "RM delete"
    if any([option.upper() == b"GET" for option in argv[3:]]):
        return "RW access update"
    return "OW update"


def _only_reads(argv: Argv) -> bool:
    """Return whether this is a BITFIELD in which every operation is a GET."""
    position = 2
    while position < len(argv):
        left = len(argv) - position - 1
        option = argv[position].upper()
        if option == b"GET" and left >= 2:
            position += 3
        elif option == b"OVERFLOW" and left >= 1:
            position += 2
        else:
            return False
    return True
