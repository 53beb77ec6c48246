"""The reply to FT.SEARCH. It holds its own sources, so later writes do not change it."""

from collections.abc import Callable
from functools import partial
from math import inf
from typing import Any, Final

from respkv.base.errors import CommandError, copy_of
from respkv.base.steps import Steps
from respkv.data.modules.json.budget import Budget
from respkv.data.modules.json.paths import Path, compile_paths
from respkv.data.modules.json.value import parse_json, print_json
from respkv.data.search.arguments import invalid
from respkv.data.search.documents import Load, Source, Sources, size_of
from respkv.data.search.index.documents import loaded
from respkv.data.search.query.request import Request
from respkv.data.search.result_guard import ResultGuard
from respkv.data.search.schema import Schema
from respkv.data.wire.reply import (
    DoubleText,
    MapReply,
    PerProtocol,
    Reply,
    SteppedReply,
    stepped_if_large,
)

Fields = dict[bytes, bytes]

_STEPPED_RESULTS: Final = 1000  # a larger page is formatted incrementally
_STEPPED_BYTES: Final = 2 << 20
REPLY_BYTES_MAX: Final = 512 << 20


def is_long(results: int, sources: list[Source | Callable[[], Source]]) -> bool:
    """Return whether a reply must be computed in steps."""
    if results > _STEPPED_RESULTS or any(callable(each) for each in sources):
        return True
    return sum([size_of(loaded(each)) for each in sources]) > _STEPPED_BYTES


def check_size(size: int) -> None:
    if size > REPLY_BYTES_MAX:
        raise invalid("a reply may have at most 512 MiB; ask for fewer results or fields")


def format_number(number: float) -> bytes:
    """Return the shortest text that reads back as the same number."""
    return repr(number).removesuffix(".0").encode()


class Results:
    """One page. `scores`, `sources` and each list of `distances` are in the order of the keys."""

    def __init__(
        self,
        schema: Schema,
        request: Request,
        total: int,
        keys: list[bytes],
        distances: dict[bytes, list[float]],
    ) -> None:
        self._schema, self._request, self._total, self._keys = schema, request, total, keys
        self.scores: list[float] | None = None
        self.distances = distances
        self.sources: list[Source | Callable[[], Source]] = []
        self._size = 0  # of the fields so far
        self._selected: Fields = {}  # identifiers or distances, by their name in the reply
        self._paths: dict[bytes, Path] = {}  # by identifier
        if request.has_content and (request.returned or request.sort_by or distances):
            self._select()

    def _select(self) -> None:
        schema, returned, sort_by = self._schema, self._request.returned, self._request.sort_by
        if returned is None:
            returned = {name: name for name in self.distances}
            if sort_by is not None and schema.is_json:
                returned[sort_by] = sort_by
        paths = []
        for label, name in returned.items():
            field = schema.fields.get(name) or schema.fields.get(name.removeprefix(b"@"))
            identifier = self._selected[label] = field.identifier if field else name
            if schema.is_json and identifier != b"$" and (field or name.startswith(b"$")):
                paths.append(identifier)
        if paths:
            self._paths = dict(zip(paths, compile_paths(paths), strict=True))

    def needs_sources(self) -> bool:
        returned = self._request.returned
        return returned is None or any(name not in self.distances for name in returned.values())

    def needed_fields(self) -> tuple[bytes, ...] | None:
        """Return the fields of a hash that the reply has; None for all."""
        return None if self._request.returned is None else tuple(self._selected.values())

    def reply(self, load: Load) -> Reply:
        if is_long(len(self._keys) * (1 + len(self._selected) // 8), self.sources):
            guard = load.guard if isinstance(load, Sources) else ResultGuard()
            return SteppedReply(self._in_steps(guard), [self.sources])
        if not self._request.has_content:
            return self._finish(None)
        if not self._selected:
            return self._finish([self._whole(loaded(each)) for each in self.sources])
        contents = [self.fields(at) for at in range(len(self._keys))]
        return stepped_if_large(self._finish(contents), self._size)

    def _in_steps(self, guard: ResultGuard) -> Steps[Reply]:
        if not self._request.has_content:
            return self._finish(None)
        contents = []
        for at in range(len(self._keys)):
            try:
                contents.append(self.fields(at))
                guard.check(self._size, self._size if len(contents) == len(self._keys) else 0)
            except CommandError as error:
                return copy_of(error)
            yield 0
        return self._finish(contents)

    def _finish(self, contents: list[Fields] | None) -> Reply:
        return PerProtocol(partial(search_reply, self._total, self._keys, self.scores, contents))

    def _whole(self, source: Source) -> Fields:
        if not isinstance(source, bytes):
            return source
        return {b"$": source if self._request.dialect < 3 else b"[%b]" % source}

    def fields(self, at: int) -> Fields:
        """Return the fields of one result."""
        fields = self._selection(loaded(self.sources[at]) if self.sources else {}, at)
        self._size += size_of(fields)
        check_size(self._size)
        return fields

    def _selection(self, source: Source, at: int) -> Fields:
        fields: Fields = {}
        budget = Budget()
        content = None
        for label, identifier in self._selected.items():
            if identifier in self.distances:
                if (distance := self.distances[identifier][at]) != inf:
                    fields[label] = format_number(distance)
            elif not isinstance(source, bytes):
                if identifier in source:
                    fields[label] = source[identifier]
            elif identifier == b"$":
                fields[label] = self._whole(source)[b"$"]
            elif path := self._paths.get(identifier):
                content = parse_json(source) if content is None else content
                values = path.values(content, budget)
                if values and self._request.dialect >= 3:
                    fields[label] = print_json(values)
                elif values and values[0] is not None:
                    fields[label] = format_value(values[0])
            # RETURN may name a large value many times.
            if work := (len(label) + len(fields.get(label, b"")) >> 9) + (len(identifier) >> 5):
                budget.charge(work)
        if self._request.returned is None:
            return fields | self._whole(source) | fields  # these come first, and take precedence
        return fields


def format_value(value: Any) -> bytes:
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, bool):
        return b"1" if value else b"0"
    return format_number(value) if isinstance(value, float) else print_json(value)


def search_reply(
    total: int,
    keys: list[bytes],
    scores: list[float] | None,
    contents: list[Fields] | None,
    protocol: int,
) -> Reply:
    """Return the reply of FT.SEARCH in one version of the protocol."""
    columns: dict[bytes, list[Any]] = {b"id": keys}
    if scores is not None:
        columns[b"score"] = [DoubleText(format_number(score)) for score in scores]
    if contents is not None:
        columns[b"extra_attributes"] = contents
    if protocol == 2:
        flat: list[Any] = [total] * (1 + len(columns) * len(keys))
        for first, column in enumerate(columns.values(), 1):
            flat[first :: len(columns)] = column
        return flat
    names = [*columns, b"values"]
    results = [MapReply(names, [*row, ()]) for row in zip(*columns.values(), strict=True)]
    parts = [b"attributes", b"format", b"results", b"total_results", b"warning"]
    return MapReply(parts, [[], b"STRING", results, total, []])
