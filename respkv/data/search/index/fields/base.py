"""What the indexes of all field types have in common."""

from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import chain, islice
from typing import Any, Final

import numpy as np
from mypy_extensions import mypyc_attr
from pyroaring import BitMap

from respkv.data.modules.json.budget import Budget
from respkv.data.modules.json.paths import compile_path
from respkv.data.scripts.preemption import checkpoint
from respkv.data.search.arguments import invalid, quoted
from respkv.data.search.index.matching import Context
from respkv.data.search.index.ordering import Criterion
from respkv.data.search.index.structures.columns import Array, Column, Memory
from respkv.data.search.schema import Field, Schema

PACED_ITEMS: Final = 256  # between two pauses of a large document's indexing

Loader = Callable[[int], Any]  # returns a document's hash fields, or its parsed JSON
FirstValues = Callable[[Array], list[Any]]  # of the documents at some places of an array of IDs


class NotIndexable(Exception):
    """A value does not suit its field; the argument says why."""


@mypyc_attr(serializable=True)
class FieldIndex[Parsed]:
    """Each document is added to every field, also to those for which it has no value.

    It is no ABC: with a metaclass, mypyc 2.5 skips the `__init__` of a serializable class.
    """

    column_bytes = 8  # of each document; `add` counts the rest of its memory

    def __init__(self, field: Field, schema: Schema, memory: Memory) -> None:
        self.field = field
        self.missing = BitMap()  # the documents without a value
        self.absent = BitMap()  # those of them that have not even null or an empty array
        self.digests = Column(
            memory, np.int64
        )  # of what was selected, to skip it if it is unchanged
        self._memory = memory
        self._path = compile_path(field.identifier) if schema.is_json else None

    def selected(self, content: Any, budget: Budget) -> list[Any]:
        """Return what the field's identifier selects in a hash or in parsed JSON."""
        if self._path is None:
            value = content.get(self.field.identifier)
            return [] if value is None else [value]
        return self._path.values(content, budget)

    def flattened(self, selected: list[Any]) -> list[Any]:
        """Return the values to index: an array stands for its elements, and null for none."""
        if self._path is None:
            return selected
        values: list[Any] = []
        for found in paced(selected):
            values += found if self._is_several(found) else [found]
        return [value for value in values if value is not None]

    def _is_several(self, found: Any) -> bool:
        return isinstance(found, list)

    def parse(self, values: list[Any]) -> Parsed:
        """Convert values for `add`, or raise NotIndexable. This changes nothing."""
        raise NotImplementedError

    def add(self, document: int, parsed: Parsed) -> None:
        raise NotImplementedError

    def remove(self, document: int) -> None:
        raise NotImplementedError

    def forget(self, document: int) -> None:
        """Remove a document, also from `missing` and `absent`."""
        self.remove(document)
        self.missing.discard(document)
        self.absent.discard(document)

    def first_values(self, ids: Array) -> FirstValues | None:
        """Return a copy of these documents' first values; None if the index does not keep them."""
        return None

    def criteria(self, context: Context, load: Loader) -> list[Criterion]:
        """Return the ascending order of the documents that have a value."""
        name, kind = quoted(self.field.name), self.field.kind
        raise invalid(f"SORTBY is not supported for the {kind} field {name}")

    def sort_keys(self, context: Context, load: Loader, ids: Array) -> list[Any]:
        """Return values in the order of `criteria`, which compare with those of any other index."""
        raise NotImplementedError


def paced[Item](items: Collection[Item]) -> Iterable[Item]:
    """Return the items of a loop that lets other clients be served if it is long."""
    return items if len(items) <= PACED_ITEMS else chain.from_iterable(_parts(iter(items)))


def _parts[Item](items: Iterator[Item]) -> Iterator[list[Item]]:
    while part := list(islice(items, PACED_ITEMS)):
        yield part
        checkpoint()


def as_strings(values: list[Any]) -> list[bytes]:
    strings = []
    for value in paced(values):
        if not isinstance(value, (bytes, str)):
            raise NotIndexable("expected a string")
        strings.append(value.encode() if isinstance(value, str) else value)
    return strings
