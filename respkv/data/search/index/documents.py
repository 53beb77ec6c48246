"""The documents of an index: their keys and IDs, their fields, and those that failed."""

import marshal
from collections.abc import Callable
from hashlib import blake2b
from typing import Any, Final

import numpy as np
from mypy_extensions import mypyc_attr
from pyroaring import BitMap

from respkv.base.errors import CommandError
from respkv.data.modules.json.budget import PausingBudget
from respkv.data.modules.json.value import parse_json
from respkv.data.search.arguments import quoted
from respkv.data.search.documents import Source
from respkv.data.search.index.fields.base import FieldIndex, NotIndexable
from respkv.data.search.index.fields.geo import GeoIndex
from respkv.data.search.index.fields.numeric import NumericIndex
from respkv.data.search.index.fields.tag import TagIndex
from respkv.data.search.index.fields.text import TextIndex
from respkv.data.search.index.fields.vector import VectorIndex
from respkv.data.search.index.structures.columns import BYTES_OVERHEAD, Column, Memory, ObjectColumn
from respkv.data.search.index.structures.dictionary import Dictionary
from respkv.data.search.schema import Schema

_FIELD_TYPES: Final[dict[str, type[FieldIndex[Any]]]] = {
    "TAG": TagIndex,
    "NUMERIC": NumericIndex,
    "TEXT": TextIndex,
    "GEO": GeoIndex,
    "VECTOR": VectorIndex,
}

# A field, its digest, its parsed values, whether it has none, and whether it is absent
_Change = tuple[FieldIndex[Any], int, Any, bool, bool]


def content_of(source: Source) -> Any:
    return parse_json(source) if isinstance(source, bytes) else source


def loaded(source: Source | Callable[[], Source]) -> Source:
    return source() if callable(source) else source


@mypyc_attr(serializable=True)
class Failures:
    """The keys that are left out of the index, with the reasons."""

    def __init__(self, memory: Memory) -> None:
        self._memory = memory
        self._keys = Dictionary(memory)
        self._reasons = ObjectColumn(memory, b"")
        self._latest = b""

    def __len__(self) -> int:
        return len(self._keys.ids)

    def add(self, key: bytes, reason: bytes) -> None:
        self._reasons.set(self._keys.add(key), reason)
        self._memory.used += BYTES_OVERHEAD + len(reason)
        self._latest = key

    def discard(self, key: bytes) -> None:
        if entry := self._keys.find(key):
            self._memory.used -= BYTES_OVERHEAD + len(self._reasons.get(entry))
            self._reasons.set(entry, b"")
            self._keys.remove(entry)

    def example(self) -> tuple[bytes, bytes]:
        """Return a key and its reason: the latest, unless that has been fixed."""
        entry = self._keys.find(self._latest) or next(self._keys.with_prefix(b""))[1][0]
        return self._keys.strings.get(entry), self._reasons.get(entry)


@mypyc_attr(serializable=True)
class Documents:
    def __init__(self, schema: Schema, memory: Memory) -> None:
        self.schema = schema
        self.keys = Dictionary(memory)
        self.ids = BitMap()
        self.marks = Column(memory, bool)  # scratch space for queries
        self.failures = Failures(memory)
        self.fields = {
            name: _FIELD_TYPES[field.kind](field, schema, memory)
            for name, field in schema.fields.items()
        }
        self.text_fields = [
            index
            for index in self.fields.values()
            if isinstance(index, TextIndex) and "NOINDEX" not in index.field.flags
        ]
        self._digests = Column(memory, np.int64)  # of the sources, to skip those that are unchanged
        self._secret = b"%d" % hash(b"digest")  # differs by process, against constructed collisions
        self._memory = memory
        self._column_bytes = 9 + sum([8 + index.column_bytes for index in self.fields.values()])

    def put(self, key: bytes, source: Source) -> bool:
        """Return False if the document is indexed like this already."""
        digest, document = self._digest(source), self.keys.find(key)
        if document and self._digests.values.item(document) == digest:
            return False
        try:
            changes = self._changes(source, document)
        except NotIndexable as error:
            self.remove(key)
            self.failures.add(key, str(error).encode())
            return True
        if document:
            for change in changes:
                change[0].forget(document)
        else:
            self.failures.discard(key)
            document = self.keys.add(key)
            self.ids.add(document)
            self.marks.set(document, False)
            self._memory.used += self._column_bytes
        self._digests.set(document, digest)
        for index, field_digest, values, has_no_value, is_absent in changes:
            index.digests.set(document, field_digest)
            index.add(document, values)
            if has_no_value:
                index.missing.add(document)
            if is_absent:
                index.absent.add(document)
        return True

    def _digest(self, value: Any) -> int:
        hasher = blake2b(self._secret + marshal.dumps(value, 2), digest_size=8)
        return int.from_bytes(hasher.digest(), signed=True)

    def _changes(self, source: Source, document: int) -> list[_Change]:
        """Parse the fields that differ from those of the indexed document, which is 0 for none."""
        changes: list[_Change] = []
        content, budget = content_of(source), PausingBudget()
        for name, index in self.fields.items():
            try:
                if isinstance(source, bytes):
                    budget.allow(len(source))
                found = index.selected(content, budget)
                digest = self._digest(found)
                if not document or index.digests.values.item(document) != digest:
                    values = index.flattened(found)
                    changes.append((index, digest, index.parse(values), not values, not found))
            except (NotIndexable, OverflowError, CommandError) as error:
                reason = (
                    error.text.decode(errors="replace")
                    if isinstance(error, CommandError)
                    else str(error)  # the error itself would form a cycle with this frame
                )
                raise NotIndexable(f"{index.field.kind} field {quoted(name)}: {reason}") from None
        return changes

    def remove(self, key: bytes) -> None:
        if document := self.keys.find(key):
            for index in self.fields.values():
                index.forget(document)
            self.keys.remove(document)
            self.ids.remove(document)
            self._memory.used -= self._column_bytes
        else:
            self.failures.discard(key)
