"""Redis' HyperLogLog string format: header, dense and sparse encodings, and register updates.

header  "HYLL", encoding u8 (0 dense, 1 sparse), 3 unused bytes, cached count u64 little endian,
        whose highest bit marks the cache as stale
dense   16,384 registers of 6 bits, least significant bits first
sparse  runs: 00llllll          l+1 registers with value 0
              01llllll llllllll l+1 registers with value 0, up to all 16,384
              1vvvvvll          l+1 registers with value v+1
"""

import re
from typing import Final

from respkv.commands.arguments import lookup_string
from respkv.errors import CorruptedHyperLogLog, NotHyperLogLog
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.strings.long_string import LongString

REGISTERS: Final = 1 << 14
HEADER_BYTES: Final = 16
DENSE_BYTES: Final = HEADER_BYTES + REGISTERS * 6 // 8
DENSE: Final = 0
SPARSE: Final = 1
EMPTY: Final = b"HYLL\x01" + bytes(11) + b"\x7f\xff"
OUT_OF_DATE: Final = 0x80  # in the last byte of the cached count


def lookup_hll(keyspace: Keyspace, key: bytes) -> bytes | bytearray | None:
    """Return the HyperLogLog at `key`, or None if the key does not exist.

    Raises:
        CommandError: the key holds another type, or a string that is not a HyperLogLog.
    """
    value = lookup_string(keyspace, key)
    if value is None:
        return None
    if len(value) < HEADER_BYTES or value[:4] != b"HYLL" or value[4] > SPARSE:
        raise NotHyperLogLog
    if value[4] == DENSE and len(value) != DENSE_BYTES:
        raise NotHyperLogLog
    return bytes(value) if isinstance(value, LongString) else value


def registers_of(hll: bytes | bytearray) -> bytes:
    """Decode the registers of either encoding, one byte each.

    Raises:
        CorruptedHyperLogLog: the sparse runs do not cover exactly all registers.
    """
    if hll[4] == DENSE:
        return _unpack(bytes(hll[HEADER_BYTES:]))
    parts: list[bytes] = []
    total = 0
    for match in RUNS.finditer(hll, HEADER_BYTES):
        runs = match.group()
        if 0x40 <= runs[0] < 0x80:
            part = bytes(run_at(runs, 0)[1])
        else:
            part = b"".join(map(_EXPANDED.__getitem__, runs))
        parts.append(part)
        total += len(part)
        if total > REGISTERS:
            break
    if total != REGISTERS:
        raise CorruptedHyperLogLog
    return b"".join(parts)


def run_at(hll: bytes | bytearray, at: int) -> tuple[int, int, int]:
    """Decode the run at offset `at`: (size in bytes, number of registers, their value)."""
    code = hll[at]
    if code & 0x80:
        return 1, (code & 3) + 1, (code >> 2 & 0x1F) + 1
    if code & 0x40:
        more = hll[at + 1] if at + 1 < len(hll) else 0  # as if the string were NUL-terminated
        return 2, ((code & 0x3F) << 8 | more) + 1, 0
    return 1, code + 1, 0


# Matches one two-byte run, or up to 64 one-byte runs, which `_EXPANDED` decodes.
RUNS: Final = re.compile(rb"[\x40-\x7f].?|[^\x40-\x7f]{1,64}", re.DOTALL)
_EXPANDED: Final = [
    bytes((value,)) * span for _, span, value in [run_at(bytes((code,)), 0) for code in range(256)]
]


def to_dense(hll: bytes | bytearray, registers: bytes) -> bytearray:
    """Return the dense encoding of these registers, with the header of `hll`."""
    dense = bytearray(hll[:HEADER_BYTES])
    dense[4] = DENSE
    dense += _pack(registers)
    return dense


def raise_dense(hll: bytearray, index: int, value: int) -> bool:
    """Raise a register in the dense encoding to `value`; return whether it was lower."""
    at = HEADER_BYTES + (index * 6 >> 3)
    shift = index * 6 & 7
    pair = int.from_bytes(hll[at : at + 2], "little")
    if (pair >> shift & 0x3F) >= value:
        return False
    pair = pair & ~(0x3F << shift) | value << shift
    hll[at : at + 2] = pair.to_bytes(2 if at + 1 < DENSE_BYTES else 1, "little")
    return True


# Bulk operations: each step is a single pass in C over all 16,384 registers.

_HIGH_BITS: Final = int.from_bytes(b"\x80" * REGISTERS, "little")


def register_maxima(registers: bytes, others: bytes) -> bytes:
    """Return the element-wise maximum of two register arrays."""
    one, other = int.from_bytes(registers, "little"), int.from_bytes(others, "little")
    not_less = (one | _HIGH_BITS) - other & _HIGH_BITS  # 0x80 in each byte where one >= other
    chosen = not_less | not_less - (not_less >> 7)
    return (other ^ (one ^ other) & chosen).to_bytes(REGISTERS, "little")


def _shifts(left: int) -> bytes:
    """Return a table for `translate` that shifts each byte's bits left, or right if negative."""
    return bytes([(byte << left if left > 0 else byte >> -left) & 0xFF for byte in range(256)])


_LEFT_2: Final = _shifts(2)
_LEFT_4: Final = _shifts(4)
_LEFT_6: Final = _shifts(6)
_RIGHT_2: Final = _shifts(-2)
_RIGHT_4: Final = _shifts(-4)
_RIGHT_6: Final = _shifts(-6)
_LOW_6: Final = bytes([byte & 0x3F for byte in range(256)])


def _unpack(packed: bytes) -> bytes:
    """Unpack dense registers; three bytes hold four registers."""
    first, second, third = packed[0::3], packed[1::3], packed[2::3]
    registers = bytearray(REGISTERS)
    registers[0::4] = first.translate(_LOW_6)
    registers[1::4] = _bitwise_or(first.translate(_RIGHT_6), second.translate(_LEFT_2)).translate(
        _LOW_6
    )
    registers[2::4] = _bitwise_or(second.translate(_RIGHT_4), third.translate(_LEFT_4)).translate(
        _LOW_6
    )
    registers[3::4] = third.translate(_RIGHT_2)
    return bytes(registers)


def _pack(registers: bytes) -> bytes:
    first, second, third, fourth = (registers[start::4] for start in range(4))
    packed = bytearray(DENSE_BYTES - HEADER_BYTES)
    packed[0::3] = _bitwise_or(first, second.translate(_LEFT_6))
    packed[1::3] = _bitwise_or(second.translate(_RIGHT_2), third.translate(_LEFT_4))
    packed[2::3] = _bitwise_or(third.translate(_RIGHT_4), fourth.translate(_LEFT_2))
    return bytes(packed)


def _bitwise_or(one: bytes, other: bytes) -> bytes:
    both = int.from_bytes(one, "little") | int.from_bytes(other, "little")
    return both.to_bytes(len(one), "little")


# Sparse updates. GET exposes the bytes, so runs are split and merged exactly as in Redis.

SPARSE_BYTES_MAX: Final = 3_000  # hll-sparse-max-bytes; fixed, because replicas must agree
SPARSE_VALUE_MAX: Final = 32
SHORT_ZEROS_MAX: Final = 64
RUN_MAX: Final = 4  # the most registers in a run with a non-zero value
RUNS_MERGED: Final = 5  # runs that are checked for equal neighbours after an update

LONG_BYTES: Final = 1_000  # above this size, two-byte runs are rare
_SPANS: Final = bytes([run_at(bytes((code,)), 0)[1] & 0xFF for code in range(256)])

UNCHANGED: Final = 0
CHANGED: Final = 1
FULL: Final = 2  # not updated: the value must be converted to the dense encoding


class SparseWriter:
    """Updates a sparse HyperLogLog in place; a cursor makes ascending updates cheap."""

    def __init__(self, hll: bytearray) -> None:
        self._hll = hll
        self._at = HEADER_BYTES  # cursor: offset and first register of the run to search from
        self._first = 0

    def raise_register(self, index: int, value: int) -> int:
        """Raise a register to at least `value`; return UNCHANGED, CHANGED or FULL.

        Raises:
            CorruptedHyperLogLog: no run covers this register.
        """
        if value > SPARSE_VALUE_MAX:
            return FULL
        hll = self._hll
        previous, at, first, span = self._find(index)
        code = hll[at]
        if code & 0x80:
            old_value = (code >> 2 & 0x1F) + 1
            if old_value >= value:
                return UNCHANGED
            new = _run(old_value, index - first) + _run(value, 1)
            new += _run(old_value, first + span - 1 - index)
        else:
            new = _run(0, index - first) + _run(value, 1) + _run(0, first + span - 1 - index)
        old_size = 2 if code & 0xC0 == 0x40 else 1
        growth = len(new) - old_size
        if growth > 0 and len(hll) + growth > SPARSE_BYTES_MAX:
            return FULL
        hll[at : at + old_size] = new
        _merge(hll, previous or HEADER_BYTES)
        return CHANGED

    def _find(self, index: int) -> tuple[int, int, int, int]:
        """Find a register's run: (previous run's offset or 0, offset, first register, span)."""
        hll = self._hll
        end = len(hll)
        previous, at, first = 0, self._at, self._first
        if index < first:
            at, first = HEADER_BYTES, 0
        if at == HEADER_BYTES and end > LONG_BYTES:
            previous, at, first = _skip(hll, index)
        begin = at
        while at < end:
            code = hll[at]
            size = 1
            if code < 0x40:
                span = code + 1
            elif code >= 0x80:
                span = (code & 3) + 1
            else:
                size = 2
                span = ((code & 0x3F) << 8 | (hll[at + 1] if at + 1 < end else 0)) + 1
            if index < first + span:
                break
            previous = at
            at += size
            first += span
        else:
            raise CorruptedHyperLogLog
        if previous:
            self._at, self._first = previous, first - run_at(hll, previous)[1]
        else:
            self._at, self._first = HEADER_BYTES, 0
            if begin != HEADER_BYTES:  # the search began at this run: find the one before it
                return self._find(index)
        return previous, at, first, span


def _skip(hll: bytearray, index: int) -> tuple[int, int, int]:
    """Skip ahead to a run at or before a register's run, up to 64 runs at a time.

    Returns (previous run's offset or 0, offset, first register). This takes a third of the time of
    a run-by-run search, unless most runs have two bytes.
    """
    previous, first = 0, 0
    for match in RUNS.finditer(hll, HEADER_BYTES):
        runs = match.group()
        is_long = 0x40 <= runs[0] < 0x80
        span = run_at(runs, 0)[1] if is_long else sum(runs.translate(_SPANS))
        if index < first + span:
            return previous, match.start(), first
        first += span
        previous = match.start() if is_long else match.end() - 1
    raise CorruptedHyperLogLog


def _run(value: int, span: int) -> bytes:
    """Encode a run of `span` registers with `value`; an empty run encodes as b""."""
    if span == 0:
        return b""
    if value:
        return bytes((0x80 | value - 1 << 2 | span - 1,))
    if span > SHORT_ZEROS_MAX:
        return bytes((0x40 | span - 1 >> 8, span - 1 & 0xFF))
    return bytes((span - 1,))


def _merge(hll: bytearray, at: int) -> None:
    """Merge adjacent runs of equal value that fit in one run, starting at offset `at`."""
    for _ in range(RUNS_MERGED):
        if at >= len(hll):
            return
        code = hll[at]
        if code & 0xC0 == 0x40:
            at += 2
            continue
        if code & 0x80 and at + 1 < len(hll):
            following = hll[at + 1]
            span = (code & 3) + (following & 3) + 2
            if code & 0xFC == following & 0xFC and span <= RUN_MAX:
                hll[at : at + 2] = bytes((code & 0xFC | span - 1,))
                continue
        at += 1
