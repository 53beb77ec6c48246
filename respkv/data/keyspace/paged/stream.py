"""A stream whose nodes are pages. A tree, the *directory*, describes them in their order."""

from bisect import bisect_right
from collections.abc import Iterator
from struct import Struct
from typing import Any, Final, cast

from respkv.base.steps import Steps, finish
from respkv.data.keyspace.cache.subtables import Subtable, Subtables
from respkv.data.keyspace.paged.pending import PagedGroup, group_maker, open_group
from respkv.data.keyspace.paged.tree import READ_AHEAD_PAGES, Tree
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.types.streams.groups import PENDING_BYTES, GroupDump
from respkv.data.keyspace.types.streams.node import Node, Nodes
from respkv.data.keyspace.types.streams.stream import Stream, loading
from respkv.data.keyspace.types.values import Container
from respkv.data.storage.damage import RecordDamaged
from respkv.data.storage.prefetch import Probe

ID_BYTES: Final = 16
REMOVED_AT_ONCE: Final = 4_096
READ_TOGETHER_BYTES: Final = 64 << 10  # `all` reads larger nodes one by one
# An item of the directory: the first id, the last id, the page's name, its memory, its live entries.
NODE_ITEM: Final = Struct("<16s16s8sIB")
_PAST: Final = b"\xff" * NODE_ITEM.size
_HEAD: Final = Struct("<QQ?I")


class PagedNodes(Nodes):
    """The last node is in memory, and not in the directory."""

    def __init__(self, pages: Subtable) -> None:
        super().__init__()
        self.pages = pages
        self.directory = Tree(pages, ID_BYTES)
        self.is_unsorted = False  # XSETID can lower the ids of later nodes, if entries were deleted

    def at(self, index: int, ahead: int = 0) -> Node:
        if index == self.count - 1 and self.last is not None:
            return self.last
        name, misses = _name_in(self.directory.get(index)), self.pages.budget.misses
        node = self.pages.page(name).value
        assert isinstance(node, Node)
        if ahead and self.pages.budget.misses != misses:
            self.probe(index + ahead * 2 * READ_AHEAD_PAGES, Probe())  # starts the read
        return node

    def probe(self, index: int, probe: Probe) -> None:
        """Probe a node, or the cold page of the directory that leads to it."""
        if 0 <= index < self.directory.count and self.pages.needs_probes():
            cold = len(probe.cold)
            self.directory.probe_rank(index, probe)
            if len(probe.cold) == cold:
                try:
                    self.pages.warm_page(_name_in(self.directory.get(index)), probe, False)
                except RecordDamaged:  # the command reports it
                    return

    def probe_id(self, entry_id: int, nodes: int, probe: Probe) -> None:
        """Probe some nodes, from the one with an id on."""
        if self.last is None or entry_id >= self.last.first or self.pages.is_complete():
            return
        cold = len(probe.cold)
        self.directory.probe_key(entry_id.to_bytes(ID_BYTES, "big") + _PAST, probe)
        try:
            first = max(self.index_of(entry_id), 0) if len(probe.cold) == cold else self.count
        except RecordDamaged:
            return
        for index in range(first, first + nodes):
            self.probe(index, probe)

    def index_of(self, entry_id: int) -> int:
        if self.is_unsorted:  # the same steps as `MemoryNodes.index_of`, so the same result
            return bisect_right(range(self.count), entry_id, key=self._first_at) - 1
        if self.last is None or entry_id >= self.last.first:
            return self.count - 1
        return self.directory.rank(entry_id.to_bytes(ID_BYTES, "big") + _PAST) - 1

    def _first_at(self, index: int) -> int:
        return self.at(index).first

    def live_at(self, index: int) -> int:
        return self.at(index).live if index == self.count - 1 else self.directory.get(index)[-1]

    def last_id_at(self, index: int) -> int:
        if index == self.count - 1:
            return self.at(index).last
        return int.from_bytes(self.directory.get(index)[ID_BYTES : 2 * ID_BYTES], "big")

    def all(self) -> Iterator[Node]:
        start = 0
        while items := self.directory.between(start, start + READ_AHEAD_PAGES, 1):
            if self.sealed_bytes > self.count * READ_TOGETHER_BYTES:
                del items[1:]
            start += len(items)
            yield from cast(list[Node], self.pages.read_pages([_name_in(item) for item in items]))
        if self.last is not None:
            yield self.last

    def firsts(self, start: int, stop: int) -> list[int]:
        firsts = [
            int.from_bytes(at[:ID_BYTES], "big") for at in self.directory.between(start, stop)
        ]
        return [*firsts, self.at(stop - 1).first] if start < stop == self.count else firsts

    def append(self, node: Node) -> None:
        sealed = self.last
        if sealed is not None:
            first, last = (
                sealed.first.to_bytes(ID_BYTES, "big"),
                sealed.last.to_bytes(ID_BYTES, "big"),
            )
            size = sealed.memory_bytes()
            item = NODE_ITEM.pack(first, last, self.pages.add_page(sealed), size, sealed.live)
            self.directory.insert(self.directory.count, [item])
            self.sealed_bytes += size
            self.pages.table.largest_bytes = max(self.pages.table.largest_bytes, size)  # if dirty
            self.is_unsorted = self.is_unsorted or node.first <= sealed.first
        self.count, self.last = self.count + 1, node

    def delete_entry(self, index: int, position: int) -> None:
        if index == self.count - 1:
            self.at(index).delete(position)
            return
        item = self.directory.get(index)
        cached = self.pages.page(_name_in(item))
        node = cached.value
        assert isinstance(node, Node)
        self.pages.changing(cached)
        node.delete(position)
        self.directory.replace(index, item[:-1] + bytes([node.live]))

    def _remove(self, start: int, stop: int) -> None:
        if stop == self.count:  # the node before them becomes the last
            self.last = self.at(start - 1) if start else None
            self._remove_sealed(max(start - 1, 0), stop - 1)
        else:
            self._remove_sealed(start, stop)
        self.count -= stop - start

    def _remove_sealed(self, start: int, stop: int) -> None:
        while start < stop:
            items = self.directory.between(start, min(stop, start + REMOVED_AT_ONCE), 1)
            for item in items:
                self.pages.free_page(_name_in(item))
                self.sealed_bytes -= NODE_ITEM.unpack(item)[3]
            self.directory.remove(start, start + len(items))
            stop -= len(items)

    def subtables(self) -> list[Any]:
        return [self.pages]


def _name_in(item: bytes) -> bytes:
    return item[32:40]


class PagedStream(Stream):
    """Each of its groups may be a `PagedGroup`."""

    def __init__(self, pages: Subtable) -> None:
        super().__init__()
        self.paged = PagedNodes(pages)
        self.nodes = self.paged

    def is_paged(self) -> bool:
        return True

    def head(self) -> bytes:
        """It ends with the dump of a stream that lacks all that is in pages."""
        nodes, groups = self.paged, list(self.groups.values())
        paged = [group for group in groups if isinstance(group, PagedGroup)]
        last = [] if nodes.last is None else [nodes.last]
        dumps = [GroupDump(group, not isinstance(group, PagedGroup)) for group in groups]
        rest = b"".join(self.pieces_of(len(last), last, dumps))
        head = _HEAD.pack(self.length, nodes.sealed_bytes, nodes.is_unsorted, len(rest))
        flags = bytes([isinstance(group, PagedGroup) for group in groups])
        return b"".join([head, nodes.directory.head(), rest, flags, *map(PagedGroup.head, paged)])

    def head_bytes(self) -> int:
        paged = [len(at.pending) for at in self.groups.values() if isinstance(at, PagedGroup)]
        return self.memory_bytes() - self.nodes.sealed_bytes - PENDING_BYTES * sum(paged)

    def with_subtables(self, subtables: list[Any]) -> PagedStream:
        other = open_stream(DumpReader(self.head()), subtables)
        other.horizon = self.horizon
        return other


def open_stream(head: DumpReader, subtables: list[Subtable]) -> PagedStream:
    """Return the stream that has this `head`."""
    stream, unused = PagedStream(subtables[0]), subtables[:0:-1]
    nodes = stream.paged
    length, nodes.sealed_bytes, nodes.is_unsorted, size = head.unpack(_HEAD)
    nodes.count = nodes.directory.load(head).count
    finish(loading(DumpReader(head.read(size)), stream))
    stream.length = length
    flags = head.read(len(stream.groups))
    for at, group in enumerate(list(stream.groups.values())):
        if flags[at]:
            stream.groups[group.name] = open_group(group, head, unused.pop())
    return stream


def loading_stream(dump: DumpReader, registry: Subtables) -> Steps[Container]:
    """Return the stream that `Stream.dump` described."""
    return loading(dump, PagedStream(registry.new()), group_maker(registry))
