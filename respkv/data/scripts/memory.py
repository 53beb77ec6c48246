"""Keeps a running script within Lua's own limit, and its process within the memory limit.

The process is measured whenever the script has allocated, received or passed another MiB, and before
a larger step whose size is known. Lua's allocator gets a limit too, for one large allocation between
two measurements.

Lua's longjmp must not cross a Python frame. So the sandbox calls Python only below `bytes_max`, the
allocator leaves headroom above that for small replies, and its limit is lifted for a large one.
"""

from typing import Any, Final

from respkv.base.errors import Refused
from respkv.base.steps import Steps
from respkv.data.budget.memory import MemoryBudget
from respkv.data.keyspace.context import Effects

MEMORY_MAX: Final = 512 << 20  # of a script in Lua: filling it takes half a second
STEP_BYTES: Final = 1 << 20  # a smaller reply, call or result is small
HEADROOM_BYTES: Final = 64 << 20  # above `MEMORY_MAX`
TIGHT_HEADROOM_BYTES: Final = 6 << 20  # above a lower limit
# A call of up to 50 arguments is copied unexamined while Lua has used less than this share of the room.
UNEXAMINED_SHARE: Final = 64

NO_MEMORY: Final = b"ERR not enough memory: a script may use at most 512 MiB"
_NO_ROOM: Final = (
    b"OOM the script does not fit into the memory limit of the server (%d MiB). Handle less data at "
    b"a time, or raise that limit."
)


class ScriptMemory:
    """The memory of one Lua state, and of the script that is running in it."""

    def __init__(self, runtime: Any) -> None:
        self.budget: MemoryBudget | None = None  # None: there is no memory limit
        self.bytes_max = MEMORY_MAX
        self.was_measured = False  # the script has been large enough for that
        # For the sandbox: see `check_memory` and `check_call` in guard.lua.
        self.limits: Any = runtime.table_from(
            {b"full_kib": MEMORY_MAX >> 10, b"careful_kib": MEMORY_MAX >> 10}
        )
        self._runtime = runtime
        self._is_lifted = False
        self._is_tight = False  # `limits` follow the memory limit
        self._first_bytes = 0  # in Lua, when the script began
        self._measured_bytes = 0  # in Lua, at the last measurement
        self._unmeasured_bytes = 0  # of replies and arguments since then
        self._passed_bytes = 0  # of arguments, which effects and messages keep

    def close(self) -> None:
        """Drop the references to Lua."""
        self._runtime = self.limits = None

    def used_bytes(self) -> int:
        """Return the memory that the Lua state uses."""
        return int(self._runtime.get_memory_used(total=True))

    def begin(self, budget: MemoryBudget | None) -> None:
        """Begin a script, without the cost of a measurement."""
        self.budget, self.was_measured = budget, False
        if budget is not None:
            self._first_bytes = self._measured_bytes = self.used_bytes()
            self._unmeasured_bytes = self._passed_bytes = 0
            self._allow(self._first_bytes, budget.likely_free_bytes())
        elif self._is_tight:
            self._is_tight = False
            self._set_limits(MEMORY_MAX, MEMORY_MAX)

    def count_reply(self, size: int) -> None:
        """Count a reply that Lua receives."""
        self._unmeasured_bytes += size

    def count_call(self, size: int) -> bool:
        """Count the arguments of a call; return whether `reserving` is due."""
        self._passed_bytes += size
        self._unmeasured_bytes += size
        return self._unmeasured_bytes >= STEP_BYTES

    def is_due(self) -> bool:
        """Return whether the script has grown enough for `reserving`."""
        if self.budget is None:
            return False
        grown_bytes = max(self.used_bytes() - self._measured_bytes, 0)
        return grown_bytes + self._unmeasured_bytes >= STEP_BYTES

    def reserving(self, more_bytes: int, effects: Effects | None) -> Steps[None]:
        """Have the cache make room for so much more, and for the entry of the script's effects.

        Raises:
            Refused: there is no room, and the script is large enough to be the cause.
        """
        budget = self.budget
        if budget is None:
            return
        entry_bytes = 0 if effects is None else effects.entry_bytes()
        wanted_bytes = more_bytes + entry_bytes + STEP_BYTES
        free_bytes: int = yield from budget.making_room(wanted_bytes)
        used_bytes = self._measured_bytes = self.used_bytes()
        self._unmeasured_bytes, self.was_measured = 0, True
        held_bytes = max(used_bytes - self._first_bytes, 0) + self._passed_bytes
        if wanted_bytes > max(free_bytes, budget.small_bytes() - held_bytes):
            raise Refused(_NO_ROOM % (budget.limit_bytes >> 20))
        self._allow(used_bytes, max(free_bytes - entry_bytes, budget.small_bytes()), more_bytes)

    def refusal(self) -> Refused:
        """Return the error of a script that has reached `bytes_max`."""
        if self.budget is None or self.bytes_max == MEMORY_MAX:
            return Refused(NO_MEMORY)
        return Refused(_NO_ROOM % (self.budget.limit_bytes >> 20))

    def lift(self) -> None:
        """Let Lua allocate without a limit, until `restrict`."""
        self._is_lifted = True
        self._runtime.set_max_memory(0)

    def restrict(self) -> None:
        """Give the allocator its limit."""
        self._is_lifted = False
        headroom = HEADROOM_BYTES if self.bytes_max == MEMORY_MAX else TIGHT_HEADROOM_BYTES
        self._runtime.set_max_memory(self.bytes_max + headroom, total=True)

    def _allow(self, used_bytes: int, free_bytes: int, reserved_bytes: int = 0) -> None:
        """Until the next measurement, leave a third for what Lua frees and the heap keeps."""
        more_bytes = free_bytes - max(free_bytes - reserved_bytes, 0) // 3
        bytes_max = min(used_bytes + more_bytes, MEMORY_MAX)
        if not self._is_tight or abs(bytes_max - self.bytes_max) >= STEP_BYTES:
            self._is_tight = True
            self._set_limits(bytes_max, min(free_bytes // UNEXAMINED_SHARE, bytes_max))

    def _set_limits(self, bytes_max: int, careful_bytes: int) -> None:
        self.bytes_max = bytes_max
        self.limits[b"full_kib"], self.limits[b"careful_kib"] = bytes_max >> 10, careful_bytes >> 10
        if not self._is_lifted:
            self.restrict()
