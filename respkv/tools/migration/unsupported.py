"""Data that respkv has no type for: how to name it, step over it in a file, and report it."""

from collections import Counter
from contextlib import suppress
from typing import Final

from respkv.base.errors import BadDataFormat
from respkv.data.keyspace.rdb.file_format import KEY_METADATA
from respkv.data.keyspace.rdb.modules import read_module_name, skip_module_items
from respkv.data.keyspace.rdb.payload import FOOTER_BYTES, version_of
from respkv.data.keyspace.rdb.primitives import Reader
from respkv.data.keyspace.rdb.values import MODULE, Neutral
from respkv.data.keyspace.rdb.versions import is_known, is_valkey
from respkv.data.keyspace.type_table.table import TYPES, is_readable, load_value, value_kind
from respkv.data.modules.json.value import Document
from respkv.tools.admin.formatting import shown

ARRAY: Final = 28
KINDS_MAX: Final = 100  # that are listed; a corrupt file may have any number
JSON_TYPE: Final = Document.type_name
OTHER_JSON_ENCODING: Final = "JSON documents in another encoding than version 3"
# The types under which the search modules of Redis and Valkey store their state in a file
REDIS_INDEXES: Final = "ft_index0"
REDIS_DICTIONARIES: Final = "scdtype00"
VALKEY_INDEXES: Final = ("Vk-Search", "SchMgr-VS")

_PAYLOAD_KINDS: Final = {
    ARRAY: "keys of the type array",
    KEY_METADATA: "keys to which modules have attached metadata",
}
_ARRAY_NUMBERS: Final = (1, 2)  # the tags of elements that take eight bytes
_ARRAY_STRINGS: Final = (0, 3)


class Unsupported:
    """Counts what cannot be imported, or not with certainty, by kind, with the first key of each."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self._examples: dict[str, bytes | None] = {}

    def add(self, kind: str, key: bytes | None = None) -> None:
        """Count one occurrence."""
        if kind not in self.counts and len(self.counts) >= KINDS_MAX:
            kind = "others"
        self.counts[kind] += 1
        self._examples.setdefault(kind, key)

    def describe(self) -> str:
        """Return the list as one line."""
        return "; ".join(
            f"{kind} ({self.counts[kind]:,}{'' if key is None else f', such as {shown(key)}'})"
            for kind, key in self._examples.items()
        )

    def warning(self) -> str:
        """Return the message for commands that were applied, but whose effect is in doubt."""
        return (
            f"these commands may have acted differently at the source: {self.describe()}. An "
            "import of a new snapshot avoids replaying them"
        )

    def refusal(self) -> str:
        """Return the message for an import that may not skip these."""
        remedy = "to import the rest, add --skip-unsupported"
        if OTHER_JSON_ENCODING in self.counts:
            remedy = (
                "to copy the documents, run respkv import redis://HOST:PORT --scan on a server "
                f"that has them; {remedy}"
            )
        return f"respkv cannot import {self.describe()}: {remedy}"


def unsupported_kind(payload: bytes) -> str | None:
    """Return the kind of a DUMP payload's value if respkv lacks it, and otherwise None."""
    version, kind = version_of(payload), payload[0]
    if kind == MODULE:
        reader = Reader(payload)
        kind = value_kind(reader, reader.byte())
        if kind == MODULE:
            return _module_kind(read_module_name(reader))
    if is_readable(kind, version):
        if is_known(version):
            return None
        with suppress(BadDataFormat):  # a later version may have changed the type's encoding
            load_value(payload, len(payload) - FOOTER_BYTES, version)
            return None
    if kind in _PAYLOAD_KINDS and not is_valkey(version):
        return _PAYLOAD_KINDS[kind]
    return f"keys of type {payload[0]} of RDB version {version}"


def refused_kind(value: Neutral) -> str | None:
    """Return the kind of a value that is beyond the limits of its type, and otherwise None."""
    return TYPES[value[0]].refused_kind(value[1])


def skip_value(reader: Reader, kind: int) -> str:
    """Step over a value of the type MODULE or ARRAY; return the name of its kind."""
    if kind == MODULE:
        name = read_module_name(reader)
        skip_module_items(reader)
        return _module_kind(name)
    count = reader.count()
    if reader.length():  # whether the position for ARINSERT follows
        reader.length()
    for _ in range(count):
        reader.length()  # the index
        tag = reader.length()
        if tag in _ARRAY_NUMBERS:
            reader.take(8)
        elif tag in _ARRAY_STRINGS:
            reader.string()
        else:
            raise BadDataFormat
    return _PAYLOAD_KINDS[ARRAY]


def _module_kind(name: str) -> str:
    return OTHER_JSON_ENCODING if name == JSON_TYPE else f"keys of the module type {name}"
