"""What SCAN, SSCAN, HSCAN and ZSCAN have in common: cursor, MATCH and COUNT."""

import re
from collections.abc import Callable, Sequence
from typing import Any, Final

from respkv.commands.arguments import parse_int64
from respkv.commands.common.glob import matcher
from respkv.commands.table import Argv
from respkv.errors import BadSyntax, InvalidCursor
from respkv.keyspace.types.indexed_set import Members
from respkv.steps import Steps, finish
from respkv.wire.reply import Reply, SteppedReply
from respkv.wire.streamed_reply import LONG_ITEMS

_CURSOR: Final = re.compile(rb"[+-]?[0-9]{1,40}|")  # what strtoul accepts, the empty text included
_CURSOR_END: Final = 1 << 64
STEP_MEMBERS: Final = 1_000


def parse_cursor(text: bytes) -> int:
    """Return a SCAN cursor as strtoul reads it; a negative one wraps around.

    Raises:
        InvalidCursor: it is not an integer, or has more than 64 bits.
    """
    if not _CURSOR.fullmatch(text):
        raise InvalidCursor
    cursor = int(text or b"0")
    if abs(cursor) >= _CURSOR_END:
        raise InvalidCursor
    return cursor % _CURSOR_END


class ScanOptions:
    """`matches` is None if all elements match; `type_name` is None if any type does."""

    def __init__(self, cursor: int) -> None:
        self.cursor = cursor
        self.count = 10
        self.matches: Callable[[bytes], object] | None = None
        self.type_name: str | None = None

    def parse(self, argv: Argv, position: int, takes_type: bool = False) -> None:
        """Read the options from argv[position] on.

        Raises:
            CommandError: an option is wrong.
        """
        while position < len(argv):
            option = argv[position].upper()
            if position + 1 == len(argv):
                raise BadSyntax
            if option == b"COUNT":
                self.count = parse_int64(argv[position + 1])
                if self.count < 1:
                    raise BadSyntax
            elif option == b"MATCH":
                pattern = argv[position + 1]
                self.matches = None if pattern == b"*" else matcher(pattern)
            elif option == b"TYPE" and takes_type:
                self.type_name = argv[position + 1].lower().decode(errors="replace")
            else:
                raise BadSyntax
            position += 2

    def reply(self, members: Members) -> Reply:
        """Return the next cursor and the next members."""
        cursor, start, end = members.scan(self.cursor, self.count)
        return self.shown(cursor, members.items[start:end])

    def reply_with_values(
        self, members: Members, values: Sequence[Any], text: Callable[[Any], bytes]
    ) -> Reply:
        """Do the same for members with values, which `text` turns into bytes."""
        cursor, start, end = members.scan(self.cursor, self.count)
        visited = members.items[start:end]
        theirs: Any = values[start:end]  # scores stay in an array: a million floats take 40 ms
        visited.reverse()
        theirs.reverse()
        return self.shown_with_values(cursor, visited, theirs, text)

    def shown(self, cursor: int, visited: list[bytes]) -> Reply:
        """Return the reply for these members; for a value in compact encoding, for all members."""
        if self.matches is None:
            return [b"%d" % cursor, visited]
        return _in_steps_if_long(_matching(cursor, visited, self.matches), visited)

    def shown_with_values(
        self, cursor: int, visited: list[bytes], values: list[Any], text: Callable[[Any], bytes]
    ) -> Reply:
        """Do the same for members with values."""
        steps = _with_values(cursor, visited, values, self.matches, text)
        return _in_steps_if_long(steps, visited, values)


def _in_steps_if_long(steps: Steps[Reply], *visited: list[Any]) -> Reply:
    return SteppedReply(steps, [*visited]) if len(visited[0]) >= LONG_ITEMS else finish(steps)


def _matching(
    cursor: int, members: list[bytes], matches: Callable[[bytes], object]
) -> Steps[Reply]:
    found: list[bytes] = []
    for start in range(0, len(members), STEP_MEMBERS):
        found += [member for member in members[start : start + STEP_MEMBERS] if matches(member)]
        yield 0
    return [b"%d" % cursor, found]


def _with_values(
    cursor: int,
    members: list[bytes],
    values: list[Any],
    matches: Callable[[bytes], object] | None,
    text: Callable[[Any], bytes],
) -> Steps[Reply]:
    found: list[bytes] = []
    for start in range(0, len(members), STEP_MEMBERS):
        end = start + STEP_MEMBERS
        for member, value in zip(members[start:end], values[start:end], strict=True):
            if matches is None or matches(member):
                found += (member, text(value))
        yield 0
    return [b"%d" % cursor, found]


def scan_options(argv: Argv) -> ScanOptions:
    """Return the options of `XSCAN key cursor ...`, with only the cursor parsed.

    Redis looks up the key before it parses the other options, and ignores them if it is missing.
    """
    return ScanOptions(parse_cursor(argv[2]))
