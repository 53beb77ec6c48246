"""Commands on bits of strings."""

from typing import Final

from respkv.commands.docs.text import Text

TEXTS: Final = {
    "BITCOUNT": Text(
        "Count set bits in a string",
        since="2.6.0",
        complexity="O(N)",
        syntax="key [index(start:integer end:integer [index_unit(BYTE | BIT)@7.0.0])]",
        history=(("7.0.0", "Added the `BYTE|BIT` option."),),
    ),
    "BITFIELD": Text(
        "Perform arbitrary bitfield integer operations on strings",
        since="3.2.0",
        complexity="O(1) for each subcommand specified",
        syntax="key [operation(GET encoding_offset(encoding offset:integer) | "
        "write([OVERFLOW wrap_sat_fail(WRAP | SAT | FAIL)] write_operation(SET "
        "encoding_offset_value(encoding offset:integer value:integer) | INCRBY "
        "encoding_offset_increment(encoding offset:integer increment:integer))))...]",
        notes=("This command allows both access and modification of the key",),
    ),
    "BITFIELD_RO": Text(
        "Perform arbitrary bitfield integer operations on strings. Read-only variant of BITFIELD",
        since="6.0.0",
        complexity="O(1) for each subcommand specified",
        syntax="key [GET encoding_offset(encoding offset:integer)...!]",
    ),
    "BITOP": Text(
        "Perform bitwise operations between strings",
        since="2.6.0",
        complexity="O(N)",
        syntax="operation destkey:key key#1...",
    ),
    "BITPOS": Text(
        "Find first bit set or clear in a string",
        since="2.8.7",
        complexity="O(N)",
        syntax="key bit:integer [index(start:integer [end_index(end:integer [index_unit(BYTE | "
        "BIT)@7.0.0])])]",
        history=(("7.0.0", "Added the `BYTE|BIT` option."),),
    ),
    "GETBIT": Text(
        "Returns the bit value at offset in the string value stored at key",
        since="2.2.0",
        syntax="key offset:integer",
    ),
    "SETBIT": Text(
        "Sets or clears the bit at offset in the string value stored at key",
        since="2.2.0",
        syntax="key offset:integer value:integer",
    ),
}
