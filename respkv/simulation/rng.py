"""The numbers of `SeededChance`, worked out many at a time: a simulation draws one for each message."""

from struct import Struct
from typing import Final

from respkv.clock import FIRST_MIXER, GAMMA, MASK, SECOND_MIXER

# One long integer holds them side by side, 128 bits each, so that no product reaches the next one.
LANES: Final = 512
_ONES: Final = sum([1 << 128 * lane for lane in range(LANES)])
_MASKS: Final = _ONES * MASK
_STEPS: Final = sum([(LANES - lane) * GAMMA << 128 * lane for lane in range(LANES)])
_LOW_HALVES: Final = Struct("<" + "Q8x" * LANES)


class BulkChance:
    """A `Chance` for long runs."""

    def __init__(self, seed: int) -> None:
        self._state = seed & MASK
        self._ahead: list[int] = []  # the next one last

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
