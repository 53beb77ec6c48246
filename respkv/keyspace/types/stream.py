"""The stream type: entries under ascending ids, in packed nodes, and the groups that read them.

An id is one number, ms << 64 | sequence. An id is looked up by bisection, first among the nodes and
then within one, so access stays fast as the stream grows.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from itertools import chain
from struct import Struct
from typing import ClassVar, Final

from respkv.keyspace.strings.dump_reader import DumpReader
from respkv.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.keyspace.types.encoding_limits import Limits
from respkv.keyspace.types.frozen import FrozenParts, joined
from respkv.keyspace.types.stream_groups import UNKNOWN, Group, GroupDump, hashed_id, loading_group
from respkv.keyspace.types.stream_node import NODE_ENTRIES_MAX, Node, load_node
from respkv.keyspace.types.stream_producers import Producers, loading_producers
from respkv.keyspace.types.values import Container
from respkv.steps import Steps, finish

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
        self.nodes: list[Node] = []
        self.firsts: list[int] = []  # first id of each node
        self.length: int = 0
        self.first_id: int = 0
        self.last_id: int = 0
        self.max_deleted_id: int = 0
        self.entries_added: int = 0
        self.horizon: int = 0
        self.groups: dict[bytes, Group] = {}
        self.producers: Producers | None = None  # None until idempotency is used
        self._nodes_bytes: int = 0  # of all nodes but the last
        self._frozen: FrozenParts[Node] | None = None

    def __len__(self) -> int:
        return self.length

    def append(self, entry_id: int, items: list[bytes]) -> None:
        """Add an entry with an id above `last_id`."""
        node: Node | None = self.nodes[-1] if self.nodes else None
        if node is None or not node.fits(items):
            node = self.start_node(entry_id, items[::2])
        self._will_change(node)
        node.append(entry_id, items)
        self.length += 1
        self.last_id = entry_id
        if self.entries_added != COUNTER_MAX:
            self.entries_added += 1
        if self.length == 1:
            self.first_id = entry_id

    def extend(self, ms: list[int], sequence: list[int], entries: list[list[bytes]]) -> None:
        """Add entries as `append` does, but faster; their ids ascend from above `last_id`."""
        at = 0
        while at < len(entries):
            self.append(ms[at] << 64 | sequence[at], entries[at])  # starts a node, if necessary
            node, start = self.nodes[-1], at + 1
            at = node.extend(ms, sequence, entries, start)
            self.count_appended(at - start)

    def start_node(self, first: int, fields: list[bytes]) -> Node:
        """Append and return an empty node; the caller must add the entry `first` to it."""
        if self.nodes:
            self.nodes[-1].seal()
            self._nodes_bytes += self.nodes[-1].memory_bytes()
        node = Node(first, fields)
        self.nodes.append(node)
        self.firsts.append(first)
        return node

    def count_appended(self, count: int) -> None:
        """Account for entries that were added to the last node directly."""
        self.last_id = self.nodes[-1].last
        self.entries_added = min(self.entries_added + count, COUNTER_MAX)
        if not self.length:
            self.find_first()
        self.length += count

    def entry(self, entry_id: int) -> list[bytes] | None:
        """Return an entry's alternating fields and values, None if the entry does not exist."""
        found = self._find(entry_id)
        return None if found is None else found[0].items_at(found[1])

    def has_entry(self, entry_id: int) -> bool:
        """Return whether an entry exists."""
        return self._find(entry_id) is not None

    def set_last_id(self, last_id: int) -> None:
        """Overwrite the largest id ever given (XSETID)."""
        if last_id < self.last_id:  # deleted entries can be added again; see `idle_entries`
            for group in self.groups.values():
                group.drop_index()
        self.last_id = last_id

    def pop_group(self, name: bytes) -> "Stream":
        """Remove a group, and return it wrapped in an otherwise empty stream for lazy freeing."""
        taken = Stream()
        taken.groups[name] = self.groups.pop(name)
        return taken

    def range(self, start: int, end: int, count: int) -> list[Entry]:
        """Return at most `count` entries with ids from `start` to `end`, in ascending order."""
        found: list[Entry] = []
        at = max(bisect_right(self.firsts, start) - 1, 0)
        while at < len(self.nodes):
            node = self.nodes[at]
            ms, sequence, deleted = node.ms, node.sequence, node.deleted
            for position in range(node.position(start), len(ms)):
                if len(found) >= count:
                    return found
                entry_id = (ms[position] << 64) | sequence[position]
                if entry_id > end:
                    return found
                if not deleted or node.is_live(position):
                    found.append((entry_id, node.items_at(position)))
            at += 1
        return found

    def reverse_range(self, start: int, end: int, count: int) -> list[Entry]:
        """Return at most `count` entries with ids from `start` to `end`, in descending order."""
        found: list[Entry] = []
        at = bisect_right(self.firsts, end) - 1
        while at >= 0:
            node = self.nodes[at]
            above = node.position(end + 1) if node.last > end else len(node.ends)
            for position in range(above - 1, -1, -1):
                entry_id = node.id_at(position)
                if entry_id < start or len(found) >= count:
                    return found
                if node.is_live(position):
                    found.append((entry_id, node.items_at(position)))
            at -= 1
        return found

    def last_entry_id(self) -> int:
        """Return the id of the last entry that is there, 0 without one."""
        for node in reversed(self.nodes):
            if node.live:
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
        node, position = found
        self.trim_entry(node, position)
        if not node.live:
            self.drop_node(bisect_right(self.firsts, entry_id) - 1)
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
        removed, nodes = 0, 0
        for node in self.nodes:
            if maxlen >= 0 and self.length <= maxlen:
                break
            if limit and removed + node.live > limit:
                break
            if not (self.length - node.live >= maxlen if maxlen >= 0 else node.last < minid):
                if not approximate:
                    removed += self._trim_node(node, maxlen, minid)
                break
            self.length -= node.live
            removed += node.live
            nodes += 1
        if nodes:
            last = len(self.nodes) - 1
            self._nodes_bytes -= sum([n.memory_bytes() for n in self.nodes[: min(nodes, last)]])
            del self.nodes[:nodes]
            del self.firsts[:nodes]
            if not self.nodes:
                self._nodes_bytes = 0
        if removed:
            self.find_first()
        return removed

    def _trim_node(self, node: Node, maxlen: int, minid: int) -> int:
        removed = 0
        for position in range(node.first_live(), len(node.ends)):
            if self.length <= maxlen if maxlen >= 0 else node.id_at(position) >= minid:
                break
            if node.is_live(position):
                self.trim_entry(node, position)
                removed += 1
        return removed

    def trim_entry(self, node: Node, position: int) -> None:
        """Remove one live entry as trimming does; the caller finishes with `find_first`."""
        self._will_change(node)
        node.delete(position)
        self.length -= 1

    def drop_node(self, at: int) -> None:
        """Remove the node at this position, which has no live entries."""
        del self.firsts[at]
        node = self.nodes.pop(at)
        if at < len(self.nodes):
            self._nodes_bytes -= node.memory_bytes()
        elif self.nodes:
            self._nodes_bytes -= self.nodes[-1].memory_bytes()

    def _will_change(self, node: Node) -> None:
        if self._frozen is not None:
            self._frozen.will_change(node)

    def _find(self, entry_id: int) -> tuple[Node, int] | None:
        at = bisect_right(self.firsts, entry_id) - 1
        if at < 0:
            return None
        node = self.nodes[at]
        position = node.position(entry_id)
        if position == len(node.ends) or node.id_at(position) != entry_id:
            return None
        return (node, position) if node.is_live(position) else None

    def find_first(self) -> None:
        """Recompute `first_id`."""
        self.first_id = 0
        for node in self.nodes:
            if node.live:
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

    def advance(self, group: Group, entry_ids: list[int], strict: bool) -> None:
        """Advance the group over ascending entries that it is about to read."""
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

    def encoding(self, limits: Limits) -> bytes:
        return b"stream"

    def memory_bytes(self) -> int:
        nodes_bytes = STREAM_BYTES + self._nodes_bytes
        nodes_bytes += self.nodes[-1].memory_bytes() if self.nodes else 0
        if self.producers is not None:
            nodes_bytes += self.producers.memory_bytes
        return nodes_bytes + sum([group.memory_bytes() for group in self.groups.values()])

    def copy(self) -> "Stream":
        other = Stream()
        other.nodes = [node.copy() for node in self.nodes]
        other.firsts = self.firsts.copy()
        other.length, other.entries_added = self.length, self.entries_added
        other.first_id, other.last_id = self.first_id, self.last_id
        other.max_deleted_id = self.max_deleted_id
        other.groups = {name: each.copy() for name, each in self.groups.items()}
        if self.producers is not None:
            other.producers = finish(loading_producers(DumpReader(self.producers.dump())))
        other._nodes_bytes = self._nodes_bytes
        return other

    def _has_extension(self) -> bool:
        groups = self.groups.values()
        return self.producers is not None or any([group.has_extension() for group in groups])

    def dump_code(self) -> int:
        return EXTENDED_CODE if self._has_extension() else self.type_code

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        return b"".join(self.pieces())

    def pieces(self) -> Iterator[bytes]:
        groups = [GroupDump(group) for group in self.groups.values()]
        producers = [] if self.producers is None else [self.producers.dump()]
        return self._pieces(map(Node.dump, self.nodes), groups, producers)

    def freeze(self, thaw: ExitStack) -> Iterator[bytes]:
        self._frozen = FrozenParts(self.nodes, Node.copy)
        thaw.callback(self._thaw)
        groups = [group.freeze(thaw) for group in self.groups.values()]
        producers: Iterable[bytes] = [] if self.producers is None else self.producers.freeze(thaw)
        return self._pieces(joined(map(Node.dump, self._frozen.read())), groups, producers)

    def _thaw(self) -> None:
        self._frozen = None

    def is_frozen(self) -> bool:
        return any(group.is_frozen() for group in self.groups.values())

    def _pieces(
        self, nodes: Iterable[bytes], groups: list[GroupDump], producers: Iterable[bytes]
    ) -> Iterator[bytes]:
        header = _HEADER.pack(
            self.first_id.to_bytes(16, "big"),
            self.last_id.to_bytes(16, "big"),
            self.max_deleted_id.to_bytes(16, "big"),
            self.entries_added,
            len(self.nodes),
            len(self.groups),
        )
        sections: list[Iterable[bytes]] = [[header], nodes]
        sections += [group.pieces() for group in groups]
        if self._has_extension():
            sections += [group.extension() for group in groups]
            sections.append(producers)
        sections += [group.freeing() for group in groups]
        return chain.from_iterable(sections)

    def free_some(self, items: int) -> int:
        if self.nodes:
            nodes = max(items // NODE_ENTRIES_MAX, 1)
            del self.nodes[-nodes:]
            return items
        for name, group in self.groups.items():
            freed = group.free_some(items)
            if freed == 0:
                del self.groups[name]
                return 1
            return freed
        return 0 if self.producers is None else self.producers.free_some(items)


def loading(dump: DumpReader) -> Steps[Stream]:
    """Return the stream that `Stream.dump` described."""
    stream = Stream()
    first, last, deleted, stream.entries_added, nodes, groups = dump.unpack(_HEADER)
    stream.first_id = int.from_bytes(first, "big")
    stream.last_id = int.from_bytes(last, "big")
    stream.max_deleted_id = int.from_bytes(deleted, "big")
    for _ in range(nodes):
        if stream.nodes:
            stream._nodes_bytes += stream.nodes[-1].memory_bytes()
        node = load_node(dump)
        stream.nodes.append(node)
        stream.firsts.append(node.first)
        stream.length += node.live
        if size := dump.step():
            yield size
    for _ in range(groups):
        group = yield from loading_group(dump)
        stream.groups[group.name] = group
        if size := dump.step():
            yield size
    if not dump.is_at_end():
        for group in stream.groups.values():
            yield from group.loading_extension(dump)
    if not dump.is_at_end():
        stream.producers = yield from loading_producers(dump)
    return stream
