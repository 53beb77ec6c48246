"""The sparse HyperLogLog encoding: reads its runs and updates them.

`encoding.py` describes the format. GET exposes the bytes, so runs are split and merged exactly as
in Redis.
"""

import re
from bisect import bisect_right
from itertools import accumulate
from typing import TYPE_CHECKING, Final

from respkv.base.errors import CorruptedHyperLogLog
from respkv.data.commands.hyperloglog.murmur import index_and_rank

if TYPE_CHECKING:
    from mypy_extensions import i64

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


def run_at(hll: bytes | bytearray, at: int) -> tuple[int, int, int]:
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


_LONG_RUN: Final = re.compile(rb"[\x40-\x7f].?", re.DOTALL)
_SPANS: Final = bytes([run_at(bytes((code,)), 0)[1] & 0xFF for code in range(256)])
_BYTES: Final = [bytes((code,)) for code in range(256)]


class SparseWriter:
    """Updates a sparse HyperLogLog in place, and finds a register's run by bisection.

    `_firsts[at]` is the first register of the run at offset `at`. The second byte of a two-byte run
    has the first register of the next run, and bytes before the indexed runs have -1. If `only` is
    given, no other register may be raised, and only its run and the one before are indexed.
    """

    def __init__(self, hll: bytearray, only: int = -1) -> None:
        self._hll = hll
        start, first, size = HEADER_BYTES, 0, 2 * REGISTERS  # no register lies beyond
        if only >= 0:
            start, first = _run_before(hll, only)
            size = 4
        runs = bytes(hll[start : start + size])
        spans = [*runs.translate(_SPANS), 0]
        for match in _LONG_RUN.finditer(runs):
            at = match.start()
            spans[at] = run_at(runs, at)[1]
            spans[at + 1] = 0
        spans.pop()
        self._firsts: list[int] = [-1] * start
        self._firsts.extend(accumulate(spans, initial=first))
        self._covered: int = self._firsts.pop()

    def raise_register(self, index: int, value: int) -> int:
        """Raise a register to at least `value`; return UNCHANGED, CHANGED or FULL.

        Raises:
            CorruptedHyperLogLog: no run covers this register.
        """
        if value > SPARSE_VALUE_MAX:
            return FULL
        if index >= self._covered:
            raise CorruptedHyperLogLog
        hll, firsts = self._hll, self._firsts
        at: int = bisect_right(firsts, index) - 1
        first = firsts[at]
        old_size, span, old_value = run_at(hll, at)
        if old_value >= value:
            return UNCHANGED
        past = first + span
        before, after = _run(old_value, index - first), _run(old_value, past - index - 1)
        growth = len(before) + 1 + len(after) - old_size
        if growth > 0 and len(hll) + growth > SPARSE_BYTES_MAX:
            return FULL
        previous = max(at - (2 if firsts[at - 1] == first else 1), HEADER_BYTES)
        hll[at : at + old_size] = b"".join([before, _run(value, 1), after])
        new_firsts = [first]
        for _ in range(len(before)):
            new_firsts.append(index)
        for offset in range(len(after)):
            new_firsts.append(past if offset else index + 1)
        firsts[at : at + old_size] = new_firsts  # moves the rest faster than `insert` does
        self._merge(previous)
        return CHANGED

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
                del self._firsts[at + 1 : at + 2]
                last -= 1
            else:
                at += 1


def add_sparse(hll: bytearray, elements: list[bytes]) -> tuple[int, bool]:
    """Add elements until the encoding is full; return how many it took, and whether it changed.

    Raises:
        CorruptedHyperLogLog: no run covers an element's register.
    """
    writer = SparseWriter(hll, index_and_rank(elements[0])[0] if len(elements) == 1 else -1)
    changed = False
    for position, element in enumerate(elements):
        index, rank = index_and_rank(element)
        done = writer.raise_register(index, rank)
        if done == FULL:
            return position, changed
        changed = changed or done == CHANGED
    return len(elements), changed


def _run_before(hll: bytearray, index: i64) -> tuple[int, int]:
    """Return the offset and first register of the run before a register's, or of the first run."""
    at: i64 = HEADER_BYTES
    end: i64 = len(hll)
    first: i64 = 0
    before_at, before_first = at, first
    while at < end:
        code: i64 = hll[at]
        size: i64 = 1
        if code < 0x40:
            past = first + code + 1
        elif code >= 0x80:
            past = first + (code & 3) + 1
        else:
            size = 2
            past = first + ((code & 0x3F) << 8 | (hll[at + 1] if at + 1 < end else 0)) + 1
        if index < past:
            break
        before_at = at
        before_first = first
        at += size
        first = past
    return before_at, before_first


def _run(value: int, span: int) -> bytes:
    """Encode a run of `span` registers with `value`; an empty run encodes as b""."""
    if span == 0:
        return b""
    if value:
        return _BYTES[0x80 | value - 1 << 2 | span - 1]
    if span > SHORT_ZEROS_MAX:
        return _BYTES[0x40 | span - 1 >> 8] + _BYTES[span - 1 & 0xFF]
    return _BYTES[span - 1]
