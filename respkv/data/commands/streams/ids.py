"""Parses and formats stream entry IDs: "ms-sequence", two unsigned 64-bit integers.

In memory an ID is a single integer, `ms << 64 | sequence`.
"""

from typing import Final

from respkv.base.digits import short_number
from respkv.base.errors import CommandError, InvalidStreamId
from respkv.data.commands.arguments import int64_or_none
from respkv.data.keyspace.types.streams.node import SEQUENCE_MASK
from respkv.data.keyspace.types.streams.stream import MAX_ID

ID_BYTES_MAX: Final = 127
_KEY_BYTES: Final = 16
_C_SPACES: Final = b" \t\n\v\f\r"


def parse_id(raw: bytes) -> int:
    """Parse an entry ID; a missing sequence number is 0.

    Raises:
        InvalidStreamId: `raw` is not a valid ID.
    """
    return _parse(raw, 0)


def parse_any_id(raw: bytes, missing_sequence: int = 0) -> int:
    """Parse an entry ID, also accepting "-" for the smallest and "+" for the largest."""
    if raw == b"-":
        return 0
    return MAX_ID if raw == b"+" else _parse(raw, missing_sequence)


def parse_new_id(raw: bytes) -> tuple[int, bool]:
    """Parse the ID of XADD; also return whether it has a sequence number ("ms-*" has none)."""
    if raw[-2:] == b"-*" and len(raw) <= ID_BYTES_MAX:
        return _parse(raw[:-2] + b"-0", 0), False
    return _parse(raw, 0), True


def parse_start(raw: bytes) -> int:
    """Parse the start of an interval and return its first ID; a "(" prefix is exclusive."""
    if len(raw) > 1 and raw[0] == 40:
        start = _parse(raw[1:], 0)
        if start == MAX_ID:
            raise CommandError(b"ERR invalid start ID for the interval")
        return start + 1
    return parse_any_id(raw)


def parse_end(raw: bytes) -> int:
    """Parse the end of an interval and return its last ID; a "(" prefix is exclusive."""
    if len(raw) > 1 and raw[0] == 40:
        end = _parse(raw[1:], SEQUENCE_MASK)
        if end == 0:
            raise CommandError(b"ERR invalid end ID for the interval")
        return end - 1
    return parse_any_id(raw, SEQUENCE_MASK)


def format_id(entry_id: int) -> bytes:
    """Format an entry ID as "ms-sequence"."""
    return b"%d-%d" % (entry_id >> 64, entry_id & SEQUENCE_MASK)


def radix_nodes(ids: list[int]) -> int:
    """Count the nodes that Redis' radix tree would have with these sorted IDs as 16-byte keys.

    The tree has one node for the end of each key, and one for each branching point. It has one more
    for each run of bytes between two such points, not counting the byte on which the first point
    branches.
    """
    if not ids:
        return 1
    nodes = len(ids)
    depths = [-1]  # the branching depths on the path to the current key
    for position in range(1, len(ids) + 1):
        depth = -1
        if position < len(ids):
            depth = _KEY_BYTES - ((ids[position] ^ ids[position - 1]).bit_length() + 7) // 8
        if _KEY_BYTES - max(depths[-1], depth) > 1:
            nodes += 1
        while depths[-1] > depth:
            branch = depths.pop()
            nodes += 2 if branch - max(depths[-1], depth) > 1 else 1
        if depths[-1] < depth:
            depths.append(depth)
    return nodes


def _parse(raw: bytes, missing_sequence: int) -> int:
    if len(raw) > ID_BYTES_MAX:
        raise InvalidStreamId
    ms, dash, sequence = raw.partition(b"\0")[0].partition(b"-")
    return (_parse_u64(ms) << 64) | (_parse_u64(sequence) if dash else missing_sequence)


def _parse_u64(raw: bytes) -> int:
    """Parse an integer as C's strtoull does, but refuse a well-formed negative int64."""
    value = short_number(raw)
    if value >= 0:
        return value
    digits, negative = raw, False
    if not raw.isdigit():
        number = int64_or_none(raw)
        digits = raw.lstrip(_C_SPACES)
        negative = digits[:1] == b"-"
        if digits[:1] in (b"-", b"+"):
            digits = digits[1:]
        if not digits.isdigit() or (number is not None and number < 0):
            raise InvalidStreamId
    value = int(digits)
    if value > SEQUENCE_MASK:
        raise InvalidStreamId
    return -value & SEQUENCE_MASK if negative else value
