"""Key specifications, as in Redis: where a command's keys are in its argv."""

from collections.abc import Callable


class KeySpec:
    """Locates some of a command's keys, and says how the command accesses them.

    Attributes:
        access: Redis' key-spec flags, such as "RW access update".
        keys: (first, last, step), as positions in argv. A negative `last` counts from the end.
        keyword: if set, the keys follow this token. The search for it starts at `first`, and runs
            backwards from the end if `first` is negative.
        limit: with a negative `last`, only 1/limit of the remaining arguments are keys.
        counted: the argument at `first` is the number of keys, and the keys follow it.
        unknown: Redis' key specs cannot express where the keys are.
        finder: returns the positions of the keys, if the fields above are not enough.
    """

    def __init__(
        self,
        access: str,
        keys: tuple[int, int, int],
        keyword: str = "",
        limit: int = 0,
        counted: bool = False,
        unknown: bool = False,
        finder: Callable[[list[bytes]], list[int]] | None = None,
    ) -> None:
        self.access = access
        self.keys = keys
        self.keyword = keyword
        self.limit = limit
        self.counted = counted
        self.unknown = unknown
        self.finder = finder

    def is_range(self) -> bool:
        """Return whether (first, last, step) alone locates the keys."""
        return not (self.keyword or self.counted or self.unknown)

    def reads_value(self) -> bool:
        """Return False if the keys are only overwritten or removed."""
        return not self.access.startswith(("OW", "RM"))

    def incomplete(self) -> bool:
        """Return whether the command may have keys that no specification covers."""
        return "incomplete" in self.access

    def find(self, argv: list[bytes]) -> list[int]:
        """Return the positions of the keys in `argv`; empty if the command is malformed."""
        first, last, step = self.keys
        count = len(argv)
        if self.finder is not None:
            return self.finder(argv)
        if self.unknown:
            return []
        if self.keyword:
            first = self._after_keyword(argv)
            if first == 0:
                return []
        if self.counted:
            number = argv[first] if first < count else b""
            if not number.isdigit() or len(number) > 9 or first + int(number) * step >= count:
                return []
            return list(range(first + 1, first + 1 + int(number) * step, step))
        if self.keyword and last >= 0:
            last += first
        if last < 0:
            last += count
            if self.limit > 1:
                last = first + (count - first) // self.limit - 1
        if first >= count or last >= count:
            return []
        return list(range(first, last + 1, step))

    def _after_keyword(self, argv: list[bytes]) -> int:
        keyword = self.keyword.encode()
        start = self.keys[0]
        if start > 0:
            candidates = range(start, len(argv) - 1)
        else:
            candidates = range(len(argv) + start, 0, -1)
        for position in candidates:
            if argv[position].upper() == keyword:
                return position + 1
        return 0


def positions(specs: tuple[KeySpec, ...]) -> tuple[int, int, int, bool]:
    """Return COMMAND INFO's (first, last, step), and whether the command has movable keys.

    As in Redis' populateCommandLegacyRangeSpec, consecutive plain ranges are merged.
    """
    if len(specs) == 1 and specs[0].is_range():
        return *specs[0].keys, specs[0].incomplete()
    first, last, movable = 0, 0, False
    for spec in specs:
        if not spec.is_range() or spec.keys[2] != 1 or (last and last != spec.keys[0] - 1):
            movable = True
            continue
        movable = movable or spec.incomplete()
        first = first or spec.keys[0]
        last = spec.keys[1] if last >= 0 else last
    return first, last, 1 if first else 0, movable
