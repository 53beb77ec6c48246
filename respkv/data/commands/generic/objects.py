"""OBJECT and MEMORY USAGE: a value's encoding, access statistics and estimated size."""

from typing import Final

from respkv.base.errors import BadSyntax, CommandError
from respkv.data.commands.arguments import int64_or_none, parse_int64
from respkv.data.commands.common.semantics import answers_as_redis_7
from respkv.data.commands.introspection.help import declare_help
from respkv.data.commands.sizes.rules import LITTLE
from respkv.data.commands.table import KEY_ONLY, READONLY, VARIES, Argv, command, container
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.encoding_limits import Limits
from respkv.data.keyspace.types.memory_estimate import DEADLINE_BYTES, memory_of
from respkv.data.keyspace.types.values import Container, Unloaded, Value, type_name

EMBEDDED_BYTES_MAX: Final = 44
SHARED_INTEGERS: Final = 10_000
SHARED_REFERENCES: Final = 2_147_483_647
_OLD_ENCODINGS: Final = {"list": b"quicklist", "set": b"hashtable"}  # Redis 7.0 had no listpack

container("OBJECT", group="generic")


@command(name="OBJECT|ENCODING", arity=3, flags=READONLY, group="generic", keys=(2, 2, 1),
         access="RO", tips=VARIES, size=LITTLE)  # fmt: skip
def object_encoding(keyspace: Keyspace, argv: Argv) -> bytes | None:
    value = keyspace.glance(argv[2], False)
    if isinstance(value, Unloaded):
        if type_name(value) == "string" and len(value) > EMBEDDED_BYTES_MAX:
            return b"raw"
        value = keyspace.database.peek(argv[2])
    if value is None:
        return None
    encoding = encoding_of(value, keyspace.node.limits)
    if encoding == b"listpack" and answers_as_redis_7(keyspace):
        return _OLD_ENCODINGS.get(type_name(value), encoding)
    return encoding


@command(name="OBJECT|FREQ", arity=3, flags=READONLY | KEY_ONLY, group="generic", keys=(2, 2, 1),
         access="RO", tips=VARIES, size=LITTLE)  # fmt: skip
def object_freq(keyspace: Keyspace, argv: Argv) -> int | None:
    if not keyspace.contains(argv[2]):
        return None
    frequency = keyspace.frequency(argv[2])
    if frequency < 0:
        raise CommandError(
            b"ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please "
            b"note that when switching between policies at runtime LRU and LFU data will take some "
            b"time to adjust."
        )
    return frequency


@command(name="OBJECT|IDLETIME", arity=3, flags=READONLY | KEY_ONLY, group="generic",
         keys=(2, 2, 1), access="RO", tips=VARIES, size=LITTLE)  # fmt: skip
def object_idletime(keyspace: Keyspace, argv: Argv) -> int | None:
    """Return the idle time in seconds. Without an LRU policy, the first call starts tracking."""
    if not keyspace.contains(argv[2]):
        return None
    if keyspace.frequency(argv[2]) >= 0:
        raise CommandError(
            b"ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that "
            b"when switching between policies at runtime LRU and LFU data will take some time to "
            b"adjust."
        )
    return keyspace.idle_ms(argv[2]) // 1000


@command(name="OBJECT|REFCOUNT", arity=3, flags=READONLY | KEY_ONLY, group="generic",
         keys=(2, 2, 1), access="RO", tips=VARIES, size=LITTLE)  # fmt: skip
def object_refcount(keyspace: Keyspace, argv: Argv) -> int | None:
    value = keyspace.glance(argv[2], False)
    if value is None:
        return None
    if isinstance(value, bytes) and answers_as_redis_7(keyspace):
        number = int64_or_none(value)
        if number is not None and 0 <= number < SHARED_INTEGERS:
            return SHARED_REFERENCES
    return 1


declare_help("OBJECT", group="generic")


def encoding_of(value: Value, limits: Limits) -> bytes:
    """Return the name of the encoding that Redis would use for `value`."""
    if isinstance(value, Container):
        return value.encoding(limits)
    if not isinstance(value, bytes):
        return b"raw"
    if int64_or_none(value) is not None:
        return b"int"
    return b"embstr" if len(value) <= EMBEDDED_BYTES_MAX else b"raw"


# The node declares the other MEMORY subcommands.

container("MEMORY", group="server")


@command(name="MEMORY|USAGE", arity=-3, flags=READONLY | KEY_ONLY, group="server", keys=(2, 2, 1),
         access="RO", size=LITTLE)  # fmt: skip
def memory_usage(keyspace: Keyspace, argv: Argv) -> int | None:
    """Return a key's estimated size. Values track their own size, so SAMPLES is ignored."""
    position = 3
    while position < len(argv):
        if argv[position].upper() != b"SAMPLES" or position + 1 == len(argv):
            raise BadSyntax
        if parse_int64(argv[position + 1]) < 0:
            raise BadSyntax
        position += 2
    value = keyspace.glance(argv[2], False)
    if value is None:
        return None
    has_deadline = keyspace.deadline(argv[2]) is not None
    return memory_of(argv[2], value) + (DEADLINE_BYTES if has_deadline else 0)
