"""The Redis or Valkey that `respkv export --follow` writes to."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from respkv.admin.feed import FEED
from respkv.cluster.info_parser import parse_info
from respkv.keyspace.rdb.hashes import ExpiringHash
from respkv.keyspace.rdb.payload import body_bytes, seal, version_of
from respkv.keyspace.rdb.values import dump_value, load_value
from respkv.keyspace.rdb.versions import REDIS_7_0, REDIS_7_4, REDIS_8_8, VALKEY_9, is_valkey
from respkv.keyspace.types.feed import FEED_NAME
from respkv.migration.errors import MigrationError, shown
from respkv.migration.feed.client import Call
from respkv.migration.key_reader import SCAN_KEYS, Dumped
from respkv.migration.server import Server
from respkv.remote.client import Refused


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
        self._client = server.connect(address)

    def close(self) -> None:
        """Close the connection."""
        self._client.close()

    def has_feed(self) -> bool:
        """Return whether it is a respkv whose feed is on, as the source is."""
        with self._server.explaining(), suppress(Refused):
            return bool(self._client.pipeline([(FEED, b"STATUS", FEED_NAME)])[0])
        return False

    def databases(self) -> set[int]:
        """Return the databases that have keys."""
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
        self.run(db, [self._replacing(key, dumped) for key, dumped in values.items()])

    def run(self, db: int, calls: list[Call]) -> list[Any]:
        """Run calls in a database."""
        with self._server.explaining():
            self._client.call("SELECT", str(db))  # not pipelined: nothing may run if it fails
            return self._client.pipeline(calls)

    def _replacing(self, key: bytes, dumped: Dumped | None) -> Call:
        if dumped is None:
            return b"UNLINK", key
        payload, deadline_ms = dumped
        if self._version is not None and version_of(payload) not in (REDIS_7_0, self._version):
            value = load_value(payload, body_bytes(payload), version_of(payload))
            if isinstance(value[1], ExpiringHash) and self._version < REDIS_7_4:
                raise MigrationError(
                    f"the hash {shown(key)} has field deadlines, which {self._server.name} does "
                    "not support: export to Redis 7.4, Valkey 9.0 or later"
                )
            payload = seal(dump_value(value, self._version), self._version)
        return b"RESTORE", key, deadline_ms, payload, b"REPLACE", b"ABSTTL"
