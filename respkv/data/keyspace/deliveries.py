"""Elements that blocking list pops have taken, and that their clients may not have yet.

The client's node decides which keys a call redelivers, and logs that with the call's token. So
applying an entry does not depend on `redeliver-keys`. `replica/core/confirmations.py` ends each
delivery.
"""

from collections.abc import Callable, Iterator
from struct import Struct
from typing import Final

from respkv.data.keyspace.strings.packed import pack_counted, unpack_counted
from respkv.data.keyspace.types.memory_estimate import SLOT_BYTES, STRING_BYTES

REDELIVERED: Final = 0x31  # a call's mask has "1" or "0" for each of its keys
ELEMENTS_BYTES_MAX: Final = 16 << 20  # a BLMPOP of more is not kept: it may exceed the memory
DELIVERY_BYTES: Final = 400  # beside its key and its elements

_TOTALS: Final = Struct("<sQQ")
_DELIVERY: Final = Struct("<sIQ?")


class Delivery:
    """The elements of one pop, in the order of its reply. Once recorded, it never changes."""

    def __init__(
        self, db: int, key: bytes, is_left: bool, elements: list[bytes], taken_ms: int
    ) -> None:
        self.db = db
        self.key = key
        self.is_left = is_left
        self.elements = elements
        self.taken_ms = taken_ms  # log time

    def payload_bytes(self) -> int:
        """Return the length of the key and all elements."""
        size = len(self.key)
        for element in self.elements:
            size += len(element)
        return size

    def memory_bytes(self) -> int:
        """Return an estimate, which is the same on all replicas."""
        overhead = DELIVERY_BYTES + (STRING_BYTES + SLOT_BYTES) * len(self.elements)
        return overhead + self.payload_bytes()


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
        self.returned: int = 0  # elements, since the first entry of the log
        self.dropped: int = 0  # likewise: those that were to return, but had no list to return to
        # The last blocking pop, until `record`. A call that does not block gets its token afterwards.
        self._popped: Delivery | None = None
        self._keys: list[bytes] = []
        self._read_part: Callable[[], list[bytes]] | None = None

    def note_pop(
        self, pop: Delivery, keys: list[bytes], read_part: Callable[[], list[bytes]] | None = None
    ) -> None:
        """Remember a pop of a call with these keys. A long one has `read_part`, and no elements."""
        self._popped, self._keys, self._read_part = pop, keys, read_part

    def forget_pop(self) -> None:
        """Undo `note_pop`."""
        self._popped = self._read_part = None

    def record(self, token: bytes, mask: bytes) -> None:
        """Keep the pop that was just noted, if there is one and its key is redelivered."""
        pop, read_part = self._popped, self._read_part
        self.forget_pop()
        if pop is None or not mask or mask[self._keys.index(pop.key)] != REDELIVERED:
            return
        read_bytes = 0
        while read_part is not None and read_bytes <= ELEMENTS_BYTES_MAX and (part := read_part()):
            pop.elements += part
            read_bytes += sum([len(each) + STRING_BYTES + SLOT_BYTES for each in part])
        is_whole = read_part is None or not read_part()
        if is_whole and (len(pop.elements) == 1 or pop.memory_bytes() <= ELEMENTS_BYTES_MAX):
            self._add(token, pop)

    def _add(self, token: bytes, delivery: Delivery) -> None:
        self.by_token[token] = delivery
        self.elements += len(delivery.elements)
        self.memory_bytes += delivery.memory_bytes()

    def remove(self, token: bytes) -> Delivery | None:
        """End a delivery, and return it; None if it has ended before."""
        delivery = self.by_token.pop(token, None)
        if delivery is not None:
            self.elements -= len(delivery.elements)
            self.memory_bytes -= delivery.memory_bytes()
        return delivery

    def counts(self) -> DeliveryCounts:
        """Return the present numbers."""
        return DeliveryCounts(self.elements, self.returned, self.dropped)

    def destinations(self) -> set[tuple[int, bytes]]:
        """Return the databases and keys to which elements may return."""
        return {(each.db, each.key) for each in self.by_token.values()}

    def flush(self, db: int) -> None:
        """Forget the deliveries of a database that is being emptied."""
        for token in [token for token, each in self.by_token.items() if each.db == db]:
            self.remove(token)

    def swap(self, first_db: int, second_db: int) -> None:
        """Let the deliveries follow their keys in SWAPDB."""
        for token, each in self.by_token.items():
            if each.db in (first_db, second_db):
                db = first_db + second_db - each.db
                self.by_token[token] = Delivery(
                    db, each.key, each.is_left, each.elements, each.taken_ms
                )

    def dump(self) -> Iterator[bytes]:
        """Return a snapshot chunk for each present delivery; they may end while it is read."""
        return map(_chunk_of, list(self.by_token.items()))

    def load(self, chunk: bytes) -> None:
        """Add a chunk that `dump` has returned."""
        _, db, taken_ms, is_left = _DELIVERY.unpack_from(chunk)
        token, key, *elements = unpack_counted(chunk, _DELIVERY.size)
        self._add(token, Delivery(db, key, is_left, elements, taken_ms))

    def dump_totals(self) -> bytes:
        """Return `returned` and `dropped` as a snapshot chunk."""
        return _TOTALS.pack(b"q", self.returned, self.dropped)

    def load_totals(self, chunk: bytes) -> None:
        """Adopt a result of `dump_totals`."""
        _, self.returned, self.dropped = _TOTALS.unpack(chunk)


def _chunk_of(item: tuple[bytes, Delivery]) -> bytes:
    token, each = item
    head = _DELIVERY.pack(b"Q", each.db, each.taken_ms, each.is_left)
    return head + pack_counted([token, each.key, *each.elements])
