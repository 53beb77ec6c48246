"""DUMP and RESTORE: serialize and deserialize a value in Redis' RDB payload format."""

from typing import Final

from respkv.base.errors import BadDataFormat, BadPayload, BadSyntax, BusyKey, CommandError
from respkv.base.semantics import BACK_LENGTH_SEMANTICS, NEWER_COMMANDS_SEMANTICS, PAYLOAD_SEMANTICS
from respkv.data.commands.arguments import INT64_MAX, parse_int64
from respkv.data.commands.common.semantics import accepts_newer_option
from respkv.data.commands.sizes.rules import CREATES, MULTIPLIES, STEPPED, Keys, SizeRule, Work
from respkv.data.commands.sizes.values import ELEMENT_BYTES, Size, Sizes
from respkv.data.commands.table import ASKING, DENYOOM, READONLY, VARIES, WRITE, Argv, command
from respkv.data.keyspace.event_classes import GENERIC
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.rdb.payload import body_bytes, version_of
from respkv.data.keyspace.rdb.streams import STREAM_TYPES
from respkv.data.keyspace.rdb.templates import OWN_TEMPLATE_TYPES
from respkv.data.keyspace.rdb.values import MODULE, STREAM_2, STRING, Neutral
from respkv.data.keyspace.rdb.versions import REDIS_7_0, REDIS_8_8, VALKEY_9, is_known
from respkv.data.keyspace.type_table.table import (
    TYPES,
    estimate_payload_memory,
    is_readable,
    load_value,
    neutral_of,
    payload_of,
    safe_payload_of,
    shift_times,
    value_of,
)
from respkv.data.keyspace.types.collection import Collection
from respkv.data.keyspace.types.packed import packed_if_small
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.wire.reply import OK

FREQUENCY_MAX: Final = 255
_NEWER_VALUE: Final = (
    b"ERR Bad data format: respkv cannot read type %d of RDB version %d; copy this key with the "
    b"commands of its type"
)

DUMPED_ELEMENT_BYTES: Final = 10  # for a length, and a score or an ID


def _dumped(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    size = sizes.of(keys[0])
    value = size.value
    if isinstance(value, Collection):
        return size.corrected(value.payload_bytes, DUMPED_ELEMENT_BYTES)
    if isinstance(value, Stream):
        return size.corrected(value.nodes.memory_bytes(), DUMPED_ELEMENT_BYTES)
    return size


def _held(sizes: Sizes, keys: Keys, argv: Argv) -> Work:
    return Work(sizes.of(keys[0]).total_bytes)


@command(arity=2, flags=READONLY, group="generic", keys=(1, 1, 1), access="RO access", tips=VARIES,
         size=SizeRule(_dumped, b"Read the value in parts", STEPPED, work=_held))  # fmt: skip
def dump(keyspace: Keyspace, argv: Argv) -> bytes | None:
    neutral = dumped_value(keyspace, argv[1])
    if neutral is None:
        return None
    # A logged script may store the payload, and RESPKV.ONCE stores a transaction's reply.
    semantics = keyspace.context.semantics if keyspace.context.applying else keyspace.node.semantics
    return safe_payload_of(neutral) if semantics >= BACK_LENGTH_SEMANTICS else payload_of(neutral)


def dumped_value(keyspace: Keyspace, key: bytes) -> Neutral | None:
    """Return a key's value with Unix times, as a payload holds it; None if there is no such key."""
    value = keyspace.peek(key, is_access=True)
    if value is None:
        return None
    return shift_times(neutral_of(value, keyspace.now_ms), keyspace.clock_offset_ms)


def _restored(sizes: Sizes, keys: Keys, argv: Argv) -> Work:
    payload = argv[3]
    unpacked = estimate_payload_memory(payload)
    stored = unpacked // 3 if payload[0] in STREAM_TYPES else unpacked  # entries stay packed
    memory = stored + 2 * len(payload)
    work = Work(memory, memory // 4).storing(keys[0], Size(stored // ELEMENT_BYTES + 1, stored))
    work.cost_bytes = unpacked
    return work


def _restored_elements(sizes: Sizes, keys: Keys, argv: Argv) -> int:
    return 0 if argv[3][0] == STRING else estimate_payload_memory(argv[3]) // ELEMENT_BYTES


_RESTORES: Final = SizeRule(
    None,
    b"Write the value in parts",
    CREATES | MULTIPLIES,
    work=_restored,
    elements=_restored_elements,
)


@command(arity=-4, flags=WRITE | DENYOOM, group="generic", keys=(1, 1, 1), access="OW update",
         categories=("dangerous",), size=_RESTORES)  # fmt: skip
def restore(keyspace: Keyspace, argv: Argv) -> str:
    options = Options(argv)
    key = argv[1]
    if not options.replace and keyspace.contains(key):
        raise BusyKey
    ttl_ms = parse_int64(argv[2])
    if ttl_ms < 0:
        raise CommandError(b"ERR Invalid TTL value, must be >= 0")
    neutral = _load(keyspace, argv[3])
    if keyspace.context.semantics < TYPES[neutral[0]].since:
        raise BadDataFormat
    value = packed_if_small(value_of(shift_times(neutral, -keyspace.clock_offset_ms)))
    now_ms = keyspace.to_unix_ms(keyspace.now_ms)
    deadline_ms = ttl_ms if options.absolute else now_ms + ttl_ms
    if ttl_ms and not now_ms < deadline_ms <= INT64_MAX:  # already expired, or overflows in Redis
        if keyspace.delete(key):
            keyspace.record_change(b"del", key)
        return OK
    keyspace.store(
        keyspace.db_index, key, value, keyspace.to_log_ms(deadline_ms) if ttl_ms else None
    )
    keyspace.notify(GENERIC, b"restore", key)
    if options.idle_seconds >= 0:
        keyspace.set_idle(key, options.idle_seconds * 1000)
    elif options.frequency >= 0:
        keyspace.set_frequency(key, options.frequency)
    return OK


@command(name="RESTORE-ASKING", arity=-4, flags=WRITE | DENYOOM | ASKING, group="server",
         keys=(1, 1, 1), access="OW update", categories=("keyspace", "dangerous"), size=_RESTORES)  # fmt: skip
def restore_asking(keyspace: Keyspace, argv: Argv) -> str:
    return restore(keyspace, argv)


def _load(keyspace: Keyspace, payload: bytes) -> Neutral:
    size, version = body_bytes(payload), version_of(payload)
    if keyspace.context.semantics < PAYLOAD_SEMANTICS:
        return _load_before_redis_8_10(keyspace, payload, size, version)
    try:
        # Some migration tools put an old version on a value of a new type.
        if payload[0] != MODULE and not is_readable(payload[0], version):
            raise BadDataFormat
        return load_value(payload, size, version)
    except BadDataFormat:
        if is_known(version):
            raise
        raise CommandError(_NEWER_VALUE % (payload[0], version)) from None


def _load_before_redis_8_10(keyspace: Keyspace, payload: bytes, size: int, version: int) -> Neutral:
    if version > REDIS_8_8 and version != VALKEY_9:
        raise BadPayload
    if (version > REDIS_7_0 or payload[0] > STREAM_2) and not accepts_newer_option(keyspace):
        raise BadPayload if version > REDIS_7_0 else BadDataFormat
    if payload[0] in OWN_TEMPLATE_TYPES:
        raise BadDataFormat
    with_trailer = keyspace.context.semantics >= NEWER_COMMANDS_SEMANTICS
    return load_value(payload, size, version, with_trailer, converts_listpacks=False)


class Options:
    """The options of RESTORE; `idle_seconds` and `frequency` are -1 if not given."""

    def __init__(self, argv: Argv) -> None:
        self.replace = False
        self.absolute = False
        self.idle_seconds: int = -1
        self.frequency: int = -1
        position = 4
        while position < len(argv):
            option = argv[position].upper()
            position += 1
            if option == b"REPLACE":
                self.replace = True
            elif option == b"ABSTTL":
                self.absolute = True
            elif option == b"IDLETIME" and position < len(argv) and self.frequency == -1:
                self.idle_seconds = parse_int64(argv[position])
                if self.idle_seconds < 0:
                    raise CommandError(b"ERR Invalid IDLETIME value, must be >= 0")
                position += 1
            elif option == b"FREQ" and position < len(argv) and self.idle_seconds == -1:
                self.frequency = parse_int64(argv[position])
                if not 0 <= self.frequency <= FREQUENCY_MAX:
                    raise CommandError(b"ERR Invalid FREQ value, must be >= 0 and <= 255")
                position += 1
            else:
                raise BadSyntax
