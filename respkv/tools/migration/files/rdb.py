"""Reads an RDB file key by key. Memory is bounded by the largest value, not by the file."""

import os
import re
from collections.abc import Callable, Iterator
from typing import IO, Any, Final

from respkv.base.errors import BadDataFormat
from respkv.data.keyspace.rdb import file_format as opcodes
from respkv.data.keyspace.rdb.file_format import (
    CHECKSUM_BYTES,
    CHECKSUM_VERSION,
    HEADER_BYTES,
    version_in,
)
from respkv.data.keyspace.rdb.modules import module_items, read_module_name, skip_module_items
from respkv.data.keyspace.rdb.payload import crc64
from respkv.data.keyspace.rdb.primitives import Reader
from respkv.data.keyspace.rdb.templates import SHARED_TEMPLATE_TYPES, Templates
from respkv.data.keyspace.rdb.values import LIST, MODULE, STRING, ZSET_2, Neutral
from respkv.data.keyspace.rdb.versions import REDIS_8_10, VALKEY_9, is_known, is_valkey
from respkv.data.keyspace.type_table.table import is_readable, read_value, value_kind
from respkv.tools.admin.formatting import shown
from respkv.tools.migration.errors import BadFile
from respkv.tools.migration.files.search_state import parts_of_indexes
from respkv.tools.migration.unsupported import (
    ARRAY,
    JSON_TYPE,
    REDIS_DICTIONARIES,
    REDIS_INDEXES,
    VALKEY_INDEXES,
    Unsupported,
    refused_kind,
    skip_value,
)
from respkv.tools.remote.indexes import Definitions

WINDOW_BYTES: Final = 1 << 20
# A larger file's checksum is verified first, because a corrupt length could ask for all of it.
DIAGNOSED_BYTES_MAX: Final = 8 << 20

# Database, key, value, deadline (Unix milliseconds, or 0), and the size of the encoded value
type KeyRecord = tuple[int, bytes, Neutral, int, int]
type Progress = Callable[[int], object]  # takes the bytes read since the last call

REMEDY: Final = "Copy the file again, or let the server write a new one with BGSAVE"
_COMPRESSORS: Final = {
    b"\x1f\x8b": "gzip",
    b"\x28\xb5\x2f\xfd": "zstd",
    b"\xfd7zXZ": "xz",
    b"BZh": "bzip2",
    b"\x04\x22\x4d\x18": "lz4",
    b"PK\x03\x04": "zip",
}
_PREAMBLE: Final = re.compile(rb"aof-(preamble|base)\xc0\x01")  # commands may follow the checksum
_END_MARK: Final = re.compile(rb"[0-9a-f]{40}")  # `redis-cli --rdb -` leaves it in its output
# No server has a type that high, and Redis Enterprise's opcodes begin here.
_OPCODE_MIN: Final = 100
_OPCODES: Final = range(opcodes.KEY_METADATA, opcodes.END + 1)
_REDIS_OPCODES: Final = (opcodes.FLASH_LRU, opcodes.SLOT_NUMBER, opcodes.HASH_TEMPLATE)
_IGNORED_NUMBERS: Final = {
    opcodes.FLASH_LRU: 1,
    opcodes.SLOT_NUMBER: 1,
    opcodes.IDLE: 1,
    opcodes.DATABASE_SIZES: 2,
    opcodes.SLOT_SIZES: 3,
}


class RdbFile:
    """One pass over a seekable file. The attributes are complete once `records` has ended.

    Raises:
        BadFile: in the constructor for a bad header, and in `records` for all else.
    """

    def __init__(self, file: IO[bytes], name: str, unsupported: Unsupported) -> None:
        self.libraries: list[bytes] = []  # their code
        self.indexes: Definitions = {}  # only respkv writes them in a form that is read
        self.foreign_indexes: dict[bytes, list[str]] = {}  # with the parts that FT.INFO omits
        self.has_unread_indexes = False  # there are others, of which not even the names are known
        self.stream_db = 0  # that is selected in the replication stream after this snapshot
        self.end = 0  # the offset after the checksum
        self._file = file
        self._name = name
        self._unsupported = unsupported
        self._size = file.seek(0, os.SEEK_END)
        header = self._read(0, HEADER_BYTES)
        self.version = _version_of(header, name)
        self.is_from_valkey = header.startswith(b"VALKEY") or self.version == VALKEY_9
        # The known version whose numbers for types and opcodes the file shares
        self._dialect = VALKEY_9 if self.is_from_valkey else min(self.version, REDIS_8_10)
        self._opcodes = {*_OPCODES, *(() if is_valkey(self._dialect) else _REDIS_OPCODES)}
        self._templates = Templates()
        if self._size > HEADER_BYTES + 40 and _END_MARK.fullmatch(self._read(self._size - 40, 40)):
            self._size -= 40
        self._window_at = 0
        self._checksum = 0  # of the bytes before the window
        self._db = 0
        self._deadline_ms = 0  # of the next key

    @property
    def has_tail(self) -> bool:
        """Whether bytes follow the checksum, as the commands do in an AOF with a preamble."""
        return self.end < self._size

    def records(self, progressed: Progress) -> Iterator[KeyRecord]:
        """Yield the keys that respkv has a type for."""
        if self._size > DIAGNOSED_BYTES_MAX:
            self._verify_whole_file()
        try:
            yield from self._records(progressed)
        except MemoryError:
            raise BadFile(
                f"a value of {self._name}, at or after offset {self._window_at:,}, does not fit into "
                "this process's memory. If its length is not corrupt, allow the process more"
            ) from None

    def _records(self, progressed: Progress) -> Iterator[KeyRecord]:
        reader = Reader(self._read(0, WINDOW_BYTES))
        reader.at = HEADER_BYTES
        while not self.end:
            start, key = reader.at, None
            try:
                kind = reader.byte()
                if kind in self._opcodes:
                    self._read_opcode(reader, kind)
                    continue
                if kind >= _OPCODE_MIN:
                    raise self._unknown(f"the unknown opcode or type {kind}", start, None)
                key = reader.string()
                value = (
                    ("string", reader.string())
                    if kind == STRING
                    else self._read_value(reader, kind, key, start)
                )
            except BadDataFormat:
                reader = self._next_window(reader, start, key)
                progressed(start)
                continue
            if value is not None:
                size = reader.at - start
                if kind in SHARED_TEMPLATE_TYPES:
                    names: Any = value[1][::2]
                    size += sum(map(len, names))
                yield self._db, key, value, self._deadline_ms, size
            self._deadline_ms = 0
        progressed(reader.at)

    def _read(self, offset: int, size: int) -> bytes:
        self._file.seek(offset)
        size = min(size, self._size - offset)
        data = self._file.read(size)
        if len(data) < size:
            raise BadFile(f"{self._name} has shrunk while it was read: import a copy of it")
        return data

    def _next_window(self, reader: Reader, start: int, key: bytes | None) -> Reader:
        """Return a window that begins with the record at `start`, if that only lacked bytes."""
        offset = self._window_at + start
        record = f"the {'record' if key is None else f'key {shown(key)}'} at offset {offset:,}"
        wanted = reader.wanted - start
        is_unreadable = not reader.wanted or offset + wanted > self._size
        if is_unreadable and offset < self._size and self._may_be_intact(is_known(self.version)):
            what = f"an unknown form of the opcode or type {self._read(offset, 1)[0]}"
            raise self._unknown(what, start, key) from None
        if not reader.wanted:
            raise BadFile(f"{self._name} is corrupt: {record} is malformed. {REMEDY}") from None
        if is_unreadable:
            raise BadFile(
                f"{self._name} is truncated, or has a corrupt length: {record} needs at least "
                f"{wanted:,} bytes, and the file ends after {self._size - offset:,}. {REMEDY}"
            ) from None
        self._checksum = crc64(memoryview(reader.data)[:start], self._checksum)
        self._window_at = offset
        return Reader(self._read(offset, max(wanted, 2 * (reader.size - start)) + WINDOW_BYTES))

    def _read_value(self, reader: Reader, kind: int, key: bytes, start: int) -> Neutral | None:
        kind = value_kind(reader, kind)
        if is_readable(kind, self._dialect):
            if LIST <= kind <= ZSET_2 and reader.data[reader.at : reader.at + 1] == b"\0":
                reader.at += 1  # bugs of old servers left empty containers, which Redis skips too
                return None
            value = read_value(reader, kind, self._dialect)
            if refused := refused_kind(value):
                self._unsupported.add(refused, key)
            return None if refused else value
        is_redis = not is_valkey(self._dialect)
        if is_redis and kind in SHARED_TEMPLATE_TYPES:
            return "hash", self._templates.load(reader, kind)
        if kind == MODULE or (is_redis and kind == ARRAY):
            self._unsupported.add(skip_value(reader, kind), key)
            return None
        raise self._unknown(f"the unknown type {kind}", start, key)

    def _unknown(self, what: str, start: int, key: bytes | None) -> BadFile:
        """Return the error for a record whose end cannot be found, so that it cannot be skipped."""
        of_key = "" if key is None else f" for the key {shown(key)}"
        found = (
            f"{self._name} (RDB version {self.version}) has {what}{of_key} at offset "
            f"{self._window_at + start:,}"
        )
        if not self._may_be_intact(needs_proof=False):
            return BadFile(
                f"{found}, and is corrupt or truncated: it lacks a valid checksum. {REMEDY}"
            )
        remedy = "respkv import redis://HOST:PORT --scan"
        if key is not None:
            remedy += " --skip-unsupported, or delete that key at the source and save again"
        return BadFile(
            f"{found}, which this release of respkv cannot read. Copy from a server that has the "
            f"data with {remedy}"
        )

    def _may_be_intact(self, needs_proof: bool) -> bool:
        """Return whether the checksum matches; if the file has none, whether no proof is needed."""
        offset = self._size - CHECKSUM_BYTES
        if offset <= HEADER_BYTES:
            return False
        ending = self._read(offset - 1, 1 + CHECKSUM_BYTES)
        has_checksum = ending[0] == opcodes.END and self.version >= CHECKSUM_VERSION
        stored = int.from_bytes(ending[1:], "little")
        if has_checksum and stored and stored == self._checksum_before(offset):
            return True
        if needs_proof:
            return False
        if ending.endswith(b"\r\n"):  # commands follow, so the checksum is at an unknown place
            return True
        return not stored if has_checksum else ending[-1] == opcodes.END

    def _read_opcode(self, reader: Reader, opcode: int) -> None:
        """Read one record. It is read again if the window ends in it, so change state last."""
        if opcode == opcodes.DEADLINE_MS:
            self._deadline_ms = max(1, int.from_bytes(reader.take(8), "little", signed=True))
        elif opcode == opcodes.DEADLINE_SECONDS:
            self._deadline_ms = max(1, 1000 * int.from_bytes(reader.take(4), "little", signed=True))
        elif opcode == opcodes.FREQUENCY:
            reader.byte()
        elif opcode in _IGNORED_NUMBERS:
            for _ in range(_IGNORED_NUMBERS[opcode]):
                reader.length()
        elif opcode == opcodes.SELECT:
            self._db = reader.length()
        elif opcode == opcodes.AUXILIARY:
            name, value = reader.strings(2)
            if name == b"repl-stream-db" and value.isdigit():
                self.stream_db = int(value[:10])
            elif name == b"valkey-ver":
                self.is_from_valkey = True
            elif name == opcodes.INDEX_FIELD:
                packed = Reader(value)
                name, *arguments = packed.strings(max(1, packed.count()))
                self.indexes[name] = arguments
        elif opcode == opcodes.FUNCTION:
            self.libraries.append(reader.string())
        elif opcode == opcodes.HASH_TEMPLATE:
            self._templates.define(reader)
        elif opcode == opcodes.END:
            self._read_end(reader)
        else:
            self._read_unsupported(reader, opcode)

    def _read_unsupported(self, reader: Reader, opcode: int) -> None:
        where = f"at offset {self._window_at + reader.at - 1:,}"
        if opcode == opcodes.FUNCTION_BEFORE_RELEASE:
            raise BadFile(
                f"{self._name} has a function of a release candidate of Redis 7.0 {where}: run "
                "FUNCTION FLUSH at the source, and save again"
            )
        if opcode == opcodes.SLOT_IMPORT and is_valkey(self._dialect):
            raise BadFile(
                f"{self._name} has an unfinished slot migration {where}: let it end, and save again"
            )
        if opcode == opcodes.MODULE_STATE:
            self._read_module_state(reader)
            return
        for _ in range(reader.count()):
            reader.take(4)  # the class of the metadata
            skip_module_items(reader)
        self._unsupported.add("metadata that modules have attached to keys")

    def _read_module_state(self, reader: Reader) -> None:
        name = read_module_name(reader)
        if name == REDIS_INDEXES:
            items = list(module_items(reader))
            parts = parts_of_indexes(items)
            self.foreign_indexes |= parts or {}
            self.has_unread_indexes |= parts is None and bytes in map(type, items)
            return
        kinds = set(map(type, module_items(reader)))
        if name in VALKEY_INDEXES:
            self.has_unread_indexes |= bytes in kinds  # an index has at least a name
        elif name == REDIS_DICTIONARIES:
            if float in kinds:  # each word has a score, and a dictionary may be empty
                self._unsupported.add("the dictionaries of FT.DICTADD")
        elif name != JSON_TYPE:
            self._unsupported.add(f"the state of the module type {name}")

    def _read_end(self, reader: Reader) -> None:
        if self.version >= CHECKSUM_VERSION:
            offset = self._window_at + reader.at
            computed = crc64(memoryview(reader.data)[: reader.at], self._checksum)
            self._verify(reader.take(CHECKSUM_BYTES), computed, offset)
        self.end = self._window_at + reader.at

    def _verify_whole_file(self) -> None:
        if self.version < CHECKSUM_VERSION or _PREAMBLE.search(self._read(0, 512)):
            return
        offset = self._size - CHECKSUM_BYTES
        if self._read(offset - 1, 1)[0] != opcodes.END:
            raise BadFile(
                f"{self._name} is truncated: it ends at offset {self._size:,} without an end "
                f"marker. {REMEDY}"
            )
        self._verify(self._read(offset, CHECKSUM_BYTES), self._checksum_before(offset), offset)

    def _checksum_before(self, offset: int) -> int:
        computed = 0
        for at in range(0, offset, WINDOW_BYTES):
            computed = crc64(self._read(at, min(WINDOW_BYTES, offset - at)), computed)
        return computed

    def _verify(self, stored: bytes, computed: int, offset: int) -> None:
        if int.from_bytes(stored, "little") not in (0, computed):
            raise BadFile(
                f"{self._name} is corrupt: the checksum at offset {offset:,} does not match its "
                f"content. {REMEDY}"
            )


def _version_of(header: bytes, name: str) -> int:
    version = version_in(header)
    if not version:
        for magic, program in _COMPRESSORS.items():
            if header.startswith(magic):
                raise BadFile(f"{name} is compressed with {program}: decompress it first")
        raise BadFile(
            f"{name} is neither an RDB nor an AOF file: it "
            + (f"begins with {shown(header)}" if header else "is empty")
            + ". Name the dump.rdb or the appendonlydir of a Redis or Valkey server"
        )
    return version
