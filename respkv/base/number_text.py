"""The text of a double, digit for digit as in Valkey 9.1 and Redis 8.8.

Programs compare this text, and use it as the name of a member, so an equal value is not enough. Those
servers use Grisu2 (Loitsch, "Printing Floating-Point Numbers Quickly and Accurately with Integers",
2010). Its 64-bit arithmetic misses the shortest or the closest digits of some doubles, so `repr`
would differ there.
"""

from math import ceil, copysign, floor, frexp, isfinite, ldexp, log10
from typing import Final

INTEGER_MAX: Final = 1 << 62  # whole numbers up to here have all their digits
_LOG10_OF_2: Final = log10(2)
_HALF: Final = 1 << 63  # rounds the upper word of a product
_SIGNIFICAND_END: Final = 9007199254740992.0  # 2^53
_PLACES: Final = 20  # decimal places that hold every digit of a scaled double
_NORMAL_EXPONENT_MIN: Final = -990  # below it, the scale of a grid would overflow
_FULL_EXPONENT_MIN: Final = -1021  # below it, a significand has fewer than 53 bits
_HIGH_BITS: Final = 26
_MARGIN: Final = 1 / 256  # of the gap to a midpoint; Grisu2 errs by less
_EIGHTHS: Final = {n / 8: b"%d." + (b"%d" % (125 * n)).rstrip(b"0") for n in range(1, 8)}
_EIGHTHS_END: Final = 1e13  # from about here, fewer digits tell an eighth from its neighbours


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
        self.places: int = places
        self.template: bytes = b"%%d.%%0%dd" % places
        self.finer_template: bytes = b"%%d.%%0%dd" % (places + 1)
        # The midpoint below a power of two is closer, so the grid does not tell its digits.
        self.power_of_two: float = ldexp(0.5, exponent)
        self.power_text: bytes = grisu_text(self.power_of_two)


class _Scaling:
    """What Grisu2 computes alike for all doubles of one binary exponent.

    It scales them by a power of ten, into fixed-point numbers in which 1 is `one`. Such a number
    times `multiplier` has a `unit` for each 10 to the `place` of the double. That is the finest
    decimal place of which an interval between midpoints holds one multiple at most.
    """

    def __init__(self, exponent: int) -> None:
        power, factor, fraction_bits = _cached_power(exponent - 64)
        self.factor: int = factor << 11  # for a significand of 53 bits
        self.gap: int = factor << (10 + max(_FULL_EXPONENT_MIN - exponent, 0))  # to a midpoint
        self.gap_below_power: int = self.gap >> (exponent >= _FULL_EXPONENT_MIN)
        self.one: int = 1 << fraction_bits
        place = len(str((self.gap >> 63) * 10**_PLACES >> fraction_bits)) - _PLACES
        self.multiplier: int = 10 ** max(-place, 0)
        self.unit: int = 10 ** max(place, 0) << fraction_bits
        self.place: int = place - power


# Both by the exponent of `frexp`
_GRIDS: Final[dict[int, _Grid]] = {}
_SCALINGS: Final[dict[int, _Scaling]] = {}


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
    low = scaled - high
    if low == 0.0 and number < _EIGHTHS_END and (eighths := _EIGHTHS.get(number - whole)):
        return eighths % whole
    rest = high * grid.part_step + low * grid.steps
    nearest = floor(rest + 0.5)
    distance = abs(rest - nearest)
    if distance < grid.near:
        steps, places, template = high * grid.whole_steps + nearest, grid.places, grid.template
    else:
        rest *= 10.0
        nearest = floor(rest + 0.5)
        if distance < grid.far or abs(rest - nearest) > grid.no_tie:
            return grisu_text(number)
        steps = 10 * high * grid.whole_steps + nearest
        places, template = grid.places + 1, grid.finer_template
    if number < 0.001:
        if number == grid.power_of_two:
            return grid.power_text
        text = b"%d" % steps
        digits = text.rstrip(b"0")
        if len(digits) > 3:  # too many places for the plain notation
            return b"%c.%be-%d" % (digits[0], digits[1:], places + 1 - len(text))
        return _notation(digits, len(text) - len(digits) - places)
    text = (template % (whole, steps)).rstrip(b"0")
    if number < 10_000.0 or places <= 6:
        return text
    before, _, behind = text.partition(b".")
    if len(behind) <= 6:
        return text
    return b"%c.%b%be+%d" % (before[0], before[1:], behind, len(before) - 1)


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
    fraction, exponent = frexp(number)
    scaling = _SCALINGS.get(exponent)
    if scaling is None:
        scaling = _SCALINGS[exponent] = _Scaling(exponent)
    # The number and the midpoints to its neighbours, times the power of ten. Each product may be
    # wrong by one, so the interval shrinks by that much at both ends.
    product = floor(fraction * _SIGNIFICAND_END) * scaling.factor + _HALF
    gap_below = scaling.gap_below_power if fraction == 0.5 else scaling.gap
    low, high = ((product - gap_below) >> 64) + 1, ((product + scaling.gap) >> 64) - 1
    # Cut `high` at the first place where what is cut off fits into the interval.
    unit, multiplier, place = scaling.unit, scaling.multiplier, scaling.place
    digits, rest = divmod(high * multiplier, unit)
    width = (high - low) * multiplier
    while rest > width or (rest == width and low % scaling.one):
        multiplier, width, rest, place = 10 * multiplier, 10 * width, 10 * rest, place - 1
        digits, rest = 10 * digits + rest // unit, rest % unit
    if lower := (width - rest) // unit:  # so many lower multiples fit too
        excess = (high - (product >> 64)) * multiplier - rest  # of `digits` over the number
        digits -= min(lower, max((excess + (unit >> 1) - 1) // unit, 0))
    text = b"%d" % digits
    if digits % 10:
        return text, place
    stripped = text.rstrip(b"0")
    return stripped, place + len(text) - len(stripped)


def _cached_power(exponent: int) -> tuple[int, int, int]:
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
