"""Ends a search or an aggregation whose result does not fit into the memory limit."""

from typing import Final

from respkv.data.budget.memory import MemoryBudget
from respkv.data.commands.estimates import LOGGED_COPIES
from respkv.data.keyspace.keyspace import Keyspace

CHECKED_BYTES: Final = 1 << 20
ADVICE: Final = b"Ask for fewer documents or fields at a time"


class ResultGuard:
    """That of one call. Its steps may run later, so it notes now whether it may be refused."""

    def __init__(
        self, keyspace: Keyspace | None = None, budget: MemoryBudget | None = None
    ) -> None:
        """A call that merges the parts of partitions has no `keyspace`, but the node's `budget`."""
        self._budget = budget
        self._copies = self._checked_bytes = 0
        if keyspace is None:
            return
        context = keyspace.context
        if not context.applying and (context.in_script or not context.must_finish):
            self._budget = keyspace.node.memory_budget
            self._copies = 1 if context.in_script else (LOGGED_COPIES - 1) * context.logs_replies

    def check(self, held_bytes: int, reply_bytes: int = 0) -> None:
        """Measure the process after each MiB. Lua or the log may need copies of a finished reply."""
        more = self._copies * reply_bytes
        if self._budget and max(held_bytes - self._checked_bytes, more) >= CHECKED_BYTES:
            self._checked_bytes = held_bytes
            self._budget.check_result(held_bytes, more, ADVICE)
