"""Which stored values an index covers, and what it reads of them."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.database_view import DatabaseView
from respkv.data.keyspace.snapshots.later_reads import LaterReads
from respkv.data.keyspace.types.hash import Hash
from respkv.data.keyspace.types.values import Value, type_name
from respkv.data.modules.json.value import Document
from respkv.data.scripts.preemption import checkpoint, is_running
from respkv.data.search.query.request import Query
from respkv.data.search.result_guard import ResultGuard
from respkv.data.search.schema import Schema

Source = dict[bytes, bytes] | bytes  # the fields of a hash, or the text of a JSON document
Load = Callable[[bytes], Source | Callable[[], Source]]
View = DatabaseView[Source]

LOADED_KEYS_MAX: Final = 1_000  # a command reads more documents than this through a view
CACHED_BYTES_MAX: Final = 2 << 20
_LOOKUP_BYTES: Final = 2_000  # a lookup takes as long as loading this much


def has_type(schema: Schema, value: Value | None) -> bool:
    """Return whether a value is of the type that an index covers."""
    return value is not None and type_name(value) == (
        Document.type_name if schema.is_json else "hash"
    )


def partial_source(fields: tuple[bytes, ...], value: Any, now_ms: int) -> Source:
    """Like `whole_source`, with only these fields of a hash."""
    if isinstance(value, Document):
        return value.dump()
    return {field: found for field in fields if (found := value.get(field, now_ms)) is not None}


def whole_source(value: Any, now_ms: int) -> Source:
    """Return the text of a JSON document, or the unexpired fields of a hash in either form."""
    if isinstance(value, Document):
        return value.dump()
    fields = dict(zip(value.all_fields(), value.all_values(), strict=True))
    if getattr(value, "deadlines", None) is not None:
        for field in value.deadlines.first_fields(value.count_expired(now_ms)):
            del fields[field]
    return fields


class Sources:
    """The documents of one command's reply. Beyond `CACHED_BYTES_MAX`, it reads no record yet."""

    def __init__(self, keyspace: Keyspace) -> None:
        context = keyspace.context
        self.keyspace = keyspace
        self.guard = ResultGuard(keyspace)
        self.may_pause = not (context.applying or context.in_script or is_running())
        self.view: View | None = None  # replaces the keyspace once the search has paused
        self.fields: tuple[bytes, ...] | None = None  # see `select_fields`
        self._later: LaterReads | None = None
        self._bytes_left = CACHED_BYTES_MAX

    def pause(self, query: Query) -> None:
        """Let other clients run. The search still finds its documents as they were."""
        if self.view is None:
            schema, named = query.schema, query.named_fields()
            fields = None if named is None else (*schema.hash_fields, *named)
            self.view = _new_view(self.keyspace, schema, fields)
        checkpoint()

    def __call__(self, key: bytes) -> Source | Callable[[], Source]:
        """Return the source of an existing document, or a function that reads it as it is now."""
        keyspace = self.keyspace
        if self.view is not None:
            return self.view.get(key)
        if self._bytes_left < 0:
            self._later = self._later or LaterReads(keyspace)
            if read := self._later.reader(key):
                return partial(_source_of, read, keyspace.now_ms)
        value, fields = keyspace.lookup(key), self.fields
        if fields is not None and isinstance(value, Hash) and len(value) > len(fields):
            source = partial_source(fields, value, keyspace.now_ms)
        else:
            source = whole_source(value, keyspace.now_ms)
        self._bytes_left -= _LOOKUP_BYTES + size_of(source)
        return source


def pause_for(load: Load, query: Query) -> Callable[[], None] | None:
    """Return the function that pauses a search; None in a script or a transaction with writes."""
    return partial(load.pause, query) if isinstance(load, Sources) and load.may_pause else None


def select_fields(load: Load, fields: tuple[bytes, ...] | None) -> None:
    """Let later calls of `load` leave out the other fields of a hash. None selects all."""
    if isinstance(load, Sources):
        load.fields = fields


def view_for(
    load: Load, count: int, schema: Schema, fields: tuple[bytes, ...] | None
) -> View | None:
    """Return a view if the search has paused, or `count` documents are too many for one step."""
    if not isinstance(load, Sources):
        return None
    if load.view is None and count > LOADED_KEYS_MAX:
        return _new_view(load.keyspace, schema, fields)
    return load.view


def _new_view(keyspace: Keyspace, schema: Schema, fields: tuple[bytes, ...] | None) -> View:
    """None selects all `fields`."""
    copy = partial(_copy, schema, fields, keyspace.now_ms)
    return DatabaseView(keyspace, schema.prefixes, copy, size_of)


def _copy(
    schema: Schema, fields: tuple[bytes, ...] | None, now_ms: int, value: Value
) -> Source | None:
    if not has_type(schema, value):
        return None
    return whole_source(value, now_ms) if fields is None else partial_source(fields, value, now_ms)


def _source_of(read: Callable[[], Value], now_ms: int) -> Source:
    return whole_source(read(), now_ms)


def size_of(source: Source) -> int:
    """Return about the size of a document in a reply."""
    if isinstance(source, bytes):
        return len(source)
    return sum([200 + len(value) for value in source.values()])  # a field costs as much to send
