"""A sparse array of 32-bit numbers, which takes no Python object for each of them."""

from array import array
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from mypy_extensions import i64

PAGE_BITS: Final = 10
PAGE_WORDS: Final = 1 << PAGE_BITS
PAGE_MASK: Final = PAGE_WORDS - 1


class WordArray:
    """Words by index, in pages of 4 KiB that are allocated on demand, so growth copies nothing.

    The interpreter is fastest with pages of type `array`. Compiled code would create an int object
    for each access to those, but reads and writes a `bytearray` directly.
    """

    def __init__(self) -> None:
        self._pages: list[Any] = []

    def has(self, index: int) -> bool:
        """Return whether the page of `index` exists, as `get` and `set` require."""
        number = index >> PAGE_BITS
        return number < len(self._pages) and self._pages[number] is not None

    def reserve(self, index: int) -> None:
        """Allocate the page of `index`, which does not exist yet, filled with zeros."""
        number = index >> PAGE_BITS
        self._pages += [None] * (number + 1 - len(self._pages))
        zeros = bytearray(4 * PAGE_WORDS)
        self._pages[number] = zeros if COMPILED else array("I", zeros)

    def truncate(self, end: int) -> None:
        """Free the pages from index `end` on, but for one that growth would need again."""
        while len(self._pages) > (end >> PAGE_BITS) + 2:
            self._pages.pop()

    def get(self, index: int) -> int:
        """Return a word."""
        if not COMPILED:
            word: int = self._pages[index >> PAGE_BITS][index & PAGE_MASK]
            return word
        native: i64 = index
        page: bytearray = self._pages[native >> PAGE_BITS]
        at: int = (native & PAGE_MASK) << 2
        first: i64 = page[at]
        second: i64 = page[at + 1]
        third: i64 = page[at + 2]
        fourth: i64 = page[at + 3]
        return first | second << 8 | third << 16 | fourth << 24

    def set(self, index: int, word: int) -> None:
        """Replace a word."""
        if not COMPILED:
            self._pages[index >> PAGE_BITS][index & PAGE_MASK] = word
            return
        native: i64 = index
        bits: i64 = word
        page: bytearray = self._pages[native >> PAGE_BITS]
        at: int = (native & PAGE_MASK) << 2
        page[at] = int(bits & 0xFF)
        page[at + 1] = int(bits >> 8 & 0xFF)
        page[at + 2] = int(bits >> 16 & 0xFF)
        page[at + 3] = int(bits >> 24)

    def free_some(self, pages: int) -> int:
        """Drop at most this many pages from the end, and return how many."""
        freed = min(pages, len(self._pages))
        del self._pages[len(self._pages) - freed :]
        return freed


def _probe() -> None:
    """Do nothing; once mypyc has compiled a function, it has no code object."""


COMPILED: Final[bool] = not hasattr(_probe, "__code__")
