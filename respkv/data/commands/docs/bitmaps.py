"""Documentation of the bitmap commands."""

from typing import Final

from respkv.data.commands.docs.text import Text

TEXTS: Final = {
    "BITCOUNT": Text(
        "Return how many bits are 1 in a string, or in a range of it",
        since="2.6.0",
        complexity="O(N) for a range of N bytes",
        syntax="key [index(start:integer [end_index(end:integer [index_unit(BYTE | BIT)@7.0.0])])]",
        history=(
            ("7.0.0", "The range can be given in bits (`BIT`) as well as in bytes (`BYTE`)."),
            ("8.0.0", "Without `end`, the range extends to the last byte."),
        ),
    ),
    "BITFIELD": Text(
        "Read, write and increment integers of up to 64 bits at any bit offset of a string",
        since="3.2.0",
        complexity="O(N) for N operations",
        syntax="key [operation(GET encoding_offset(encoding offset:integer) | "
        "write([OVERFLOW wrap_sat_fail(WRAP | SAT | FAIL)] write_operation(SET "
        "encoding_offset_value(encoding offset:integer value:integer) | INCRBY "
        "encoding_offset_increment(encoding offset:integer increment:integer))))...]",
        notes=("GET reads the key; SET and INCRBY also write it",),
    ),
    "BITFIELD_RO": Text(
        "Read integers of up to 64 bits at any bit offset of a string",
        since="6.0.0",
        complexity="O(N) for N operations",
        syntax="key [GET encoding_offset(encoding offset:integer)...!]",
    ),
    "BITOP": Text(
        "Combine strings bit by bit, and store the result in a key",
        since="2.6.0",
        complexity="O(K*N) for K source keys, the longest of N bytes",
        syntax="operation(AND | OR | XOR | NOT | DIFF@8.2.0 | DIFF1@8.2.0 | ANDOR@8.2.0 | "
        "ONE@8.2.0) destkey:key key#1...",
    ),
    "BITPOS": Text(
        "Return the offset of the first 0 or the first 1 in a string, or in a range of it",
        since="2.8.7",
        complexity="O(N) for N bytes searched",
        syntax="key bit:integer [index(start:integer [end_index(end:integer [index_unit(BYTE | "
        "BIT)@7.0.0])])]",
        history=(
            ("7.0.0", "The range can be given in bits (`BIT`) as well as in bytes (`BYTE`)."),
        ),
    ),
    "GETBIT": Text(
        "Read one bit of a string; bits past the end are 0",
        since="2.2.0",
        syntax="key offset:integer",
    ),
    "SETBIT": Text(
        "Write one bit of a string, padding it with zeros if needed, and return the old bit",
        since="2.2.0",
        complexity="O(1), but the first in-place write copies a string of up to 1 MiB",
        syntax="key offset:integer value:integer",
    ),
}
