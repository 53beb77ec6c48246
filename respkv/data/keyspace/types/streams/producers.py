"""A stream's idempotency records: which entry each recent message of a producer became (XADD IDMP).

Expired records are invisible at once, and are removed as new ones are added. Nothing else removes
them, so all replicas hold the same records without a sweep.
"""

from collections import OrderedDict
from operator import indexOf
from struct import Struct
from typing import Final, NamedTuple

from respkv.base.steps import Steps
from respkv.data.keyspace.strings.dump_reader import DumpReader

DURATION_DEFAULT_S: Final = 100
DURATION_MAX_S: Final = 86_400
MAXSIZE_DEFAULT: Final = 100
MAXSIZE_MAX: Final = 10_000
RECORD_BYTES: Final = 280  # a tuple, two numbers, a string and a slot in an ordered dict
PRODUCER_BYTES: Final = 400
REMOVED_PER_ADD: Final = 4  # more than one, so that a backlog of expired records shrinks

_COUNTER_MAX: Final = (1 << 63) - 1
_HEADER: Final = Struct("<IIqq")
_RECORD: Final = Struct("<16sqII")


class Record(NamedTuple):
    """A producer's message, the entry that it became, and when its retention began (log time)."""

    producer: bytes
    message: bytes
    entry_id: int
    since_ms: int


def added_ms(entry_id: int) -> int:
    """Return the Unix time in a generated id, from which a record of another server dates."""
    return min(entry_id >> 64, _COUNTER_MAX)


class Producers:
    """The last `maxsize` records of each producer, each retained for `duration_s` seconds."""

    def __init__(
        self, duration_s: int = DURATION_DEFAULT_S, maxsize: int = MAXSIZE_DEFAULT
    ) -> None:
        self.duration_s = duration_s
        self.maxsize = maxsize
        self.added = 0
        self.duplicates = 0
        self.count = 0  # of records, including expired ones
        self.memory_bytes = 0
        self._is_ordered = True  # each producer's times ascend; imported ones need not
        # Producers by their latest record, and each one's records; oldest first.
        self._records: OrderedDict[bytes, OrderedDict[bytes, Record]] = OrderedDict()

    def emptied(self) -> Producers:
        """Return a copy of the settings and counters, without records."""
        other = Producers(self.duration_s, self.maxsize)
        other.added, other.duplicates = self.added, self.duplicates
        return other

    def records(self) -> list[Record]:
        """Return all records, grouped by producer; `store` in this order restores the state."""
        return [record for own in self._records.values() for record in own.values()]

    def is_live(self, record: Record, now_ms: int) -> bool:
        """Return whether a record has not expired."""
        return now_ms - record.since_ms < 1000 * self.duration_s

    def live_counts(self, now_ms: int) -> list[int]:
        """Return how many unexpired records each producer has."""
        return [self._live_count(own, now_ms) for own in self._records.values()]

    def _live_count(self, own: OrderedDict[bytes, Record], now_ms: int) -> int:
        are_live = (self.is_live(record, now_ms) for record in own.values())
        if not self._is_ordered:
            return sum(are_live)
        has_any = self.is_live(next(reversed(own.values())), now_ms)
        return len(own) - indexOf(are_live, True) if has_any else 0

    def find(self, producer: bytes, message: bytes, now_ms: int) -> Record | None:
        """Return the record of a message, unless it is absent or has expired."""
        own = self._records.get(producer)
        record = None if own is None else own.get(message)
        return record if record is not None and self.is_live(record, now_ms) else None

    def count_duplicate(self) -> None:
        """Count a message that was not added again."""
        self.duplicates = min(self.duplicates + 1, _COUNTER_MAX)

    def add(self, record: Record, now_ms: int) -> None:
        """Store and count a record, and remove a few expired ones."""
        self.store(record)
        self.added = min(self.added + 1, _COUNTER_MAX)
        for _ in range(min(REMOVED_PER_ADD, self.count)):
            oldest = self._oldest()
            if self.is_live(oldest, now_ms):
                break
            self._remove(oldest)

    def store(self, record: Record) -> None:
        """Store a record as its producer's newest, replacing any other of the same message."""
        own = self._records.get(record.producer)
        if own is None:
            own = self._records[record.producer] = OrderedDict()
            self.memory_bytes += PRODUCER_BYTES
        elif record.since_ms < next(reversed(own.values())).since_ms:
            self._is_ordered = False
        self._records.move_to_end(record.producer)
        if own.pop(record.message, None) is None:
            self.count += 1
            self.memory_bytes += _bytes_of(record)
        own[record.message] = record
        if len(own) > self.maxsize:
            self._remove(next(iter(own.values())))

    def _oldest(self) -> Record:
        """Return the first record of the producer that has been silent for longest."""
        return next(iter(next(iter(self._records.values())).values()))

    def _remove(self, record: Record) -> None:
        own = self._records[record.producer]
        del own[record.message]
        self.count -= 1
        self.memory_bytes -= _bytes_of(record)
        if not own:
            del self._records[record.producer]
            self.memory_bytes -= PRODUCER_BYTES

    def free_some(self, items: int) -> int:
        """Drop at most `items` records, and return how many."""
        freed = min(items, self.count)
        for _ in range(freed):
            self._remove(self._oldest())
        return freed

    def dump(self) -> bytes:
        """Return the content in the form that `loading_producers` reads."""
        header = _HEADER.pack(self.duration_s, self.maxsize, self.added, self.duplicates)
        return b"".join([header, *map(_dump, self.records())])


def _dump(record: Record) -> bytes:
    producer, message, entry_id, since_ms = record
    head = _RECORD.pack(entry_id.to_bytes(16, "big"), since_ms, len(producer), len(message))
    return head + producer + message


def loading_producers(dump: DumpReader) -> Steps[Producers]:
    """Return what `Producers.dump` wrote, which is all that is left of the dump."""
    duration_s, maxsize, added, duplicates = dump.unpack(_HEADER)
    producers = Producers(duration_s, maxsize)
    producers.added, producers.duplicates = added, duplicates
    while not dump.is_at_end():
        raw_id, since_ms, producer_bytes, message_bytes = dump.unpack(_RECORD)
        producer, message = dump.read(producer_bytes), dump.read(message_bytes)
        producers.store(Record(producer, message, int.from_bytes(raw_id, "big"), since_ms))
        if size := dump.step():
            yield size
    return producers


def _bytes_of(record: Record) -> int:
    return RECORD_BYTES + len(record.producer) + len(record.message)
