"""Which stored values an index covers, and what it reads of them."""

from typing import Any

from respkv.keyspace.types.document import Document
from respkv.keyspace.types.values import Value, type_name
from respkv.search.schema import Schema


def has_type(schema: Schema, value: Value | None) -> bool:
    """Return whether a value is of the type that an index covers."""
    return value is not None and type_name(value) == (
        Document.type_name if schema.is_json else "hash"
    )


def indexed_source(schema: Schema, value: Any, now_ms: int) -> bytes | dict[bytes, bytes]:
    """Like `whole_source`, without the fields of a hash that the schema does not name."""
    if isinstance(value, Document):
        return value.dump()
    return {
        field: found
        for field in schema.hash_fields
        if (found := value.get(field, now_ms)) is not None
    }


def whole_source(value: Any, now_ms: int) -> bytes | dict[bytes, bytes]:
    """Return the text of a JSON document, or the unexpired fields of a hash in either form."""
    if isinstance(value, Document):
        return value.dump()
    fields = dict(zip(value.all_fields(), value.all_values(), strict=True))
    if getattr(value, "deadlines", None) is not None:
        for field in value.deadlines.first_fields(value.count_expired(now_ms)):
            del fields[field]
    return fields
