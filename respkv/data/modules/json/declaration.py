"""The JSON type. Its content is JSON text, which another server may have formatted differently."""

import json
from collections.abc import Iterator
from typing import Any, Final

from respkv.base.errors import BadDataFormat, CommandError
from respkv.base.steps import Steps
from respkv.data.keyspace.rdb import modules
from respkv.data.keyspace.rdb.memory_estimate import estimate_memory
from respkv.data.keyspace.rdb.primitives import Reader, pack_string
from respkv.data.keyspace.rdb.values import STRING
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.type_table.base import Text
from respkv.data.keyspace.type_table.module import ModuleType
from respkv.data.modules.json.value import DOCUMENT_BYTES, Document, canonical, loading


class DocumentType(ModuleType):
    value_class = Document
    encoding = 3  # the one in which a value is a single string
    read_command = ("JSON.GET",)
    export_warning = "The file has JSON documents, so a server needs its JSON module."
    suits_valkey = True

    def loading(self, dump: DumpReader, /) -> Steps[Document]:
        return loading(dump)

    def read_rdb(self, reader: Reader, kind: int, version: int) -> bytes:
        if reader.length() != modules.STRING:
            raise BadDataFormat
        text = reader.string()
        if reader.length() != modules.END:
            raise BadDataFormat
        return text

    def rdb_parts(self, content: bytes, version: int) -> Iterator[bytes]:
        yield b"%b%c%b%c" % (self.rdb_head, modules.STRING, pack_string(content), modules.END)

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

    def refused_kind(self, content: bytes) -> str | None:
        try:
            canonical(content)
        except CommandError as error:
            return f"JSON documents [{error.text.decode().removeprefix('ERR ')}]"
        return None

    def comparable(self, content: bytes, now_ms: int, /) -> Any:
        """Servers differ in how they print numbers and escapes, and in the order of members."""
        try:
            return json.dumps(json.loads(content, parse_float=_number), sort_keys=True)
        except ValueError, RecursionError:
            return content

    def as_json(self, items: list[Any], text: Text) -> Any:
        return items[0]


def _number(text: str) -> float | int:
    number = float(text)
    return int(number) if number.is_integer() else number


TYPE: Final = DocumentType
