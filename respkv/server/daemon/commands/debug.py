"""DEBUG: the subcommands that the test suites of Redis and its clients use.

Outside transactions and scripts, SLEEP delays only its own client; in Redis it stops the whole
server. Subcommands that inspect data run once all earlier commands have been answered, and
see only what this node has applied.
"""

import logging
import secrets
import time
from collections.abc import Callable
from typing import Final

from respkv.base.config import parsers
from respkv.base.errors import CommandError, DataDamaged, NotAnInteger, RelayedError
from respkv.data.commands.arguments import int64_or_none, parse_int64, parse_range
from respkv.data.commands.common.glob import matcher
from respkv.data.commands.common.lost_values import lost_error
from respkv.data.commands.generic.objects import encoding_of
from respkv.data.commands.introspection.help import help_lines
from respkv.data.commands.sizes.rules import Keys, SizeRule
from respkv.data.commands.sizes.values import Sizes
from respkv.data.commands.table import (
    ADMIN,
    AFTER_REPLIES,
    CONNECTION,
    LOADING,
    NOSCRIPT,
    STALE,
    command,
)
from respkv.data.keyspace.cache.cache import PAGE_BYTES
from respkv.data.keyspace.cache.value_records import ATTACHED_ELEMENTS
from respkv.data.keyspace.debug_digest import EMPTY, dataset_digest, shown, value_digest
from respkv.data.keyspace.eviction import sum_keys
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.slots import slot_of
from respkv.data.keyspace.types.values import Container, Value
from respkv.data.scripts.preemption import checkpoint
from respkv.data.storage.damage import RecordDamaged, RecordLost
from respkv.data.wire.reply import (
    OK,
    BigNumber,
    EncodedReply,
    Reply,
    SetReply,
    SteppedReply,
    Verbatim,
    encode,
    frozen,
)
from respkv.data.wire.run import Argv, encode_command
from respkv.replication.replica.core.base import internal_command
from respkv.server.frontend.client_session import ClientSession
from respkv.server.frontend.dispatch import NO_REPLY
from respkv.server.node.clients.internal_client import InternalClient
from respkv.server.node.clients.script_calls import ScriptSession
from respkv.server.node.routing.router import ClusterRouter
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.inbox import Wait

logger = logging.getLogger("respkv")

SLEEP_STEP_SECONDS: Final = 0.001
POPULATED_BYTES: Final = 2 << 20  # by one entry, which then takes about 20 ms
POPULATED_KEY_BYTES: Final = 512  # the cost of a key, beside its prefix and value
DIGESTED_BYTES: Final = 2 << 20  # less data is digested at once
RELOAD_OPTIONS: Final = frozenset((b"MERGE", b"NOFLUSH", b"NOSAVE"))


def _debug_in_transaction(session: ClientSession, argv: Argv) -> Reply:
    """Run a DEBUG subcommand inside EXEC or a script."""
    name = argv[1].upper()
    if name in (b"POPULATE", b"RELOAD", b"LOADAOF"):
        raise CommandError(b"ERR DEBUG %b is not allowed in a transaction" % name)
    return frozen(_reply_to(session, argv))


def _digested_keys(sizes: Sizes, keys: Keys, argv: Argv) -> int:
    """A transaction with writes cannot compute the digest in steps."""
    return sum_keys(sizes.keyspace) if argv[1].upper() == b"DIGEST" else 0


@command(arity=-2, flags=CONNECTION | ADMIN | NOSCRIPT | LOADING | STALE | AFTER_REPLIES, group="server",
         in_transaction=_debug_in_transaction, size=SizeRule(elements=_digested_keys))  # fmt: skip
def debug(session: ClientSession, argv: Argv) -> Reply:
    """Run a DEBUG subcommand once all earlier commands have been answered."""
    name = argv[1].upper()
    if name == b"SLEEP" and len(argv) == 3:
        wait = session.inbox.begin_wait(reasons.COMMAND)
        seconds = max(0.0, _seconds(argv[2]))  # 0 for NaN
        session.node.call_later(seconds, lambda: _end_sleep(session, wait, argv, seconds))
        return NO_REPLY
    if name == b"POPULATE" and len(argv) in (3, 4, 5):
        _populate(session, argv)
        return NO_REPLY
    try:
        return _reply_to(session, argv)
    except RecordDamaged as error:
        return lost_error(error) if isinstance(error, RecordLost) else DataDamaged()


def _end_sleep(session: ClientSession, wait: Wait, argv: Argv, seconds: float) -> None:
    stats = session.node.command_stats
    stats.record_one(debug, argv, stats.clock() - seconds, session)
    session.finish(wait, OK)


def _sleep_atomically(session: ClientSession | ScriptSession, argv: Argv) -> Reply:
    """Sleep inside EXEC, which stops the node, or inside a script, which is preempted as usual."""
    end = time.perf_counter() + _seconds(argv[2])
    while time.perf_counter() < end:
        if isinstance(session, ScriptSession) and checkpoint():
            raise CommandError(b"ERR Script killed by user with SCRIPT KILL...")
        time.sleep(SLEEP_STEP_SECONDS)
    return OK


def _seconds(value: bytes) -> float:
    try:
        return float(value)
    except ValueError:
        return 0.0


def _reply_to(session: ClientSession, argv: Argv) -> Reply:
    name = argv[1].upper()
    found = _SUBCOMMANDS.get(name)
    if found is None or not found[0] <= len(argv) - 2 <= found[1]:
        raise _unknown(argv)
    return found[2](session, argv)


def _unknown(argv: Argv) -> CommandError:
    return CommandError(
        b"ERR unknown subcommand or wrong number of arguments for '%b'. Try DEBUG HELP."
        % argv[1][:128]
    )


# --- subcommands that inspect or load data ----------------------------------------------------


def _keyspace(session: ClientSession, key: bytes) -> Keyspace | None:
    router = session.node.router
    if not isinstance(router, ClusterRouter):
        return router.keyspace
    replica = router.replicas.get(router.view.partition_of_slot[slot_of(key)])
    return None if replica is None else replica.keyspace


def _find(session: ClientSession, key: bytes) -> tuple[Keyspace, Value] | None:
    keyspace = _keyspace(session, key)
    value = None
    if keyspace is not None:
        value = keyspace.databases[session.db].peek(key)
    return None if keyspace is None or value is None else (keyspace, value)


def _existing(session: ClientSession, key: bytes) -> tuple[Keyspace, Value]:
    found = _find(session, key)
    if found is None:
        raise CommandError(b"ERR no such key")
    return found


def _object(session: ClientSession, argv: Argv) -> Reply:
    keyspace, value = _existing(session, argv[2])
    size = len(value.dump()) if isinstance(value, Container) else len(value) + 1
    encoding = encoding_of(value, keyspace.node.limits).decode()
    accessed_ms = _accessed_ms(session, keyspace, argv[2])
    idle_seconds = max(0, session.node.runtime.now_ms() - accessed_ms) // 1000
    return (
        f"Value at:0x{id(value):x} refcount:1 encoding:{encoding} serializedlength:{size} "
        f"lru:{accessed_ms // 1000 & 0xFFFFFF} lru_seconds_idle:{idle_seconds}"
    )


def _accessed_ms(session: ClientSession, keyspace: Keyspace, key: bytes) -> int:
    """Return the time of a key's last access. Like OBJECT IDLETIME, this starts the tracking."""
    session.node.track_idle_times()
    tracker, database = keyspace.local.accesses, keyspace.databases[session.db]
    if tracker is None or tracker.counts:
        return session.node.runtime.now_ms()
    return max(database.accesses.get(database.located(key).position, 0), tracker.since_ms)


def _listpack(session: ClientSession, argv: Argv) -> Reply:
    keyspace, value = _existing(session, argv[2])
    if encoding_of(value, keyspace.node.limits) != b"listpack":
        raise CommandError(b"ERR Not a listpack encoded object.")
    return "Listpack structure printed on stdout"


def _quicklist(session: ClientSession, argv: Argv) -> Reply:
    keyspace, value = _existing(session, argv[2])
    if encoding_of(value, keyspace.node.limits) != b"quicklist":
        raise CommandError(b"ERR Not a quicklist encoded object.")
    return "Quicklist structure printed on stdout"


def _digest(session: ClientSession, argv: Argv) -> Reply:
    """Return the digest of all data; in cluster mode, of the partitions that this node leads."""
    replicas = session.node.replicas()
    keyspaces = [each.keyspace for each in replicas if each.leads or each.routing.forwards_writes]
    reply = SteppedReply(dataset_digest(keyspaces), [], looks_up=True)
    size = sum(database.used_bytes() for each in keyspaces for database in each.databases.values())
    return reply if size > DIGESTED_BYTES else reply.finish()


def _digest_value(session: ClientSession, argv: Argv) -> Reply:
    replies = []
    for key in argv[2:]:
        found = _find(session, key)
        digest = EMPTY
        if found is not None:
            database = found[0].databases[session.db]
            has_deadline = database.deadline(key) is not None
            digest = value_digest(found[1], has_deadline)
        replies.append(shown(digest))
    return replies


def _htstats(session: ClientSession, argv: Argv) -> Reply:
    db = int64_or_none(argv[2])
    if db is None:
        raise NotAnInteger()
    if not 0 <= db < session.node.config["databases"]:
        raise CommandError(b"ERR Out of range database")
    databases = [replica.keyspace.databases[db] for replica in session.node.replicas()]
    keys = sum([database.size() for database in databases])
    expires = sum([database.deadlines.count for database in databases])
    text = f"[Dictionary HT]\n number of elements: {keys}\n[Expires HT]\n"
    return Verbatim((text + f" number of elements: {expires}\n").encode())


def _reload(session: ClientSession, argv: Argv) -> Reply:
    if not all([option.upper() in RELOAD_OPTIONS for option in argv[2:]]):
        raise CommandError(b"ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.")
    for replica in session.node.replicas():
        replica.reload()
    return OK


def _populate(session: ClientSession, argv: Argv) -> None:
    """Create the keys of DEBUG POPULATE through the log."""
    count, size = int64_or_none(argv[2]), int64_or_none(argv[4]) if len(argv) > 4 else 0
    refusal = b""
    if count is None or size is None or count < 0 or size < 0:
        refusal = b"ERR value is out of range, must be positive"
    elif session.node.loading:
        refusal = session.node.readiness.loading_error
    elif isinstance(session.node.router, ClusterRouter):
        refusal = b"ERR DEBUG POPULATE is not supported in cluster mode"
    if refusal:
        session.node.router.answer(session, CommandError(refusal))
        return
    populate = [
        b"RESPKV.POPULATE", argv[2], argv[3] if len(argv) > 3 else b"key", b"%d" % (size or 0)
    ]  # fmt: skip
    per_entry = POPULATED_BYTES // (POPULATED_KEY_BYTES + len(populate[2]) + (size or 0)) + 1
    if (count or 0) > per_entry:
        _populate_from(
            session, session.inbox.begin_wait(reasons.LONG_WRITE), populate, 0, per_entry
        )
        return
    internal = internal_command(populate[0])
    session.node.router.submit_write(session, internal, [populate], encode_command(populate))


def _populate_from(
    session: ClientSession, wait: Wait, populate: Argv, start: int, per_entry: int
) -> None:
    """Log one part of the keys, and the next once that is applied."""
    node, count = session.node, int(populate[1])
    end = min(start + per_entry, count)

    def applied(reply: Reply) -> None:
        if isinstance(reply, CommandError):
            if start:  # a refusal would imply that nothing has changed
                reply = CommandError(b"ERR stopped after %d keys: %b" % (start, reply.text))
        elif end < count:
            _populate_from(session, wait, populate, end, per_entry)
            return
        else:
            session.written_index = node.replica.applied_index
        session.finish(wait, reply)

    client = InternalClient(
        session.db,
        lambda reply: node.call_soon(lambda: applied(reply)),
        session.close_unknown,
        session.login.user_name,
    )
    argv = [populate[0], b"%d" % end, *populate[2:], b"%d" % start]
    node.replica.submit_write(client, internal_command(argv[0]), [argv], encode_command(argv))


# --- other subcommands ------------------------------------------------------------------------


def _protocol(session: ClientSession | ScriptSession, argv: Argv) -> Reply:
    kind = argv[2].lower()
    reply = _PROTOCOL.get(kind, _UNKNOWN)
    if reply is _UNKNOWN:
        raise CommandError(
            b"ERR Wrong protocol type name. Please use one of the following: "
            b"string|integer|double|bignum|null|array|set|map|attrib|push|verbatim|true|false"
        )
    if isinstance(session, ScriptSession) or session.resp == 2:
        if kind == b"push":
            raise CommandError(b"ERR RESP2 is not supported by this command")
    elif kind == b"push":
        session.hold_pushes()
        session.push(_PUSH)
    elif kind == b"attrib":
        return EncodedReply(_ATTRIBUTE + encode(reply, 3))
    return reply


def _error(session: ClientSession, argv: Argv) -> Reply:
    raise RelayedError(argv[2])


def _log(session: ClientSession, argv: Argv) -> Reply:
    logger.warning("DEBUG LOG: %s", argv[2].decode(errors="replace"))
    return OK


def _set_active_expire(session: ClientSession, argv: Argv) -> Reply:
    session.node.sweeps = argv[2] not in (b"0",)
    for replica in session.node.replicas():
        replica.sweeps = session.node.sweeps
    return OK


def _allow_in_scripts(session: ClientSession, argv: Argv) -> Reply:
    session.node.script_calls.allows_debug = argv[2] != b"0"
    return OK


def _change_repl_id(session: ClientSession, argv: Argv) -> Reply:
    session.node.run_id = secrets.token_hex(20)
    return OK


def _packed_threshold(session: ClientSession, argv: Argv) -> Reply:
    try:
        parsers.size(0, (4 << 30) - 1)(argv[2].decode(errors="replace"))
    except ValueError:
        raise CommandError(
            b"ERR argument must be a memory value bigger than 1 and smaller than 4gb"
        ) from None
    return OK


def _page_limits(session: ClientSession, argv: Argv) -> Reply:
    budget = session.node.runtime.storage.budget
    limits = parse_range(argv[2], 0, ATTACHED_ELEMENTS), parse_range(argv[3], 1, PAGE_BYTES)
    budget.paged_elements, budget.page_bytes = limits
    return OK


def _stringmatch_len(session: ClientSession, argv: Argv) -> Reply:
    return int(bool(matcher(argv[2])(argv[3])))


def _structsize(session: ClientSession, argv: Argv) -> Reply:
    return b"bits:64 robj:16 dictentry:24 sdshdr5:1 sdshdr8:3 sdshdr16:5 sdshdr32:9 sdshdr64:17 "


def _ignored(session: ClientSession, argv: Argv) -> Reply:
    return OK


def _reply_buffer(session: ClientSession, argv: Argv) -> Reply:
    option, value = argv[2].upper(), argv[3].upper()
    if option == b"PEAK-RESET-TIME" and value not in (b"NEVER", b"RESET"):
        parse_int64(value)
    elif option not in (b"PEAK-RESET-TIME", b"RESIZING"):
        raise _unknown(argv)
    return OK


def _help(session: ClientSession, argv: Argv) -> Reply:
    return help_lines("DEBUG")


_PROTOCOL: Final[dict[bytes, Reply]] = {
    b"string": b"Hello World",
    b"integer": 12345,
    b"double": 3.141,
    b"bignum": BigNumber(b"1234567999999999999999999999999999999"),
    b"null": None,
    b"array": [0, 1, 2],
    b"set": SetReply([0, 1, 2]),
    b"map": {0: False, 1: True, 2: False},
    b"attrib": b"Some real reply following the attribute",
    b"push": b"Some real reply following the push reply",
    b"verbatim": Verbatim(b"This is a verbatim\nstring"),
    b"true": True,
    b"false": False,
}
# What is sent before the reply with RESP3.
_ATTRIBUTE: Final = b"|1\r\n$14\r\nkey-popularity\r\n*2\r\n$7\r\nkey:123\r\n:90\r\n"
_PUSH: Final = b">2\r\n$16\r\nserver-cpu-usage\r\n:42\r\n"
_UNKNOWN: Final = object()

# By subcommand: the minimum and maximum number of arguments, and the handler.
_Handler = Callable[[ClientSession, Argv], Reply]
_SUBCOMMANDS: Final[dict[bytes, tuple[int, int, _Handler]]] = {
    b"AOF-FLUSH-SLEEP": (1, 1, _ignored),
    b"CHANGE-REPL-ID": (0, 0, _change_repl_id),
    b"DICT-RESIZING": (1, 1, _ignored),
    b"DIGEST": (0, 0, _digest),
    b"DIGEST-VALUE": (0, 1 << 30, _digest_value),
    b"ERROR": (1, 1, _error),
    b"HELP": (0, 0, _help),
    b"HTSTATS": (1, 2, _htstats),
    b"LEAK": (1, 1, _ignored),
    b"LISTPACK": (1, 1, _listpack),
    b"LOADAOF": (0, 0, _reload),
    b"LOG": (1, 1, _log),
    b"OBJECT": (1, 2, _object),
    b"PAGE-LIMITS": (2, 2, _page_limits),
    b"PAUSE-CRON": (1, 1, _ignored),
    b"PROTOCOL": (1, 1, _protocol),
    b"QUICKLIST": (1, 2, _quicklist),
    b"QUICKLIST-PACKED-THRESHOLD": (1, 1, _packed_threshold),
    b"RELOAD": (0, 1 << 30, _reload),
    b"REPLYBUFFER": (2, 2, _reply_buffer),
    b"SET-ACTIVE-EXPIRE": (1, 1, _set_active_expire),
    b"SET-DISABLE-DENY-SCRIPTS": (1, 1, _allow_in_scripts),
    b"SET-SKIP-CHECKSUM-VALIDATION": (1, 1, _ignored),
    b"SLEEP": (1, 1, _sleep_atomically),
    b"STRINGMATCH-LEN": (2, 2, _stringmatch_len),
    b"STRUCTSIZE": (0, 0, _structsize),
}
