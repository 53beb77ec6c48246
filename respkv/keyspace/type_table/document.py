"""The JSON type. Its content is JSON text, which another server may have formatted differently."""

import json
from base64 import urlsafe_b64decode
from collections.abc import Iterator
from typing import Any, Final

from respkv.errors import BadDataFormat, CommandError
from respkv.keyspace.rdb.memory_estimate import estimate_memory
from respkv.keyspace.rdb.primitives import Reader, pack_length, pack_string
from respkv.keyspace.rdb.values import MODULE, STRING
from respkv.keyspace.type_table.base import DataType, Text
from respkv.keyspace.types.document import DOCUMENT_BYTES, Document, canonical, loading
from respkv.semantics import JSON_SEMANTICS

ENCODING: Final = 3  # the one in which a value is a single string
# A module type's ID has 6 bits for each character of its name, and 10 for the encoding.
MODULE_ID: Final = int.from_bytes(urlsafe_b64decode(Document.type_name + "AAA")[:8]) | ENCODING
_STRING: Final = 5  # opcodes inside a module's value
_END: Final = 0


class DocumentType(DataType):
    name = Document.type_name
    since = JSON_SEMANTICS
    loaders = ((Document.type_code, loading),)
    rdb_kinds = (MODULE_ID,)
    read_command = ("JSON.GET",)
    replies_array = False

    def read_rdb(self, reader: Reader, kind: int, version: int) -> bytes:
        if reader.length() != _STRING:
            raise BadDataFormat
        text = reader.string()
        if reader.length() != _END:
            raise BadDataFormat
        return text

    def rdb_parts(self, content: bytes, version: int) -> Iterator[bytes]:
        yield b"%c%b%c%b%c" % (MODULE, pack_length(MODULE_ID), _STRING, pack_string(content), _END)

    def value_of(self, content: bytes) -> Document:
        try:
            return Document(canonical(content))
        except CommandError:
            raise BadDataFormat from None

    def content_of(self, value: Document, now_ms: int) -> bytes:
        return value.dump()

    def rdb_memory(self, reader: Reader, kind: int) -> int:
        reader.length()
        return DOCUMENT_BYTES + estimate_memory(reader, STRING)

    def comparable(self, content: bytes, now_ms: int, /) -> Any:
        """Servers differ in how they print numbers and escapes, and in the order of members."""
        try:
            return json.dumps(json.loads(content, parse_float=_number), sort_keys=True)
        except (ValueError, RecursionError):
            return content

    def as_json(self, items: list[Any], text: Text) -> Any:
        return items[0]


def _number(text: str) -> float | int:
    number = float(text)
    return int(number) if number.is_integer() else number
