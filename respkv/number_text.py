"""The text of a double, digit for digit as in Valkey 9.1 and Redis 8.8.

Programs compare this text, and use it as the name of a member, so an equal value is not enough. Those
servers use Grisu2 (Loitsch, "Printing Floating-Point Numbers Quickly and Accurately with Integers",
2010). Its 64-bit arithmetic misses the shortest or the closest digits of some doubles, so `repr`
would differ there.
"""

from functools import cache
from math import ceil, copysign, floor, frexp, isfinite, ldexp, log10
from typing import Final

INTEGER_MAX: Final = 1 << 62  # whole numbers up to here have all their digits
_LOG10_OF_2: Final = log10(2)
_HALF: Final = 1 << 63  # rounds the upper word of a product
_PLACES: Final = 20  # decimal places that hold every digit of a scaled double
_SCALE: Final[int] = 10**_PLACES
_NORMAL_EXPONENT_MIN: Final = -990  # below it, the scale of a grid would overflow
_HIGH_BITS: Final = 26
_MARGIN: Final = 1 / 256  # of the gap to a midpoint; Grisu2 errs by less


class _Grid:
    """The finest decimal grid that is coarser than the doubles of one binary exponent.

    A fraction times `scale` is below 2^26, and each unit of it has `whole_steps + part_step` steps of
    the grid. With the two apart, doubles tell the position on the grid to 2^-24 steps.
    """

    def __init__(self, exponent: int) -> None:
        places = ceil((53 - exponent) * _LOG10_OF_2) - 1
        shift = _HIGH_BITS - min(exponent, 0)
        total: int = 10**places
        self.scale: float = ldexp(1.0, shift)
        self.steps: float = total / (1 << shift)
        self.whole_steps: int = total >> shift
        self.part_step: float = total % (1 << shift) / (1 << shift)
        gap = total / (1 << (54 - exponent))  # from a double to its midpoints, in steps
        self.near: float = gap * (1 - _MARGIN)  # a grid point this close is between them
        self.far: float = gap * (1 + _MARGIN)  # one this far is not
        self.no_tie: float = 0.5 - 10 * gap * _MARGIN  # on the next finer grid
        self.template: bytes = b"%%d.%%0%dd" % places
        self.finer_template: bytes = b"%%d.%%0%dd" % (places + 1)


_GRIDS: Final[dict[int, _Grid]] = {}  # by the exponent of `frexp`


def number_text(number: float) -> bytes:
    """Return the text of any double; both zeros are "0"."""
    sign, size = b"-" if copysign(1.0, number) < 0 else b"", abs(number)
    if not isfinite(size):
        return sign + (b"nan" if size != size else b"inf")
    whole = floor(size)
    if whole != size:
        return sign + fraction_text(size, whole)
    return b"%d" % int(number) if whole <= INTEGER_MAX else sign + grisu_text(size)


def fraction_text(number: float, whole: int) -> bytes:
    """Return `grisu_text` of a positive fraction with this whole part, several times faster.

    Grisu2 finds the nearest point of a `_Grid`, or else of the next finer one. Only its rounding
    errors are hard to predict, and they matter for less than 1% of all doubles.
    """
    exponent = whole.bit_length() if whole else frexp(number)[1]
    grid = _GRIDS.get(exponent)
    if grid is None:
        if exponent < _NORMAL_EXPONENT_MIN:
            return grisu_text(number)
        grid = _GRIDS[exponent] = _Grid(exponent)
    scaled = (number - whole) * grid.scale
    high = floor(scaled)
    rest = high * grid.part_step + (scaled - high) * grid.steps
    nearest = floor(rest + 0.5)
    distance = abs(rest - nearest)
    if distance < grid.near:
        text = (grid.template % (whole, high * grid.whole_steps + nearest)).rstrip(b"0")
    else:
        rest *= 10.0
        nearest = floor(rest + 0.5)
        if distance < grid.far or abs(rest - nearest) > grid.no_tie:
            return grisu_text(number)
        text = grid.finer_template % (whole, 10 * high * grid.whole_steps + nearest)
    if 0.001 <= number < 10_000.0:
        return text
    if whole:
        before, _, behind = text.partition(b".")
        if len(behind) <= 6:
            return text
        return b"%c.%b%be+%d" % (before[0], before[1:], behind, len(before) - 1)
    if scaled == 1 << (_HIGH_BITS - 1):  # the midpoint below a power of two is closer
        return grisu_text(number)
    return _notation(text.lstrip(b"0."), 2 - len(text))


def grisu_text(number: float) -> bytes:
    """Return the text of a finite, positive double; a large whole number may get an exponent."""
    digits, exponent = _grisu2(number)
    return _notation(digits, exponent)


def _notation(digits: bytes, exponent: int) -> bytes:
    """Return `digits` times 10 to the `exponent`, in plain or in scientific notation."""
    point = len(digits) + exponent
    if exponent < 0 and (exponent >= -6 or -2 <= point <= 4):
        if point > 0:
            return b"%b.%b" % (digits[:point], digits[point:])
        return b"0." + digits.rjust(-exponent, b"0")
    if 0 <= exponent <= 7:
        return digits + b"0" * exponent
    if len(digits) == 1:
        return b"%be%+d" % (digits, point - 1)
    return b"%b.%be%+d" % (digits[:1], digits[1:], point - 1)


def _grisu2(number: float) -> tuple[bytes, int]:
    """Return the digits and the decimal exponent of a positive double."""
    exponent = max(frexp(number)[1] - 53, -1074)
    significand = int(ldexp(number, -exponent))
    # The number and the midpoints to its neighbours, as 64-bit integers with a common exponent.
    shift = 64 - significand.bit_length()
    value, gap = significand << shift, 1 << (shift - 1)
    gap_below = gap >> 1 if significand == 1 << 52 else gap
    power, factor, fraction_bits = _scaling(exponent - shift)
    # Each product may be wrong by one, so the interval shrinks by that much at both ends.
    low = (((value - gap_below) * factor + _HALF) >> 64) + 1
    high = (((value + gap) * factor + _HALF) >> 64) - 1
    value = (value * factor + _HALF) >> 64
    digits, place = _digits_between(low * _SCALE, value * _SCALE, high * _SCALE, fraction_bits)
    text = b"%d" % digits
    stripped = text.rstrip(b"0")
    return stripped, place + len(text) - len(stripped) - _PLACES - power


def _digits_between(low: int, value: int, high: int, fraction_bits: int) -> tuple[int, int]:
    """Return the roundest fixed-point number of an interval, as a multiple of 10 to some power."""
    place = len(str((high - low) >> fraction_bits))
    unit: int = 10**place << fraction_bits  # exceeds the interval, which has one multiple at most
    digits = high // unit
    found = digits * unit
    if found > low or (found == low and low % (_SCALE << fraction_bits) == 0):
        return digits, place
    unit //= 10
    digits = high // unit
    while (digits - 1) * unit >= low and (2 * digits - 1) * unit > 2 * value:
        digits -= 1  # the next lower multiple is closer
    return digits, place - 1


@cache
def _scaling(exponent: int) -> tuple[int, int, int]:
    """Return a power of ten for a binary exponent, its 64 leading bits, and the product's fraction bits.

    The power is every eighth from -348, and leaves 32 to 60 fraction bits. Where two qualify, the
    first estimate decides, as in those servers: the choice can change the last digit.
    """
    power = (int(-(exponent + 87) * _LOG10_OF_2) + 348) // 8 * 8 - 348
    while True:
        factor, factor_exponent = _power_of_ten(power)
        fraction_bits = -(exponent + factor_exponent + 64)
        if 32 <= fraction_bits <= 60:
            return power, factor, fraction_bits
        power += 8 if fraction_bits > 60 else -8


def _power_of_ten(power: int) -> tuple[int, int]:
    """Return 10 to the `power` as a rounded significand of 64 bits and a binary exponent."""
    precision = 1_300  # bits behind the point: 10 to the -348 has 1,156 leading zeros
    exact: int = (10 ** max(power, 0) << precision) // 10 ** max(-power, 0)
    excess = exact.bit_length() - 64
    return ((exact >> (excess - 1)) + 1) >> 1, excess - precision
