"""Operations on all registers of the dense encoding, without unpacking them.

The registers are one integer, six bits each, so every step is a single pass in C.
"""

from typing import Final

from respkv.data.commands.hyperloglog.sparse import HEADER_BYTES, REGISTERS

_WIDTH: Final = 6
_BYTES: Final = REGISTERS * _WIDTH // 8
_LOWEST: Final = ((1 << REGISTERS * _WIDTH) - 1) // 63  # the lowest bit of each register
_HIGHEST: Final = _LOWEST << _WIDTH - 1
_BELOW_HIGHEST: Final = _HIGHEST - _LOWEST

_ROW_BITS: Final = _WIDTH * -(-REGISTERS // _WIDTH)  # of a sixth of the registers
_ROW: Final = (1 << _ROW_BITS) - 1
_EVEN, _FIRST_PAIR, _SECOND_PAIR = [(_LOWEST & _ROW) * bits for bits in (0b010101, 0b11, 0b1100)]
# These swaps transpose 6 x 6 bits: first within blocks of 2 x 2, then the blocks. Each names two
# rows, and the bits of the second that change places with higher bits of the first.
_SWAPS: Final = (
    *((0, 1, _EVEN), (2, 3, _EVEN), (4, 5, _EVEN)),
    *((0, 2, _FIRST_PAIR), (1, 3, _FIRST_PAIR), (0, 4, _FIRST_PAIR), (1, 5, _FIRST_PAIR)),
    *((2, 4, _SECOND_PAIR), (3, 5, _SECOND_PAIR)),
)


def dense_registers(hll: bytes | bytearray) -> int:
    """Return the registers of a dense HyperLogLog."""
    return int.from_bytes(hll[HEADER_BYTES:], "little")


def dense_bytes(registers: int) -> bytes:
    """Return registers as they follow the header."""
    return registers.to_bytes(_BYTES, "little")


def dense_maxima(one: int, other: int) -> int:
    """Return the maximum of each pair of registers."""
    different = one ^ other
    # The highest bit of a register is set if the five bits below it are not less in `one`.
    not_less = (one | _HIGHEST) - (other & _BELOW_HIGHEST)
    not_less = (not_less ^ (not_less ^ one) & different) & _HIGHEST  # unless the sixth decides
    chosen = not_less | not_less - (not_less >> _WIDTH - 1)
    return other ^ different & chosen


def dense_frequencies(registers: int) -> list[int]:
    """Return how many registers have each value, by dividing them into groups bit after bit."""
    frequencies = [REGISTERS] + [0] * ((1 << _WIDTH) - 1)
    groups = {0: _ROW}  # masks of registers, by their bits so far
    for weight, plane in zip((32, 16, 8, 4, 2, 1), _bit_planes(registers)[::-1], strict=True):
        for value, group in list(groups.items()):
            if upper := group & plane:
                frequencies[value + weight] = upper.bit_count()
                frequencies[value] -= frequencies[value + weight]
                groups[value + weight], groups[value] = upper, group ^ upper
    return frequencies


def _bit_planes(registers: int) -> list[int]:
    """Return a mask of the registers that have each bit; all masks have the same order."""
    rows = [registers >> row * _ROW_BITS & _ROW for row in range(_WIDTH)]
    for first, second, bits in _SWAPS:
        different = (rows[first] >> second - first ^ rows[second]) & bits
        rows[first] ^= different << second - first
        rows[second] ^= different
    return rows
