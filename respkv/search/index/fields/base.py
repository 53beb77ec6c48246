"""What the indexes of all field types have in common."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any, Final, Generic, TypeVar

from pyroaring import BitMap

from respkv.json.budget import Budget
from respkv.json.paths import compile_path
from respkv.search.arguments import invalid, quoted
from respkv.search.index.matching import Context
from respkv.search.index.ordering import Criterion
from respkv.search.index.structures.columns import Memory
from respkv.search.schema import Field, Schema

# Indexing a document is one step of the event loop, so these limit its pause.
VALUES_MAX: Final = 32_768
TEXT_BYTES_MAX: Final = 2 << 20

Parsed = TypeVar("Parsed")
Loader = Callable[[int], Any]  # returns a document's hash fields, or its parsed JSON


class NotIndexable(Exception):
    """A value does not suit its field; the argument says why."""


class FieldIndex(ABC, Generic[Parsed]):
    """Each document is added to every field, also to those for which it has no value."""

    column_bytes = 8  # of each document; `add` counts the rest of its memory

    def __init__(self, field: Field, schema: Schema, memory: Memory) -> None:
        self.field = field
        self.missing = BitMap()
        self._memory = memory
        self._path = compile_path(field.identifier) if schema.is_json else None

    def values(self, content: Any, budget: Budget) -> list[Any]:
        """Return the field's values in a hash or in parsed JSON, without nulls."""
        if self._path is None:
            value = content.get(self.field.identifier)
            return [] if value is None else [value]
        values: list[Any] = []
        for found in self._path.values(content, budget):
            values += found if self._is_several(found) else [found]
            check_count(len(values))
        return [value for value in values if value is not None]

    def _is_several(self, found: Any) -> bool:
        return isinstance(found, list)

    @abstractmethod
    def parse(self, values: list[Any]) -> Parsed:
        """Convert values for `add`, or raise NotIndexable. This changes nothing."""

    @abstractmethod
    def add(self, document: int, parsed: Parsed) -> None: ...

    @abstractmethod
    def remove(self, document: int) -> None: ...

    def criteria(self, context: Context, load: Loader) -> list[Criterion]:
        """Return the ascending order of the documents that have a value."""
        name, kind = quoted(self.field.name), self.field.kind
        raise invalid(f"SORTBY is not supported for the {kind} field {name}")


def check_count(count: int) -> None:
    if count > VALUES_MAX:
        raise NotIndexable(f"more than {VALUES_MAX} values or distinct words")


def as_strings(values: list[Any]) -> list[bytes]:
    strings, size = [], 0
    for value in values:
        if not isinstance(value, (bytes, str)):
            raise NotIndexable("expected a string")
        strings.append(value.encode() if isinstance(value, str) else value)
        size += len(strings[-1])
        if size > TEXT_BYTES_MAX:
            raise NotIndexable(f"more than {TEXT_BYTES_MAX} bytes")
    return strings
