"""Whole strings: SET, GET and their relatives."""

from respkv.commands.string_options import StringOptions, parse_deadline
from respkv.commands.table import DENYOOM, FAST, READONLY, WRITE, Argv, command
from respkv.errors import WrongArity, WrongType
from respkv.keyspace.events import GENERIC, STRING
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.values import Container
from respkv.wire.reply import OK, Reply, stepped_if_large


@command(arity=2, flags=READONLY | FAST, group="string", keys=(1, 1, 1), access="RO access")
def get(keyspace: Keyspace, argv: Argv) -> Reply:
    value = keyspace.lookup(argv[1])
    if value is None or type(value) is bytes:
        return value
    if isinstance(value, Container):
        raise WrongType
    return bytes(value)


@command(arity=-3, flags=WRITE | DENYOOM, group="string", keys=(1, 1, 1),
         access="RW access update variable_flags")  # fmt: skip
def set_(keyspace: Keyspace, argv: Argv) -> Reply:
    key, value = argv[1], argv[2]
    if len(argv) == 3:
        keyspace.set(key, value)
        keyspace.notify(STRING, b"set", key)
        return OK
    options = StringOptions()
    options.parse(argv, 3, of_set=True)
    deadline_ms = options.deadline_ms(keyspace, b"set")
    reply: Reply = None
    if options.get:
        reply = get(keyspace, argv)
    if options.condition and (keyspace.lookup(key) is None) == (options.condition == b"XX"):
        return reply
    if deadline_ms is not None and deadline_ms < keyspace.now_ms:
        keyspace.delete(key)  # Redis stores the value, but nobody can ever see it
    elif options.keep_deadline and keyspace.contains(key):
        keyspace.set(key, value, keeps_deadline=True)
    else:
        keyspace.store(keyspace.db_index, key, value, deadline_ms)
    keyspace.notify(STRING, b"set", key)
    if deadline_ms is not None:
        keyspace.notify(GENERIC, b"expire", key)
    return reply if options.get else OK


@command(arity=3, flags=WRITE | DENYOOM | FAST, group="string", keys=(1, 1, 1), access="OW insert")
def setnx(keyspace: Keyspace, argv: Argv) -> int:
    if keyspace.lookup(argv[1]) is not None:
        return 0
    keyspace.set(argv[1], argv[2])
    keyspace.notify(STRING, b"set", argv[1])
    return 1


@command(arity=4, flags=WRITE | DENYOOM, group="string", keys=(1, 1, 1), access="OW update")
def setex(keyspace: Keyspace, argv: Argv) -> str:
    return _set_expiring(keyspace, argv, parse_deadline(keyspace, argv[2], 1000, True, b"setex"))


@command(arity=4, flags=WRITE | DENYOOM, group="string", keys=(1, 1, 1), access="OW update")
def psetex(keyspace: Keyspace, argv: Argv) -> str:
    return _set_expiring(keyspace, argv, parse_deadline(keyspace, argv[2], 1, True, b"psetex"))


def _set_expiring(keyspace: Keyspace, argv: Argv, deadline_ms: int) -> str:
    keyspace.store(keyspace.db_index, argv[1], argv[3], deadline_ms)
    keyspace.notify(STRING, b"set", argv[1])
    keyspace.notify(GENERIC, b"expire", argv[1])
    return OK


@command(arity=-2, flags=WRITE | FAST, group="string", keys=(1, 1, 1), access="RW access update")
def getex(keyspace: Keyspace, argv: Argv) -> Reply:
    key = argv[1]
    options = StringOptions()
    options.parse(argv, 2, of_set=False)
    value = get(keyspace, argv)
    if value is None:
        return None
    deadline_ms = options.deadline_ms(keyspace, b"getex")
    if deadline_ms is not None:
        if deadline_ms <= keyspace.now_ms:
            keyspace.delete(key)
            keyspace.notify(GENERIC, b"del", key)
        else:
            keyspace.set_deadline(key, deadline_ms)
            keyspace.notify(GENERIC, b"expire", key)
    elif options.persist and keyspace.persist(key):
        keyspace.notify(GENERIC, b"persist", key)
    return value


@command(arity=2, flags=WRITE | FAST, group="string", keys=(1, 1, 1), access="RW access delete")
def getdel(keyspace: Keyspace, argv: Argv) -> Reply:
    value = get(keyspace, argv)
    if value is not None:
        keyspace.delete(argv[1])
        keyspace.notify(GENERIC, b"del", argv[1])
    return value


@command(
    arity=3, flags=WRITE | DENYOOM | FAST, group="string", keys=(1, 1, 1), access="RW access update"
)
def getset(keyspace: Keyspace, argv: Argv) -> Reply:
    value = get(keyspace, argv)
    keyspace.set(argv[1], argv[2])
    keyspace.notify(STRING, b"set", argv[1])
    return value


@command(arity=-2, flags=READONLY | FAST, group="string", keys=(1, -1, 1), access="RO access",
         tips=("request_policy:multi_shard",))  # fmt: skip
def mget(keyspace: Keyspace, argv: Argv) -> Reply:
    """A key of another type counts as missing."""
    replies: list[bytes | None] = []
    for key in argv[1:]:
        value = keyspace.lookup(key)
        if value is None or isinstance(value, Container):
            replies.append(None)
        else:
            replies.append(bytes(value))
    return stepped_if_large(replies, sum([len(text) for text in replies if text is not None]))


@command(arity=-3, flags=WRITE | DENYOOM, group="string", keys=(1, -1, 2), access="OW update",
         tips=("request_policy:multi_shard", "response_policy:all_succeeded"))  # fmt: skip
def mset(keyspace: Keyspace, argv: Argv) -> str:
    if len(argv) % 2 == 0:
        raise WrongArity(b"mset")
    for position in range(1, len(argv), 2):
        keyspace.set(argv[position], argv[position + 1])
        keyspace.notify(STRING, b"set", argv[position])
    return OK


@command(arity=-3, flags=WRITE | DENYOOM, group="string", keys=(1, -1, 2), access="OW insert",
         tips=("request_policy:multi_shard", "response_policy:agg_min"))  # fmt: skip
def msetnx(keyspace: Keyspace, argv: Argv) -> int:
    if len(argv) % 2 == 0:
        raise WrongArity(b"msetnx")
    for key in argv[1::2]:
        if keyspace.lookup(key) is not None:
            return 0
    for position in range(1, len(argv), 2):
        keyspace.set(argv[position], argv[position + 1])
        keyspace.notify(STRING, b"set", argv[position])
    return 1
