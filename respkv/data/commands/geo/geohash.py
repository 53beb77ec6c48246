"""Geohash encoding of points as 52-bit scores, geohash cells, and great-circle distances.

Longitude and latitude are each quantized to 26 bits and interleaved, longitude first. A prefix of a
score identifies a larger cell around the point, so each cell is a range of scores. Floating-point
operations run in the same order as in Redis 7.0, because replies expose the last digit.
"""

from math import asin, cos, inf, pi, sin, sqrt
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from mypy_extensions import u64

LONGITUDE_MAX: Final = 180.0
LATITUDE_MAX: Final = 85.05112878  # the limit of EPSG:900913, which excludes the poles
STEPS_MAX: Final = 26
EARTH_RADIUS_M: Final = 6372797.560856
ALPHABET: Final = b"0123456789bcdefghjkmnpqrstuvwxyz"
_LETTER_PAIRS: Final = [bytes((one, other)) for one in ALPHABET for other in ALPHABET]
UINT32: Final = (1 << 32) - 1
RADIAN: Final = pi / 180.0
_CELL_SHARE: Final = 1.0 / (1 << STEPS_MAX)  # of an axis; multiplying by it is exact
_asin: Final = asin  # compiled code would look it up each time

Cell = tuple[int, int]  # column (longitude) and row (latitude), each below 2 ** steps
Point = tuple[float, float]  # longitude and latitude in degrees


def encode(longitude: float, latitude: float) -> int:
    """Return the geohash score of a point."""
    column, row = cell_of(longitude, latitude, STEPS_MAX)
    return interleave(column, row)


def decode(score: float) -> Point:
    """Return the center of a score's cell. Any score decodes to some cell, as in Redis."""
    bits = _uint64(score)
    column, row = _compact_bits(bits >> 1), _compact_bits(bits)
    return _middle(column, LONGITUDE_MAX), _middle(row, LATITUDE_MAX)


def _middle(cell: int, limit: float) -> float:
    """Return the mean of a finest cell's edges, as `longitude_of` or `latitude_of` has them."""
    low = -limit + float(cell) * _CELL_SHARE * (2 * limit)
    high = -limit + float((cell + 1) & UINT32) * _CELL_SHARE * (2 * limit)
    return min((low + high) / 2, limit)


def standard_geohash(score: float) -> bytes:
    """Return the standard 11-character geohash string, whose latitudes range up to 90 degrees.

    Ten characters hold 50 bits. The eleventh is always "0", as in Redis.
    """
    longitude, latitude = decode(score)
    column = int((longitude + 180.0) / 360.0 * (1 << STEPS_MAX))
    row = int((latitude + 90.0) / 180.0 * (1 << STEPS_MAX))
    bits = interleave(column, row)
    return b"".join([_LETTER_PAIRS[bits >> shift & 1023] for shift in (42, 32, 22, 12, 2)]) + b"0"


def distance(
    longitude: float, latitude: float, longitude2: float, latitude2: float, reach_m: float = inf
) -> float:
    """Return the haversine distance of two points in meters. Beyond `reach_m` it may be too low."""
    from_latitude, to_latitude = latitude * RADIAN, latitude2 * RADIAN
    across = sin((longitude2 * RADIAN - longitude * RADIAN) / 2)
    if across == 0.0:
        return EARTH_RADIUS_M * abs(to_latitude - from_latitude)
    up = sin((to_latitude - from_latitude) / 2)
    root = sqrt(up * up + cos(from_latitude) * cos(to_latitude) * across * across)
    # Rounding can push `root` above 1. Redis then gets NaN, which must not become a score.
    root = min(root, 1.0)
    chord_m = 2.0 * EARTH_RADIUS_M * root
    return chord_m if chord_m > reach_m else 2.0 * EARTH_RADIUS_M * _asin(root)


def cell_of(longitude: float, latitude: float, steps: int) -> Cell:
    """Return the cell that contains a point, at a precision of `steps` bits per axis."""
    column = (longitude + LONGITUDE_MAX) / (2 * LONGITUDE_MAX) * (1 << steps)
    row = (latitude + LATITUDE_MAX) / (2 * LATITUDE_MAX) * (1 << steps)
    return int(column), int(row)


def longitude_of(column: int, steps: int) -> float:
    """Return a column's western edge."""
    return -LONGITUDE_MAX + (column & UINT32) / (1 << steps) * (2 * LONGITUDE_MAX)


def latitude_of(row: int, steps: int) -> float:
    """Return a row's southern edge."""
    return -LATITUDE_MAX + (row & UINT32) / (1 << steps) * (2 * LATITUDE_MAX)


def interleave(column: int, row: int) -> int:
    """Interleave the bits of `column` and `row` (Morton code); the column's bit is the higher."""
    return _expand_bits(row) | _expand_bits(column) << 1


def _expand_bits(number: u64) -> u64:
    """Insert a zero bit before each bit, by moving apart halves, then quarters, and so on."""
    number = (number | number << 16) & 0x0000FFFF0000FFFF
    number = (number | number << 8) & 0x00FF00FF00FF00FF
    number = (number | number << 4) & 0x0F0F0F0F0F0F0F0F
    number = (number | number << 2) & 0x3333333333333333
    return (number | number << 1) & 0x5555555555555555


def _compact_bits(bits: u64) -> int:
    """Extract the even bits: the inverse of `_expand_bits`."""
    bits &= 0x5555555555555555
    bits = (bits | bits >> 1) & 0x3333333333333333
    bits = (bits | bits >> 2) & 0x0F0F0F0F0F0F0F0F
    bits = (bits | bits >> 4) & 0x00FF00FF00FF00FF
    bits = (bits | bits >> 8) & 0x0000FFFF0000FFFF
    return (bits | bits >> 16) & UINT32


def _uint64(score: float) -> u64:
    """Cast a score to uint64, mimicking the hardware where C leaves the result undefined."""
    if 0.0 <= score < 18446744073709551616.0:
        return int(score)
    if score > 0:
        return 0
    return (1 << 63) if score < -9223372036854775808.0 else int(score) & 0xFFFFFFFFFFFFFFFF
