"""The sequence of `SeededRng`, computed in batches: a simulation draws a number per message."""

from struct import Struct
from typing import Final

from respkv.base.clock import FIRST_MIXER, GAMMA, MASK, SECOND_MIXER

# SIMD within one big integer: each lane has 128 bits, so that no product overflows into the next.
LANES: Final = 512
_ONES: Final = sum([1 << 128 * lane for lane in range(LANES)])
_MASKS: Final = _ONES * MASK
_STEPS: Final = sum([(LANES - lane) * GAMMA << 128 * lane for lane in range(LANES)])
_LOW_HALVES: Final = Struct("<" + "Q8x" * LANES)


class BulkRng:
    """An `Rng` that is faster for long runs."""

    def __init__(self, seed: int) -> None:
        self._state = seed & MASK
        self._ahead: list[int] = []  # in reverse order

    def below(self, bound: int) -> int:
        """Return an integer in [0, bound)."""
        if not self._ahead:
            mixed = (self._state * _ONES + _STEPS) & _MASKS
            self._state = mixed & MASK
            mixed = ((mixed ^ mixed >> 30) & _MASKS) * FIRST_MIXER & _MASKS
            mixed = ((mixed ^ mixed >> 27) & _MASKS) * SECOND_MIXER & _MASKS
            mixed ^= mixed >> 31
            self._ahead = list(_LOW_HALVES.unpack(mixed.to_bytes(16 * LANES, "little")))
        return self._ahead.pop() % bound
