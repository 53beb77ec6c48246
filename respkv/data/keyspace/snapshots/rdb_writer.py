"""Writes keyspaces as one RDB file, in the oldest version that holds their data."""

from collections.abc import Iterator
from itertools import chain
from typing import IO, Final

from respkv.base.clock import shifted_ms
from respkv.data.keyspace.cluster_wide.functions import Libraries
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.rdb import dialects
from respkv.data.keyspace.rdb import file_format as opcodes
from respkv.data.keyspace.rdb.back_lengths import may_be_ambiguous
from respkv.data.keyspace.rdb.file_format import CHECKSUM_BYTES, HEADER_BYTES, header_of
from respkv.data.keyspace.rdb.payload import crc64
from respkv.data.keyspace.rdb.primitives import pack_length, pack_string, pack_strings
from respkv.data.keyspace.rdb.streams import stream_parts
from respkv.data.keyspace.rdb.values import Neutral
from respkv.data.keyspace.rdb.versions import REDIS_7_0, REDIS_7_4, REDIS_8_6, VALKEY_9, is_valkey
from respkv.data.keyspace.type_table.stream import has_ambiguous_item
from respkv.data.keyspace.type_table.table import TYPES, neutral_of, shift_times
from respkv.data.keyspace.types.hash import has_only_expired_fields

REDIS: Final = dialects.REDIS
VALKEY: Final = dialects.VALKEY
STEP_KEYS: Final = 10_000
_READ_BYTES: Final = 1 << 20


class NeedsDialect(Exception):
    """A hash has field deadlines, which Redis and Valkey store in different ways, or not at all."""

    def __init__(self, key: bytes) -> None:
        self.key = key


class RdbWriter:
    """Writes to an empty file that it can also read.

    `dialect` is a name for `parse_dialect`, or None for the format of Redis 7.0. The caller must
    report `ambiguous_keys`, because a server with the other form of back-lengths may crash on them.
    """

    def __init__(self, file: IO[bytes], dialect: str | None) -> None:
        self.keys = 0
        self.reduced_streams = 0  # that have lost state which only Redis' newer formats hold
        self.libraries = Libraries()
        self.indexes: dict[bytes, list[bytes]] = {}
        self._indexes_rank = False, 0
        self.types: set[str] = set()  # of the containers
        self.ambiguous_keys: list[tuple[int, bytes]] = []  # each with its database
        self.dialect = dialects.parse_dialect(dialect) if dialect else dialects.Dialect(REDIS_7_0)
        self.version = min(REDIS_7_0, self.dialect.version_max)
        self._file = file
        file.write(bytes(HEADER_BYTES))

    def add_libraries(self, keyspace: Keyspace) -> None:
        """Note a partition's functions. Partitions adopt a change in turn, so the newest counts."""
        if keyspace.libraries.version > self.libraries.version:
            self.libraries = keyspace.libraries

    def holds_libraries(self) -> bool:
        """Return whether the dialect can store the noted functions, which `finish` requires."""
        return self.version >= REDIS_7_0 or not self.libraries.by_name

    def adding_keys(self, keyspace: Keyspace, now_ms: int, offset_ms: int) -> Iterator[int]:
        """Note the indexes, and write the keys alive at a log time; yield STEP_KEYS after that many.

        Raises:
            NeedsDialect: the dialect has no field deadlines.
        """
        write = self._file.write
        if keyspace.indexes_rank() > self._indexes_rank:
            self.indexes, self._indexes_rank = keyspace.indexes.by_name, keyspace.indexes_rank()
        for db, database in keyspace.databases.items():
            if database.size():
                write(b"%c%b" % (opcodes.SELECT, pack_length(db)))
            for key, value, deadline_ms in database.iter_items():
                if has_only_expired_fields(value, now_ms):
                    continue
                if deadline_ms is not None:
                    if deadline_ms < now_ms:
                        continue
                    unix_ms = max(0, shifted_ms(deadline_ms, offset_ms))
                    write(b"%c%b" % (opcodes.DEADLINE_MS, unix_ms.to_bytes(8, "little")))
                if type(value) is bytes:
                    write(b"\0" + pack_strings([key, value]))
                else:
                    neutral = shift_times(neutral_of(value, now_ms), offset_ms)
                    self.types.add(neutral[0])
                    self._write_value(db, key, neutral)
                self.keys += 1
                if self.keys % STEP_KEYS == 0:
                    yield STEP_KEYS

    def _write_value(self, db: int, key: bytes, value: Neutral) -> None:
        version, file = self._version_for(key, value), self._file
        is_stream = value[0] == "stream"
        start, is_suspect = file.tell() if is_stream else 0, False
        for part in _with_key(key, TYPES[value[0]].rdb_parts(value[1], version)):
            file.write(part)
            is_suspect = is_suspect or (is_stream and may_be_ambiguous(part))
        if is_suspect and has_ambiguous_item(value[1]):
            self.ambiguous_keys.append((db, key))
            if self.dialect.has_short_back_lengths:
                # The newest version makes older servers refuse the file, except for Valkey 9.0.
                self.version = self.dialect.version_max
                file.truncate(file.seek(start))
                file.writelines(_with_key(key, stream_parts(value[1], version, is_short=True)))

    def _version_for(self, key: bytes, value: Neutral) -> int:
        version, version_max = TYPES[value[0]].needed_version(value[1]), self.dialect.version_max
        if version == VALKEY_9:  # a hash with deadlines
            if version_max < REDIS_7_4:
                raise NeedsDialect(key)
            version = VALKEY_9 if is_valkey(version_max) else REDIS_7_4
        elif version != REDIS_7_0 and (version > version_max or is_valkey(version_max)):
            self.reduced_streams += 1
            version = REDIS_8_6 if version_max == REDIS_8_6 else REDIS_7_0
        version = min(version, version_max)
        self.version = max(self.version, version)
        return version

    def finish(self) -> None:
        """Write the indexes, the functions and the end, and only then the header and the checksum."""
        file = self._file
        for name, arguments in self.indexes.items():
            packed = pack_length(1 + len(arguments)) + pack_strings([name, *arguments])
            file.write(b"%c%b" % (opcodes.AUXILIARY, pack_strings([opcodes.INDEX_FIELD, packed])))
        for library in self.libraries.by_name.values():
            file.write(b"%c%b" % (opcodes.FUNCTION, pack_string(library.code)))
        file.write(b"%c" % opcodes.END)
        file.seek(0)
        file.write(header_of(self.version))
        file.seek(0)
        checksum = 0
        while data := file.read(_READ_BYTES):
            checksum = crc64(data, checksum)
        file.write(checksum.to_bytes(CHECKSUM_BYTES, "little"))
        file.flush()


def _with_key(key: bytes, parts: Iterator[bytes]) -> Iterator[bytes]:
    """Insert a key after the type byte of its value."""
    first = memoryview(next(parts))
    return chain([b"".join([first[:1], pack_string(key), first[1:]])], parts)
