"""Conditional writes of strings: DELEX, DELIFEQ and MSETEX, and DIGEST for their conditions."""

from respkv.base.errors import BadSyntax, CommandError, WrongArity
from respkv.base.semantics import NEWER_COMMANDS_SEMANTICS
from respkv.data.commands.arguments import INT32_MAX, int64_or_none, lookup_string
from respkv.data.commands.common.conditions import COMPARISONS, digest_of, satisfies
from respkv.data.commands.common.semantics import answers_as_redis_7
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.sizes.rules import LITTLE
from respkv.data.commands.strings import StringOptions, report_expired, store_string
from respkv.data.commands.table import DENYOOM, FAST, FREES, READONLY, WRITE, Argv, command
from respkv.data.keyspace.event_classes import GENERIC
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.values import Container


@command(arity=2, flags=READONLY | FAST, group="string", keys=(1, 1, 1), access="RO access",
         since=NEWER_COMMANDS_SEMANTICS, size=LITTLE)  # fmt: skip
def digest(keyspace: Keyspace, argv: Argv) -> bytes | None:
    value = lookup_string(keyspace, argv[1])
    return None if value is None else digest_of(value)


@command(arity=3, flags=WRITE | FAST | FREES, group="string", keys=(1, 1, 1), access="RM delete",
         since=NEWER_COMMANDS_SEMANTICS, size=LITTLE)  # fmt: skip
def delifeq(keyspace: Keyspace, argv: Argv) -> int:
    key = argv[1]
    return (
        _delete(keyspace, key) if satisfies(lookup_string(keyspace, key), b"IFEQ", argv[2]) else 0
    )


@command(arity=-2, flags=WRITE | FAST | FREES, group="string", keys=(1, 1, 1),
         access="RW delete variable_flags", since=NEWER_COMMANDS_SEMANTICS, size=LITTLE)  # fmt: skip
def delex(keyspace: Keyspace, argv: Argv) -> int:
    if len(argv) not in (2, 4):
        raise WrongArity(b"delex")
    key = argv[1]
    value = keyspace.glance(key) if len(argv) == 2 else keyspace.lookup(key)
    if value is None:
        return 0
    if len(argv) == 2:
        return _delete(keyspace, key)
    if isinstance(value, Container):
        raise CommandError(b"ERR Key should be of string type if conditions are specified")
    comparison = argv[2].upper()
    if comparison not in COMPARISONS:
        raise CommandError(b"ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")
    return _delete(keyspace, key) if satisfies(value, comparison, argv[3]) else 0


def _delete(keyspace: Keyspace, key: bytes) -> int:
    keyspace.delete(key)
    keyspace.notify(GENERIC, b"del", key)
    return 1


@command(arity=-4, flags=WRITE | DENYOOM, group="string",
         specs=(KeySpec("OW update", (1, 0, 2), counted=True),),
         tips=("request_policy:multi_shard", "response_policy:all_succeeded"),
         since=NEWER_COMMANDS_SEMANTICS, size=LITTLE)  # fmt: skip
def msetex(keyspace: Keyspace, argv: Argv) -> int:
    count = int64_or_none(argv[1])
    if count is None or not 1 <= count <= INT32_MAX:
        raise CommandError(b"ERR invalid numkeys value or out of range")
    end = 2 + 2 * count
    options = StringOptions()
    options.parse(keyspace, argv, end, for_set=True)
    if end > len(argv) or options.get or options.operand is not None:
        raise BadSyntax
    deadline_ms = options.deadline_ms(keyspace, b"msetex")
    keys = argv[2:end:2]
    if options.condition and not all(options.allows(keyspace, key) for key in keys):
        return 0
    is_past = deadline_ms is not None and deadline_ms < keyspace.now_ms
    for key, value in zip(keys, argv[3:end:2], strict=True):
        store_string(keyspace, key, value, deadline_ms, options.keepttl)
        if is_past:
            keyspace.abort_watchers(key)  # unlike SET, also if the key was absent
    if is_past and not answers_as_redis_7(keyspace):
        for key in dict.fromkeys(keys):
            report_expired(keyspace, key)
    return 1
