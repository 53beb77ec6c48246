"""Consumer groups: XGROUP and XACK."""

from respkv.base.errors import BadSubcommand, CommandError, NoSuchGroupOfKey
from respkv.base.semantics import NEWER_COMMANDS_SEMANTICS
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.introspection.help import declare_help
from respkv.data.commands.sizes.rules import LITTLE, Keys, SizeRule
from respkv.data.commands.sizes.values import Sizes
from respkv.data.commands.streams.ids import parse_any_id, parse_id
from respkv.data.commands.streams.lookup import lookup_stream
from respkv.data.commands.streams.sizes import group_in
from respkv.data.commands.table import DENYOOM, FAST, WRITE, Argv, command, container
from respkv.data.keyspace.event_classes import STREAM
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.streams.groups import UNKNOWN, Consumer, Group
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.wire.reply import OK

container("XGROUP", group="stream")


@command(name="XGROUP|CREATE", arity=-5, flags=WRITE | DENYOOM, group="stream", keys=(2, 2, 1),
         access="RW insert", size=LITTLE)  # fmt: skip
def xgroup_create(keyspace: Keyspace, argv: Argv) -> str:
    mkstream, entries_read = _options(argv)
    key, name = argv[2], argv[3]
    stream = lookup_stream(keyspace, key)
    if stream is None and not mkstream:
        raise _no_stream()
    if len(argv) > 8:
        raise BadSubcommand(b"XGROUP", argv[1])
    if argv[4] == b"$":
        last_id = 0 if stream is None else stream.last_id
    else:
        last_id = parse_id(argv[4])
    if stream is None:
        stream = Stream()
        keyspace.set(key, stream)
    elif name in stream.groups:
        raise CommandError(b"BUSYGROUP Consumer Group name already exists")
    stream.groups[name] = Group(name, last_id or stream.horizon, entries_read)
    keyspace.notify(STREAM, b"xgroup-create", key)
    return OK


@command(name="XGROUP|SETID", arity=-5, flags=WRITE, group="stream", keys=(2, 2, 1),
         access="RW update", size=LITTLE)  # fmt: skip
def xgroup_setid(keyspace: Keyspace, argv: Argv) -> str:
    entries_read = _options(argv)[1]
    stream, group = _stream_and_group(keyspace, argv)
    if len(argv) > 7:
        raise BadSubcommand(b"XGROUP", argv[1])
    last_id = stream.last_id if argv[4] == b"$" else parse_any_id(argv[4])
    group.last_id = last_id or stream.horizon
    group.entries_read = entries_read
    keyspace.notify(STREAM, b"xgroup-setid", argv[2])
    return OK


@command(name="XGROUP|DESTROY", arity=4, flags=WRITE, group="stream", keys=(2, 2, 1),
         access="RW delete", size=LITTLE)  # fmt: skip
def xgroup_destroy(keyspace: Keyspace, argv: Argv) -> int:
    stream = lookup_stream(keyspace, argv[2])
    if stream is None:
        raise _no_stream()
    if argv[3] not in stream.groups:
        return 0
    keyspace.drop(stream.pop_group(argv[3]))
    keyspace.wake_readers(argv[2])
    keyspace.notify(STREAM, b"xgroup-destroy", argv[2])
    return 1


@command(name="XGROUP|CREATECONSUMER", arity=5, flags=WRITE | DENYOOM, group="stream",
         keys=(2, 2, 1), access="RW insert", size=LITTLE)  # fmt: skip
def xgroup_createconsumer(keyspace: Keyspace, argv: Argv) -> int:
    group = _stream_and_group(keyspace, argv)[1]
    if argv[4] in group.consumers:
        return 0
    consumer_of(keyspace, argv[2], group, argv[4])
    return 1


def _owned(sizes: Sizes, keys: Keys, argv: Argv) -> int:
    group = group_in(sizes.loaded(keys[0]), argv[3])
    consumer = None if group is None else group.consumers.get(argv[4])
    return 0 if consumer is None else len(consumer.pending)


@command(name="XGROUP|DELCONSUMER", arity=5, flags=WRITE, group="stream", keys=(2, 2, 1),
         access="RW delete", size=SizeRule(elements=_owned))  # fmt: skip
def xgroup_delconsumer(keyspace: Keyspace, argv: Argv) -> int:
    group = _stream_and_group(keyspace, argv)[1]
    if argv[4] not in group.consumers:
        return 0
    keyspace.notify(STREAM, b"xgroup-delconsumer", argv[2])
    return group.remove_consumer(argv[4])


@command(arity=-4, flags=WRITE | FAST, group="stream", keys=(1, 1, 1), access="RW update",
         size=LITTLE)  # fmt: skip
def xack(keyspace: Keyspace, argv: Argv) -> int:
    stream = lookup_stream(keyspace, argv[1])
    group = None if stream is None else stream.groups.get(argv[2])
    if group is None:
        return 0
    count = sum([group.acknowledge(entry_id) for entry_id in [parse_id(raw) for raw in argv[3:]]])
    if count:
        keyspace.record_change(b"xack", argv[1])
    return count


declare_help("XGROUP", group="stream")


def consumer_of(keyspace: Keyspace, key: bytes, group: Group, name: bytes) -> Consumer:
    """Return the named consumer of a group, creating it if needed."""
    if name not in group.consumers:
        keyspace.notify(STREAM, b"xgroup-createconsumer", key)
    consumer = group.consumer(name, keyspace.now_ms)
    if not has_newer_groups(keyspace):
        consumer.active_ms = consumer.seen_ms
    return consumer


def has_newer_groups(keyspace: Keyspace) -> bool:
    """Return whether groups behave as in Valkey, not as in Redis 7.0.

    A read or claim that finds nothing then creates its consumer, which is seen but not active.
    Redeliveries are kept in sequence, and reads are counted by the `strict` rules of `Stream`.
    """
    return keyspace.context.semantics >= NEWER_COMMANDS_SEMANTICS


def _options(argv: Argv) -> tuple[bool, int]:
    """Parse XGROUP options; return MKSTREAM (valid only for CREATE) and ENTRIESREAD."""
    mkstream, entries_read = False, UNKNOWN
    at = 5
    while at < len(argv):
        option = argv[at].upper()
        if option == b"MKSTREAM" and argv[1].upper() == b"CREATE":
            mkstream = True
            at += 1
        elif option == b"ENTRIESREAD" and at + 1 < len(argv):
            entries_read = parse_int64(argv[at + 1])
            if entries_read < 0 and entries_read != UNKNOWN:
                raise CommandError(b"ERR value for ENTRIESREAD must be positive or -1")
            at += 2
        else:
            raise BadSubcommand(b"XGROUP", argv[1])
    return mkstream, entries_read


def _stream_and_group(keyspace: Keyspace, argv: Argv) -> tuple[Stream, Group]:
    stream = lookup_stream(keyspace, argv[2])
    if stream is None:
        raise _no_stream()
    group = stream.groups.get(argv[3])
    if group is None:
        raise NoSuchGroupOfKey(argv[2], argv[3])
    return stream, group


def _no_stream() -> CommandError:
    return CommandError(
        b"ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want "
        b"to use the MKSTREAM option to create an empty stream automatically."
    )
