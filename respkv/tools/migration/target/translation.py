"""Turns a command of an AOF or a replication stream into the commands that the target runs."""

from typing import Final

from respkv.base.errors import CommandError
from respkv.base.module_list import load
from respkv.data.commands.generic.imports import is_importable
from respkv.data.commands.table import keys_of, resolve
from respkv.data.keyspace.rdb.payload import body_bytes, seal, version_of
from respkv.data.keyspace.rdb.values import MODULE, Neutral
from respkv.data.keyspace.rdb.versions import REDIS_8_8, VALKEY_9
from respkv.data.keyspace.slots import slot_of
from respkv.data.keyspace.type_table.table import MODULE_TYPES, dump_value, load_value
from respkv.data.modules.json.decorators import JSON_WRITES
from respkv.data.wire.run import Argv
from respkv.tools.admin.formatting import shown
from respkv.tools.migration.errors import MigrationError
from respkv.tools.migration.target.deployment import Deployment, Request
from respkv.tools.migration.target.indexes import CREATE, can_run, index_command
from respkv.tools.migration.target.json_numbers import as_redis_stores
from respkv.tools.migration.target.json_writes import JsonWrites
from respkv.tools.migration.unsupported import (
    JSON_TYPE,
    Unsupported,
    refused_kind,
    unsupported_kind,
)

load("commands")

# The target's database, a key of the command or b"", and the command with its name in upper case
type Write = tuple[int, bytes, Argv]

GEO_STORES: Final = frozenset((b"GEOSEARCHSTORE", b"GEORADIUS", b"GEORADIUSBYMEMBER"))
_IGNORED: Final = frozenset((b"PING", b"REPLCONF", b"PUBLISH", b"SPUBLISH", b"SCRIPT"))
_WITHOUT_DATABASE: Final = _IGNORED | {b"SELECT", b"MULTI", b"EXEC", b"FLUSHALL", b"FUNCTION"}
_RESTORES: Final = (b"RESTORE", b"RESTORE-ASKING")
_UNITS_MS: Final = {
    **dict.fromkeys((b"EX", b"EXPIRE", b"SETEX"), 1000),
    **dict.fromkeys((b"PX", b"PEXPIRE", b"PSETEX"), 1),
}


class Translator:
    """Translates the commands of one stream in order. `db` is the source's selected database.

    `doubts` counts the commands that are applied, but may have had another effect at the source.
    """

    def __init__(
        self,
        deployment: Deployment,
        request: Request,
        unsupported: Unsupported,
        doubts: Unsupported,
        has_redis_json: bool,
        is_from_valkey: bool,
    ) -> None:
        self.db = 0
        self.is_in_transaction = False
        self.json = JsonWrites(has_redis_json, unsupported, doubts)
        self._deployment = deployment
        self._request = request
        self._unsupported = unsupported
        self._doubts = doubts
        self._has_redis_json = has_redis_json
        self._is_from_valkey = is_from_valkey
        self._has_created_index = False

    def translate(self, argv: Argv, time_ms: int) -> list[Write]:
        """Return the writes for a command that ran no later than `time_ms`.

        A command that respkv lacks is counted as unsupported, and has no writes.

        Raises:
            MigrationError: the command can be neither applied nor skipped.
        """
        argv[0] = argv[0].upper()
        try:
            if argv[0] in _WITHOUT_DATABASE:
                return self._without_database(argv)
            if argv[0] in (b"MOVE", b"COPY", b"SWAPDB"):
                self._check_databases(argv)
            if argv[0] == b"SWAPDB" and self._request.only_db is not None:
                return []
            if argv[0] == b"FLUSHDB" and self.db and self._has_created_index:
                self._doubts.add("FLUSHDB outside database 0, at which Redis may drop all indexes")
            db = self._deployment.database_for(self.db, self._request)
            return [] if db is None else self._in_database(db, argv, time_ms)
        except ValueError, IndexError, CommandError:
            raise MigrationError(f"the source's command {_shown(argv)} is malformed") from None

    def _without_database(self, argv: Argv) -> list[Write]:
        if argv[0] == b"SELECT":
            self.db = int(argv[1])
        elif argv[0] in (b"MULTI", b"EXEC"):
            self.is_in_transaction = argv[0] == b"MULTI"
        elif argv[0] == b"FUNCTION":
            return [(0, b"", _repeatable_function(argv))]
        elif argv[0] == b"FLUSHALL":
            return [(db, b"", [b"FLUSHDB"]) for db in range(self._deployment.databases)]
        return []

    def _check_databases(self, argv: Argv) -> None:
        """Check that a command over two databases involves both or neither of the imported ones."""
        numbers = {self.db}
        if argv[0] == b"SWAPDB":
            numbers = {int(argv[1]), int(argv[2])}
        elif argv[0] == b"MOVE":
            numbers.add(int(argv[2]))
        else:
            numbers.update([int(word) for word in argv[3:] if word.isdigit()])
        if len(numbers) > 1 and self._request.only_db in numbers:
            raise MigrationError(
                f"the source's command {_shown(argv)} involves a database that --db leaves out: "
                "import all databases, or an RDB file"
            )
        for number in numbers:
            self._deployment.database_for(number, self._request)

    def _in_database(self, db: int, argv: Argv, time_ms: int) -> list[Write]:
        name = argv[0]
        if name in (b"EVAL", b"EVALSHA"):
            raise MigrationError(
                "the source replicates a script instead of its effects, as Redis before 5.0 does: "
                "import an RDB file, or upgrade the source"
            )
        if b"FT." in name and (call := index_command(argv)):
            if self.db:
                self._unsupported.add("search indexes outside database 0", call[1])
                return []
            self._has_created_index |= call[0] == CREATE
            return [(0, b"", call)] if can_run(call, self._unsupported) else []
        if name in JSON_WRITES:
            return [(db, each[1], each) for each in self.json.translate(argv)]
        try:
            command = resolve(argv)
        except CommandError:
            command = None
        if command is None or b"FT." in name or not (is_importable(command) or name in GEO_STORES):
            self._unsupported.add(f"the command {shown(name)}", *argv[1:2])
            return []
        if module := MODULE_TYPES.get(command.group):
            if self._is_from_valkey and not module.suits_valkey:
                self._unsupported.add(f"the command {shown(name)} of Valkey's module", argv[1])
                return []
            argv = module.imported_call(argv, self._deployment.module_options)
        if name == b"SORT" and {b"BY", b"ALPHA"} <= set(map(bytes.upper, argv[2:])):
            self._doubts.add("SORT with BY and ALPHA, which leaves the order of ties open", argv[1])
        if name in _RESTORES:
            argv = self._restore(argv)
            command = resolve(argv)
        keys = keys_of(command, argv) or [b""]
        if len(keys) > 1 and self._deployment.is_cluster_mode and len(set(map(slot_of, keys))) > 1:
            return [(db, each[1], _rewritten(each, time_ms)) for each in _split(argv)]
        return [(db, keys[0], _rewritten(argv, time_ms))]

    def _restore(self, argv: Argv) -> Argv:
        """Return RESTORE with a payload that every release reads, or DEL if the value is lost."""
        payload = argv[3]
        if kind := unsupported_kind(payload):
            self._unsupported.add(kind, argv[1])
            return [b"DEL", argv[1]]
        version = version_of(payload)
        if payload[0] == MODULE or (version > REDIS_8_8 and version != VALKEY_9):
            name, content = load_value(payload, body_bytes(payload), version)
            if name != JSON_TYPE and (kind := refused_kind((name, content))):
                self._unsupported.add(kind, argv[1])
                return [b"DEL", argv[1]]
            if name == JSON_TYPE and self._has_redis_json:  # which has parsed the text again
                content = as_redis_stores(content)
            argv[3] = portable_payload((name, content))
        return argv


def portable_payload(value: Neutral) -> bytes:
    """Return a payload that holds all of a value, and that every release with imports reads."""
    return seal(dump_value(value, REDIS_8_8), REDIS_8_8)


def _shown(argv: Argv) -> str:
    return " ".join([shown(argv[0])[1:-1], *map(shown, argv[1:3])])


def _split(argv: Argv) -> list[Argv]:
    """Return one command for each key. A conditional command is replicated only if it succeeded."""
    name = argv[0]
    if name in (b"DEL", b"UNLINK"):
        return [[name, key] for key in argv[1:]]
    pairs, options = argv[1:], []
    if name == b"MSETEX":
        end = 2 + 2 * int(argv[1])
        pairs = argv[2:end]
        options = [word for word in argv[end:] if word.upper() not in (b"NX", b"XX")]
    elif name not in (b"MSET", b"MSETNX"):
        raise MigrationError(
            f"the source's command {_shown(argv)} has keys in several slots, which cluster mode "
            "refuses: import into replicated mode, or give these keys a common {hash tag}"
        )
    return [[b"SET", *pair, *options] for pair in zip(pairs[::2], pairs[1::2], strict=True)]


def _rewritten(argv: Argv, time_ms: int) -> Argv:
    """Return the command with a deadline in place of a TTL, which Redis before 7.0 replicates."""
    name = argv[0]
    if name == b"SET":
        at = 3
        while at < len(argv) - 1:
            option = argv[at].upper()
            if option in (b"EX", b"PX"):
                argv[at : at + 2] = b"PXAT", _deadline(option, argv[at + 1], time_ms)
            at += 2 if option.startswith(b"IF") else 1  # a condition's operand may be "EX"
    elif name in (b"EXPIRE", b"PEXPIRE"):
        return [b"PEXPIREAT", argv[1], _deadline(name, argv[2], time_ms)]
    elif name in (b"SETEX", b"PSETEX"):
        return [b"SET", argv[1], argv[3], b"PXAT", _deadline(name, argv[2], time_ms)]
    elif name in _RESTORES and int(argv[2]) and b"ABSTTL" not in map(bytes.upper, argv[4:]):
        return [name, argv[1], _deadline(b"PX", argv[2], time_ms), *argv[3:], b"ABSTTL"]
    elif name in (b"XADD", b"XTRIM"):
        argv.insert(2, b"REPLAYED")  # allows the forms that a server accepts only from its master
    return argv


def _deadline(unit: bytes, ttl: bytes, time_ms: int) -> bytes:
    return b"%d" % (time_ms + int(ttl) * _UNITS_MS[unit])


def _repeatable_function(argv: Argv) -> Argv:
    """Return a form of FUNCTION that may run twice, as it is not part of a batch."""
    subcommand = argv[1].upper()
    if subcommand == b"LOAD":
        return [argv[0], subcommand, b"REPLACE", argv[-1]]
    if subcommand == b"RESTORE" and argv[-1].upper() != b"FLUSH":
        return [argv[0], subcommand, argv[2], b"REPLACE"]
    return argv
