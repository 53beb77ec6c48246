"""Stream consumer groups: consumers and their pending entries lists (PEL)."""

from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from struct import Struct, pack
from typing import Final

from respkv.keyspace.strings.dump_reader import DumpReader
from respkv.keyspace.strings.packed import pack_items
from respkv.keyspace.types.sorted_ids import SortedIds
from respkv.steps import Steps, finish

UNKNOWN: Final = -1  # the number of entries read cannot be determined
NEVER: Final = -1  # the active time of a consumer that has not been given an entry
DELIVERIES_MAX: Final = (1 << 63) - 1
PENDING_BYTES: Final = 225  # measured: an object, a key, two numbers, slots in a dict and two lists
AGE_KEY_BYTES: Final = 72
CONSUMER_BYTES: Final = 600
REBUILT_AT: Final = 1_000  # entries; removing this many one by one costs more than a pass over all
PIECE_ENTRIES: Final = 1_024  # looking them up takes under a millisecond
LOADED_AT_ONCE: Final = 4_096  # pending entries

_ID_MASK: Final = (1 << 128) - 1
_HEADER: Final = Struct("<16sqIII")


def hashed_id(entry_id: int) -> bytes:
    """Return an id as a dict key.

    Clients choose ids, and Python's hash of a number is predictable: without this a client could
    choose very many ids with the same hash.
    """
    return entry_id.to_bytes(16, "big")


class Consumer:
    """A member of a group; `pending` has the ids of entries delivered to it.

    `seen_ms` is its last attempt to read or claim, and `active_ms` the last that succeeded.
    """

    def __init__(self, name: bytes, seen_ms: int, active_ms: int) -> None:
        self.name = name
        self.seen_ms = seen_ms
        self.active_ms = active_ms
        self.pending: SortedIds = SortedIds()


class Delivery:
    """A pending entry: its consumer, when it was delivered last, and how many times.

    `serial`, and then the id, orders the deliveries of one millisecond. A change begins with
    `Group.reassign`, which keeps the old state for a running checkpoint.
    """

    def __init__(self, consumer: Consumer, time_ms: int, count: int, serial: int = 0) -> None:
        self.consumer = consumer
        self.time_ms = time_ms
        self.count = count
        self.serial = serial

    def count_one(self) -> None:
        """Count another delivery."""
        if self.count < DELIVERIES_MAX:
            self.count += 1


class Group:
    """A group: the last id delivered, and how many of all entries ever added it has read."""

    def __init__(self, name: bytes, last_id: int, entries_read: int) -> None:
        self.name = name
        self.last_id = last_id
        self.entries_read = entries_read
        self.consumers: dict[bytes, Consumer] = {}
        self.deliveries: dict[bytes, Delivery] = {}  # by `hashed_id`
        self.pending: SortedIds = SortedIds()
        self.released = Consumer(b"", 0, NEVER)  # holds the entries without a consumer (XNACK)
        self.serial = 0  # for new deliveries
        # An index of `_age_key`s for XREADGROUP CLAIM. It is built on first use, and node-local.
        self._by_age: SortedIds | None = None
        self._frozen: FrozenGroup | None = None

    def consumer(self, name: bytes, now_ms: int) -> Consumer:
        """Return the consumer of that name, created if necessary, and note that it was seen now."""
        consumer = self.consumers.get(name)
        if consumer is None:
            consumer = self.consumers[name] = Consumer(name, now_ms, NEVER)
        consumer.seen_ms = now_ms
        return consumer

    def in_order(self) -> list[Consumer]:
        """Return the consumers in the order of their names."""
        return [self.consumers[name] for name in sorted(self.consumers)]

    def delivery(self, entry_id: int) -> Delivery | None:
        """Return the delivery of an entry, None when it is not pending."""
        return self.deliveries.get(hashed_id(entry_id))

    def deliver(self, entry_ids: list[int], consumer: Consumer, now_ms: int) -> None:
        """Record the delivery of ascending entries; an already pending one restarts at count 1."""
        if self._frozen is not None:
            self._frozen.will_change(entry_ids)
        added: list[int] = []
        serial = self.serial
        for entry_id in entry_ids:
            key = hashed_id(entry_id)
            delivery = self.deliveries.get(key)
            if delivery is None:
                self.deliveries[key] = Delivery(consumer, now_ms, 1, serial)
                added.append(entry_id)
            else:
                self.reassign(entry_id, delivery, consumer, now_ms, in_sequence=False)
                delivery.count = 1
        self.pending.add_some(added)
        consumer.pending.add_some(added)
        if self._by_age is not None:
            self._by_age.add_some(self._age_keys(added))

    def add(self, entry_id: int, delivery: Delivery) -> None:
        """Add a delivery of an entry that is not pending."""
        if self._frozen is not None:
            self._frozen.will_change([entry_id])
        self.deliveries[hashed_id(entry_id)] = delivery
        self.pending.add(entry_id)
        delivery.consumer.pending.add(entry_id)
        if self._by_age is not None:
            self._by_age.add(self._age_key(entry_id, delivery))

    def reassign(
        self, entry_id: int, delivery: Delivery, consumer: Consumer, time_ms: int, in_sequence: bool
    ) -> None:
        """Give a pending entry to `consumer`, with a new delivery time.

        `in_sequence` orders it between the earlier and the later deliveries of the same time.
        """
        if self._frozen is not None:
            self._frozen.will_change([entry_id])
        if self._by_age is not None:
            self._by_age.discard(self._age_key(entry_id, delivery))
        if delivery.consumer is not consumer:
            delivery.consumer.pending.remove(entry_id)
            consumer.pending.add(entry_id)
            delivery.consumer = consumer
        delivery.time_ms, delivery.serial = time_ms, self.serial
        if in_sequence:
            delivery.serial += 1
            self.serial += 2
        if self._by_age is not None:
            self._by_age.add(self._age_key(entry_id, delivery))

    def release(self, entry_id: int, delivery: Delivery) -> None:
        """Take a pending entry from its consumer; it then counts as idle since time 0."""
        self.reassign(entry_id, delivery, self.released, 0, in_sequence=True)

    def released_in_order(self) -> list[int]:
        """Return the pending ids without a consumer, in the order of their release."""
        return [key & _ID_MASK for key in sorted(self._age_keys(self.released.pending.all()))]

    def acknowledge(self, entry_id: int) -> bool:
        """Remove an entry from the PEL (XACK); return whether it was pending."""
        if self._frozen is not None:
            self._frozen.will_change([entry_id])
        delivery = self.deliveries.pop(hashed_id(entry_id), None)
        if delivery is None:
            return False
        self.pending.remove(entry_id)
        delivery.consumer.pending.remove(entry_id)
        if self._by_age is not None:
            self._by_age.discard(self._age_key(entry_id, delivery))
        return True

    def oldest_first(self) -> Iterator[int]:
        """Yield the pending ids: released ones in the order of release, then by delivery time."""
        if self._by_age is None:
            self._by_age = SortedIds()
            self._by_age.extend(sorted(self._age_keys(self.pending.all())))
        start = 0
        while keys := self._by_age.not_below(start, 16):
            for key in keys:
                yield key & _ID_MASK
            start = keys[-1] + 1

    def unindex(self, entry_id: int) -> None:
        """Let `oldest_first` skip a pending entry, at most until `drop_index`."""
        if self._by_age is not None:
            self._by_age.discard(self._age_key(entry_id, self.deliveries[hashed_id(entry_id)]))

    def drop_index(self) -> None:
        """Make `oldest_first` consider all pending entries again."""
        self._by_age = None

    def _age_keys(self, entry_ids: list[int]) -> list[int]:
        return [self._age_key(each, self.deliveries[hashed_id(each)]) for each in entry_ids]

    def _age_key(self, entry_id: int, delivery: Delivery) -> int:
        time = 0 if delivery.consumer is self.released else delivery.time_ms + (1 << 64)
        return time << 192 | delivery.serial << 128 | entry_id

    def remove_consumer(self, name: bytes) -> int:
        """Remove a consumer with its pending entries; return how many there were."""
        consumer = self.consumers.pop(name, None)
        if consumer is None:
            return 0
        pending = consumer.pending.all()
        if self._frozen is not None:
            self._frozen.will_change(pending)
        for entry_id in () if self._by_age is None else pending:
            self.unindex(entry_id)
        for entry_id in pending:
            del self.deliveries[hashed_id(entry_id)]
        if len(pending) < REBUILT_AT:
            for entry_id in pending:
                self.pending.remove(entry_id)
        else:
            others = [each for each in self.pending.all() if hashed_id(each) in self.deliveries]
            self.pending = SortedIds()
            self.pending.extend(others)
        return len(pending)

    def memory_bytes(self) -> int:
        """Return the group's estimated memory."""
        each = PENDING_BYTES if self._by_age is None else PENDING_BYTES + AGE_KEY_BYTES
        return each * len(self.deliveries) + CONSUMER_BYTES * (len(self.consumers) + 1)

    def free_some(self, items: int) -> int:
        """Drop at most `items` pending entries; 0 when none is left."""
        taken = self.pending.pop_last(items)
        for entry_id in taken:
            del self.deliveries[hashed_id(entry_id)]
        taken = taken or self.released.pending.pop_last(items)
        if not taken and self._by_age is not None:
            taken = self._by_age.pop_last(items)
        if taken:
            return len(taken)
        for name, consumer in self.consumers.items():
            dropped = consumer.pending.pop_last(items)
            if not dropped:
                del self.consumers[name]
                return 1
            return len(dropped)
        return 0

    def copy(self) -> "Group":
        """Return an independent copy."""
        dump = GroupDump(self)
        other = finish(loading_group(DumpReader(b"".join(dump.pieces()))))
        if self.has_extension():
            finish(other.loading_extension(DumpReader(b"".join(dump.extension()))))
        return other

    def has_extension(self) -> bool:
        """Return whether the group has state that semantics before 5 cannot produce."""
        consumers = self.consumers.values()
        return self.serial != 0 or any([each.active_ms != each.seen_ms for each in consumers])

    def loading_extension(self, dump: DumpReader) -> Steps[None]:
        """Complete a group that was just loaded, with what `GroupDump.extension` wrote."""
        numbers = iter(dump.numbers("q", 1 + len(self.consumers) + len(self.deliveries)))
        self.serial = next(numbers)
        for consumer in self.consumers.values():
            consumer.active_ms = next(numbers)
        for count, delivery in enumerate(self.deliveries.values(), 1):  # in the order of their ids
            delivery.serial = next(numbers)
            if not count % LOADED_AT_ONCE:
                yield dump.step()

    def freeze(self, thaw: ExitStack) -> "GroupDump":
        """Return the present dump, which can be read until `thaw` is closed."""
        self._frozen = FrozenGroup(self)
        thaw.callback(self._thaw)
        return self._frozen

    def _thaw(self) -> None:
        self._frozen = None

    def is_frozen(self) -> bool:
        """Return whether a checkpoint reads the pending entries."""
        return self._frozen is not None


Page = tuple[list[bytes], list[Delivery]]  # adjacent pending entries, with their `hashed_id`s


class GroupDump:
    """Serializes a group that does not change meanwhile."""

    def __init__(self, group: Group) -> None:
        consumers = list(group.consumers.values())
        names = pack_items([group.name, *group.consumers])
        counts = len(consumers), len(group.pending), len(names)
        header = _HEADER.pack(group.last_id.to_bytes(16, "big"), group.entries_read, *counts)
        self._head = header + names + _numbers("q", [each.seen_ms for each in consumers])
        self._extension = _numbers("q", [group.serial, *[each.active_ms for each in consumers]])
        self._owners = {owner: number for number, owner in enumerate([*consumers, group.released])}
        self._group = group
        self._all: list[Page] = []

    def pieces(self) -> Iterator[bytes]:
        """Yield the content in the form `loading_group` reads."""
        yield self._head
        for keys, _ in self._pages():
            yield b"".join(keys)
        for _, deliveries in self._pages():
            yield _numbers("I", [self._owners[each.consumer] for each in deliveries])
        for _, deliveries in self._pages():
            yield _numbers("q", [each.time_ms for each in deliveries])
        for _, deliveries in self._pages():
            yield _numbers("q", [each.count for each in deliveries])

    def extension(self) -> Iterator[bytes]:
        """Yield what `pieces` leaves out: active times and serials."""
        yield self._extension
        for _, deliveries in self._pages():
            yield _numbers("q", [each.serial for each in deliveries])

    def freeing(self) -> Iterable[bytes]:
        """Release what was kept for the dump, with an empty piece for each step."""
        return ()

    def _pages(self) -> Iterable[Page]:
        if len(self._group.deliveries) > PIECE_ENTRIES:
            return self._walk()
        if not self._all:
            self._all += self._walk()
        return self._all

    def _walk(self) -> Iterator[Page]:
        start = 0
        while ids := self._group.pending.not_below(start, PIECE_ENTRIES):
            keys = list(map(hashed_id, ids))
            yield keys, [self._group.deliveries[key] for key in keys]
            start = ids[-1] + 1


class FrozenGroup(GroupDump):
    """Serializes a group as it was, from its unchanged entries and copies of the others."""

    def __init__(self, group: Group) -> None:
        super().__init__(group)
        self._last_id = group.pending.last() if group.deliveries else -1
        self._changed = SortedIds()
        self._before: dict[bytes, Delivery | None] = {}  # None: it was not pending

    def will_change(self, entry_ids: list[int]) -> None:
        """Keep the state of entries that are about to be delivered, changed or removed."""
        for entry_id in entry_ids:
            if entry_id <= self._last_id and (key := hashed_id(entry_id)) not in self._before:
                old = self._group.deliveries.get(key)
                self._before[key] = old and Delivery(
                    old.consumer, old.time_ms, old.count, old.serial
                )
                self._changed.add(entry_id)

    def freeing(self) -> Iterable[bytes]:
        self._last_id = -1
        while entry_ids := self._changed.pop_last(PIECE_ENTRIES):
            for _ in entry_ids:
                self._before.popitem()
            yield b""

    def _pages(self) -> Iterable[Page]:
        live, before, start = self._group.deliveries, self._before, 0
        while start <= self._last_id:
            ids = self._group.pending.not_below(start, PIECE_ENTRIES)
            changed = self._changed.not_below(start, PIECE_ENTRIES)
            ids = sorted(ids + changed)[:PIECE_ENTRIES]
            start = ids[-1] + 1
            keys = [each.to_bytes(16, "big") for each in ids if each <= self._last_id]
            if changed and changed[0] < start:
                keys = [key for key in dict.fromkeys(keys) if before.get(key, True)]
                yield keys, [before.get(key) or live[key] for key in keys]
            else:
                yield keys, [live[key] for key in keys]


def _numbers(code: str, numbers: list[int]) -> bytes:
    return pack(f"<{len(numbers)}{code}", *numbers)


def loading_group(dump: DumpReader) -> Steps[Group]:
    """Return the group that `GroupDump.pieces` wrote."""
    last_id, entries_read, consumers, count, _ = dump.unpack(_HEADER)
    names = dump.strings(1 + consumers)
    group = Group(names[0], int.from_bytes(last_id, "big"), entries_read)
    seen = dump.numbers("q", consumers)
    members = [Consumer(name, ms, ms) for name, ms in zip(names[1:], seen, strict=True)]
    group.consumers = {consumer.name: consumer for consumer in members}
    members.append(group.released)
    ids, owners = dump.read(16 * count), dump.numbers("I", count)
    times, counts = dump.numbers("q", count), dump.numbers("q", count)
    for number in range(count):
        entry_id = int.from_bytes(ids[16 * number : 16 * number + 16], "big")
        group.add(entry_id, Delivery(members[owners[number]], times[number], counts[number]))
        if not (number + 1) % LOADED_AT_ONCE:
            yield dump.step()
    return group
