"""The area of GEOSEARCH BYPOLYGON. As in Valkey, edges are straight in longitude and latitude."""

from collections.abc import Sequence
from itertools import product
from math import atan2, cos, sin, sqrt

from respkv.data.commands.geo.area import Match, covering_ranges
from respkv.data.commands.geo.geohash import LATITUDE_MAX, RADIAN, Point, decode, distance


class Polygon:
    """A search area with three or more vertices. Distances are measured from their centroid."""

    def __init__(self, vertices: list[Point]) -> None:
        self._edges = list(zip(vertices, [vertices[-1], *vertices], strict=False))
        self._center = _centroid(vertices)
        longitudes, latitudes = zip(*vertices, strict=True)
        self._longitudes = min(longitudes), max(longitudes)
        self._latitudes = min(latitudes), max(latitudes)

    def matches(self, scores: Sequence[float], members: list[bytes]) -> list[Match]:
        """Return the members that lie in the area, in the given order."""
        return [
            (distance(*self._center, *point), member, score)
            for score, member in zip(scores, members, strict=True)
            if self._contains(*(point := decode(score)))
        ]

    def score_ranges(self) -> list[tuple[int, int]]:
        """Return score ranges low <= score < high that cover the area, in Valkey's order."""
        corners = product(self._longitudes, self._latitudes)
        reach_m = max([distance(*self._center, *corner) for corner in corners])
        longitude, latitude = self._center  # the centroid may be nearer to a pole than any cell
        center = longitude, max(-LATITUDE_MAX, min(latitude, LATITUDE_MAX))
        return covering_ranges(center, reach_m, self._longitudes, self._latitudes)

    def _contains(self, x: float, y: float) -> bool:
        """Return whether a ray from the point to the east crosses an odd number of edges."""
        is_inside = False
        for (x1, y1), (x2, y2) in self._edges:
            if (y1 > y) != (y2 > y) and x < (x2 - x1) * (y - y1) / (y2 - y1) + x1:
                is_inside = not is_inside
        return is_inside


def _centroid(vertices: list[Point]) -> Point:
    """Return the point of the sphere above the mean of the vertices in space."""
    x = y = z = 0.0
    for longitude, latitude in vertices:
        x += cos(latitude * RADIAN) * cos(longitude * RADIAN)
        y += cos(latitude * RADIAN) * sin(longitude * RADIAN)
        z += sin(latitude * RADIAN)
    x, y, z = x / len(vertices), y / len(vertices), z / len(vertices)
    return atan2(y, x) / RADIAN, atan2(z, sqrt(x * x + y * y)) / RADIAN
