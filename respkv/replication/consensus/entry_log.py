"""Raft's in-memory log: the term of every entry after the snapshot, and a cache of the newest.

Older entries are evicted from memory. Raft never reads them back; its caller reads them from the
WAL.
"""

from bisect import bisect_left
from typing import Final

from respkv.base.entry import Entry
from respkv.base.errors import InvariantViolation
from respkv.replication.consensus.messages import NO_ENTRIES

ENTRY_OVERHEAD_BYTES: Final = 200  # the Entry object, its integers and its payload's header


class EntryLog:
    """Entries `first_index` .. `last_index`; (base_index, base_term) is the entry before them.

    Entries after `evicted_index` are cached in memory.
    """

    def __init__(
        self, base_index: int, base_term: int, entries: list[Entry], on_disk: bool = False
    ) -> None:
        """With `on_disk` nothing is cached, and `entries` need only hold the last of each term."""
        self.base_index = base_index
        self.base_term = base_term
        self.evicted_index = base_index
        self.cached_bytes = 0
        self._entries: list[Entry] = []
        # Run-length encoded terms of the evicted entries: each run's last index, and its term.
        self._run_ends: list[int] = []
        self._run_terms: list[int] = []
        for entry in entries:
            if on_disk:
                self._note_evicted(entry.index, entry.term)
            else:
                self.append(entry)
        self._returned_index = self.last_index  # last index that `pop_unwritten` returned

    @property
    def first_index(self) -> int:
        """Index of the first entry, or of the next one if the log is empty."""
        return self.base_index + 1

    @property
    def last_index(self) -> int:
        """Index of the last entry."""
        return self.evicted_index + len(self._entries)

    @property
    def last_term(self) -> int:
        """Term of the last entry."""
        return self._entries[-1].term if self._entries else self.term_at(self.evicted_index)

    def term_at(self, index: int) -> int:
        """Return the term of the entry at `index`, or 0 if the log does not contain it."""
        position = index - self.evicted_index - 1
        if position >= 0:
            return self._entries[position].term if position < len(self._entries) else 0
        if index <= self.base_index:
            return self.base_term if index == self.base_index else 0
        return self._run_terms[bisect_left(self._run_ends, index)]

    def at(self, index: int) -> Entry:
        """Return a cached entry."""
        if index <= self.evicted_index:
            raise InvariantViolation(f"entry {index} is not cached")
        return self._entries[index - self.evicted_index - 1]

    def slice(self, first: int, last: int) -> list[Entry]:
        """Return the cached entries first..last, inclusive."""
        base = self.evicted_index + 1
        if first < base:
            raise InvariantViolation(f"entry {first} is not cached; the cache starts at {base}")
        return self._entries[first - base : last - base + 1]

    def append(self, entry: Entry) -> None:
        """Add an entry at the end."""
        self._entries.append(entry)
        self.cached_bytes += _bytes_of(entry)

    def truncate(self, index: int) -> None:
        """Drop the entries from `index` on: they conflict with a newer leader's log."""
        if index <= self.base_index:
            raise InvariantViolation(f"truncating {index}, which a snapshot covers")
        position = max(index - self.evicted_index - 1, 0)
        for entry in self._entries[position:]:
            self.cached_bytes -= _bytes_of(entry)
        del self._entries[position:]
        if index <= self.evicted_index:
            term = self.term_at(index - 1)
            runs_left = bisect_left(self._run_ends, index - 1)
            del self._run_ends[runs_left:]
            del self._run_terms[runs_left:]
            self._note_evicted(index - 1, term)
        self._returned_index = min(self._returned_index, index - 1)

    def pop_unwritten(self) -> list[Entry]:
        """Return the entries appended since the last call; the caller writes them to the WAL."""
        if self._returned_index == self.last_index:
            return NO_ENTRIES
        entries = self.slice(self._returned_index + 1, self.last_index)
        self._returned_index = self.last_index
        return entries

    def evict(self, last: int, bytes_max: int, applied_index: int) -> None:
        """Evict the oldest entries until at most `bytes_max` are cached, none after `last`.

        The oldest remaining entry does not count unless it is applied. Reading a large one back
        would take twice its size, while a batch or a send queue may still hold the original.
        """
        count = 0
        for entry in self._entries:
            size = _bytes_of(entry)
            uncounted = size if entry.index > applied_index else 0
            if entry.index > last or self.cached_bytes - uncounted <= bytes_max:
                break
            self.cached_bytes -= size
            self._note_evicted(entry.index, entry.term)
            count += 1
        del self._entries[:count]

    def compact(self, index: int) -> None:
        """Drop the entries up to `index`, which becomes the base."""
        if index <= self.base_index:
            return
        if index > self.last_index:
            raise InvariantViolation(f"compacting {index} of a log that ends at {self.last_index}")
        self.base_index, self.base_term = index, self.term_at(index)
        count = index - self.evicted_index
        if count > 0:
            for position in range(count):
                self.cached_bytes -= _bytes_of(self._entries[position])
            del self._entries[:count]
            self.evicted_index = index
        if self._run_ends:
            covered = bisect_left(self._run_ends, index + 1)
            del self._run_ends[:covered]
            del self._run_terms[:covered]
        self._returned_index = max(self._returned_index, index)

    def restart(self, index: int, term: int) -> None:
        """Restart after a snapshot; later entries remain if the log has the snapshot's entry."""
        if self.term_at(index) == term and index > self.base_index:
            self.compact(index)
            return
        self._entries = []
        self._run_ends = []
        self._run_terms = []
        self.cached_bytes = 0
        self.base_index, self.base_term = index, term
        self.evicted_index = self._returned_index = index

    def _note_evicted(self, index: int, term: int) -> None:
        if self._run_terms and self._run_terms[-1] == term:
            self._run_ends[-1] = index
        else:
            self._run_ends.append(index)
            self._run_terms.append(term)
        self.evicted_index = index


def _bytes_of(entry: Entry) -> int:
    return len(entry.payload) + ENTRY_OVERHEAD_BYTES
