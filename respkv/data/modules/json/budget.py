"""Bounds the work of one command's paths, so that no path stalls a node."""

from collections.abc import Callable
from typing import Final

from respkv.base.errors import CommandError
from respkv.data.scripts.preemption import checkpoint, is_running

WORK_MAX: Final = 400_000  # units of about a microsecond
KEY_WORK: Final = 100
BYTE_WORK: Final = 16
PAUSE_WORK: Final = 1_000
TOO_MUCH_WORK: Final = (
    b"ERR the path needs too much work; select fewer values, or simplify its regular expression"
)


class Budget:
    """The work that is left. A command with many keys gets a little more for each."""

    def __init__(self, keys: int = 0) -> None:
        self._left = WORK_MAX + KEY_WORK * keys

    def charge(self, work: int) -> None:
        """Raise CommandError if this exceeds the budget."""
        self._left -= work
        if self._left < 0:
            raise CommandError(TOO_MUCH_WORK)


class PausingBudget(Budget):
    """A budget that grows with the documents, and pauses the `Task` that it is charged in.

    Outside a task it cannot pause, and so it does not grow.
    """

    def __init__(self, keys: int = 0) -> None:
        super().__init__(keys)
        self.resumed: Callable[[], None] | None = None  # other paths may have run meanwhile
        self._until_pause = PAUSE_WORK

    def allow(self, document_bytes: int) -> None:
        """Add the work for reading a document of this size several times."""
        if is_running():
            self._left += BYTE_WORK * document_bytes

    def charge(self, work: int) -> None:
        super().charge(work)
        self._until_pause -= work
        if self._until_pause < 0:
            self._until_pause = PAUSE_WORK
            must_abort = checkpoint()
            if self.resumed is not None:
                self.resumed()
            if must_abort:
                raise CommandError(TOO_MUCH_WORK)
