"""Reads the keys of any server or cluster with SCAN, DUMP and the commands of their types."""

from collections import Counter
from collections.abc import Iterator
from typing import Any, Final

from respkv.base.errors import CommandError
from respkv.data.keyspace.rdb.functions import load_libraries
from respkv.data.keyspace.rdb.payload import body_bytes, version_of
from respkv.data.keyspace.rdb.values import MODULE, Neutral
from respkv.data.keyspace.slots import slot_of
from respkv.data.keyspace.type_table.table import load_value, payload_of
from respkv.replication.cluster.info_parser import parse_info_value
from respkv.tools.admin.formatting import shown
from respkv.tools.migration.errors import MigrationError
from respkv.tools.migration.index_parts import IndexParts, read_index_parts
from respkv.tools.migration.server import Server, time_ms_of
from respkv.tools.migration.unsupported import JSON_TYPE, OTHER_JSON_ENCODING, unsupported_kind
from respkv.tools.remote.client import ErrorReply, RespClient
from respkv.tools.remote.indexes import Definitions
from respkv.tools.remote.refusals import code_of, is_brief, is_missing_feature, is_transient
from respkv.tools.remote.slot_map import Address

SCAN_KEYS: Final = 500
DBSIZE_RETRIES: Final = 2
_INEXACT_WATCH: Final = ("0.1.", "0.2.", "0.3.", "0.4.", "0.5.")  # other keys abort EXEC too

type Dumped = tuple[bytes, int]  # a DUMP payload, and the deadline in Unix ms or 0


class KeyChanged(MigrationError):
    """A key has lost its type or a consumer group between two reads."""


class KeyReader:
    """Connections to all masters. Every method raises like `Server.explaining`.

    Without `has_absolute_deadlines`, a deadline is computed from PTTL, and is slightly late.
    """

    def __init__(self, server: Server) -> None:
        self.server = server
        self._shards = server.shards()
        self.has_absolute_deadlines = server.has_absolute_deadlines(self._shards[0].address)
        self._clients: dict[Address, RespClient] = {}
        self.converted: set[bytes] = set()  # the keys of the last `dump` that JSON.GET has read
        self._lacking: set[bytes] = set()  # optional commands that the server has refused
        self._db = 0
        self._is_empty = False
        self._masters = {
            slot: shard.address
            for shard in self._shards
            for slot, is_served in enumerate(shard.slots)
            if is_served
        }

    def close(self) -> None:
        """Close all connections."""
        while self._clients:
            self._clients.popitem()[1].close()

    def warnings(self) -> list[str]:
        """Return why what is read may not be current. A follower of respkv always is."""
        info = self.server.info(self._shards[0].address, "default")
        if info.get("role") != "slave" or "respkv_version" in info:
            return []
        return [
            f"{self.server.name} is a replica whose link is {info.get('master_link_status')}, "
            "and may lack writes of its master"
        ]

    def databases(self) -> dict[int, int]:
        """Return about how many keys each non-empty database has."""
        counts: Counter[int] = Counter()
        for shard in self._shards:
            # Unlike INFO, DBSIZE waits for a follower to catch up, and for a partition's new leader.
            size = self._size(shard.address)
            listed = {
                int(name[2:]): int(parse_info_value(value)["keys"])
                for name, value in self.server.info(shard.address, "keyspace").items()
                if name.startswith("db")
            }
            counts.update(listed | {self._db: size})
        return {db: keys for db, keys in counts.items() if keys}

    def _size(self, address: Address) -> Any:
        """Run DBSIZE, which a master may refuse just after a failover."""
        with self.server.explaining():
            for _ in range(DBSIZE_RETRIES):
                try:
                    return self._client(address).call("DBSIZE")
                except ErrorReply as refusal:
                    if not is_brief(refusal):
                        raise
            return self._client(address).call("DBSIZE")

    def select(self, db: int) -> None:
        """Select the database for the calls below. One that the server lacks is empty."""
        self._is_empty = db != 0 and db not in self.databases()
        self.close()
        self._db = 0 if self._is_empty else db

    def scan(self) -> Iterator[list[bytes]]:
        """Yield all keys in groups. As with SCAN, a key may come twice."""
        for shard in () if self._is_empty else self._shards:
            cursor = None
            while cursor != b"0":
                command = b"SCAN", cursor or b"0", b"COUNT", SCAN_KEYS
                ((cursor, keys),) = self._run(shard.address, [command])
                if keys:
                    yield keys
        if self.server.shards() != self._shards:
            raise MigrationError(
                f"slots of {self.server.name} have changed their master during the scan, which may "
                "have missed keys: run the command again"
            )

    def sizes(self, keys: list[bytes]) -> dict[bytes, int]:
        """Return the memory of each key; 0 if it is absent, or if the server does not reveal it."""
        sizes = dict.fromkeys(keys, 0)
        for address, own in self._by_master(keys).items():
            replies = self._run_optional(address, [(b"MEMORY", b"USAGE", key) for key in own])
            sizes.update({key: size or 0 for key, size in zip(own, replies, strict=False)})
        return sizes

    def head(self, key: bytes) -> tuple[bytes, int]:
        """Return a key's type, or b"none", and its deadline as in `Dumped`."""
        if self._is_empty:
            return b"none", 0
        name = b"PEXPIRETIME" if self.has_absolute_deadlines else b"PTTL"
        kind, ms, time = self.pipeline(key, [(b"TYPE", key), (name, key), (b"TIME",)])
        base_ms = 0 if self.has_absolute_deadlines else time_ms_of(time)
        return b"none" if ms == -2 else kind, 0 if ms < 0 else base_ms + ms

    def pipeline(self, key: bytes, commands: list[Any], may_be_unknown: bool = False) -> list[Any]:
        """Run reads at the master of a key. This may also raise KeyChanged."""
        with self.server.explaining():
            try:
                return self._client(self._masters[slot_of(key)]).pipeline(commands)
            except ErrorReply as refusal:
                if str(refusal).startswith(("WRONGTYPE", "NOGROUP", "ERR no such key")):
                    raise KeyChanged(str(refusal)) from None
                if not (may_be_unknown and is_missing_feature(refusal)):
                    raise
        self._lacking.add(commands[0][0])
        return [None]

    def call(self, key: bytes, *argv: bytes | int) -> Any:
        """Like `pipeline`, for one command."""
        return self.pipeline(key, [argv])[0]

    def call_if_known(self, key: bytes, *argv: bytes | int) -> Any:
        """Like `call`; return None if the server lacks the command."""
        return None if argv[0] in self._lacking else self.pipeline(key, [argv], True)[0]

    def watch(self, key: bytes) -> None:
        """Begin to notice changes of a key, until `has_changed`."""
        self._run_optional(self._masters[slot_of(key)], [(b"WATCH", key)])

    def has_changed(self, key: bytes) -> bool | None:
        """Return whether a key was touched since `watch`; None if the server cannot tell."""
        address = self._masters[slot_of(key)]
        if b"WATCH" in self._lacking:
            return None
        replies = self._run_optional(address, [(b"MULTI",), (b"EXISTS", key), (b"EXEC",)])
        if not replies:
            self._lacking.add(b"WATCH")
            self.close()  # the connection may be within MULTI
            return None
        if replies[-1] is not None:
            return False
        release = self.server.info(address, "server").get("respkv_version", "")
        return None if release.startswith(_INEXACT_WATCH) else True

    def _run_optional(self, address: Address, commands: list[Any]) -> list[Any]:
        """Like `_run`; return no replies if the server or the user lacks the first command."""
        if commands and commands[0][0] not in self._lacking:
            with self.server.explaining():
                try:
                    return self._client(address).pipeline(commands)
                except ErrorReply as refusal:
                    if code_of(refusal) not in ("ERR", "NOPERM"):
                        raise
                    self._lacking.add(commands[0][0])
        return []

    def dump(self, keys: list[bytes]) -> dict[bytes, Dumped]:
        """Return those of the keys that exist."""
        found: dict[bytes, Dumped] = {}
        self.converted = set()
        names = b"DUMP", b"PEXPIRETIME" if self.has_absolute_deadlines else b"PTTL"
        for address, own in self._by_master(keys).items():
            commands = [(name, key) for name in names for key in own]
            *replies, time = self._run(address, [*commands, (b"TIME",)])
            base_ms = 0 if self.has_absolute_deadlines else time_ms_of(time)
            for key, payload, ms in zip(own, replies, replies[len(own) :], strict=False):
                if payload is not None and ms != -2:
                    found[key] = payload, 0 if ms == -1 else base_ms + ms
            modules = [key for key in own if key in found and found[key][0][0] == MODULE]
            self._convert_documents(address, modules, found)
        return found

    def _convert_documents(
        self, address: Address, keys: list[bytes], found: dict[bytes, Dumped]
    ) -> None:
        """Replace the payloads of JSON documents whose encoding respkv does not read."""
        keys = list({key for key in keys if unsupported_kind(found[key][0]) == OTHER_JSON_ENCODING})
        texts = self._run(address, [(b"JSON.GET", key) for key in keys]) if keys else []
        self.converted.update(keys)
        for key, text in zip(keys, texts, strict=True):
            deadline_ms = found.pop(key)[1]
            if text is not None:
                found[key] = payload_of((JSON_TYPE, text)), deadline_ms

    def missing(self, keys: list[bytes]) -> list[bytes]:
        """Return those of the keys that do not exist."""
        absent = list(keys) if self._is_empty else []
        for address, own in self._by_master(keys).items():
            replies = self._run(address, [(b"EXISTS", key) for key in own])
            absent += [key for key, count in zip(own, replies, strict=True) if not count]
        return absent

    def now_ms(self) -> int:
        """Return the latest time of the masters' clocks."""
        return max([time_ms_of(*self._run(each.address, [(b"TIME",)])) for each in self._shards])

    def libraries(self) -> list[bytes] | None:
        """Return the code of the function libraries; None if the server does not reveal them."""
        codes: list[bytes] = []
        for shard in self._shards if self.has_absolute_deadlines else ():  # both came with 7.0
            with self.server.explaining():
                try:
                    payload: Any = self._client(shard.address).call("FUNCTION", "DUMP")
                    codes += load_libraries(payload)
                except (ErrorReply, CommandError) as error:
                    if is_transient(error):
                        raise
                    return None
        return list(dict.fromkeys(codes))

    def indexes(self) -> Definitions | None:
        """Return the search indexes, which all masters share; None if they are not revealed."""
        return self.server.indexes(self._shards[0].address)

    def index_parts(self, indexes: Definitions) -> IndexParts:
        """Return the parts of these indexes that their definitions omit."""
        return read_index_parts(self.server, self._shards[0].address, indexes)

    def value_of(self, key: bytes, payload: bytes) -> Neutral:
        """Decode a payload of this server."""
        try:
            return load_value(payload, body_bytes(payload), version_of(payload))
        except CommandError:
            raise MigrationError(
                f"the key {shown(key)} of {self.server.name} has type {payload[0]} of RDB version "
                f"{version_of(payload)}, in a form that this release cannot read: copy that "
                "key with the commands of its type, and delete it at the source"
            ) from None

    def _by_master(self, keys: list[bytes]) -> dict[Address, list[bytes]]:
        if self._is_empty:
            return {}
        if len(self._shards) == 1:
            return {self._shards[0].address: keys}
        groups: dict[Address, list[bytes]] = {}
        for key in keys:
            groups.setdefault(self._masters[slot_of(key)], []).append(key)
        return groups

    def _client(self, address: Address) -> RespClient:
        if address not in self._clients:
            self._clients[address] = self.server.connect(address)
            if self._db:
                self._clients[address].call("SELECT", str(self._db))
        return self._clients[address]

    def _run(self, address: Address, commands: list[Any]) -> list[Any]:
        with self.server.explaining():
            return self._client(address).pipeline(commands)
