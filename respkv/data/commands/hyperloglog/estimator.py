"""HyperLogLog estimator, after Otmar Ertl, "New cardinality estimation algorithms" (2017).

The estimate is cached in the value and so becomes replicated state: it must not differ between
machines. Every product that feeds a sum has a power of two as a factor, so that multiplication is
exact. The sum is therefore rounded only once, with or without fused multiply-add.
"""

from math import sqrt
from typing import Final

from respkv.data.commands.hyperloglog.sparse import REGISTERS

RANK_MAX: Final = 51  # one more than the 50 hash bits that remain after the index
_ALPHA: Final = 0.721347520444481703680
_TOO_LARGE: Final = float(1 << 63)


def estimate_cardinality(frequencies: list[int]) -> int:
    """Estimate the number of distinct elements from the number of registers with each rank.

    The standard error is 0.81 %. An estimate beyond 63 bits becomes 2**63, which is what the
    hardware conversion gives in Redis.
    """
    size = float(REGISTERS)
    total = size * _tau((size - frequencies[RANK_MAX]) / size)
    for rank in range(RANK_MAX - 1, 0, -1):
        total = (total + frequencies[rank]) * 0.5
    total += size * _sigma(frequencies[0] / size)
    if total == 0.0:
        return 1 << 63
    estimate = _ALPHA * size * size / total
    if estimate >= _TOO_LARGE:
        return 1 << 63
    whole = int(estimate)
    return whole + 1 if estimate - whole >= 0.5 else whole


def frequencies_of(registers: bytes) -> list[int]:
    """Return how many registers, one byte each, have each rank; fastest if most are zero."""
    frequencies = [0] * (RANK_MAX + 1)
    for rank in range(RANK_MAX + 1):
        # Each rank is half as frequent as the one before, so few passes are long.
        higher = registers.translate(None, bytes((rank,)))
        frequencies[rank] = len(registers) - len(higher)
        if not higher:
            break
        registers = higher
    return frequencies


def _sigma(x: float) -> float:
    if x == 1.0:
        return float("inf")
    power, total, before = 1.0, x, -1.0
    while total != before:
        x *= x
        before = total
        total += x * power
        power += power
    return total


def _tau(x: float) -> float:
    if x in (0.0, 1.0):
        return 0.0
    power, total, before = 1.0, 1.0 - x, -1.0
    while total != before:
        x = sqrt(x)
        before = total
        power *= 0.5
        total -= (1.0 - x) * (1.0 - x) * power
    return total / 3.0
