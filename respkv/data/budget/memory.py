"""The memory limit, as commands see it. Node-local, so applying an entry never consults it."""

from typing import Protocol

from respkv.base.steps import Steps


class MemoryBudget(Protocol):
    """`MemoryLimit` implements it, and `NodeEnvironment` has one while there is a limit."""

    limit_bytes: int

    def small_bytes(self) -> int:
        """Return the memory that a command may always take."""

    def command_room_bytes(self, wanted_bytes: int) -> int:
        """Return the memory that a command may take."""

    def pinned_room_bytes(self, value_bytes: int) -> int:
        """Return the room for a pinned value of this size, before writes are refused."""

    def check_result(self, held_bytes: int, more_bytes: int, advice: bytes) -> None:
        """Evict from the cache until a read has room to take more, or else raise `Refused`."""

    def likely_free_bytes(self) -> int:
        """Return by how much the process may grow, usually without measuring it again."""

    def making_room(self, wanted_bytes: int) -> Steps[int]:
        """Evict from the cache until the process may grow by so much; return by how much it may."""
