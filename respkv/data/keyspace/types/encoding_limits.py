"""Size limits of Redis' compact encodings, which decide what OBJECT ENCODING reports.

They do not affect respkv's own layout: they are node-local options, not replicated state.
"""

from collections.abc import Callable
from typing import Final


class Limits:
    """Redis' options of the same names; negative values and zero mean what they mean in Redis."""

    def __init__(self) -> None:
        self.hash_max_listpack_entries: int = 512
        self.hash_max_listpack_value: int = 64
        self.list_max_listpack_size: int = -2
        self.set_max_intset_entries: int = 512
        self.set_max_listpack_entries: int = 128
        self.set_max_listpack_value: int = 64
        self.zset_max_listpack_entries: int = 128
        self.zset_max_listpack_value: int = 64

    def configure(self, option: Callable[[str], int]) -> None:
        """Reload the limits from the configuration; `option` returns a directive's value."""
        self.hash_max_listpack_entries = option("hash-max-listpack-entries")
        self.hash_max_listpack_value = option("hash-max-listpack-value")
        self.list_max_listpack_size = option("list-max-listpack-size")
        self.set_max_intset_entries = option("set-max-intset-entries")
        self.set_max_listpack_entries = option("set-max-listpack-entries")
        self.set_max_listpack_value = option("set-max-listpack-value")
        self.zset_max_listpack_entries = option("zset-max-listpack-entries")
        self.zset_max_listpack_value = option("zset-max-listpack-value")


# For values that are stored: they must not depend on the options of one node.
DEFAULT_LIMITS: Final = Limits()
