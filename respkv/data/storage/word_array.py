"""A sparse array of 32-bit numbers, which takes no Python object for each, and tracks its changes."""

from array import array
from typing import Final

from librt.vecs import vec
from mypy_extensions import i64, u32

PAGE_BITS: Final = 10
PAGE_WORDS: Final = 1 << PAGE_BITS
PAGE_BYTES: Final = 4 * PAGE_WORDS
PAGES_MAX: Final = 1 << 22
BLOCK_BITS: Final = 16
BLOCK_MASK: Final = (1 << BLOCK_BITS) - 1
BLOCK_PAGES: Final = 1 << (BLOCK_BITS - PAGE_BITS)
TOUCHED_AT_ONCE: Final = 64  # see `WordArray.touch`
WORD_BITS: Final = 32
WORD_MASK: Final = (1 << WORD_BITS) - 1
CHANGE_BYTES: Final = 8  # in a journal: the word, then its index

# The state of a page. From SAVED it counts down with each change that is journaled.
UNSAVED: Final = 0  # the next checkpoint writes all of it
SAVED: Final = 254
SHARED: Final = 255  # a checkpoint has yet to write it, so it is copied before a change


class Delta:
    """What leads from an array's last checkpoint to the next, in the order of these fields."""

    def __init__(
        self, kept_pages: int, journal: array[int], pages: dict[int, bytes | None]
    ) -> None:
        self.kept_pages = kept_pages
        self.journal = journal
        self.pages = pages  # None while the array still has the same content
        self.amendments = array("Q")  # a second journal


class WordArray:
    """Words by index. Checkpoints save pages of 4 KiB, and memory is allocated in blocks of 64 pages.

    With an object for each page, a random access would miss the CPU's cache twice.
    """

    def __init__(self) -> None:
        self.number = 0  # identifies it in checkpoints; 0: it was in none
        self._blocks: list[vec[u32]] = []  # each may lack its last pages, or all
        self._states = bytearray()
        self._journal = array("Q")
        self._kept_pages = PAGES_MAX  # the fewest pages since the last checkpoint
        self._shared: dict[int, bytes | None] = {}  # the pages of the last delta
        self._copy_on_write: dict[int, None] | None = None  # the blocks that a `copy` may have too

    def get(self, index: i64) -> i64:
        """Return a word; 0 if it was never set."""
        number = index >> BLOCK_BITS
        if number >= len(self._blocks):
            return 0
        block = self._blocks[number]
        if index & BLOCK_MASK >= len(block):
            return 0
        return i64(block[index & BLOCK_MASK])

    def get_range(self, start: int, end: int, step: int) -> list[int]:
        """Return the words of a range within one block, except those that were never allocated."""
        if start >> BLOCK_BITS >= len(self._blocks):
            return []
        block, first = self._blocks[start >> BLOCK_BITS], start & BLOCK_MASK
        return [int(block[at]) for at in range(first, min(first + end - start, len(block)), step)]

    def touch(self, indexes: list[int]) -> i64:
        """Bring some words into the CPU's cache. This loop is so short that its misses overlap."""
        total: i64 = 0  # returned, or the compiler would drop the reads
        for index in indexes:
            total += self.get(index)
        return total

    def set(self, index: i64, word: i64) -> None:
        """Replace a word."""
        number: int = index >> PAGE_BITS
        if number < len(self._states):
            state = self._states[number]
            if state != UNSAVED:
                if state == SHARED:
                    self._unshare(number)
                self._states[number] = state - 1
                self._journal.append(int(index) << WORD_BITS | int(word))
        self.set_unsaved(index, word)

    def set_unsaved(self, index: i64, word: i64) -> None:
        """Replace a word whose value in checkpoints does not matter."""
        number = index >> BLOCK_BITS
        if number < len(self._blocks):
            if self._copy_on_write is not None:
                self._own_block(number)
            block = self._blocks[number]
            if index & BLOCK_MASK < len(block):
                block[index & BLOCK_MASK] = u32(word)
                return
        block = self._allocate(index >> PAGE_BITS)
        block[index & BLOCK_MASK] = u32(word)

    def end(self) -> int:
        """Return an index from which on all words are 0."""
        return len(self._states) << PAGE_BITS

    def memory_bytes(self) -> int:
        """Return the size of the pages, as if none were missing."""
        return len(self._states) * PAGE_BYTES

    def copy(self) -> WordArray:
        """Return an independent copy, which no checkpoint has. Blocks are copied on write."""
        other = WordArray()
        other._blocks = self._blocks.copy()
        if self._blocks:
            self._copy_on_write = dict.fromkeys(range(len(self._blocks)))
            other._copy_on_write = self._copy_on_write.copy()
        other._states = bytearray(len(self._states))
        return other

    def _own_block(self, number: int) -> None:
        shared = self._copy_on_write
        if shared is not None and number in shared:
            self._blocks[number] = self._blocks[number][:]
            del shared[number]
            if not shared:
                self._copy_on_write = None

    def truncate(self, end: int) -> None:
        """Free the pages from index `end` on, but for one that growth would need again."""
        if len(self._states) > (end >> PAGE_BITS) + 2:
            self.keep_pages((end >> PAGE_BITS) + 2)

    def keep_pages(self, count: int) -> None:
        """Free all pages but the first `count`."""
        for number in range(count, len(self._states)):
            if self._states[number] == SHARED:
                self._unshare(number)
        del self._states[count:]
        del self._blocks[count // BLOCK_PAGES + 1 :]
        if count // BLOCK_PAGES < len(self._blocks):
            self._blocks[-1] = self._blocks[-1][: _start_of(count)]
        self._kept_pages = min(self._kept_pages, count)

    def free_some(self, pages: int) -> int:
        """Drop at most this many pages from the end, and return how many."""
        freed = min(pages, len(self._states))
        self.keep_pages(len(self._states) - freed)
        return freed

    def _allocate(self, page: int) -> vec[u32]:
        """Make a page exist, and return its block. A small array grows page by page."""
        number = page // BLOCK_PAGES
        while len(self._blocks) <= number:
            self._blocks.append(vec[u32]())
        self._own_block(number)
        block = self._blocks[number]
        pages = BLOCK_PAGES if number and not len(block) else page % BLOCK_PAGES + 1
        if pages > len(block) // PAGE_WORDS:
            content = bytes(memoryview(block)).ljust(pages * PAGE_BYTES, b"\0")
            block = self._blocks[number] = _words_of(content)
            self._states.extend(bytes(max(number * BLOCK_PAGES + pages - len(self._states), 0)))
        return block

    def _has_page(self, number: int) -> bool:
        return _start_of(number) < len(self._blocks[number // BLOCK_PAGES])

    def _copy_page(self, number: int) -> bytes:
        start = _start_of(number)
        return bytes(memoryview(self._blocks[number // BLOCK_PAGES])[start : start + PAGE_WORDS])

    def _unshare(self, number: int) -> None:
        if number in self._shared:
            self._shared[number] = self._copy_page(number)

    # --- checkpoints -------------------------------------------------------------------------

    def journal_bytes(self) -> int:
        """Return the memory of the changes that wait for the next checkpoint."""
        return len(self._journal) * CHANGE_BYTES

    def delta_bytes(self) -> int:
        """Return about how large the next delta would be."""
        unsaved = self._states.count(UNSAVED)
        return self.journal_bytes() + unsaved * PAGE_BYTES

    def freeze(self, is_image: bool) -> Delta:
        """Return the changes since the last call, or for an image all pages; nothing is copied."""
        pages: dict[int, bytes | None] = {}
        for number in range(len(self._states)):
            if is_image or self._states[number] == UNSAVED:
                if self._has_page(number):
                    pages[number] = None
                    self._states[number] = SHARED
            else:
                self._states[number] = SAVED
        delta = Delta(self._kept_pages, array("Q") if is_image else self._journal, pages)
        self._journal, self._kept_pages = array("Q"), PAGES_MAX
        self._shared = pages
        return delta

    def amend(self, delta: Delta, index: int) -> None:
        """Put the current value of a word into a delta that was frozen before it was set."""
        delta.amendments.append(index << WORD_BITS | int(self.get(index)))

    def pop_page(self, number: int) -> bytes:
        """Remove a page from the last delta, and return its content."""
        return self._shared.pop(number) or self._copy_page(number)

    def load_page(self, number: int, content: bytearray) -> None:
        """Replace a page by that of a delta."""
        block = self._allocate(number)
        at: i64 = _start_of(number)
        for word in _words_of(content):
            block[at] = word
            at += 1

    def replay(self, journal: bytearray, pages: i64) -> None:
        """Apply the changes of a journal that are within the first `pages`."""
        words = _words_of(journal)
        for at in range(0, len(words), 2 * TOUCHED_AT_ONCE):
            end = min(at + 2 * TOUCHED_AT_ONCE, len(words))
            indexes = [int(words[each + 1]) for each in range(at, end, 2)]
            self.touch(indexes)
            for number, index in enumerate(indexes):
                if index >> PAGE_BITS < pages:
                    self.set_unsaved(index, int(words[at + 2 * number]))

    def mark_saved(self) -> None:
        """End loading: the content is that of the last checkpoint."""
        for number in range(len(self._states)):
            self._states[number] = SAVED if self._has_page(number) else UNSAVED
        self._kept_pages = PAGES_MAX


def _words_of(content: bytes | bytearray) -> vec[u32]:
    return vec[u32](memoryview(content).cast("I"))


def _start_of(page: int) -> int:
    return page % BLOCK_PAGES * PAGE_WORDS
