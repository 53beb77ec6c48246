"""A sorted set with a record for each member, and its order in a tree."""

from array import array
from itertools import compress
from struct import Struct
from typing import Any, Final

from librt.strings import BytesWriter, read_f64_be, write_f64_be

from respkv.base.steps import Steps, finish
from respkv.data.keyspace.cache.subtables import Subtable, Subtables
from respkv.data.keyspace.paged.scored import SCORE_BYTES, ScoredNames
from respkv.data.keyspace.paged.tree import Tree
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.types.collection import Rows
from respkv.data.keyspace.types.memory_estimate import members_bytes
from respkv.data.keyspace.types.values import PIECE_BYTES, PIECE_ITEMS, Container
from respkv.data.keyspace.types.zset import ENTRY_BYTES, ZSET_BYTES, ZSet
from respkv.data.keyspace.types.zset_index import Entry, ScoreOrder
from respkv.data.storage.damage import RecordDamaged
from respkv.data.storage.prefetch import Probe

_MARKS: Final = Struct("<QQ")
_INVERTED: Final = bytes(range(255, -1, -1))


def sortable(score: float) -> bytes:
    """Return 8 bytes that sort as the scores do; -0 becomes 0."""
    out = BytesWriter()
    write_f64_be(out, -(score + 0.0) if score >= 0.0 else score)
    return out.getvalue() if score >= 0.0 else out.getvalue().translate(_INVERTED)


def score_in(item: bytes) -> float:
    """Return the score whose `sortable` begins an item."""
    if item[0] & 0x80:
        return -read_f64_be(item, 0)
    return read_f64_be(item[:SCORE_BYTES].translate(_INVERTED), 0)


class PagedOrder(ScoreOrder):
    """Reads the tree of a `ScoredNames`."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree

    def _items(self, start: int, stop: int, reverse: bool) -> list[bytes]:
        items = self._tree.between(start, stop)
        if reverse:
            items.reverse()
        return items

    def members(self, start: int, stop: int, reverse: bool = False) -> list[bytes]:
        return [item[SCORE_BYTES:] for item in self._items(start, stop, reverse)]

    def scores(self, start: int, stop: int, reverse: bool = False) -> array[float]:
        return array("d", [score_in(item) for item in self._items(start, stop, reverse)])

    def rank_of_score(self, score: float, past: bool) -> int:
        key = sortable(score)
        if past:
            key = (int.from_bytes(key, "big") + 1).to_bytes(SCORE_BYTES, "big")
        return self._tree.rank(key)

    def rank_of_member(self, score: float, member: bytes, past: bool) -> int:
        return self._tree.rank(sortable(score) + member + (b"\0" if past else b""))


class PagedZSet(ZSet):
    """Its scores are stored as `sortable` returns them."""

    def __init__(self, names: Subtable, pages: Subtable) -> None:
        self._scored = ScoredNames(names, pages)
        self._names = names
        self._tree = self._scored.tree
        super().__init__(PagedOrder(self._tree), is_paged=True)

    def __len__(self) -> int:
        return self._tree.count

    def rows(self, start: int, end: int) -> Rows:
        members, scores = self._names.rows(start, end)
        return members, array("d", [score_in(score) for score in scores])

    def score(self, member: bytes) -> float | None:
        found = self._names.get(member)
        return None if found is None else score_in(found)

    def rank(self, member: bytes) -> int:
        found = self._names.get(member)
        return -1 if found is None else self._tree.rank(found + member)

    def set(self, member: bytes, score: float) -> bool:
        is_new = self._scored.set(member, sortable(score))
        if is_new:
            self._recount()
            self.peak_entries = max(self.peak_entries, self._tree.count)
            self.peak_item_bytes = max(self.peak_item_bytes, len(member))
        return is_new

    def put_unsorted(self, scores: dict[bytes, float]) -> None:
        """Set scores in a new object, of which only `score` is usable until `sort` has run."""
        for member, score in scores.items():
            if self._names.put(member, sortable(score)) is None:
                self.payload_bytes += len(member)
                self.peak_item_bytes = max(self.peak_item_bytes, len(member))

    def sort(self) -> None:
        """Complete the calls of `put_unsorted`."""
        count = self.peak_entries = self._names.table.count
        step = min(PIECE_BYTES * count // (self.payload_bytes + 1) + 1, PIECE_ITEMS)
        step = self._names.table.limit_part(step)
        for start in range(0, count, step):
            members, scores = self._names.rows(start, start + step)
            self._scored.load_order(members, scores)
        finish(self._scored.sorting(step))

    def remove(self, member: bytes) -> bool:
        was_there = self._scored.remove(member)
        self._recount()
        return was_there

    def _recount(self) -> None:
        self.payload_bytes = self._tree.size - SCORE_BYTES * self._tree.count

    def pop(self, lowest: bool) -> Entry:
        item = self._tree.pop(lowest)
        member = item[SCORE_BYTES:]
        self._names.discard(member)
        self._recount()
        return score_in(item), member

    def pop_some(self, count: int, lowest: bool) -> list[Entry]:
        count = min(count, self._tree.count)
        start = 0 if lowest else self._tree.count - count
        items = self._tree.between(start, start + count, 1 if lowest else -1)
        popped: list[Entry] = []
        for item in items if lowest else items[::-1]:
            popped.append((score_in(item), item[SCORE_BYTES:]))
            self._names.discard(popped[-1][1])
        self._tree.remove(start, start + count)
        self._recount()
        return popped

    def remove_slice(self, start: int, stop: int, names_them: bool) -> list[bytes] | None:
        members: list[bytes] | None = [] if names_them else None
        self._scored.remove_ranks(start, stop, members)
        self._recount()
        return members

    def without(self, start: int, stop: int) -> ZSet:
        is_left, step = bytearray(len(self)), self._scored.part_names()
        for low, high in ((0, start), (stop, len(self))):
            for rank in range(low, high, step):
                for member in self.order.members(rank, min(rank + step, high)):
                    is_left[self._names.known_position(member)] = 1
        names = self._names.selected(compress(range(len(self)), is_left))
        left = self.with_subtables([names, self._tree.pages.copy(names.registry)])
        left._tree.remove(start, stop)
        left._recount()
        return left

    def size_below(self, rank: int) -> int:
        """Return the size of the members and scores below a rank."""
        return self._tree.size_below(rank)

    def probe_member(self, member: bytes, probe: Probe) -> None:
        """Probe a member's record and, unless that is cold, its leaf."""
        cold = len(probe.cold)
        self._names.probe_field(member, probe)
        if len(probe.cold) == cold and not self._tree.pages.is_complete():
            try:
                cached = self._names.find(member)
            except RecordDamaged:  # the command reports it
                return
            if cached is not None and isinstance(cached.value, bytes):
                self._tree.probe_key(cached.value + member, probe)

    def probe_score(self, score: float, member: bytes, probe: Probe) -> None:
        """Probe the leaf in which a member with this score belongs."""
        self._tree.probe_key(sortable(score) + member, probe)

    def probe_rank(self, rank: int, probe: Probe) -> None:
        """Probe the leaf with a rank."""
        self._tree.probe_rank(rank, probe)

    def memory_bytes(self) -> int:
        return ZSET_BYTES + self.payload_bytes + members_bytes(len(self)) + ENTRY_BYTES * len(self)

    def subtables(self) -> list[Any]:
        return [self._names, self._tree.pages]

    def head(self) -> bytes:
        return _MARKS.pack(self.peak_entries, self.peak_item_bytes) + self._tree.head()

    def with_subtables(self, subtables: list[Any]) -> PagedZSet:
        return open_zset(DumpReader(self.head()), subtables)


def open_zset(head: DumpReader, subtables: list[Subtable]) -> PagedZSet:
    """Return the sorted set that has this `head`."""
    zset = PagedZSet(subtables[0], subtables[1])
    zset.peak_entries, zset.peak_item_bytes = head.unpack(_MARKS)
    zset._tree.load(head)
    zset._recount()
    return zset


def loading_zset(dump: DumpReader, registry: Subtables) -> Steps[Container]:
    """Return the sorted set that `ZSet.dump` described."""
    zset = PagedZSet(registry.new(), registry.new())
    count = zset.peak_entries = int.from_bytes(dump.read(4), "little")
    scores, start = dump.numbers("d", count), 0
    for members in dump.parts(count):
        own: list[float] = scores[start : start + len(members)].tolist()
        zset._scored.load(members, [sortable(score) for score in own])
        zset._count_added(members)
        start += len(members)
        yield dump.step(at_least=0)
    del scores[:]
    yield from zset._scored.sorting()
    return zset
