"""The sparse HyperLogLog encoding: reads its runs and updates them.

`encoding.py` describes the format. GET exposes the bytes, so runs are split and merged exactly as
in Redis.
"""

from typing import Final

from librt.strings import read_i64_le
from librt.vecs import vec
from mypy_extensions import i64

from respkv.base.errors import CorruptedHyperLogLog
from respkv.data.commands.hyperloglog.murmur import index_and_rank

REGISTERS: Final = 1 << 14
HEADER_BYTES: Final = 16

SPARSE_BYTES_MAX: Final = 3_000  # hll-sparse-max-bytes; fixed, because replicas must agree
SPARSE_VALUE_MAX: Final = 32
SHORT_ZEROS_MAX: Final = 64
RUN_MAX: Final = 4  # the most registers in a run with a non-zero value
RUNS_MERGED: Final = 5  # runs that are checked for equal neighbours after an update

UNCHANGED: Final = 0
CHANGED: Final = 1
FULL: Final = 2  # not updated: the value must be converted to the dense encoding


def run_at(hll: bytearray, at: int) -> tuple[int, int, int]:
    """Decode the run at offset `at`: (size in bytes, number of registers, their value)."""
    code = hll[at]
    if code & 0x80:
        return 1, (code & 3) + 1, (code >> 2 & 0x1F) + 1
    if code & 0x40:
        more = hll[at + 1] if at + 1 < len(hll) else 0  # as if the string were NUL-terminated
        return 2, ((code & 0x3F) << 8 | more) + 1, 0
    return 1, code + 1, 0


def merge_sparse(hll: bytes, registers: bytearray) -> None:
    """Raise `registers`, one byte each, to those of a sparse HyperLogLog.

    Raises:
        CorruptedHyperLogLog: the runs do not cover exactly all registers.
    """
    at: i64 = HEADER_BYTES
    end: i64 = len(hll)
    index: i64 = 0
    while at < end and index < REGISTERS:
        code: i64 = hll[at]
        at += 1
        if code < 0x40:
            index += code + 1
        elif code < 0x80:
            index += ((code & 0x3F) << 8 | (hll[at] if at < end else 0)) + 1
            at += 1
        else:
            value = (code >> 2 & 0x1F) + 1
            past = index + (code & 3) + 1
            if past > REGISTERS:
                raise CorruptedHyperLogLog
            while index < past:
                if registers[index] < value:
                    registers[index] = value
                index += 1
    if at < end or index != REGISTERS:
        raise CorruptedHyperLogLog


_BYTES: Final = [bytes((code,)) for code in range(256)]
_ONES: Final = 0x0101010101010101
_EVEN_BYTES: Final = 0x00FF00FF00FF00FF
_GROUP_BITS: Final = 9  # a group of registers has a mark
_MARKS: Final = (REGISTERS >> _GROUP_BITS) + 1
_FIRST_BITS: Final = 16  # the low bits of a mark
_FIRST_MASK: Final = (1 << _FIRST_BITS) - 1
_START: Final = HEADER_BYTES << _FIRST_BITS
_UPDATED_BYTES_MAX: Final = 4 * RUNS_MERGED  # an update only moves the runs beyond these


class SparseWriter:
    """Updates a sparse HyperLogLog in place.

    A search for a register's run starts at the nearest *mark* that an earlier search has left: the
    offset and the first register of a run that begins before a group of registers. 0 is no mark.
    """

    def __init__(self, hll: bytearray) -> None:
        self._hll = hll
        self._marks: vec[i64] = vec[i64]([0] * _MARKS)

    def raise_register(self, index: int, value: int) -> int:
        """Raise a register to at least `value`; return UNCHANGED, CHANGED or FULL.

        Raises:
            CorruptedHyperLogLog: no run covers this register.
        """
        if value > SPARSE_VALUE_MAX:
            return FULL
        hll, size = self._hll, len(self._hll)
        previous, at, first = self._find(index)
        old_size, span, old_value = run_at(hll, at)
        if old_value >= value:
            return UNCHANGED
        before, after = _run(old_value, index - first), _run(old_value, first + span - index - 1)
        growth = len(before) + 1 + len(after) - old_size
        if growth > 0 and size + growth > SPARSE_BYTES_MAX:
            return FULL
        hll[at : at + old_size] = before + _run(value, 1) + after
        self._merge(previous)
        self._move_marks(previous, len(hll) - size)
        return CHANGED

    def _find(self, index: i64) -> tuple[int, int, int]:
        """Return the offsets of the previous run and of a register's run, and its first register."""
        hll, marks = bytes(self._hll), self._marks  # compiled code reads a copy much faster
        group: i64 = index >> _GROUP_BITS
        while group > 0 and marks[group] == 0:
            group -= 1
        mark: i64 = marks[group] if group > 0 else _START
        previous, found = _search(hll, mark, index)
        if found == mark:  # the previous run is still unknown
            previous, found = _search(hll, _START, index)
        marks[(index >> _GROUP_BITS) + 1] = previous
        return previous >> _FIRST_BITS, found >> _FIRST_BITS, found & _FIRST_MASK

    def _move_marks(self, updated_at: i64, growth: i64) -> None:
        marks = self._marks
        group: i64 = 0
        while group < _MARKS:
            distance: i64 = (marks[group] >> _FIRST_BITS) - updated_at
            if distance > _UPDATED_BYTES_MAX:
                marks[group] += growth << _FIRST_BITS
            elif distance > 0:
                marks[group] = 0
            group += 1

    def _merge(self, at: int) -> None:
        """Merge adjacent runs of equal value that fit in one run, starting at offset `at`."""
        hll = self._hll
        last = len(hll) - 1
        for _ in range(RUNS_MERGED):
            if at >= last:
                return
            code = hll[at]
            if code < 0x80:
                at += 1 if code < 0x40 else 2
                continue
            following = hll[at + 1]
            span = (code & 3) + (following & 3) + 2
            if code & 0xFC == following & 0xFC and span <= RUN_MAX:
                hll[at : at + 2] = _BYTES[code & 0xFC | span - 1]
                last -= 1
            else:
                at += 1


def add_sparse(hll: bytearray, elements: list[bytes]) -> tuple[int, bool]:
    """Add elements until the encoding is full; return how many it took, and whether it changed.

    Raises:
        CorruptedHyperLogLog: no run covers an element's register.
    """
    writer = SparseWriter(hll)
    changed = False
    for position, element in enumerate(elements):
        index, rank = index_and_rank(element)
        done = writer.raise_register(index, rank)
        if done == FULL:
            return position, changed
        changed = changed or done == CHANGED
    return len(elements), changed


def _search(hll: bytes, mark: i64, index: i64) -> tuple[i64, i64]:
    """Return marks of the previous run and of a register's run; the run at `mark` has no previous."""
    at: i64 = mark >> _FIRST_BITS
    end: i64 = len(hll)
    first: i64 = mark & _FIRST_MASK
    previous: i64 = mark
    while at < end:
        if at + 8 <= end:  # pass eight runs at once, if each has one byte
            codes: i64 = read_i64_le(hll, at)
            have_values: i64 = codes >> 7 & _ONES
            spans: i64 = (codes & (0x3F * _ONES ^ 0x3C * have_values)) + _ONES
            sums: i64 = (spans & _EVEN_BYTES) + (spans >> 8 & _EVEN_BYTES)
            sums += sums >> 32
            past: i64 = first + (sums + (sums >> 16) & 0xFFFF)
            if past <= index and not codes >> 6 & (have_values ^ _ONES):
                previous = at + 7 << _FIRST_BITS | past - (spans >> 56)
                at += 8
                first = past
                continue
        here: i64 = at << _FIRST_BITS | first
        code: i64 = hll[at]
        at += 1
        if code & 0xC0 == 0x40:
            first += ((code & 0x3F) << 8 | (hll[at] if at < end else 0)) + 1
            at += 1
        else:
            first += (code & 3 if code & 0x80 else code) + 1
        if index < first:
            return previous, here
        previous = here
    raise CorruptedHyperLogLog


def _run(value: int, span: int) -> bytes:
    """Encode a run of `span` registers with `value`; an empty run encodes as b""."""
    if span == 0:
        return b""
    if value:
        return _BYTES[0x80 | value - 1 << 2 | span - 1]
    if span > SHORT_ZEROS_MAX:
        return _BYTES[0x40 | span - 1 >> 8] + _BYTES[span - 1 & 0xFF]
    return _BYTES[span - 1]
