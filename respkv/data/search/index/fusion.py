"""Begins one FT.HYBRID: runs both queries on one state of the index, and combines their scores."""

from typing import Any

import numpy as np

from respkv.data.search.aggregation.hybrid import Hybrid
from respkv.data.search.aggregation.request import SCORE
from respkv.data.search.documents import Load
from respkv.data.search.index.aggregate import Aggregate
from respkv.data.search.index.documents import Documents
from respkv.data.search.index.fields.base import FirstValues
from respkv.data.search.index.search import Matches
from respkv.data.search.index.structures.columns import Array


class Fusion(Aggregate):
    """The matches are the best documents of either side. Rows are ordered by the combined score."""

    def __init__(self, documents: Documents, request: Hybrid, load: Load) -> None:
        super().__init__(documents, request, load)
        self._hybrid = request
        by_text = self.best(request.window)
        vector_side = Matches(documents, request.vector_side, load, self._context)
        self._distances = vector_side.best(request.window)
        self._by_clause = fused(request, by_text, self._distances)
        self._matches = np.array(list(self._by_clause["COMBINE"]), np.uint32)

    def _order(self) -> Array | None:
        return -np.array(list(self._by_clause["COMBINE"].values()))

    def _computed(self) -> tuple[dict[bytes, FirstValues], list[bytes]]:
        columns, shown = super()._computed()
        for clause, name in self._hybrid.aliases.items():
            columns[name] = self._column(clause)
            shown.append(name)
        columns[SCORE] = self._column("COMBINE")
        return columns, shown + [SCORE] * self._hybrid.reads(SCORE)

    def _column(self, clause: str) -> FirstValues:
        scores = list(map(self._by_clause[clause].get, self._matches.tolist()))
        return lambda places: [scores[at] for at in places.tolist()]


def fused(
    request: Hybrid, by_text: dict[Any, float], distances: dict[Any, float]
) -> dict[str, dict[Any, float]]:
    """Return the scores of each clause, given the best documents of either side in their order."""
    metric = request.vector_field.metric
    by_vector = {each: _similarity(distance, metric) for each, distance in distances.items()}
    combined = dict.fromkeys(sorted(by_text.keys() | by_vector.keys()), 0.0)
    for side, weight in (by_text, request.alpha), (by_vector, request.beta):
        for rank, (each, score) in enumerate(side.items(), 1):
            combined[each] += weight * score if request.is_linear else 1 / (request.constant + rank)
    return {"SEARCH": by_text, "VSIM": by_vector, "COMBINE": combined}


def _similarity(distance: float, metric: str) -> float:
    """For IP and COSINE this is (1 + product) / 2, as their distance is 1 - product."""
    return 1 / (1 + distance) if metric == "L2" else 1 - distance / 2
