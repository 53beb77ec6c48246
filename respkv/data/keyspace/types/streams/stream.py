"""The stream type: entries under ascending ids, in packed nodes, and the groups that read them.

An id is one number, ms << 64 | sequence. An id is looked up by bisection, first among the nodes and
then within one, so access stays fast as the stream grows.
"""

from collections.abc import Iterable, Iterator
from itertools import chain
from struct import Struct
from typing import Any, ClassVar, Final

from respkv.base.steps import Steps, finish
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.data.keyspace.types.encoding_limits import Limits
from respkv.data.keyspace.types.streams.groups import (
    UNKNOWN,
    Group,
    GroupDump,
    NewGroup,
    hashed_id,
    loading_group,
    new_group,
)
from respkv.data.keyspace.types.streams.node import (
    NODE_ENTRIES_MAX,
    MemoryNodes,
    Node,
    Nodes,
    load_node,
)
from respkv.data.keyspace.types.streams.producers import Producers, loading_producers
from respkv.data.keyspace.types.values import ATTACHED_BYTES, Container

EXTENDED_CODE: Final = 7  # the type code of a dump with state that semantics before 5 lack
STREAM_BYTES: Final = 450  # an empty one
MAX_ID: Final = (1 << 128) - 1
COUNTER_MAX: Final = (1 << 63) - 1

Entry = tuple[int, list[bytes]]  # the id; alternating fields and values

_HEADER: Final = Struct("<16s16s16sqII")


class Stream(Container):
    """Entries and groups. Each node holds entries, but trimming may have deleted all of them.

    `first_id` is the id of the first entry that was not deleted, 0 without one. `last_id` is the
    largest id ever given. `max_deleted_id` is the largest one that XDEL removed (or XSETID named).

    Entries up to `horizon` may be lost: a read that needs them fails, and a group that is given the
    id 0 starts there. It is 0 for a key's stream, and is neither dumped nor copied.
    """

    type_code: ClassVar[int] = 5
    type_name: ClassVar[str] = "stream"

    def __init__(self) -> None:
        super().__init__()
        self.nodes: Nodes = MemoryNodes()
        self.length: int = 0
        self.first_id: int = 0
        self.last_id: int = 0
        self.max_deleted_id: int = 0
        self.entries_added: int = 0
        self.horizon: int = 0
        self.groups: dict[bytes, Group] = {}
        self.producers: Producers | None = None  # None until idempotency is used
        self._unchecked: int = 0  # writes and deliveries since `may_need_other_form` was true
        self._counted_bytes = self._delays = 0  # see `may_count_later`

    def __len__(self) -> int:
        return self.length

    def append(self, entry_id: int, items: list[bytes]) -> None:
        """Add an entry with an id above `last_id`."""
        node = self.nodes.last
        if node is None or not node.fits(items):
            node = self.start_node(entry_id, items[::2])
        node.append(entry_id, items)
        self.length += 1
        self.last_id = entry_id
        if self.entries_added != COUNTER_MAX:
            self.entries_added += 1
        if self.length == 1:
            self.first_id = entry_id

    def start_node(self, first: int, fields: list[bytes]) -> Node:
        """Append and return an empty node; the caller must add the entry `first` to it."""
        if self.nodes.last is not None:
            self.nodes.last.seal()
        node = Node(first, fields)
        self.nodes.append(node)
        return node

    def last_node(self) -> Node:
        """Return the node to which entries are appended; there must be one."""
        assert self.nodes.last is not None
        return self.nodes.last

    def count_appended(self, count: int) -> None:
        """Account for entries that were added to the last node directly."""
        self.last_id = self.last_node().last
        self.entries_added = min(self.entries_added + count, COUNTER_MAX)
        if not self.length:
            self.find_first()
        self.length += count

    def entry(self, entry_id: int) -> list[bytes] | None:
        """Return an entry's alternating fields and values, None if the entry does not exist."""
        found = self._find(entry_id)
        return None if found is None else found[1].items_at(found[2])

    def has_entry(self, entry_id: int) -> bool:
        """Return whether an entry exists."""
        return self._find(entry_id) is not None

    def set_last_id(self, last_id: int) -> None:
        """Overwrite the largest id ever given (XSETID)."""
        if last_id < self.last_id:  # deleted entries can be added again; see `idle_entries`
            self.nodes.before_removal = None
            for group in self.groups.values():
                group.drop_index()
        self.last_id = last_id

    def pop_group(self, name: bytes) -> Stream:
        """Remove a group, and return it wrapped in an otherwise empty stream for lazy freeing."""
        taken = Stream()
        taken.groups[name] = self.groups.pop(name)
        return taken

    def range(self, start: int, end: int, count: int) -> list[Entry]:
        """Return at most `count` entries with ids from `start` to `end`, in ascending order."""
        return self.range_part(start, end, count, -1, 1 << 60)[0]

    def range_part(
        self, start: int, end: int, count: int, at: int, bytes_max: int
    ) -> tuple[list[Entry], int]:
        """Return about `bytes_max` of a `range`, and the next part's `at`; the first has -1."""
        found: list[Entry] = []
        at = max(self.nodes.index_of(start), 0) if at < 0 else at
        while at < self.nodes.count and len(found) < count and (bytes_max > 0 or not found):
            node = self.nodes.at(at, 1)
            ms, sequence, deleted = node.ms, node.sequence, node.deleted
            position, last = node.position(start), len(ms) - 1
            while position <= last:
                entry_id = (ms[position] << 64) | sequence[position]
                if len(found) >= count or entry_id > end:
                    return found, self.nodes.count
                if not deleted or node.is_live(position):
                    found.append((entry_id, node.items_at(position)))
                elif position < last:
                    position = node.skip_up(position)
                    continue
                position += 1
            at, bytes_max = at + 1, bytes_max - node.memory_bytes()
        return found, at

    def reverse_range(self, start: int, end: int, count: int) -> list[Entry]:
        """Return at most `count` entries with ids from `start` to `end`, in descending order."""
        found: list[Entry] = []
        at = self.nodes.index_of(end)
        while at >= 0 and len(found) < count:
            node = self.nodes.at(at, -1)
            above = node.position(end + 1) if node.last > end else len(node.ends)
            position = above - 1
            while position >= 0:
                entry_id = node.id_at(position)
                if entry_id < start or len(found) >= count:
                    return found
                if node.is_live(position):
                    found.append((entry_id, node.items_at(position)))
                elif position:
                    position = node.skip_down(position)
                    continue
                position -= 1
            at -= 1
        return found

    def count_between(self, start: int, end: int, count_max: int) -> int:
        """Return how many entries have ids from `start` to `end`, or `count_max` if that is less."""
        first, last, count = max(self.nodes.index_of(start), 0), self.nodes.index_of(end), 0
        for at in range(first, last + 1):
            if first < at < last:
                count += self.nodes.live_at(at)
            else:
                count += self.nodes.at(at).count_between(start, end)
            if count >= count_max:
                return count_max
        return count

    def has_entry_after(self, entry_id: int) -> bool:
        """Return whether an entry has a higher ID. A reader that is up to date reads no node."""
        return self.last_id > entry_id and self.last_entry_id() > entry_id

    def last_entry_id(self) -> int:
        """Return the id of the last entry that is there, 0 without one."""
        for at in range(self.nodes.count - 1, -1, -1):
            if self.nodes.live_at(at):
                node = self.nodes.at(at)
                position = len(node.ends) - 1
                while not node.is_live(position):
                    position -= 1
                return node.id_at(position)
        return 0

    def delete(self, entry_id: int) -> bool:
        """Remove an entry (XDEL); return whether it was there."""
        found = self._find(entry_id)
        if found is None:
            return False
        at, _, position = found
        self.trim_entry(at, position)
        if not self.nodes.live_at(at):
            self.nodes.remove(at, at + 1)
        if entry_id > self.max_deleted_id:
            self.max_deleted_id = entry_id
        if entry_id == self.first_id or not self.length:
            self.find_first()
        return True

    def trim(self, maxlen: int, minid: int, approximate: bool, limit: int) -> int:
        """Remove the oldest entries and return how many.

        These are the entries beyond `maxlen`, or, if that is negative, those with ids below
        `minid`. Whole nodes go first; if `approximate`, only whole nodes go. At most `limit`
        entries go, unless that is 0.
        """
        removed, at, nodes = 0, 0, self.nodes
        while at < nodes.count and not 0 <= self.length <= maxlen:
            live = nodes.live_at(at)
            if limit and removed + live > limit:
                break
            if not (self.length - live >= maxlen if maxlen >= 0 else nodes.last_id_at(at) < minid):
                if not approximate:
                    removed += self._trim_node(at, maxlen, minid)
                break
            self.length -= live
            removed += live
            at += 1
        if at:
            nodes.remove(0, at)
        if removed:
            self.find_first()
        return removed

    def _trim_node(self, at: int, maxlen: int, minid: int) -> int:
        removed, node = 0, self.nodes.at(at, 1)
        for position in range(node.first_live(), len(node.ends)):
            if self.length <= maxlen if maxlen >= 0 else node.id_at(position) >= minid:
                break
            if node.is_live(position):
                self.trim_entry(at, position)
                removed += 1
        return removed

    def trim_entry(self, at: int, position: int) -> None:
        """Remove one live entry of a node as trimming does; the caller finishes with `find_first`."""
        self.nodes.delete_entry(at, position)
        self.length -= 1

    def _find(self, entry_id: int) -> tuple[int, Node, int] | None:
        at = self.nodes.index_of(entry_id)
        if at < 0:
            return None
        node = self.nodes.at(at)
        position = node.position(entry_id)
        if position == len(node.ends) or node.id_at(position) != entry_id:
            return None
        return (at, node, position) if node.is_live(position) else None

    def find_first(self) -> None:
        """Recompute `first_id`."""
        self.first_id = 0
        for at in range(self.nodes.count):
            if self.nodes.live_at(at):
                node = self.nodes.at(at, 1)
                self.first_id = node.id_at(node.first_live())
                return

    # --- consumer group progress -------------------------------------------------------------
    # `strict` selects Valkey's rules. Those of Redis 7.0 overlook some deleted entries, after which
    # a group's lag never returns to 0; entries of semantics before 5 replay with them.

    def has_deleted_from(self, entry_id: int, strict: bool) -> bool:
        """Return whether XDEL may have left a gap at or after this id."""
        lowest = max(entry_id, 1 if strict else self.first_id)
        return self.length > 0 and self.max_deleted_id >= lowest

    def entries_up_to(self, entry_id: int, strict: bool) -> int:
        """Return how many entries were ever added up to this id, UNKNOWN if not computable."""
        if not self.entries_added:
            return 0
        if (not self.length and entry_id <= self.last_id) or entry_id == self.last_id:
            return self.entries_added
        if entry_id > self.last_id or (strict and 0 < entry_id < self.max_deleted_id):
            return UNKNOWN
        if self.max_deleted_id == 0 or self.max_deleted_id < self.first_id:
            if entry_id < self.first_id:
                return self.entries_added - self.length
            if entry_id == self.first_id:
                return self.entries_added - self.length + 1
        return UNKNOWN

    def lag(self, group: Group, strict: bool) -> int | None:
        """Return how many entries the group has not read yet, None if not computable."""
        if not self.entries_added:
            return 0
        entries_read = group.entries_read
        if entries_read == UNKNOWN or self.has_deleted_from(group.last_id, strict):
            entries_read = self.entries_up_to(group.last_id, strict)
        return None if entries_read == UNKNOWN else self.entries_added - entries_read

    def is_all_unread(self, group: Group) -> bool:
        """Return whether the group's lag is the length, whatever was trimmed ahead of it."""
        return not self.length or max(group.last_id, self.max_deleted_id) < self.first_id

    def advance(self, group: Group, entry_ids: list[int], strict: bool) -> None:
        """Advance the group over ascending entries that it is about to read."""
        self._unchecked += len(entry_ids)
        for position, entry_id in enumerate(entry_ids):
            start = group.last_id if strict else entry_id
            has_gap = start < self.first_id or self.has_deleted_from(start, strict)
            if group.entries_read != UNKNOWN and not has_gap:
                read = group.entries_read + len(entry_ids) - position
                group.entries_read = min(read, COUNTER_MAX)
                break  # nothing was deleted after it either
            if self.entries_added:
                group.entries_read = self.entries_up_to(entry_id, strict)
            group.last_id = entry_id
        if entry_ids:
            group.last_id = entry_ids[-1]

    def idle_entries(self, group: Group, latest_ms: int, count: int) -> list[int]:
        """Return at most `count` pending entries last delivered by `latest_ms`, oldest first.

        Deleted entries stay pending, but are skipped. They also leave the group's index, or every
        call would walk over them again.
        """
        found: list[int] = []
        for entry_id in group.oldest_first():
            if self.has_entry(entry_id):
                if len(found) == count or group.deliveries[hashed_id(entry_id)].time_ms > latest_ms:
                    break
                found.append(entry_id)
            elif entry_id <= self.last_id:
                group.unindex(entry_id)
        return found

    # --- as a container ----------------------------------------------------------------------

    def references(self) -> int:
        count = self.length + (0 if self.producers is None else self.producers.count)
        return count + sum([2 * len(group.deliveries) for group in self.groups.values()])

    def may_need_other_form(self, elements_max: int) -> bool:
        """Counting the pending entries takes a loop over the groups, so that is left to the caller."""
        self._unchecked += 1
        if self._unchecked <= (elements_max >> 6) + len(self.groups):
            return self.nodes.sealed_bytes > ATTACHED_BYTES and not self.is_paged()
        self._unchecked = 0
        return True

    def may_count_later(self) -> bool:
        """Amortize `memory_bytes`: each call pays for 32 groups, and 64 new bytes pay for one."""
        size, self._delays = self.nodes.memory_bytes(), self._delays + 1
        if 32 * self._delays + abs(size - self._counted_bytes) // 64 >= len(self.groups):
            self._counted_bytes, self._delays = size, 0
        return self._delays > 0

    def subtables(self) -> list[Any]:
        pending = [each for group in self.groups.values() for each in group.subtables()]
        return self.nodes.subtables() + pending

    def encoding(self, limits: Limits) -> bytes:
        return b"stream"

    def memory_bytes(self) -> int:
        size = STREAM_BYTES + self.nodes.memory_bytes()
        if self.producers is not None:
            size += self.producers.memory_bytes
        return size + sum([group.memory_bytes() for group in self.groups.values()])

    def copy(self) -> Container:
        if self.is_paged():
            return super().copy()
        return finish(loading(DumpReader(b"", (), self.pieces())))

    def _has_extension(self) -> bool:
        groups = self.groups.values()
        return self.producers is not None or any([group.has_extension() for group in groups])

    def dump_code(self) -> int:
        return EXTENDED_CODE if self._has_extension() else self.type_code

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        return b"".join(self.pieces())

    def pieces(self) -> Iterator[bytes]:
        groups = [GroupDump(group) for group in self.groups.values()]
        return self.pieces_of(self.nodes.count, self.nodes.all(), groups)

    def pieces_of(
        self, node_count: int, nodes: Iterable[Node], groups: list[GroupDump]
    ) -> Iterator[bytes]:
        """Like `pieces`, with these in place of the nodes and the groups."""
        header = _HEADER.pack(
            self.first_id.to_bytes(16, "big"),
            self.last_id.to_bytes(16, "big"),
            self.max_deleted_id.to_bytes(16, "big"),
            self.entries_added,
            node_count,
            len(groups),
        )
        sections: list[Iterable[bytes]] = [[header], map(Node.dump, nodes)]
        sections += [group.pieces() for group in groups]
        if self._has_extension():
            sections += [group.extension() for group in groups]
            sections.append([] if self.producers is None else [self.producers.dump()])
        return chain.from_iterable(sections)

    def free_some(self, items: int) -> int:
        count = self.nodes.count
        if count:
            self.nodes.remove(max(count - items // NODE_ENTRIES_MAX - 1, 0), count)
            return items
        if self.groups:
            name, group = self.groups.popitem()  # an iterator would pass all deleted slots
            if freed := group.free_some(items):
                self.groups[name] = group
            return freed or 1
        return 0 if self.producers is None else self.producers.free_some(items)


def loading(
    dump: DumpReader, empty: Stream | None = None, new: NewGroup = new_group
) -> Steps[Stream]:
    """Return the stream that `Stream.dump` described; `empty` has the form that it should get."""
    stream = Stream() if empty is None else empty
    first, last, deleted, stream.entries_added, nodes, groups = dump.unpack(_HEADER)
    stream.first_id = int.from_bytes(first, "big")
    stream.last_id = int.from_bytes(last, "big")
    stream.max_deleted_id = int.from_bytes(deleted, "big")
    for _ in range(nodes):
        node = load_node(dump)
        stream.nodes.append(node)
        stream.length += node.live
        if size := dump.step():
            yield size
    for _ in range(groups):
        group = yield from loading_group(dump, new)
        stream.groups[group.name] = group
        if size := dump.step():
            yield size
    if not dump.is_at_end():
        for group in stream.groups.values():
            yield from group.loading_extension(dump)
    if not dump.is_at_end():
        stream.producers = yield from loading_producers(dump)
    return stream
