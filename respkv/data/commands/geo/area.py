"""The area of a geo search: the containment test, and the geohash cells that cover the area.

The cover is the center's cell and its eight neighbours, minus those that the area cannot reach.
Cells are visited in the same order as in Redis 7.0, because unsorted replies expose that order.
"""

from collections.abc import Sequence
from math import cos, isinf, nan, sqrt
from typing import Final

from respkv.data.commands.geo.geohash import (
    EARTH_RADIUS_M,
    RADIAN,
    STEPS_MAX,
    Cell,
    Point,
    cell_of,
    decode,
    distance,
    interleave,
    latitude_of,
    longitude_of,
)

MERCATOR_MAX: Final = 20037726.37  # half of the equator, in meters
_DEGREE_M_MIN: Final = 111_226.0  # a degree of latitude, rounded down

Match = tuple[float, bytes, float]  # distance from the center in meters, member, score


class Area:
    """A search area: a circle, or an axis-aligned box, around a center.

    `width` and `height` are in units of `unit_m` meters. For a circle, both are the radius.
    """

    def __init__(
        self, center: Point, is_box: bool, width: float, height: float, unit_m: float
    ) -> None:
        self.longitude: float = center[0]
        self.latitude: float = center[1]
        self.is_box = is_box
        self.width_m: float = width * unit_m
        self.height_m: float = height * unit_m
        if is_box:
            half_width, half_height = width / 2, height / 2
            reach = sqrt(half_width * half_width + half_height * half_height)
            self.reach_east_m: float = unit_m * half_width
            self.reach_north_m: float = unit_m * half_height
            self.reach_m: float = reach * unit_m
        else:
            self.reach_east_m = self.reach_north_m = self.reach_m = self.width_m

    def matches(self, scores: Sequence[float], members: list[bytes]) -> list[Match]:
        """Return the members that lie in the area, in the given order."""
        found: list[Match] = []
        for position, score in enumerate(list(scores)):  # compiled code reads a list faster
            longitude, latitude = decode(score)
            distance_m = self._distance_to(longitude, latitude)
            if distance_m != -1.0:
                found.append((distance_m, members[position], score))
        return found

    def _distance_to(self, longitude: float, latitude: float) -> float:
        """Return a point's distance from the center in meters, or -1 if it is outside the area."""
        if self.is_box:
            if distance(longitude, latitude, longitude, self.latitude) > self.height_m / 2:
                return -1.0
            half_m = self.width_m / 2
            if distance(longitude, latitude, self.longitude, latitude, half_m) > half_m:
                return -1.0
            return distance(self.longitude, self.latitude, longitude, latitude)
        if abs(latitude - self.latitude) * _DEGREE_M_MIN > self.reach_m + 1.0:
            return -1.0  # saves the trigonometry; the margins exceed its rounding errors
        meters = distance(self.longitude, self.latitude, longitude, latitude, self.reach_m)
        return -1.0 if meters > self.reach_m else meters

    def score_ranges(self) -> list[tuple[int, int]]:
        """Return score ranges low <= score < high that cover the area, in Redis' order."""
        north = self.reach_north_m / EARTH_RADIUS_M / RADIAN
        low_latitude, high_latitude = self.latitude - north, self.latitude + north
        narrow = low_latitude if self.latitude < 0 else high_latitude
        east = self.reach_east_m / EARTH_RADIUS_M / _cos(narrow * RADIAN) / RADIAN
        longitudes = self.longitude - east, self.longitude + east
        center = self.longitude, self.latitude
        return covering_ranges(center, self.reach_m, longitudes, (low_latitude, high_latitude))


def covering_ranges(
    center: Point, reach_m: float, longitudes: tuple[float, float], latitudes: tuple[float, float]
) -> list[tuple[int, int]]:
    """Return the score ranges of the cells around `center` that overlap a bounding box."""
    longitude, latitude = center
    low_longitude, high_longitude = longitudes
    low_latitude, high_latitude = latitudes
    steps = steps_for(reach_m, latitude)
    cells = Neighborhood(longitude, latitude, steps)
    if steps > 1 and not (
        cells.north_max >= high_latitude
        and cells.south_min <= low_latitude
        and cells.east_max >= high_longitude
        and cells.west_min <= low_longitude
    ):
        cells = Neighborhood(longitude, latitude, steps - 1)
    return cells.score_ranges(
        not cells.north_edge > high_latitude,
        not cells.south_edge < low_latitude,
        not cells.east_edge > high_longitude,
        not cells.west_edge < low_longitude,
    )


class Neighborhood:
    """A point's geohash cell at precision `steps`, and its eight neighbours.

    Neighbours wrap around the date line. The `*_edge` fields are the edges of the center cell, in
    degrees; `*_max` and `*_min` are the outer edges of the neighbours.
    """

    def __init__(self, longitude: float, latitude: float, steps: int) -> None:
        last = (1 << steps) - 1
        column, row = cell_of(longitude, latitude, steps)
        self.steps = steps
        self.column: int = column
        self.row: int = row
        self.east: int = (column + 1) & last
        self.west: int = (column - 1) & last
        self.north: int = (row + 1) & last
        self.south: int = (row - 1) & last
        self.east_edge: float = longitude_of(column + 1, steps)
        self.west_edge: float = longitude_of(column, steps)
        self.north_edge: float = latitude_of(row + 1, steps)
        self.south_edge: float = latitude_of(row, steps)
        self.east_max: float = longitude_of(self.east + 1, steps)
        self.west_min: float = longitude_of(self.west, steps)
        self.north_max: float = latitude_of(self.north + 1, steps)
        self.south_min: float = latitude_of(self.south, steps)

    def score_ranges(
        self, north: bool, south: bool, east: bool, west: bool
    ) -> list[tuple[int, int]]:
        """Return the score ranges of the center cell and its neighbours in the given directions.

        At precision 1 the world has only four cells, and all neighbours are included.
        """
        if self.steps < 2:
            north = south = east = west = True
        cells: list[Cell] = [(self.column, self.row)]
        if north:
            cells.append((self.column, self.north))
        if south:
            cells.append((self.column, self.south))
        if east:
            cells.append((self.east, self.row))
        if west:
            cells.append((self.west, self.row))
        if north and east:
            cells.append((self.east, self.north))
        if north and west:
            cells.append((self.west, self.north))
        if south and east:
            cells.append((self.east, self.south))
        if south and west:
            cells.append((self.west, self.south))
        shift = 2 * (STEPS_MAX - self.steps)
        ranges: list[tuple[int, int]] = []
        for column, row in cells:
            bits = interleave(column, row)
            found = (bits << shift, (bits + 1) << shift)
            # At low precision, one cell can be the neighbour on both sides; skip the repeat.
            if len(ranges) < 2 or found != ranges[-1]:
                ranges.append(found)
        return ranges


def steps_for(reach_m: float, latitude: float) -> int:
    """Return the geohash precision (bits per axis) at which nine cells cover a search."""
    if reach_m == 0.0:
        return STEPS_MAX
    steps = -1
    while reach_m < MERCATOR_MAX:
        reach_m *= 2
        steps += 1
    if abs(latitude) > 66.0:
        steps -= 1
    if abs(latitude) > 80.0:
        steps -= 1
    return max(1, min(steps, STEPS_MAX))


def _cos(angle: float) -> float:
    return nan if isinf(angle) else cos(angle)
