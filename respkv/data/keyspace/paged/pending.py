"""A consumer group whose pending entries are in trees: one for the group, and one for each consumer."""

from collections.abc import Iterator, MutableMapping
from functools import partial
from typing import Any, Final

from librt.strings import read_i64_le

from respkv.data.keyspace.cache.subtables import Subtable, Subtables
from respkv.data.keyspace.paged.tree import Tree
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.types.streams.groups import (
    DELIVERY,
    PIECE_ENTRIES,
    Consumer,
    Delivery,
    Group,
    NewGroup,
    delivery_record,
    hashed_id,
)
from respkv.data.keyspace.types.streams.sorted_ids import SortedIds
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.keyspace.types.values import shrunk_elements
from respkv.data.storage.prefetch import Probe

ID_BYTES: Final = 16
FEW_PENDING: Final = 256  # twice the `shrunk_elements`
_NAME_AT: Final = ID_BYTES + DELIVERY.size


class PagedIds(SortedIds):
    """The ids that begin the items of a tree. Unless it owns the tree, it only reads it."""

    def __init__(self, tree: Tree, is_owner: bool) -> None:
        self.tree = tree
        self._is_owner = is_owner

    def __len__(self) -> int:
        return self.tree.count

    def add(self, number: int) -> None:
        if self._is_owner:
            self.tree.put(hashed_id(number))

    def add_some(self, numbers: list[int]) -> None:
        if self._is_owner and numbers and _is_above_all(self.tree, numbers[0]):
            _append(self.tree, [hashed_id(number) for number in numbers])
        else:
            super().add_some(numbers)

    def remove(self, number: int) -> None:
        if self._is_owner:
            self.tree.discard(hashed_id(number))

    def last(self) -> int:
        return _id_in(self.tree.get(self.tree.count - 1))

    def not_below(self, start: int, count: int) -> list[int]:
        return [_id_in(item) for item in _not_below(self.tree, start, count)]


def _not_below(tree: Tree, start: int, count: int) -> list[bytes]:
    rank = tree.count if start >> 8 * ID_BYTES else tree.rank(hashed_id(start))
    return tree.between(rank, rank + count, 1)


def _is_above_all(tree: Tree, entry_id: int) -> bool:
    return not tree.count or _id_in(tree.get(tree.count - 1)) < entry_id


def _append(tree: Tree, items: list[bytes]) -> None:
    for start in range(0, len(items), PIECE_ENTRIES):
        tree.insert(tree.count, items[start : start + PIECE_ENTRIES])


def _id_in(item: bytes) -> int:
    return int.from_bytes(item[:ID_BYTES], "big")


class PagedDeliveries(MutableMapping[bytes, Delivery]):
    """Each item is a `delivery_record`, and each read returns a new `Delivery`."""

    def __init__(self, tree: Tree, consumers: dict[bytes, Consumer], released: Consumer) -> None:
        self._tree = tree
        self._consumers = consumers
        self._released = released

    def __len__(self) -> int:
        return self._tree.count

    def __iter__(self) -> Iterator[bytes]:
        for records in _parts(self._tree):
            for record in records:
                yield record[:ID_BYTES]

    def __getitem__(self, key: bytes) -> Delivery:
        delivery = self._delivery(self._tree.find(key))
        if delivery is None:
            raise KeyError(key)
        return delivery

    def __setitem__(self, key: bytes, delivery: Delivery) -> None:
        self._tree.put(delivery_record(key, delivery, self._released))

    def __delitem__(self, key: bytes) -> None:
        self._tree.discard(key)

    def get(self, key: bytes, default: Any = None) -> Any:
        """Like `dict.get`."""
        return self._delivery(self._tree.find(key)) or default

    def pop(self, key: bytes, default: Any = None) -> Any:
        """Like `dict.pop` with a default."""
        return self._delivery(self._tree.discard(key)) or default

    def _delivery(self, record: bytes | None) -> Delivery | None:
        if record is None:
            return None
        time_ms, count, serial, is_released = DELIVERY.unpack_from(record, ID_BYTES)
        owner = self._released if is_released else self._consumers[record[_NAME_AT:]]
        return Delivery(owner, time_ms, count, serial)


class PagedGroup(Group):
    """All its trees are in one subtable."""

    def __init__(self, name: bytes, last_id: int, entries_read: int, pages: Subtable) -> None:
        self._tree = Tree(pages, ID_BYTES)
        super().__init__(name, last_id, entries_read)
        self.deliveries = PagedDeliveries(self._tree, self.consumers, self.released)
        self.pending = PagedIds(self._tree, False)

    def new_ids(self) -> SortedIds:
        return PagedIds(Tree(self._tree.pages, ID_BYTES), True)

    def subtables(self) -> list[Any]:
        return [self._tree.pages]

    def deliver(self, entry_ids: list[int], consumer: Consumer, now_ms: int) -> None:
        if not (entry_ids and self._by_age is None and _is_above_all(self._tree, entry_ids[0])):
            super().deliver(entry_ids, consumer, now_ms)
            return
        fields = delivery_record(b"", Delivery(consumer, now_ms, 1, self.serial), self.released)
        _append(self._tree, [hashed_id(entry_id) + fields for entry_id in entry_ids])
        consumer.pending.add_some(entry_ids)

    def idle_among(
        self, pending: SortedIds, start: int, count: int, latest_ms: int
    ) -> tuple[list[int], int]:
        if pending is not self.pending:
            return super().idle_among(pending, start, count, latest_ms)
        records = _not_below(self._tree, start, count)
        idle = [at for at in records if read_i64_le(at, ID_BYTES) <= latest_ms or at[_NAME_AT - 1]]
        return [_id_in(record) for record in idle], _id_in(records[-1]) + 1 if records else -1

    def records(self) -> Iterator[list[bytes]]:
        return _parts(self._tree)

    def probe(self, entry_id: int, probe: Probe) -> None:
        """Probe the leaf with the delivery of an entry."""
        self._tree.probe_key(hashed_id(entry_id), probe)

    def head(self) -> bytes:
        """Return the state of the trees outside their pages."""
        return b"".join([tree.head() for tree in self.trees()])

    def view(self) -> Group:
        """Like `Container.view`, without the rest of the stream."""
        return open_group(self, DumpReader(self.head()), self._tree.pages.view())

    def trees(self) -> list[Tree]:
        """Return the group's tree, and those of its consumers."""
        lists = [
            self.pending,
            *[each.pending for each in (self.released, *self.consumers.values())],
        ]
        return [each.tree for each in lists if isinstance(each, PagedIds)]


def _parts(tree: Tree) -> Iterator[list[bytes]]:
    for start in range(0, tree.count, PIECE_ENTRIES):
        yield tree.between(start, start + PIECE_ENTRIES, 1)


def open_group(emptied: Group, head: DumpReader, pages: Subtable) -> Group:
    """Return the group that has this `head`, and otherwise equals one without pending entries."""
    group = PagedGroup(emptied.name, emptied.last_id, emptied.entries_read, pages)
    group.serial = emptied.serial
    for each in emptied.consumers.values():
        group.consumer(each.name, each.seen_ms).active_ms = each.active_ms
    for tree in group.trees():
        tree.load(head)
    return group


def _needs_pages(pending: int, registry: Subtables) -> bool:
    """Return whether so many pending entries are too many for the head of a stream."""
    most = registry.budget.paged_elements >> 2
    return pending > (min(most, FEW_PENDING) if registry.budget.heads_exceed(4) else most)


def is_misplaced_group(group: Group, registry: Subtables) -> bool:
    """Return whether a group of a paged stream should be reloaded with the `group_maker`."""
    if isinstance(group, PagedGroup):
        return len(group.pending) <= shrunk_elements(registry.budget.paged_elements)
    return _needs_pages(len(group.pending), registry)


def page_group(stream: Stream, name: bytes) -> Group:
    """Return a group, after giving it pages if it has outgrown the head of its stream."""
    group, tables = stream.groups[name], stream.nodes.subtables()
    if tables and not group.subtables() and _needs_pages(len(group.pending), tables[0].registry):
        group = stream.groups[name] = group.reloaded(group_maker(tables[0].registry))
        group.subtables()[0].owner = tables[0].owner
    return group


def group_maker(registry: Subtables) -> NewGroup:
    """Return the function that gives the groups of a paged stream their form."""
    return partial(_new_group, registry)


def _new_group(
    registry: Subtables, name: bytes, last_id: int, entries_read: int, pending: int
) -> Group:
    if _needs_pages(pending, registry):
        return PagedGroup(name, last_id, entries_read, registry.new())
    return Group(name, last_id, entries_read)
