"""Builds the value of a STORE command in parts: as objects while they fit, and then in pages."""

from collections.abc import Callable
from itertools import islice
from typing import Final, cast

from respkv.data.keyspace.event_classes import GENERIC
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.paged.forms import reloaded
from respkv.data.keyspace.paged.zset import PagedZSet
from respkv.data.keyspace.paging import postpone, unpaged_bytes_max
from respkv.data.keyspace.types.collection import IndexedContainer
from respkv.data.keyspace.types.packed import packed_if_small
from respkv.data.keyspace.types.set import MemorySet, Set
from respkv.data.keyspace.types.values import ATTACHED_BYTES
from respkv.data.keyspace.types.zset import ZSet, zset_of

SCORED_BYTES: Final = 160  # of a member of a sorted set as objects, besides its own bytes
FREED_PER_MEMBER: Final = 4
FREEING_MEMBERS_MIN: Final = 1_024
FREED_BEFORE_PAGING: Final = 1 << 20


class SetResult:
    """A new set. Leaving its `with` block by an error drops its pages."""

    def __init__(self, keyspace: Keyspace) -> None:
        self.value: Set = MemorySet()
        self._keyspace = keyspace

    def __enter__(self) -> SetResult:
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        if error is not None:
            self._keyspace.drop(self.value)

    def extend(self, members: list[bytes]) -> None:
        """Add members, all distinct and new."""
        value, keyspace = self.value, self._keyspace
        value.extend(members)
        if not value.is_paged() and _needs_pages(keyspace, len(value), value.memory_bytes()):
            keyspace.free_some(FREED_BEFORE_PAGING)
            self.value = cast(Set, reloaded(value, keyspace.backing.subtables))


class ZSetResult:
    """Like `SetResult`, for a sorted set. Its members are sorted only at the end."""

    def __init__(self, keyspace: Keyspace) -> None:
        self._keyspace = keyspace
        self._scores: dict[bytes, float] = {}
        self._bytes = 0
        self._paged: PagedZSet | None = None

    def __enter__(self) -> ZSetResult:
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        if error is not None and self._paged is not None:
            self._keyspace.drop(self._paged)

    def extend(self, scores: dict[bytes, float]) -> None:
        """Add new members."""
        if self._paged is None:
            self._scores.update(scores)
            self._grow(sum(map(len, scores)) + SCORED_BYTES * len(scores))
        else:
            self._paged.put_unsorted(scores)

    def update(self, members: list[bytes], change: Callable[[dict[bytes, float]], None]) -> None:
        """Let `change` set the scores of these members, in a dict that has their present ones."""
        if self._paged is None:
            count = len(self._scores)
            change(self._scores)
            added = len(self._scores) - count
            self._grow(sum(map(len, islice(reversed(self._scores), added))) + SCORED_BYTES * added)
        else:
            found = zip(members, map(self._paged.score, members), strict=True)
            scores = {member: score for member, score in found if score is not None}
            change(scores)
            self._paged.put_unsorted(scores)

    def finish(self) -> IndexedContainer:
        """Return the value."""
        if self._paged is None:
            return zset_of(list(self._scores), list(self._scores.values()))
        self._paged.sort()
        return self._paged

    def _grow(self, size: int) -> None:
        self._bytes += size
        if _needs_pages(self._keyspace, len(self._scores), self._bytes):
            self._keyspace.free_some(FREED_BEFORE_PAGING)
            registry = self._keyspace.backing.subtables
            self._paged = PagedZSet(registry.new(), registry.new())
            self._paged.put_unsorted(self._scores)
            self._scores = {}


def copy_of_ranks(
    keyspace: Keyspace, zset: ZSet, start: int, stop: int, reverse: bool
) -> IndexedContainer:
    """Return a new sorted set with the ranks start <= rank < stop, added in either direction."""
    firsts = range(start, stop, zset.part_items())
    with ZSetResult(keyspace) as result:
        for first in reversed(firsts) if reverse else firsts:
            entries = zset.order.slice(first, min(first + firsts.step, stop), reverse)
            result.extend({member: score for score, member in entries})
            keyspace.backing.budget.progress.note()
        return result.finish()


def _needs_pages(keyspace: Keyspace, count: int, size: int) -> bool:
    budget = keyspace.backing.budget
    return (
        (count > budget.paged_elements or size > ATTACHED_BYTES)
        and size > unpaged_bytes_max(budget)
        and keyspace.backing.subtables.may_page()
    )


def store(keyspace: Keyspace, key: bytes, value: IndexedContainer, kind: int, event: bytes) -> int:
    """Replace any value at `key`, or delete the key if `value` is empty; return its length."""
    count = len(value)
    if count:
        keyspace.set(key, packed_if_small(value))
        keyspace.notify(kind, event, key)
        postpone(keyspace.database, key)
    elif keyspace.delete(key):
        keyspace.notify(GENERIC, b"del", key)
    if count >= FREEING_MEMBERS_MIN:  # nothing else frees earlier results within a transaction
        keyspace.free_some(FREED_PER_MEMBER * count)
    return count
