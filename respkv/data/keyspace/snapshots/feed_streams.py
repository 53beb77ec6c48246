"""The names of the change feed's streams, and what a split does to them."""

from typing import Final

from respkv.base.errors import CommandError
from respkv.data.keyspace.feed import DEFAULT_KEEP, FEED_NAME, Feed
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.slots import Layout, tag_of
from respkv.data.keyspace.types.streams.groups import Group

RENAMED: Final = (
    b"FEEDSPLIT a partition has split, so the change feed has other streams. No event is lost: "
    b"call RESPKV.FEED STREAMS again, keep the position of each place in that list, and read the "
    b"added streams from 0. Groups carry over. respkv's tools do this from 0.4.0 on"
)
_MOVES: Final = (b"BLMOVE", b"BRPOPLPUSH")  # blocked calls that write to a second key


def stream_name(layout: Layout, partition: int) -> bytes:
    """Return the name of a partition's stream. It hashes to the partition's first slot."""
    return _names(layout, partition)[-1]


def stream_names(layout: Layout | None) -> list[bytes]:
    """Return the stream's name for each partition. Only cluster mode has a layout."""
    if layout is None:
        return [FEED_NAME]
    return [stream_name(layout, partition) for partition in range(layout.count)]


def _names(layout: Layout, partition: int) -> list[bytes]:
    """Return the names with the partition's hash tag, from the widest range to its present one."""
    names = [b"%b:{%b}" % (FEED_NAME, tag_of(layout.slots[partition].start))]
    while (shares := layout.initial << len(names)) <= layout.shares[partition]:
        names.append(b"%b:%d" % (names[0], shares))
    return names


def own_names(keyspace: Keyspace) -> list[bytes]:
    """Return the stream's former names and then its present one; none before the first split."""
    split = keyspace.split
    if not split.partitions:
        return []
    return [FEED_NAME, *_names(Layout(split.initial, split.partitions), split.partition)]


def is_former_name(keyspace: Keyspace, key: bytes) -> bool:
    """Return whether a reader that names this key has listed the streams before a split."""
    return key.startswith(FEED_NAME) and key in own_names(keyspace)[:-1]


def name_obstacle(keyspace: Keyspace, layout: Layout) -> str:
    """Return why the feed cannot take the names that it has in `layout`; empty if it can."""
    if not keyspace.has_feed:
        return ""
    child = layout.count - 1
    for partition in [layout.parent_of(child), child] if child else [0]:
        name = stream_name(layout, partition)
        if keyspace.databases[0].get(name) is not None:
            return f"the change feed needs the name {name.decode()}: RENAME that key"
    return ""


def split_feed(keyspace: Keyspace, layout: Layout) -> Feed:
    """Rename the stream once `keyspace.split` has the split, and return the child's feed."""
    feed, child = keyspace.feed, Feed()
    if not feed.name:
        return child
    rename_feed(keyspace)
    if feed.keep == 2 * DEFAULT_KEEP // layout.shares[-1]:
        feed.keep //= 2
    child.name = stream_name(layout, layout.count - 1)
    child.prefixes, child.keep = feed.prefixes.copy(), feed.keep
    child.split_id = child.stream.horizon = child.stream.last_id = feed.stream.last_id
    for name, group in feed.stream.groups.items():
        child.stream.groups[name] = Group(name, max(group.last_id, child.split_id), 0)
    return child


def rename_feed(keyspace: Keyspace) -> None:
    """Give the stream the name that follows from `keyspace.split`."""
    if keyspace.feed.name:
        keyspace.feed.name = own_names(keyspace)[-1]
    if keyspace.has_feed:
        fail_waiting_calls(keyspace, RENAMED)


def fail_waiting_calls(keyspace: Keyspace, error: bytes) -> None:
    """Fail the calls that were accepted while the stream's names meant something else."""
    for name in own_names(keyspace) or [keyspace.feed.name]:
        for call in list(keyspace.blocked.by_id.values()):
            if name in call.keys or (call.argv[0].upper() in _MOVES and call.argv[2] == name):
                keyspace.blocked.answer(call, CommandError(error))
        if keyspace.local.changed is not None:
            keyspace.local.changed.append(name)
