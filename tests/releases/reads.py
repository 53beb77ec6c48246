"""How the expected data of the archives is written down: as reads with their results."""

import time
from collections.abc import Iterator
from typing import Any, Final

ALL_WITH_SCORES: Final = (0, -1, False, True)  # the arguments of `zrange`

Reads = Iterator[tuple[tuple[Any, ...], Any]]  # calls of redis-py, each with its result


class Deadline:
    """Equals a Unix time in the given year. A restore or an upgrade must not drop a deadline."""

    def __init__(self, year: int) -> None:
        self._year = year

    def __eq__(self, seconds: object) -> bool:
        return isinstance(seconds, int) and time.gmtime(seconds).tm_year == self._year

    def __repr__(self) -> str:
        return f"a time in {self._year}"
