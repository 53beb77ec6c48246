"""The deadlines of one hash's fields.

They take 8 bytes a field, in an array that is parallel to the hash's lists. A larger hash also
keeps its expiring fields sorted. The order, by deadline and then by name, follows from the content,
so snapshots do not store it.
"""

from abc import abstractmethod
from array import array
from typing import Final

from respkv.data.keyspace.types.indexed_set import IndexedSet, close_gap
from respkv.data.keyspace.types.shrinking import shrink_array
from respkv.data.keyspace.types.zset_index import ScoreIndex

NEVER: Final = (1 << 64) - 1  # the deadline of a field that has none
UNSORTED_MAX: Final = 16  # fields; a sorted index takes 700 bytes, and scanning these 1 µs
FIXED_BYTES: Final = 260  # this object, its array, and its key's entry in `ExpiringHashes`
SORTED_BYTES: Final = 18  # per entry of the sorted index


class FieldDeadlines:
    """The base of both forms. A field has expired when log time > deadline, as a key has."""

    __slots__ = ("count", "indexed_ms")

    def __init__(self) -> None:
        self.count: int = 0  # of the fields that have a deadline
        self.indexed_ms: int = NEVER  # the time under which `ExpiringHashes` has the hash

    @abstractmethod
    def get(self, field: bytes) -> int:
        """Return the deadline of `field`; NEVER if it has none or does not exist."""

    @abstractmethod
    def set(self, field: bytes, deadline_ms: int) -> None:
        """Set the deadline of an existing field; NEVER removes it."""

    @abstractmethod
    def earliest_ms(self) -> int:
        """Return the earliest deadline, or NEVER."""

    @abstractmethod
    def count_expired(self, now_ms: int) -> int:
        """Return how many fields have expired."""

    @abstractmethod
    def first_fields(self, count: int) -> list[bytes]:
        """Return the `count` fields with the earliest deadlines."""

    @abstractmethod
    def next_ms(self, now_ms: int) -> int:
        """Return the earliest deadline of the fields that have not expired, or NEVER."""


class MemoryDeadlines(FieldDeadlines):
    """`by_position[i]` is the deadline of `fields.items[i]`.

    The sorted index holds floats, which are exact for 285,000 years; later deadlines are only out
    of order among themselves.
    """

    __slots__ = ("_fields", "_sorted", "by_position")

    def __init__(self, fields: IndexedSet) -> None:
        super().__init__()
        self.by_position: array[int] = array("Q", [NEVER]) * len(fields)
        self._fields = fields
        self._sorted: ScoreIndex | None = ScoreIndex() if len(fields) > UNSORTED_MAX else None

    def get(self, field: bytes) -> int:
        position = self._fields.positions.get(field, -1)
        return NEVER if position < 0 else self.by_position[position]

    def set(self, field: bytes, deadline_ms: int) -> None:
        position = self._fields.positions[field]
        self._forget(field, position)
        self.by_position[position] = deadline_ms
        if deadline_ms != NEVER:
            self.count += 1
            if self._sorted is not None:
                self._sorted.add(float(deadline_ms), self._fields.items[position])

    def set_all(self, by_position: array[int]) -> None:
        """Replace the deadlines of all fields."""
        self.by_position = by_position
        self.count = len(by_position) - by_position.count(NEVER)
        if self._sorted is not None:
            self._sort()

    def fields_added(self, count: int) -> None:
        """Follow the hash, which has appended `count` fields."""
        if self._sorted is None and len(self._fields) > UNSORTED_MAX:
            self._sort()
        self.by_position.extend([NEVER] * count)

    def field_removed(self, field: bytes, position: int) -> None:
        """Follow the hash, which has removed `field` from this position."""
        self._forget(field, position)
        close_gap(self.by_position, position)
        shrink_array(self.by_position)

    def earliest_ms(self) -> int:
        if not self.count:
            return NEVER
        return min(self.by_position) if self._sorted is None else int(self._sorted.first_score())

    def next_ms(self, now_ms: int) -> int:
        expired = self.count_expired(now_ms)
        if expired == self.count:
            return NEVER
        if self._sorted is None:
            return sorted(self.by_position)[expired]
        return self.get(self._sorted.members(expired, expired + 1)[0])

    def count_expired(self, now_ms: int) -> int:
        if self.earliest_ms() >= now_ms:
            return 0
        if self._sorted is None:
            return len([each for each in self.by_position if each < now_ms])
        return self._sorted.rank_of_score(float(now_ms), False)

    def first_fields(self, count: int) -> list[bytes]:
        if self._sorted is not None:
            return self._sorted.members(0, count)
        ordered = sorted(zip(self.by_position, self._fields.items, strict=True))
        return [field for _, field in ordered[:count]]

    def memory_bytes(self) -> int:
        """Return the estimated memory."""
        sorted_bytes = 0 if self._sorted is None else SORTED_BYTES * self.count
        return FIXED_BYTES + 8 * len(self.by_position) + sorted_bytes

    def copy_for(self, fields: IndexedSet) -> MemoryDeadlines:
        """Return an independent copy, for a copy of the hash's fields."""
        other = MemoryDeadlines(fields)
        other.by_position = self.by_position[:]
        other.count = self.count
        other._sorted = None if self._sorted is None else self._sorted.copy()
        return other

    def free_some(self, count: int) -> int:
        """Drop at most `count` references and return how many; the rest is unusable afterwards."""
        return 0 if self._sorted is None else self._sorted.free_some(count)

    def _forget(self, field: bytes, position: int) -> None:
        deadline_ms = self.by_position[position]
        if deadline_ms != NEVER:
            self.count -= 1
            if self._sorted is not None:
                self._sorted.remove(float(deadline_ms), field)

    def _sort(self) -> None:
        expiring = [at for at, deadline_ms in enumerate(self.by_position) if deadline_ms != NEVER]
        self._sorted = ScoreIndex()
        self._sorted.update(
            [float(self.by_position[at]) for at in expiring],
            [self._fields.items[at] for at in expiring],
        )
