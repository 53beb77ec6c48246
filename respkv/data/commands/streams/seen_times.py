"""When consumers were last seen, including the polls that a standalone server has not logged."""

from respkv.base.semantics import SEEN_SEMANTICS
from respkv.data.commands.streams.lookup import lookup_stream
from respkv.data.commands.table import INTERNAL, WRITE, Argv, command
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.local import ConsumerId
from respkv.data.keyspace.types.streams.groups import Consumer


def consumer_id(keyspace: Keyspace, key: bytes, group: bytes, name: bytes) -> ConsumerId:
    """Identify a consumer in the selected database. All databases share the change feed."""
    return 0 if keyspace.is_feed(key) else keyspace.db_index, key, group, name


def seen_ms(keyspace: Keyspace, key: bytes, group: bytes, consumer: Consumer) -> int:
    """Return the log time of a consumer's last attempt to read or claim."""
    polled_ms = keyspace.local.polled_ms.get(consumer_id(keyspace, key, group, consumer.name))
    return consumer.seen_ms if polled_ms is None else max(consumer.seen_ms, polled_ms)


@command(name="RESPKV.SEEN", arity=6, flags=WRITE | INTERNAL, group="internal",
         since=SEEN_SEMANTICS)  # fmt: skip
def seen(keyspace: Keyspace, argv: Argv) -> None:
    """Set when a consumer was last seen. Arguments: database, key, group, consumer, log time."""
    db, time_ms, selected = int(argv[1]), int(argv[5]), keyspace.db_index
    polled = (db, argv[2], argv[3], argv[4])
    if keyspace.local.polled_ms.get(polled) == time_ms:
        del keyspace.local.polled_ms[polled]
    keyspace.select(db)
    try:
        stream = lookup_stream(keyspace, argv[2])
    finally:
        keyspace.select(selected)
    group = None if stream is None else stream.groups.get(argv[3])
    if group is not None and argv[4] in group.consumers:
        group.consumer(argv[4], time_ms)
