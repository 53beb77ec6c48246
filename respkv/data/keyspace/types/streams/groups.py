"""Stream consumer groups: consumers and their pending entries lists (PEL)."""

from collections.abc import Callable, Iterable, Iterator, MutableMapping
from itertools import chain, islice
from struct import Struct, pack
from typing import Any, Final

from respkv.base.steps import Steps, finish
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.packed import pack_items
from respkv.data.keyspace.types.shrinking import shrink_dict
from respkv.data.keyspace.types.streams.sorted_ids import MemoryIds, SortedIds

UNKNOWN: Final = -1  # the number of entries read cannot be determined
NEVER: Final = -1  # the active time of a consumer that has not been given an entry
DELIVERIES_MAX: Final = (1 << 63) - 1
PENDING_BYTES: Final = 225  # measured: an object, a key, two numbers, slots in a dict and two lists
AGE_KEY_BYTES: Final = 72
CONSUMER_BYTES: Final = 600
PIECE_ENTRIES: Final = 1_024  # looking them up takes under a millisecond
LOADED_AT_ONCE: Final = 1_024  # pending entries
DELIVERY: Final = Struct("<qqq?")  # time, count, serial, and whether the entry is released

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

    def __init__(self, name: bytes, seen_ms: int, pending: SortedIds) -> None:
        self.name = name
        self.seen_ms = seen_ms
        self.active_ms = NEVER
        self.pending = pending


class Delivery:
    """A pending entry: its consumer, when it was delivered last, and how many times.

    `serial`, and then the id, orders the deliveries of one millisecond. It may be a copy of what
    the group stores, so only `Group.reassign` changes it.
    """

    def __init__(self, consumer: Consumer, time_ms: int, count: int, serial: int = 0) -> None:
        self.consumer = consumer
        self.time_ms = time_ms
        self.count = count
        self.serial = serial

    def next_count(self) -> int:
        """Return the count after another delivery."""
        return min(self.count + 1, DELIVERIES_MAX)


class Group:
    """A group: the last id delivered, and how many of all entries ever added it has read."""

    def __init__(self, name: bytes, last_id: int, entries_read: int) -> None:
        self.name = name
        self.last_id = last_id
        self.entries_read = entries_read
        self.consumers: dict[bytes, Consumer] = {}
        self.deliveries: MutableMapping[bytes, Delivery] = {}  # by `hashed_id`
        self.pending: SortedIds = MemoryIds()
        self.released = Consumer(b"", 0, self.new_ids())  # has the entries without one (XNACK)
        self.serial = 0  # for new deliveries
        # An index of `_age_key`s for XREADGROUP CLAIM. It is built on first use, and node-local.
        self._by_age: SortedIds | None = None

    def new_ids(self) -> SortedIds:
        """Return an empty pending entries list for a consumer."""
        return MemoryIds()

    def consumer(self, name: bytes, now_ms: int) -> Consumer:
        """Return the consumer of that name, created if necessary, and note that it was seen now."""
        consumer = self.consumers.get(name)
        if consumer is None:
            consumer = self.consumers[name] = Consumer(name, now_ms, self.new_ids())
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
        added: list[int] = []
        serial = self.serial
        for entry_id in entry_ids:
            key = hashed_id(entry_id)
            delivery = self.deliveries.get(key)
            if delivery is None:
                self.deliveries[key] = Delivery(consumer, now_ms, 1, serial)
                added.append(entry_id)
            else:
                self.reassign(entry_id, delivery, consumer, now_ms, 1, in_sequence=False)
        self.pending.add_some(added)
        consumer.pending.add_some(added)
        if self._by_age is not None:
            self._by_age.add_some(self._age_keys(added))

    def add(self, entry_id: int, delivery: Delivery) -> None:
        """Add a delivery of an entry that is not pending."""
        self.deliveries[hashed_id(entry_id)] = delivery
        self.pending.add(entry_id)
        delivery.consumer.pending.add(entry_id)
        if self._by_age is not None:
            self._by_age.add(self._age_key(entry_id, delivery))

    def reassign(
        self,
        entry_id: int,
        delivery: Delivery,
        consumer: Consumer,
        time_ms: int,
        count: int,
        in_sequence: bool,
    ) -> None:
        """Give a pending entry to `consumer`, with a new delivery time and count.

        `in_sequence` orders it between the earlier and the later deliveries of the same time.
        """
        if self._by_age is not None:
            self._by_age.discard(self._age_key(entry_id, delivery))
        if delivery.consumer is not consumer:
            delivery.consumer.pending.remove(entry_id)
            consumer.pending.add(entry_id)
            delivery.consumer = consumer
        delivery.time_ms, delivery.count, delivery.serial = time_ms, count, self.serial
        if in_sequence:
            delivery.serial += 1
            self.serial += 2
        self.deliveries[hashed_id(entry_id)] = delivery
        if self._by_age is not None:
            self._by_age.add(self._age_key(entry_id, delivery))

    def release(self, entry_id: int, delivery: Delivery, count: int) -> None:
        """Take a pending entry from its consumer; it then counts as idle since time 0."""
        self.reassign(entry_id, delivery, self.released, 0, count, in_sequence=True)

    def released_in_order(self) -> list[int]:
        """Return the pending ids without a consumer, in the order of their release."""
        return [key & _ID_MASK for key in sorted(self._age_keys(self.released.pending.all()))]

    def acknowledge(self, entry_id: int) -> bool:
        """Remove an entry from the PEL (XACK); return whether it was pending."""
        delivery = self.deliveries.pop(hashed_id(entry_id), None)
        if delivery is None:
            return False
        if isinstance(self.deliveries, dict):
            shrink_dict(self.deliveries)
        self.pending.remove(entry_id)
        delivery.consumer.pending.remove(entry_id)
        if self._by_age is not None:
            self._by_age.discard(self._age_key(entry_id, delivery))
        return True

    def oldest_first(self) -> Iterator[int]:
        """Yield the pending ids: released ones in the order of release, then by delivery time."""
        if self._by_age is None:
            self._by_age = MemoryIds()
            self._by_age.add_some(sorted(self._age_keys(self.pending.all())))
        start = 0
        while keys := self._by_age.not_below(start, 16):
            for key in keys:
                yield key & _ID_MASK
            start = keys[-1] + 1

    def unindex(self, entry_id: int) -> None:
        """Let `oldest_first` skip a pending entry, at most until `drop_index`."""
        if self._by_age is not None:
            self._by_age.discard(self._age_key(entry_id, self.deliveries[hashed_id(entry_id)]))

    def has_index(self) -> bool:
        """Return whether `oldest_first` has built its index."""
        return self._by_age is not None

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
        pending = self.consumers[name].pending
        count = len(pending)
        while entry_ids := pending.not_below(0, PIECE_ENTRIES):
            for entry_id in entry_ids:
                self.acknowledge(entry_id)
        del self.consumers[name]
        shrink_dict(self.consumers)
        return count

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
        if self.consumers:
            name, consumer = self.consumers.popitem()  # an iterator would pass all deleted slots
            if taken := consumer.pending.pop_last(items):
                self.consumers[name] = consumer
            return len(taken) or 1
        return 0

    def reloaded(self, new: NewGroup) -> Group:
        """Return an independent copy, in the form that `new` gives it."""
        dump = GroupDump(self)
        reader = DumpReader(b"", (), chain(dump.pieces(), dump.extension()))
        other = finish(loading_group(reader, new))
        finish(other.loading_extension(reader))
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
        for count, key in enumerate(self.deliveries, 1):  # in the order of the ids
            if serial := next(numbers):
                delivery = self.deliveries[key]
                delivery.serial = serial
                self.deliveries[key] = delivery
            if not count % LOADED_AT_ONCE:
                yield dump.step()

    def subtables(self) -> list[Any]:
        """See `Container.subtables`."""
        return []

    def idle_among(
        self, pending: SortedIds, start: int, count: int, latest_ms: int
    ) -> tuple[list[int], int]:
        """Of `count` ids from `start` on, return those released, or delivered by `latest_ms`.

        The second result is the next `start`, or -1 at the end.
        """
        ids, idle = pending.not_below(start, count), []
        for entry_id in ids:
            delivery = self.deliveries[hashed_id(entry_id)]
            if delivery.time_ms <= latest_ms or delivery.consumer is self.released:
                idle.append(entry_id)
        return idle, ids[-1] + 1 if ids else -1

    def pending_items(self) -> Iterator[tuple[bytes, Delivery]]:
        """Yield the `hashed_id` and the delivery of each pending entry, in order."""
        start = 0
        while ids := self.pending.not_below(start, PIECE_ENTRIES):
            for key in map(hashed_id, ids):
                yield key, self.deliveries[key]
            start = ids[-1] + 1

    def records(self) -> Iterator[list[bytes]]:
        """Yield the `delivery_record` of each pending entry, in order and some at a time."""
        items = self.pending_items()
        while some := list(islice(items, PIECE_ENTRIES)):
            yield [delivery_record(key, delivery, self.released) for key, delivery in some]


# Takes the name, the last id, the entries read, and the number of pending entries that will be added.
NewGroup = Callable[[bytes, int, int, int], Group]


def new_group(name: bytes, last_id: int, entries_read: int, pending: int) -> Group:
    """Return an empty group that keeps its pending entries in memory."""
    return Group(name, last_id, entries_read)


def delivery_record(key: bytes, delivery: Delivery, released: Consumer) -> bytes:
    """Return the `hashed_id` of a pending entry, its `DELIVERY` fields, and its consumer's name."""
    owner = delivery.consumer
    fields = DELIVERY.pack(delivery.time_ms, delivery.count, delivery.serial, owner is released)
    return key + fields + owner.name


class GroupDump:
    """Serializes a group that does not change meanwhile, with or without its pending entries."""

    def __init__(self, group: Group, with_pending: bool = True) -> None:
        consumers = list(group.consumers.values())
        names = pack_items([group.name, *group.consumers])
        counts = len(consumers), len(group.pending) if with_pending else 0, len(names)
        header = _HEADER.pack(group.last_id.to_bytes(16, "big"), group.entries_read, *counts)
        self._head = header + names + _numbers("q", [each.seen_ms for each in consumers])
        self._extension = _numbers("q", [group.serial, *[each.active_ms for each in consumers]])
        owners = [*[b"\0" + name for name in group.consumers], b"\1"]
        self._owners = {owner: number for number, owner in enumerate(owners)}
        self._records: Callable[[], Iterable[list[bytes]]] = group.records
        if not (with_pending and group.subtables()):  # each column takes a pass over them
            self._records = (list(group.records()) if with_pending else []).__iter__

    def pieces(self) -> Iterator[bytes]:
        """Yield the content in the form `loading_group` reads."""
        yield self._head
        yield from self._column(0, 16)
        for records in self._records():
            yield _numbers("I", [self._owners[each[40:]] for each in records])
        yield from self._column(16, 24)
        yield from self._column(24, 32)

    def extension(self) -> Iterator[bytes]:
        """Yield what `pieces` leaves out: active times and serials."""
        yield self._extension
        yield from self._column(32, 40)

    def _column(self, start: int, end: int) -> Iterator[bytes]:
        for records in self._records():
            yield b"".join([each[start:end] for each in records])


def _numbers(code: str, numbers: list[int]) -> bytes:
    return pack(f"<{len(numbers)}{code}", *numbers)


def loading_group(dump: DumpReader, new: NewGroup) -> Steps[Group]:
    """Return the group that `GroupDump.pieces` wrote."""
    last_id, entries_read, consumers, count, _ = dump.unpack(_HEADER)
    names = dump.strings(1 + consumers)
    group = new(names[0], int.from_bytes(last_id, "big"), entries_read, count)
    for name, ms in zip(names[1:], dump.numbers("q", consumers), strict=True):
        group.consumer(name, ms).active_ms = ms
    members = [*group.consumers.values(), group.released]
    ids, owners = dump.read(16 * count), dump.numbers("I", count)
    times, counts = dump.numbers("q", count), dump.numbers("q", count)
    for number in range(count):
        entry_id = int.from_bytes(ids[16 * number : 16 * number + 16], "big")
        group.add(entry_id, Delivery(members[owners[number]], times[number], counts[number]))
        if not (number + 1) % LOADED_AT_ONCE:
            yield dump.step()
    return group
