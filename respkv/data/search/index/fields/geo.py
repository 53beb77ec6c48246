"""GEO fields."""

from math import cos, pi, radians, sin
from typing import Any

import numpy as np

from respkv.data.commands.geo.geohash import EARTH_RADIUS_M
from respkv.data.search.arguments import number_or_nan
from respkv.data.search.index.fields.base import NotIndexable, as_strings, paced
from respkv.data.search.index.fields.rows import RowIndex
from respkv.data.search.index.matching import Condition, Context
from respkv.data.search.index.structures.columns import Array, Memory
from respkv.data.search.index.structures.matrix import Matrix
from respkv.data.search.query.tree import Circle
from respkv.data.search.query.values import is_point
from respkv.data.search.schema import Field, Schema


class GeoIndex(RowIndex):
    """Stores points on the unit sphere, where poles and the date line need no special cases."""

    def __init__(self, field: Field, schema: Schema, memory: Memory) -> None:
        super().__init__(field, schema, memory)
        self.matrix = Matrix(memory, 3, np.float64)

    def parse(self, values: list[Any]) -> list[Array]:
        points = []
        for string in paced(as_strings(values)):
            numbers = [number_or_nan(part) for part in string.replace(b",", b" ").split(None, 2)]
            if len(numbers) != 2 or not is_point(*numbers):
                raise NotIndexable("expected 'longitude,latitude', within 180 and 90 degrees")
            points.append(_on_sphere(*numbers))
        return points


def _on_sphere(longitude: float, latitude: float) -> Array:
    east, north = radians(longitude), radians(latitude)
    return np.array([cos(north) * cos(east), cos(north) * sin(east), sin(north)])


class InCircle(Condition):
    def __init__(self, context: Context, index: GeoIndex, node: Circle) -> None:
        self.context, self._index, self.size = context, index, len(context.documents)
        self._center = _on_sphere(node.longitude, node.latitude)
        angle = node.radius_m / EARTH_RADIUS_M
        self._chord = 2 * sin(angle / 2) if angle < pi else np.inf

    def matches(self) -> Array:
        matrix = self._index.matrix
        self.context.charge(6 * matrix.rows.end)
        # Only points in a band of latitudes can match.
        batches = matrix.scan(0, matrix.rows.end)
        band = [abs(points[:, 2] - self._center[2]) <= self._chord for points in batches]
        owners = self._owners_inside(np.flatnonzero(np.concatenate(band) if band else []))
        return self.context.distinct(owners[owners != 0])

    def test(self, ids: Array) -> Array:
        rows = self._index.rows_of(self.context, ids)
        return self.context.contains(self._owners_inside(rows), ids)

    def _owners_inside(self, rows: Array) -> Array:
        self.context.charge(30_000 + 40 * len(rows))
        matrix, inside = self._index.matrix, [np.zeros(0, bool)]
        for points in matrix.gather(rows):
            x, y, z = np.square(points - self._center).T
            inside.append(np.sqrt(x + y + z) <= self._chord)
        return matrix.owners.values.take(rows.compress(np.concatenate(inside)))
