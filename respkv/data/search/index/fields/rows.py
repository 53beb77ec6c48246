"""What GEO and VECTOR fields share: values that are rows of a matrix, and are scanned."""

import numpy as np

from respkv.data.search.index.fields.base import FieldIndex, paced
from respkv.data.search.index.matching import Context
from respkv.data.search.index.structures.columns import Array, ascending
from respkv.data.search.index.structures.matrix import Matrix


class RowIndex(FieldIndex[list[Array]]):
    matrix: Matrix

    def add(self, document: int, parsed: list[Array]) -> None:
        self.matrix.add(document, paced(parsed))

    def remove(self, document: int) -> None:
        self.matrix.remove(document)

    def is_multi_valued(self, context: Context) -> bool:
        return len(self.matrix.rows) > len(context.documents) - len(self.missing)

    def rows_of(self, context: Context, ids: Array) -> Array:
        """Return the rows of some documents, in ascending order."""
        context.charge(10_000 + 12 * len(ids))
        owners = self.matrix.owners.values[: self.matrix.rows.end]
        if len(ids) == len(context.documents):
            context.charge(len(owners))
            has_gaps = len(self.matrix.rows) < len(owners) - 1
            return np.flatnonzero(owners != 0) if has_gaps else np.arange(1, len(owners))
        if self.is_multi_valued(context):
            return np.flatnonzero(context.contains(ids, owners))
        rows = self.matrix.first_rows.values.take(ids)
        return ascending(rows[rows != 0] if self.missing else rows)
