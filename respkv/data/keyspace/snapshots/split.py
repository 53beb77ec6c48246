"""The logged steps that divide a keyspace in two. One that does not fit the state does nothing."""

from respkv.base.errors import SlotMoved
from respkv.base.semantics import CLUSTER_SEARCH_SEMANTICS
from respkv.data.keyspace.deliveries import Deliveries
from respkv.data.keyspace.halves import Half, Halves
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.slots import Layout, slot_of
from respkv.data.keyspace.snapshots.feed_streams import name_obstacle, rename_feed, split_feed
from respkv.data.keyspace.snapshots.state import inherited_chunks, load_state
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.storage.damage import RecordDamaged


def split_obstacle(keyspace: Keyspace, layout: Layout | None = None) -> str:
    """Return why a keyspace cannot split now, to give `layout`; empty if it can."""
    if keyspace.imports.is_open():
        return "an import is unfinished: complete it, or run respkv import --abort"
    if keyspace.restore.is_open():
        return "a restore is unfinished: if it has stopped, run the same respkv restore again"
    if any([database.size() for db, database in keyspace.databases.items() if db]):
        return "a database other than 0 has keys"
    semantics = keyspace.context.semantics if keyspace.context.applying else keyspace.node.semantics
    if keyspace.indexes.by_name and semantics < CLUSTER_SEARCH_SEMANTICS:
        return "there are search indexes: upgrade all nodes, then run respkv cluster upgrade"
    return "" if layout is None else name_obstacle(keyspace, layout)


def shard_keyspace(keyspace: Keyspace) -> None:
    """Make the keyspace of replicated mode that of a cluster's only partition."""
    if keyspace.split.partitions or split_obstacle(keyspace, Layout(1)):
        return
    keyspace.split.record(0, Layout(1))
    rename_feed(keyspace)
    for call in list(keyspace.blocked.by_id.values()):
        keyspace.blocked.answer(call, SlotMoved())
    keyspace.deliveries = Deliveries()  # cluster mode has none
    keyspace.resize_databases(1)


def begin_split(keyspace: Keyspace, layout: Layout) -> None:
    """Start the split that creates the last partition of `layout`."""
    if keyspace.split.halves is None and keyspace.split.partitions < layout.count:
        backing = keyspace.node.services.child_backing(layout.count - 1)
        own = keyspace.backing.another()
        if (store := keyspace.backing.store) is not None:
            store.prepare_sharing([at.store for at in (own, backing) if at and at.store])
        upper = None if backing is None else Half(backing)
        keyspace.split.halves = Halves(keyspace.databases[0], layout, Half(own), upper)
        keyspace.share_touched()


def copy_keys(keyspace: Keyspace, count: int) -> None:
    """Bring the halves up to date, and copy `count` more keys."""
    halves, store = keyspace.split.halves, keyspace.backing.store
    if halves is None:
        return
    if halves.source is not keyspace.databases[0]:  # it was flushed
        keyspace.abort_split()
        begin_split(keyspace, halves.layout)
        return
    keyspace.share_touched()
    try:
        halves.step(count)
        for records in halves.records():
            records.check_vital()
    except RecordDamaged as error:  # the child's files report to no replica yet
        if store is not None and store.file_set.on_damage is not None:
            store.file_set.on_damage(error.damage)
        raise


def finish_split(keyspace: Keyspace, voters: list[int]) -> None:
    """Keep the lower half, and leave the child's state in `Keyspace.split_off`."""
    copy_keys(keyspace, 0)
    halves = keyspace.split.halves
    if halves is None or halves.keys_left() or split_obstacle(keyspace, halves.layout):
        return
    halves.move_large_values()
    if keyspace.feed.stream.is_paged():
        stream = halves.lower.adopt(keyspace.feed.stream)
        assert isinstance(stream, Stream)
        keyspace.feed.use(stream)
    keyspace.split.halves = None
    keyspace.share_touched()
    layout, number = halves.layout, halves.layout.count - 1
    keyspace.split.record(layout.parent_of(number), layout)
    feed = split_feed(keyspace, layout)
    if halves.upper is not None:
        child = keyspace.split_off = load_state(inherited_chunks(keyspace), halves.upper.backing)
        child.split.record(number, layout)
        child.split.voters = voters
        child.feed, child.has_feed = feed, keyspace.has_feed
        child.requests = keyspace.requests.copy()
        keyspace.watch_table.move_to(child.watch_table, halves.first_upper_slot)
        child.use_backing(halves.upper.backing, halves.upper.database)
    for call in list(keyspace.blocked.by_id.values()):
        if slot_of(call.keys[0]) >= halves.first_upper_slot:
            keyspace.blocked.answer(call, SlotMoved())
    for database in keyspace.databases.values():
        keyspace.local.lazy_free.add_database(database)
    keyspace.backing.close()
    keyspace.use_backing(halves.lower.backing, halves.lower.database)
