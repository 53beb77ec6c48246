"""Bounds the work of one command's paths, so that no path stalls a node."""

from typing import Final

from respkv.errors import CommandError

WORK_MAX: Final = 400_000  # units of about a microsecond
KEY_WORK: Final = 100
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
