"""Bitmap commands: SETBIT, GETBIT, BITCOUNT, BITPOS, BITOP and BITFIELD.

Bitmaps are strings. Bit 0 is the most significant bit of the first byte.
"""

from typing import Final

from bitarray import bitarray

from respkv.base.errors import BadSyntax, CommandError, quoted
from respkv.data.commands.arguments import (
    INT64_MAX,
    int64_or_none,
    lookup_string,
    parse_int64,
    wrapped_int64,
)
from respkv.data.commands.common.semantics import accepts_newer_option, answers_as_redis_7
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.sizes.rules import CREATES, LITTLE, Keys, SizeRule, Work
from respkv.data.commands.sizes.selections import largest
from respkv.data.commands.sizes.strings import pads, stored_bytes
from respkv.data.commands.sizes.values import Size, Sizes
from respkv.data.commands.strings import STRING_BYTES_MAX
from respkv.data.commands.table import DENYOOM, FAST, READONLY, WRITE, Argv, command
from respkv.data.keyspace.event_classes import GENERIC, STRING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.strings.long_string import (
    BLOCK_BYTES,
    LONG_BYTES,
    ZERO_BLOCK,
    Block,
    LongString,
    growing,
    of_blocks,
)
from respkv.data.keyspace.types.values import StringValue

BYTES_PER_ELEMENT: Final = 500  # that BITOP handles in the time of another command's element

# Strings are counted and searched one block at a time. Larger blocks would not fit in the CPU cache.
_ONES: Final = b"\xff" * BLOCK_BYTES
_FIRST_SEARCHED_BYTES: Final = 64  # BITPOS reads more each time, so an early bit costs little


@command(arity=4, flags=WRITE | DENYOOM, group="bitmap", keys=(1, 1, 1), access="RW access update",
         size=pads(lambda argv: (int64_or_none(argv[2]) or 0) >> 3))  # fmt: skip
def setbit(keyspace: Keyspace, argv: Argv) -> int:
    key = argv[1]
    offset = parse_bit_offset(argv[2])
    new = int64_or_none(argv[3])
    if new is None or not 0 <= new <= 1:
        raise CommandError(b"ERR bit is not an integer or out of range")
    value = lookup_string(keyspace, key)
    at = offset >> 3
    mask = 0x80 >> (offset & 7)
    old = int(value is not None and at < len(value) and value[at] & mask != 0)
    if value is None or at >= len(value) or old != new:
        grown = growing(value, at + 1)
        if old != new:
            grown[at] ^= mask
        keyspace.set(key, grown, keeps_deadline=True)
        keyspace.notify(STRING, b"setbit", key)
    return old


@command(arity=3, flags=READONLY | FAST, group="bitmap", keys=(1, 1, 1), access="RO access",
         size=LITTLE)  # fmt: skip
def getbit(keyspace: Keyspace, argv: Argv) -> int:
    offset = parse_bit_offset(argv[2])
    value = lookup_string(keyspace, argv[1])
    at = offset >> 3
    return int(value is not None and at < len(value) and value[at] & (0x80 >> (offset & 7)) != 0)


@command(arity=-2, flags=READONLY, group="bitmap", keys=(1, 1, 1), access="RO access", size=LITTLE)
def bitcount(keyspace: Keyspace, argv: Argv) -> int:
    is_old = answers_as_redis_7(keyspace)  # which checked the key before the arguments
    if is_old and lookup_string(keyspace, argv[1]) is None:
        return 0
    if len(argv) > 5 or (len(argv) == 3 and not accepts_newer_option(keyspace)):
        raise BadSyntax
    start = parse_int64(argv[2]) if len(argv) > 2 else 0
    end = parse_int64(argv[3]) if len(argv) > 3 else -1
    is_empty = end < start < 0
    in_bits = len(argv) == 5 and not (is_old and is_empty) and _parse_unit(argv[4])
    value = lookup_string(keyspace, argv[1])
    if value is None or is_empty:
        return 0
    return _count(value, *_bit_range(start, end, len(value), in_bits))


@command(arity=-3, flags=READONLY, group="bitmap", keys=(1, 1, 1), access="RO access", size=LITTLE)
def bitpos(keyspace: Keyspace, argv: Argv) -> int:
    """Find the first 0 or 1 bit. Without an end argument, the string is treated as zero-padded."""
    bit = parse_int64(argv[2])
    if not 0 <= bit <= 1:
        raise CommandError(b"ERR The bit argument must be 1 or 0.")
    if answers_as_redis_7(keyspace) and lookup_string(keyspace, argv[1]) is None:
        return -bit
    if len(argv) > 6:
        raise BadSyntax
    start = parse_int64(argv[3]) if len(argv) > 3 else 0
    in_bits = len(argv) == 6 and _parse_unit(argv[5])
    end = parse_int64(argv[4]) if len(argv) > 4 else -1
    value = lookup_string(keyspace, argv[1])
    if value is None:
        return -bit
    first, last = _bit_range(start, end, len(value), in_bits)
    if first > last:
        return -1
    found = _find(value, bit, first, last)
    return last + 1 if found < 0 and bit == 0 and len(argv) < 5 else found


def parse_bit_offset(raw: bytes, width: int = 0) -> int:
    """Parse a bit offset. With a `width`, `#n` means the first bit of the n-th field.

    Raises:
        CommandError: the offset is not an integer, is negative, or exceeds the string size limit.
    """
    times = width if width and raw[:1] == b"#" else 0
    offset = int64_or_none(raw[1:] if times else raw)
    if offset is not None and times:
        offset = wrapped_int64(offset * times)
    if offset is None or not 0 <= offset < STRING_BYTES_MAX * 8:
        raise CommandError(b"ERR bit offset is not an integer or out of range")
    return offset


def _parse_unit(raw: bytes) -> bool:
    """Parse BIT or BYTE; return True for BIT."""
    unit = raw.upper()
    if unit not in (b"BIT", b"BYTE"):
        raise BadSyntax
    return unit == b"BIT"


def _bit_range(start: int, end: int, size: int, in_bits: bool) -> tuple[int, int]:
    """Return the first and last bit of a range; negative indexes count from the string's end."""
    total = size * 8 if in_bits else size
    start = max(start + total if start < 0 else start, 0)
    end = min(max(end + total if end < 0 else end, 0), total - 1)
    return (start, end) if in_bits else (start * 8, end * 8 + 7)


def _count(value: StringValue, first: int, last: int) -> int:
    """Count the set bits from `first` to `last`, inclusive."""
    if first > last:
        return 0
    if not isinstance(value, LongString):
        return bitarray(buffer=value, endian="big").count(1, first, last + 1)
    at, end, count = first >> 3, (last >> 3) + 1, 0
    while at < end:
        bits = bitarray(buffer=value[at : min(at + BLOCK_BYTES, end)], endian="big")
        count += bits.count(1, max(first - 8 * at, 0), last + 1 - 8 * at)
        at = value.stored_from(at + BLOCK_BYTES, end)
    return count


def _find(value: StringValue, bit: int, first: int, last: int) -> int:
    """Return the position of the first bit equal to `bit` in [first, last], or -1."""
    ignored = first & 7
    skippable = ZERO_BLOCK if bit else _ONES
    at, end, step = first >> 3, (last >> 3) + 1, _FIRST_SEARCHED_BYTES
    while at < end:
        block = value[at : min(at + step, end)]
        if not skippable.startswith(block):
            width = len(block) * 8
            wanted = int.from_bytes(block, "big")
            if bit == 0:
                wanted ^= (1 << width) - 1
            wanted &= (1 << (width - ignored)) - 1
            if wanted:
                found = at * 8 + width - wanted.bit_length()
                return found if found <= last else -1
        ignored = 0
        at, step = at + step, min(4 * step, BLOCK_BYTES)
        if bit and isinstance(value, LongString):
            at = value.stored_from(at, end)
    return -1


# BITOP

_FIRST_AGAINST_OTHERS: Final = (b"DIFF", b"DIFF1", b"ANDOR")
_NEWER_OPERATIONS: Final = (*_FIRST_AGAINST_OTHERS, b"ONE")


def _combined(sizes: Sizes, keys: Keys, argv: Argv) -> Work:
    length = largest(sizes, keys[1:], argv).total_bytes
    stored = sum([stored_bytes(sizes.of(key)) for key in keys[1:]])
    kept = length if argv[1].upper() == b"NOT" else min(stored, length)
    return Work(0, kept).storing(keys[0], Size(length, length))


def _combined_elements(sizes: Sizes, keys: Keys, argv: Argv) -> int:
    return sum([sizes.of(key).total_bytes // BYTES_PER_ELEMENT for key in dict.fromkeys(keys[1:])])


@command(arity=-4, flags=WRITE | DENYOOM, group="bitmap",
         specs=(KeySpec("OW update", (2, 2, 1)), KeySpec("RO access", (3, -1, 1))),
         size=SizeRule(flags=CREATES, work=_combined, elements=_combined_elements))  # fmt: skip
def bitop(keyspace: Keyspace, argv: Argv) -> int:
    operation, key = argv[1].upper(), argv[2]
    if operation not in (b"AND", b"OR", b"XOR", b"NOT") and not (
        operation in _NEWER_OPERATIONS and accepts_newer_option(keyspace)
    ):
        raise BadSyntax
    if operation in _FIRST_AGAINST_OTHERS and len(argv) < 5:
        raise CommandError(
            b"ERR BITOP %b must be called with at least two source keys." % operation
        )
    if operation == b"NOT" and len(argv) != 4:
        raise CommandError(b"ERR BITOP NOT must be called with a single source key.")
    sources = [lookup_string(keyspace, source, is_source=True) or b"" for source in argv[3:]]
    size = max(map(len, sources))
    result = _combine_strings(operation, sources, size)
    if size:
        keyspace.set(key, result)
        keyspace.notify(STRING, b"set", key)
    elif keyspace.contains(key):
        keyspace.delete(key)
        keyspace.notify(GENERIC, b"del", key)
    return size


def _combine_strings(
    operation: bytes, sources: list[StringValue], size: int
) -> bytearray | LongString:
    """Apply a BITOP operation; shorter sources are zero-padded to `size`."""
    if size <= LONG_BYTES:
        flat = [bytes(each) if isinstance(each, LongString) else each for each in sources]
        return _combine(operation, flat, size)
    blocks: dict[int, bytes] = {}
    count = -(-size // BLOCK_BYTES)
    for number in range(count):
        block = _combine_blocks(operation, [_block(source, number) for source in sources])
        if block is not ZERO_BLOCK:
            blocks[number] = block
    if operation == b"NOT":
        last = blocks[count - 1][: size - (count - 1) * BLOCK_BYTES]
        blocks[count - 1] = last.ljust(BLOCK_BYTES, b"\0")
    return of_blocks(blocks, size)


def _block(source: StringValue, number: int) -> Block:
    """Return a block, which is short or empty if zeros follow."""
    if isinstance(source, LongString):
        return source.block(number)
    return source[number * BLOCK_BYTES : (number + 1) * BLOCK_BYTES]


def _combine_blocks(operation: bytes, blocks: list[Block]) -> bytes:
    """Apply a BITOP operation to one block of each source.

    Returns the `ZERO_BLOCK` object if absent blocks alone make the result zero, so that a sparse
    string stays sparse.
    """
    stored = sum([1 for block in blocks if block and block is not ZERO_BLOCK])
    if not stored:
        return _ONES if operation == b"NOT" else ZERO_BLOCK
    if operation == b"AND" and stored < len(blocks):
        return ZERO_BLOCK
    return bytes(_combine(operation, blocks, BLOCK_BYTES))


def _combine(operation: bytes, sources: list[Block], size: int) -> bytearray:
    """Apply a BITOP operation to strings, which count as zero-padded to `size`."""
    result = bytearray(sources[0])
    result += bytes(size - len(result))
    bits = bitarray(buffer=result)
    if operation == b"NOT":
        bits.invert()
    elif operation in _NEWER_OPERATIONS:
        _select_bits(operation, bits, sources[1:], size)
    else:
        for source in sources[1:]:
            if operation == b"AND":
                bits &= _padded_bits(source, size)
            elif operation == b"OR":
                bits |= _padded_bits(source, size)
            else:
                bits ^= _padded_bits(source, size)
    return result


def _padded_bits(source: Block, size: int) -> bitarray:
    return bitarray(buffer=source if len(source) == size else source.ljust(size, b"\0"))


def _select_bits(operation: bytes, first: bitarray, sources: list[Block], size: int) -> None:
    """Apply DIFF, DIFF1, ANDOR or ONE to the bits of the first source, in place."""
    others, repeated = bitarray(8 * size), bitarray(8 * size)
    for source in sources:
        bits = _padded_bits(source, size)
        if operation == b"ONE":
            repeated |= others & bits
        others |= bits
    if operation == b"ONE":
        first ^= others
        first &= ~repeated
    elif operation == b"DIFF":
        first &= ~others
    else:
        if operation == b"DIFF1":
            first.invert()
        first &= others


# BITFIELD: big-endian integers of any width, at any bit offset.

_UINT64_MASK: Final = (1 << 64) - 1
# By name: width, mask, lowest and highest value.
_TYPES: Final[dict[bytes, tuple[int, int, int, int]]] = {
    **{b"u%d" % width: (width, 2**width - 1, 0, 2**width - 1) for width in range(1, 64)},
    **{
        b"i%d" % width: (width, 2**width - 1, -(2 ** (width - 1)), 2 ** (width - 1) - 1)
        for width in range(1, 65)
    },
}
_BAD_TYPE: Final = (
    b"ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but "
    b"i64 is."
)


def _last_offset(argv: Argv) -> int:
    """Return a bound on the bytes that a call addresses. A field has at most eight."""
    starts = [at for at in range(2, len(argv) - 2) if argv[at].upper() in (b"SET", b"INCRBY")]
    words = [argv[at + 2] for at in starts]
    offsets = [(int64_or_none(at[1:]) or 0) * 8 for at in words if at.startswith(b"#")]
    return max([0, *offsets, *[(int64_or_none(at) or 0) >> 3 for at in words]])


@command(arity=-2, flags=WRITE | DENYOOM, group="bitmap", keys=(1, 1, 1),
         access="RW access update variable_flags", size=pads(_last_offset))  # fmt: skip
def bitfield(keyspace: Keyspace, argv: Argv) -> list[int | None]:
    operations = _parse_operations(argv)
    key = argv[1]
    value = lookup_string(keyspace, key)
    size = max([operation.end for operation in operations if operation.writes], default=0)
    if size == 0:
        return _read_all(operations, value)
    changed = value is None or len(value) < size
    grown = growing(value, size)
    replies: list[int | None] = []
    for operation in operations:
        old = operation.read(grown)
        new: int | None = old
        if operation.writes:
            new = operation.result(old)
            if new is not None and new != old:
                operation.write(grown, new)
                changed = True
        replies.append(old if operation.name == b"SET" and new is not None else new)
    if changed:
        keyspace.set(key, grown, keeps_deadline=True)
        keyspace.notify(STRING, b"setbit", key)
    return replies


@command(arity=-2, flags=READONLY | FAST, group="bitmap", keys=(1, 1, 1), access="RO access",
         size=LITTLE)  # fmt: skip
def bitfield_ro(keyspace: Keyspace, argv: Argv) -> list[int | None]:
    operations = _parse_operations(argv)
    if any([operation.writes for operation in operations]):
        raise CommandError(b"ERR BITFIELD_RO only supports the GET subcommand")
    return _read_all(operations, lookup_string(keyspace, argv[1]))


class FieldOperation:
    """One GET, SET or INCRBY of BITFIELD, on a field of `width` bits in bytes [start, end)."""

    def __init__(self, name: bytes, integer_type: bytes, offset: bytes) -> None:
        self.name = name
        self.writes = name != b"GET"
        found = _TYPES.get(integer_type) or _TYPES.get(quoted(integer_type))
        if found is None:
            raise CommandError(_BAD_TYPE)
        width, self.mask, self.low, self.high = found
        bit = parse_bit_offset(offset, width)
        self.start: int = bit >> 3
        self.end: int = (bit + width + 7) >> 3
        self.shift: int = self.end * 8 - bit - width  # bits that follow the field in its last byte
        self.overflow = b"WRAP"
        self.argument = 0

    def read(self, value: StringValue) -> int:
        """Return the field's value; bytes past the end of the string read as zero."""
        part = value[self.start : self.end]
        missing = self.end - self.start - len(part)
        number = (int.from_bytes(part, "big") << 8 * missing >> self.shift) & self.mask
        return number if number <= self.high else self._with_sign(number)

    def write(self, value: bytearray | LongString, number: int) -> None:
        """Store `number` in the field; the string must already be long enough."""
        old = int.from_bytes(value[self.start : self.end], "big") & ~(self.mask << self.shift)
        new = old | (number & self.mask) << self.shift
        value[self.start : self.end] = new.to_bytes(self.end - self.start, "big")

    def result(self, old: int) -> int | None:
        """Return the value that replaces `old`, or None on overflow with OVERFLOW FAIL."""
        if self.name == b"INCRBY":
            number = old + self.argument
        else:
            number = self.argument if self.low else self.argument & _UINT64_MASK
        if self.low <= number <= self.high:
            return number
        if self.overflow == b"FAIL":
            return None
        if self.overflow == b"WRAP":
            return self._with_sign(number & self.mask)
        # For a SET this far below the range, Redis' own check overflows and saturates upward.
        if number > self.high or (self.name == b"SET" and self.high - number > INT64_MAX):
            return self.high
        return self.low

    def _with_sign(self, number: int) -> int:
        return number if number <= self.high else number - self.mask - 1


def _parse_operations(argv: Argv) -> list[FieldOperation]:
    operations: list[FieldOperation] = []
    overflow = b"WRAP"
    position, last = 2, len(argv) - 1
    while position <= last:
        name = argv[position].upper()
        left = last - position
        if name == b"GET" and left >= 2:
            operations.append(FieldOperation(name, argv[position + 1], argv[position + 2]))
            position += 3
        elif name == b"OVERFLOW" and left >= 1:
            overflow = argv[position + 1].upper()
            if overflow not in (b"WRAP", b"SAT", b"FAIL"):
                raise CommandError(b"ERR Invalid OVERFLOW type specified")
            position += 2
        elif name in (b"SET", b"INCRBY") and left >= 3:
            operation = FieldOperation(name, argv[position + 1], argv[position + 2])
            operation.argument = parse_int64(argv[position + 3])
            operation.overflow = overflow
            operations.append(operation)
            position += 4
        else:
            raise BadSyntax
    return operations


def _read_all(operations: list[FieldOperation], value: StringValue | None) -> list[int | None]:
    return [operation.read(value or b"") for operation in operations]
