"""Elements that blocking list pops have taken, and that their clients may not have yet.

The client's node decides which keys a call redelivers, and logs that with the call's token. So
applying an entry does not depend on `redeliver-keys`. `replica/core/confirmations.py` ends each
delivery.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from struct import Struct
from typing import Final

from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.positions.requests import sequence_of
from respkv.data.keyspace.spilled import SpilledStrings
from respkv.data.keyspace.strings.packed import pack_counted, unpack_counted
from respkv.data.keyspace.types.memory_estimate import SLOT_BYTES, STRING_BYTES

REDELIVERED: Final = 0x31  # a call's mask has "1" or "0" for each of its keys
ELEMENTS_BYTES_MAX: Final = 16 << 20  # a BLMPOP of more is not kept: it may exceed the memory
DELIVERY_BYTES: Final = 400  # beside its key and its elements
NO_DEADLINE: Final = -1
# Once the deliveries take a quarter of the cache's size and this much, further ones go to disk.
RESIDENT_BYTES_MIN: Final = 1 << 20
SPILLED_BYTES_MIN: Final = 4 << 10  # a smaller one takes less than its connection

_TOTALS: Final = Struct("<sQQ")
_DELIVERY: Final = Struct("<sIQB")  # the last has these flags:
_IS_LEFT: Final = 1
_HAS_DEADLINE: Final = 2  # which then follows
_HAS_TICKET: Final = 4  # the client and the ticket precede the token
_DEADLINE: Final = Struct("<Q")


class Delivery:
    """The elements of one pop, in the order of its reply. Once recorded, only `db` changes."""

    def __init__(
        self, db: int, key: bytes, is_left: bool, elements: list[bytes], taken_ms: int
    ) -> None:
        self.db = db
        self.key = key
        self.is_left = is_left
        self.taken_ms = taken_ms  # log time
        self.client = self.ticket = b""  # of RESPKV.ONCE; empty without it
        self.resident = elements  # empty if they are spilled
        self.spilled: SpilledStrings | None = None
        self.count = 0  # of the elements
        self.payload_bytes = 0  # the length of the key and all elements

    def measure(self) -> None:
        """Set `count` and `payload_bytes`, once the elements are complete."""
        self.count, self.payload_bytes = len(self.resident), len(self.key)
        for element in self.resident:
            self.payload_bytes += len(element)

    def moved(self, db: int, key: bytes) -> Delivery:
        """Return a copy for another list; a checkpoint may still read this one."""
        copy = Delivery(db, key, self.is_left, self.resident, self.taken_ms)
        copy.client, copy.ticket, copy.spilled = self.client, self.ticket, self.spilled
        copy.count, copy.payload_bytes = self.count, self.payload_bytes + len(key) - len(self.key)
        return copy

    def elements(self) -> list[bytes]:
        """Return the elements; raises OSError if they cannot be read."""
        return self.resident if self.spilled is None else self.spilled.read()

    def memory_bytes(self) -> int:
        """Return an estimate, which is the same on all replicas."""
        return DELIVERY_BYTES + (STRING_BYTES + SLOT_BYTES) * self.count + self.payload_bytes

    def resident_bytes(self) -> int:
        """Return the part of `memory_bytes` that is in this node's memory."""
        return self.memory_bytes() if self.spilled is None else DELIVERY_BYTES + len(self.key)


class _Destination:
    """A list to which elements may return, with the deadline that it has or last had."""

    def __init__(self) -> None:
        self.deliveries = 0
        self.deadline_ms = NO_DEADLINE


class DeliveryCounts:
    """The numbers of elements that INFO shows; see `Deliveries`."""

    def __init__(self, unconfirmed: int, returned: int, dropped: int) -> None:
        self.unconfirmed = unconfirmed
        self.returned = returned
        self.dropped = dropped


def node_of(token: bytes) -> int:
    """Return the node of a call's client."""
    return int(token[: token.index(b".")])


class Deliveries:
    """The unconfirmed deliveries by the tokens of their calls, oldest first."""

    def __init__(self) -> None:
        self.by_token: dict[bytes, Delivery] = {}
        self.elements: int = 0
        self.memory_bytes: int = 0
        self.resident_bytes: int = 0  # the part of that which this node has not spilled
        self.returned: int = 0  # elements, since the first entry of the log
        self.dropped: int = 0  # likewise: those that were to return, but had no list to return to
        self._destinations: dict[tuple[int, bytes], _Destination] = {}
        self._sequences: dict[bytes, dict[bytes, int]] = {}  # of tickets, by client and token
        # The last blocking pop, until `record`. A call that does not block gets its token afterwards.
        self._popped: Delivery | None = None
        self._keys: list[bytes] = []
        self._deadline_ms = NO_DEADLINE
        self._read_part: Callable[[], list[bytes]] | None = None

    def check(self) -> None:
        """Assert that the totals and indexes follow from `by_token`, for the simulator."""
        deliveries = list(self.by_token.values())
        assert self.elements == sum([each.count for each in deliveries])
        assert self.memory_bytes == sum([each.memory_bytes() for each in deliveries])
        assert self.resident_bytes == sum([each.resident_bytes() for each in deliveries])
        places = [(each.db, each.key) for each in deliveries]
        counted = {place: each.deliveries for place, each in self._destinations.items()}
        assert counted == {place: places.count(place) for place in set(places)}
        tickets = {(client, token) for client, each in self._sequences.items() for token in each}
        assert tickets == {(at.client, token) for token, at in self.by_token.items() if at.client}

    def note_pop(
        self,
        pop: Delivery,
        keys: list[bytes],
        deadline_ms: int,
        read_part: Callable[[], list[bytes]] | None = None,
    ) -> None:
        """Remember a pop of a call with these keys. A long one has `read_part`, and no elements."""
        self._popped, self._keys, self._read_part = pop, keys, read_part
        self._deadline_ms = deadline_ms

    def note_ticket(self, client: bytes, ticket: bytes) -> None:
        """Give a ticket to the pop that was just noted, if there is one."""
        pop = self._popped
        if pop is not None:
            pop.client, pop.ticket = client, ticket

    def forget_pop(self) -> None:
        """Undo `note_pop`."""
        self._popped = self._read_part = None

    def record(self, token: bytes, mask: bytes, backing: Backing) -> None:
        """Keep the pop that was just noted, if there is one and its key is redelivered."""
        pop, read_part = self._popped, self._read_part
        self.forget_pop()
        if pop is None or not mask or mask[self._keys.index(pop.key)] != REDELIVERED:
            return
        read_bytes = 0
        while read_part is not None and read_bytes <= ELEMENTS_BYTES_MAX and (part := read_part()):
            pop.resident += part
            read_bytes += sum([len(each) + STRING_BYTES + SLOT_BYTES for each in part])
        is_whole = read_part is None or not read_part()
        pop.measure()
        if is_whole and (pop.count == 1 or pop.memory_bytes() <= ELEMENTS_BYTES_MAX):
            self._add(token, pop, self._deadline_ms, backing)

    def _add(self, token: bytes, delivery: Delivery, deadline_ms: int, backing: Backing) -> None:
        if delivery.memory_bytes() >= SPILLED_BYTES_MIN:
            self._spill_if_full(delivery, backing)
        self.by_token[token] = delivery
        if delivery.client:
            self._sequences.setdefault(delivery.client, {})[token] = sequence_of(delivery.ticket)
        self.elements += delivery.count
        self.memory_bytes += delivery.memory_bytes()
        self.resident_bytes += delivery.resident_bytes()
        destination = self._destinations.get((delivery.db, delivery.key))
        if destination is None:
            destination = self._destinations[delivery.db, delivery.key] = _Destination()
        destination.deliveries += 1
        destination.deadline_ms = deadline_ms

    def _spill_if_full(self, delivery: Delivery, backing: Backing) -> None:
        room, store = max(backing.budget.limit_bytes >> 2, RESIDENT_BYTES_MIN), backing.store
        if store is None or self.resident_bytes + delivery.memory_bytes() <= room:
            return
        if backing.subtables.may_page() and not store.records.is_stalled:
            with suppress(OSError):  # a full disk: it stays in memory, as records do then
                delivery.spilled = SpilledStrings(store.file_set, delivery.resident)
                delivery.resident = []

    def remove(self, token: bytes) -> None:
        """End a delivery, unless it has ended before."""
        delivery = self.by_token.pop(token, None)
        if delivery is not None:
            if delivery.client:
                sequences = self._sequences[delivery.client]
                del sequences[token]
                if not sequences:
                    del self._sequences[delivery.client]
            self.elements -= delivery.count
            self.memory_bytes -= delivery.memory_bytes()
            self.resident_bytes -= delivery.resident_bytes()
            destination = self._destinations[delivery.db, delivery.key]
            destination.deliveries -= 1
            if destination.deliveries == 0:
                del self._destinations[delivery.db, delivery.key]

    def tokens_of(self, client: bytes, first: int, last: int) -> list[bytes]:
        """Return a client's deliveries whose tickets have one of these sequences, newest first."""
        sequences = self._sequences.get(client, {})
        return [token for token, each in sequences.items() if first <= each <= last][::-1]

    def deadline_of(self, delivery: Delivery) -> int:
        """Return the deadline that the list of a present delivery has, or had when it went."""
        return self._destinations[delivery.db, delivery.key].deadline_ms

    def note_deadline(self, db: int, key: bytes, deadline_ms: int) -> None:
        """Follow a change of a key's deadline."""
        destination = self._destinations.get((db, key))
        if destination is not None:
            destination.deadline_ms = deadline_ms

    def counts(self) -> DeliveryCounts:
        """Return the present numbers."""
        return DeliveryCounts(self.elements, self.returned, self.dropped)

    def destinations(self) -> set[tuple[int, bytes]]:
        """Return the databases and keys to which elements may return."""
        return set(self._destinations)

    def flush(self, db: int) -> None:
        """Forget the deliveries of a database that is being emptied."""
        for token in [token for token, each in self.by_token.items() if each.db == db]:
            self.remove(token)

    def move(
        self, db: int, key: bytes, new_db: int, new_key: bytes, deadline_ms: int | None
    ) -> None:
        """Let the deliveries follow their list, which has this deadline, in RENAME or MOVE."""
        source = self._destinations.pop((db, key), None)
        if source is None:
            return
        destination = self._destinations.setdefault((new_db, new_key), _Destination())
        destination.deliveries += source.deliveries
        destination.deadline_ms = NO_DEADLINE if deadline_ms is None else deadline_ms
        self.memory_bytes += source.deliveries * (len(new_key) - len(key))
        self.resident_bytes += source.deliveries * (len(new_key) - len(key))
        for token, each in list(self.by_token.items()):
            if each.db == db and each.key == key:
                self.by_token[token] = each.moved(new_db, new_key)

    def swap(self, first_db: int, second_db: int) -> None:
        """Let the deliveries follow their keys in SWAPDB."""
        other = {first_db: second_db, second_db: first_db}
        for each in self.by_token.values():
            each.db = other.get(each.db, each.db)
        self._destinations = {
            (other.get(db, db), key): each for (db, key), each in self._destinations.items()
        }

    def dump(self) -> Iterator[bytes]:
        """Return a snapshot chunk for each present delivery; they may end while it is read."""
        heads = [_head_of(each, self.deadline_of(each)) for each in self.by_token.values()]
        return map(_chunk_of, heads, list(self.by_token.items()))

    def load(self, chunk: bytes, backing: Backing) -> None:
        """Add a chunk that `dump` has returned."""
        _, db, taken_ms, flags = _DELIVERY.unpack_from(chunk)
        deadline_ms, at = NO_DEADLINE, _DELIVERY.size
        if flags & _HAS_DEADLINE:
            deadline_ms, at = _DEADLINE.unpack_from(chunk, at)[0], at + _DEADLINE.size
        strings = unpack_counted(chunk, at)
        client, ticket, token, key, *elements = (
            strings if flags & _HAS_TICKET else [b"", b"", *strings]
        )
        delivery = Delivery(db, key, flags & _IS_LEFT != 0, elements, taken_ms)
        delivery.client, delivery.ticket = client, ticket
        delivery.measure()
        self._add(token, delivery, deadline_ms, backing)

    def dump_totals(self) -> bytes:
        """Return `returned` and `dropped` as a snapshot chunk."""
        return _TOTALS.pack(b"q", self.returned, self.dropped)

    def load_totals(self, chunk: bytes) -> None:
        """Adopt a result of `dump_totals`."""
        _, self.returned, self.dropped = _TOTALS.unpack(chunk)


def _head_of(delivery: Delivery, deadline_ms: int) -> bytes:
    deadline = b"" if deadline_ms == NO_DEADLINE else _DEADLINE.pack(deadline_ms)
    flags = (_IS_LEFT if delivery.is_left else 0) | (_HAS_DEADLINE if deadline else 0)
    flags |= _HAS_TICKET if delivery.client else 0
    return _DELIVERY.pack(b"Q", delivery.db, delivery.taken_ms, flags) + deadline


def _chunk_of(head: bytes, item: tuple[bytes, Delivery]) -> bytes:
    token, each = item
    ticket = [each.client, each.ticket] if each.client else []
    return head + pack_counted([*ticket, token, each.key, *each.elements()])
