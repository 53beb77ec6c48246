"""A sparse array of 32-bit numbers, which takes no Python object for each, and tracks its changes."""

from array import array
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from mypy_extensions import i64

PAGE_BITS: Final = 10
PAGE_WORDS: Final = 1 << PAGE_BITS
PAGE_MASK: Final = PAGE_WORDS - 1
PAGE_BYTES: Final = 4 * PAGE_WORDS
PAGES_MAX: Final = 1 << 22
WORD_BITS: Final = 32
WORD_MASK: Final = (1 << WORD_BITS) - 1
CHANGE_BYTES: Final = 8  # in a journal: the word, then its index

# The state of a page. From SAVED it counts down with each change that is journaled.
UNSAVED: Final = 0  # the next checkpoint writes all of it
SAVED: Final = 254
SHARED: Final = 255  # a checkpoint has yet to write it, so it is copied before a change


class Delta:
    """What leads from an array's last checkpoint to the next, in the order of these fields."""

    def __init__(self, kept_pages: int, journal: "array[int]", pages: dict[int, Any]) -> None:
        self.kept_pages = kept_pages
        self.journal = journal
        self.pages = pages
        self.amendments = array("Q")  # a second journal


class WordArray:
    """Words by index, in pages of 4 KiB that are allocated on demand, so growth copies nothing.

    The interpreter is fastest with pages of type `array`. Compiled code would create an int object
    for each access to those, but reads and writes a `bytearray` directly.
    """

    def __init__(self) -> None:
        self.number = 0  # identifies it in checkpoints; 0: it was in none
        self._pages: list[Any] = []
        self._states = bytearray()
        self._journal = array("Q")
        self._kept_pages = PAGES_MAX  # the fewest pages since the last checkpoint

    def get(self, index: "i64") -> "i64":
        """Return a word; 0 if it was never set."""
        number = index >> PAGE_BITS
        if number >= len(self._pages):
            return 0
        page = self._pages[number]
        if page is None:
            return 0
        if not COMPILED:
            word: int = page[index & PAGE_MASK]
            return word
        return _word_at(page, (index & PAGE_MASK) << 2)

    def set(self, index: "i64", word: "i64") -> None:
        """Replace a word."""
        number: int = index >> PAGE_BITS
        if number < len(self._pages):
            state = self._states[number]
            if state != UNSAVED:
                if state == SHARED:
                    self._pages[number] = self._pages[number][:]
                self._states[number] = state - 1
                self._journal.append(int(index) << WORD_BITS | int(word))
        self.set_unsaved(index, word)

    def set_unsaved(self, index: "i64", word: "i64") -> None:
        """Replace a word whose value in checkpoints does not matter."""
        number = index >> PAGE_BITS
        found = self._pages[number] if number < len(self._pages) else None
        if found is None:
            found = self._put_page(number, bytearray(PAGE_BYTES))
        if not COMPILED:
            found[index & PAGE_MASK] = word
            return
        page: bytearray = found
        at: int = (index & PAGE_MASK) << 2
        page[at] = int(word & 0xFF)
        page[at + 1] = int(word >> 8 & 0xFF)
        page[at + 2] = int(word >> 16 & 0xFF)
        page[at + 3] = int(word >> 24 & 0xFF)

    def end(self) -> int:
        """Return an index from which on all words are 0."""
        return len(self._pages) << PAGE_BITS

    def memory_bytes(self) -> int:
        """Return the size of the pages, as if none were missing."""
        return len(self._pages) * PAGE_BYTES

    def truncate(self, end: int) -> None:
        """Free the pages from index `end` on, but for one that growth would need again."""
        if len(self._pages) > (end >> PAGE_BITS) + 2:
            self.keep_pages((end >> PAGE_BITS) + 2)

    def keep_pages(self, count: int) -> None:
        """Free all pages but the first `count`."""
        del self._pages[count:]
        del self._states[count:]
        self._kept_pages = min(self._kept_pages, count)

    def free_some(self, pages: int) -> int:
        """Drop at most this many pages from the end, and return how many."""
        freed = min(pages, len(self._pages))
        self.keep_pages(len(self._pages) - freed)
        return freed

    def _put_page(self, number: int, content: bytearray) -> Any:
        missing = number + 1 - len(self._pages)
        if missing > 0:
            self._pages += [None] * missing
            self._states.extend(bytes(missing))
        page: Any = content if COMPILED else array("I", content)
        self._pages[number] = page
        return page

    # --- checkpoints -------------------------------------------------------------------------

    def delta_bytes(self) -> int:
        """Return about how large the next delta would be."""
        unsaved = self._states.count(UNSAVED)
        return len(self._journal) * CHANGE_BYTES + unsaved * PAGE_BYTES

    def freeze(self, is_image: bool) -> Delta:
        """Return the changes since the last call, or for an image all pages; nothing is copied."""
        pages: dict[int, Any] = {}
        for number in range(len(self._pages)):
            if is_image or self._states[number] == UNSAVED:
                if self._pages[number] is not None:
                    pages[number] = self._pages[number]
                    self._states[number] = SHARED
            else:
                self._states[number] = SAVED
        delta = Delta(self._kept_pages, array("Q") if is_image else self._journal, pages)
        self._journal, self._kept_pages = array("Q"), PAGES_MAX
        return delta

    def amend(self, delta: Delta, index: int) -> None:
        """Put the current value of a word into a delta that was frozen before it was set."""
        delta.amendments.append(index << WORD_BITS | int(self.get(index)))

    def thaw(self, number: int) -> None:
        """Note that the last delta no longer needs a page."""
        if number < len(self._pages) and self._states[number] == SHARED:
            self._states[number] = SAVED

    def load_page(self, number: int, content: bytearray) -> None:
        """Replace a page by that of a delta."""
        self._put_page(number, content)

    def replay(self, journal: bytearray, pages: "i64") -> None:
        """Apply the changes of a journal that are within the first `pages`."""
        at: i64 = 0
        end: i64 = len(journal)
        while at < end:
            index = _word_at(journal, at + 4)
            if index >> PAGE_BITS < pages:
                self.set_unsaved(index, _word_at(journal, at))
            at += CHANGE_BYTES

    def mark_saved(self) -> None:
        """End loading: the content is that of the last checkpoint."""
        self._states = bytearray([UNSAVED if page is None else SAVED for page in self._pages])
        self._kept_pages = PAGES_MAX


def _word_at(data: bytearray, offset: "i64") -> "i64":
    at: int = offset
    first: i64 = data[at]
    second: i64 = data[at + 1]
    third: i64 = data[at + 2]
    fourth: i64 = data[at + 3]
    return first | second << 8 | third << 16 | fourth << 24


def _probe() -> None:
    """Do nothing; once mypyc has compiled a function, it has no code object."""


COMPILED: Final[bool] = not hasattr(_probe, "__code__")
