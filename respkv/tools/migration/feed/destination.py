"""The Redis or Valkey that `respkv export --follow` writes to."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

from respkv.data.keyspace.feed import FEED_NAME
from respkv.data.keyspace.rdb.hashes import ExpiringHash
from respkv.data.keyspace.rdb.payload import body_bytes, seal, version_of
from respkv.data.keyspace.rdb.primitives import Reader
from respkv.data.keyspace.rdb.values import MODULE, Neutral
from respkv.data.keyspace.rdb.versions import REDIS_7_0, REDIS_7_4, REDIS_8_8, VALKEY_9, is_valkey
from respkv.data.keyspace.type_table.table import (
    RDB_TYPES,
    ambiguous_value_in,
    dump_value,
    load_value,
    payload_of,
    value_kind,
)
from respkv.replication.cluster.info_parser import parse_info
from respkv.tools.admin.feed import FEED
from respkv.tools.admin.formatting import shown
from respkv.tools.migration.errors import MigrationError
from respkv.tools.migration.feed.client import Call
from respkv.tools.migration.key_reader import SCAN_KEYS, Dumped
from respkv.tools.migration.server import Server
from respkv.tools.migration.sizes import LENGTH_COMMANDS
from respkv.tools.remote.capacity import EvictionWatch, missing_types
from respkv.tools.remote.client import ErrorReply
from respkv.tools.remote.indexes import creating_command, drop_index, put_index
from respkv.tools.remote.large_values import writing_commands
from respkv.tools.remote.refusals import is_missing_feature, is_transient

LARGE_BYTES: Final = 1 << 20  # the lowest proto-max-bulk-len; a larger container goes in pieces
_EXPORTS: Final = re.compile(rb"^id=(\d+) .* name=respkv-export:(\w+) ", re.MULTILINE)


class Destination:
    """One connection. The constructor and all methods raise like `Server.explaining`."""

    def __init__(self, server: Server) -> None:
        self._server = server
        address = server.shards()[0].address
        info = server.info(address, "default")
        if info.get("cluster_enabled") == "1" or not server.has_absolute_deadlines(address):
            raise MigrationError(
                f"cannot export to {server.name}: name a Valkey, or a Redis 7.0 or later, that is "
                "not in cluster mode"
            )
        self._version: int | None = None  # of its payloads; respkv reads all versions
        if "respkv_version" not in info:
            version = version_of(server.call(address, "FUNCTION", "DUMP"))
            self._version = VALKEY_9 if is_valkey(version) else min(version, REDIS_8_8)
        self._evictions = EvictionWatch(lambda: {address: server.info(address, "default")})
        self._client = server.connect(address)
        with server.explaining():
            self.missing_types = missing_types(self._call)

    def _call(self, *argv: bytes | str | int) -> Any:
        return self._client.pipeline([argv])[0]

    def close(self) -> None:
        """Close the connection."""
        self._client.close()

    def register(self, run: str) -> None:
        """Raise MigrationError if another export is connected: it could write an older value last."""
        with self._server.explaining(), suppress(ErrorReply):  # the user may lack these commands
            self._client.call("CLIENT", "SETNAME", f"respkv-export:{run}")
            for number, other in _EXPORTS.findall(self._client.pipeline([(b"CLIENT", b"LIST")])[0]):
                if other.decode() != run:
                    raise MigrationError(
                        f"another respkv export writes to {self._server.name}: stop it. If its "
                        f"machine is gone, run CLIENT KILL ID {int(number)} at that server"
                    )

    def check_evictions(self) -> None:
        """Raise MigrationError if it has evicted keys since this connection was opened."""
        if self._evictions.has_evicted():
            raise MigrationError(
                f"{self._server.name} has evicted keys to free memory: raise its maxmemory, and "
                "export again with --force"
            )

    def has_feed(self) -> bool:
        """Return whether it is a respkv whose feed is on, as the source is."""
        with self._server.explaining():
            try:
                return bool(self._call(FEED, b"STATUS", FEED_NAME))
            except ErrorReply as refusal:
                if is_transient(refusal):
                    raise
                return False

    def databases(self) -> set[int]:
        """Return the databases that have keys."""
        if self._version is None:
            self.run(0, [(b"DBSIZE",)])  # a follower of respkv catches up for it, not for INFO
        (info,) = self.run(0, [(b"INFO", b"keyspace")])
        return {int(name[2:]) for name in parse_info(info.decode()) if name.startswith("db")}

    def scan(self, db: int) -> Iterator[list[bytes]]:
        """Yield the keys of a database in groups."""
        cursor = None
        while cursor != b"0":
            ((cursor, keys),) = self.run(db, [(b"SCAN", cursor or b"0", b"COUNT", SCAN_KEYS)])
            yield keys

    def write(self, db: int, values: dict[bytes, Dumped | None]) -> None:
        """Replace keys, and delete those whose value is None."""
        calls = [call for key, dumped in values.items() for call in self._replacing(key, dumped)]
        self._write(db, calls)

    def build(self, db: int, key: bytes, commands: list[list[Any]]) -> None:
        """Run a part of RESPKV.EXPORT for a key, in commands and formats that this server has."""
        calls: list[Call] = []
        for name, temporary, *words in commands:
            if name == b"RESTORE":
                calls += self._replacing(temporary, (words[1], 0))
            elif name == b"HSETEX" and self._version is not None:  # Redis 7.4 lacks it
                self._check_field_deadlines(key)
                items = words[words.index(b"FIELDS") + 2 :]
                calls.append((b"HSET", temporary, *items))
                if words[0] == b"PXAT":
                    calls.append((b"HPEXPIREAT", temporary, *words[1:4], *items[::2]))
            else:
                calls.append((name, temporary, *words))
        self.run(db, calls)

    def publish(
        self, db: int, temporary: bytes, key: bytes, kind: bytes, length: int, deadline_ms: int
    ) -> None:
        """Replace a key by the value that `build` has made. `length` is -1 if fields may expire."""
        self.check_evictions()
        if length not in (-1, *self.run(db, [(LENGTH_COMMANDS[kind], temporary)])):
            raise MigrationError(
                f"another client of {self._server.name} has changed the copy of {shown(key)}: "
                "export again with --force"
            )
        calls: list[Call] = [(b"MULTI",), (b"UNLINK", key), (b"RENAME", temporary, key)]
        calls += [(b"PEXPIREAT", key, deadline_ms)] * bool(deadline_ms)
        self._write(db, [*calls, (b"EXEC",)], "ERR no such key" if length < 0 else "")

    def _write(self, db: int, calls: list[Call], ignored_error: str = "") -> None:
        for replies in self.run(db, calls):
            for reply in replies if isinstance(replies, list) else ():  # of EXEC
                if isinstance(reply, Exception) and str(reply) != ignored_error:
                    raise MigrationError(f"{self._server.name} refuses a command ({reply})")

    def check_type(self, key: bytes, name: str) -> None:
        """Raise MigrationError if it lacks the type of a key."""
        if name in self.missing_types:
            raise MigrationError(
                f"{self._server.name} lacks the type {name} of the key {shown(key)}: export to a "
                "server with that module, or limit the feed with respkv feed on --prefix"
            )

    def write_index(self, name: bytes, arguments: list[bytes] | None) -> str:
        """Create or replace a search index, or drop it for None; return a warning if refused."""
        with self._server.explaining():
            try:
                self._call(b"SELECT", 0)
                if arguments is None:
                    drop_index(self._call, name)
                else:
                    put_index(self._call, name, arguments)
            except ErrorReply as refusal:
                if is_transient(refusal):
                    raise
                cause = "it has no search module" if is_missing_feature(refusal) else refusal
                call = creating_command(name, arguments) if arguments else "FT.DROPINDEX"
                return (
                    f"{self._server.name} refuses the search index {shown(name)} ({cause}): {call}"
                )
        return ""

    def run(self, db: int, calls: list[Call]) -> list[Any]:
        """Run calls in a database."""
        with self._server.explaining():
            self._client.call("SELECT", str(db))  # not pipelined: nothing may run if it fails
            return self._client.pipeline(calls)

    def _replacing(self, key: bytes, dumped: Dumped | None) -> list[Call]:
        if dumped is None:
            return [(b"UNLINK", key)]
        payload, deadline_ms = dumped
        if payload[0] == MODULE:
            reader = Reader(payload)
            self.check_type(key, RDB_TYPES[value_kind(reader, reader.byte())].name)
        if stream := ambiguous_value_in(payload):
            if self._version is None:
                payload = payload_of(stream)  # in the form that every release of respkv reads
            else:  # XADD lets the server encode the entries in its own form
                return self._building(key, stream, deadline_ms)
        # Every Redis has the commands for the oldest format. respkv limits a transaction's size.
        if len(payload) > LARGE_BYTES and version_of(payload) == REDIS_7_0 and self._version:
            value = load_value(payload, body_bytes(payload), REDIS_7_0)
            if value[0] not in ("string", "stream"):
                return self._building(key, value, deadline_ms)
        if self._version is not None and version_of(payload) not in (REDIS_7_0, self._version):
            value = load_value(payload, body_bytes(payload), version_of(payload))
            if isinstance(value[1], ExpiringHash):
                self._check_field_deadlines(key)
            payload = self._payload_of(value)
        return [(b"RESTORE", key, deadline_ms, payload, b"REPLACE", b"ABSTTL")]

    def _check_field_deadlines(self, key: bytes) -> None:
        if self._version is not None and self._version < REDIS_7_4:
            raise MigrationError(
                f"the hash {shown(key)} has field deadlines, which {self._server.name} does "
                "not support: export to Redis 7.4, Valkey 9.0 or later"
            )

    def _building(self, key: bytes, value: Neutral, deadline_ms: int) -> list[Call]:
        pieces: Any = writing_commands(key, value, deadline_ms, False, self._payload_of)
        return [(b"MULTI",), (b"UNLINK", key), *pieces, (b"EXEC",)]

    def _payload_of(self, value: Neutral) -> bytes:
        version = self._version or REDIS_8_8
        return seal(dump_value(value, version), version)
