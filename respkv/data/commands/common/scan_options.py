"""Cursor, options and replies shared by SCAN, SSCAN, HSCAN and ZSCAN."""

import re
from collections.abc import Callable
from functools import partial
from itertools import compress
from typing import Any, Final
from zlib import crc32

from respkv.base.digits import short_number
from respkv.base.errors import BadSyntax, CommandError, InvalidCursor
from respkv.base.semantics import SCAN_COUNT_SEMANTICS, SCAN_SEMANTICS, SMALL_SET_PAGE_SEMANTICS
from respkv.base.steps import Steps, finish
from respkv.data.commands.arguments import int64_or_none, parse_int64
from respkv.data.commands.common.glob import matcher, selected
from respkv.data.commands.common.semantics import answers_as_redis_7, semantics_in_use
from respkv.data.commands.long_reads import Read, by_position, reply_of
from respkv.data.commands.sizes.rules import COUNTED, LOWER_COUNT, MEASURED, Keys, SizeRule
from respkv.data.commands.sizes.selections import extrapolated, row_bytes, sampled
from respkv.data.commands.sizes.values import STRING_BYTES, Size, Sizes
from respkv.data.commands.table import Argv
from respkv.data.keyspace.cache.subtables import Subtable
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.scan_generations import GENERATIONS, ONE_PAGE_MAX
from respkv.data.keyspace.slots import slot_of
from respkv.data.keyspace.types.collection import IndexedContainer, Rows
from respkv.data.wire.reply import Reply, SteppedReply
from respkv.data.wire.streamed_reply import LONG_ITEMS

_CURSOR: Final = re.compile(rb"[ \t-\r]*[+-]?[0-9]{1,40}")  # as strtoul
_OLD_CURSOR: Final = re.compile(rb"[+-]?[0-9]{1,40}|")
_TAGGED_PATTERN: Final = re.compile(rb"[^*?[\\{]*\{[^*?[\\}]+\}")
_CURSOR_END: Final = 1 << 64
STEP_MEMBERS: Final = 1_000
RESTARTS_MAX: Final = 2  # of one scan, which then goes on by the hashes of the names
# Before SCAN_COUNT_SEMANTICS, each such page reads everything, and returns some shares of the hashes.
SHARES: Final = 16
SHARE_ITEMS_MIN: Final = 10_000  # such a page takes enough shares for this many
_MARKS: Final = GENERATIONS * (RESTARTS_MAX + 2)
_MARKED: Final = 1 << 30  # the first cursor with a mark; up to 260,000 positions fit in 31 bits
_NO_SHARES: Final = range(0)
_OMISSIONS: Final = (b"NOVALUES", b"NOSCORES")


def parse_cursor(raw: bytes, as_redis_7: bool = False) -> int:
    """Parse a SCAN cursor as strtoul does. Redis 7.0 also accepted "" and negative integers.

    Raises:
        InvalidCursor: `raw` is not an integer, is negative, or does not fit in 64 bits.
    """
    if (cursor := short_number(raw)) >= 0:
        return cursor
    if not (_OLD_CURSOR if as_redis_7 else _CURSOR).fullmatch(raw):
        raise InvalidCursor
    if not as_redis_7 and raw[:1] == b"-" and int64_or_none(raw) is not None:
        raise InvalidCursor
    cursor = int(raw or b"0")
    if abs(cursor) >= _CURSOR_END:
        raise InvalidCursor
    return cursor % _CURSOR_END


def position_and_mark(cursor: int) -> tuple[int, int]:
    """Split a cursor. Its mark has the number of restarts, and the generation."""
    return (cursor, 0) if cursor < _MARKED else divmod(cursor - _MARKED, _MARKS)


def tagged_slot(pattern: bytes) -> int | None:
    """Return the slot of a pattern's hash tag, unless a wildcard comes before its end."""
    return slot_of(pattern) if _TAGGED_PATTERN.match(pattern) else None


class ScanOptions:
    """The cursor and options of a scan; `matches` and `type_name` are None for no filter."""

    def __init__(self, cursor: int, explains_novalues: bool = False) -> None:
        self.cursor = cursor
        self._explains_novalues = explains_novalues  # where Redis 7.0 has a syntax error
        self.count = 10
        self._pattern = b"*"
        self.matches: Callable[[bytes], object] | None = None
        self.type_name: str | None = None
        self.omits_values = False
        self._mark = -1  # of the next cursor: the restarts and the generation; -1: it has none
        self.goes_by_hashes = False  # then `scan_by_hashes.py` makes the page
        self.shares = _NO_SHARES  # of this page, where older semantics go by hashes
        self._read: Read = by_position

    def parse(
        self, argv: Argv, position: int, accepts_type: bool = False, omission: bytes = b""
    ) -> None:
        """Parse MATCH, COUNT and, if accepted, TYPE, starting at argv[position].

        `omission` is the command's option for a reply without values, if it has one.

        Raises:
            CommandError: an option is invalid.
        """
        while position < len(argv):
            option = argv[position].upper()
            if omission and option == omission:
                self.omits_values = True
                position += 1
                continue
            if option == b"NOVALUES" and self._explains_novalues:
                raise CommandError(b"ERR NOVALUES option can only be used in HSCAN")
            if position + 1 == len(argv):
                raise BadSyntax
            if option == b"COUNT":
                self.count = parse_int64(argv[position + 1])
                if self.count < 1:
                    raise BadSyntax
            elif option == b"MATCH":
                pattern = self._pattern = argv[position + 1]
                self.matches = None if pattern == b"*" else matcher(pattern)
            elif option == b"TYPE" and accepts_type:
                self.type_name = argv[position + 1].lower().decode(errors="replace")
            else:
                raise BadSyntax
            position += 2

    def select(self, names: list[bytes]) -> list[bytes]:
        """Return the names that pass `matches`."""
        return selected(self._pattern, self.matches, names)

    def only_slot(self) -> int | None:
        """Return the slot of all keys that match, if the pattern begins with a fixed hash tag."""
        return tagged_slot(self._pattern)

    def resume(self, keyspace: Keyspace, generation: int, size: int) -> None:
        """Make `cursor` a position. One of another generation is void, so the scan starts over.

        A scan that keeps starting over would never end. It goes on in the order of the names'
        hashes instead, which no change disturbs, and `cursor` is then a place in that order.
        """
        if not generation and self.cursor < _MARKED:  # it is a position already
            self._mark = 0
            return
        position, mark = position_and_mark(self.cursor)
        restarts, earlier = divmod(mark, GENERATIONS)
        if position and earlier != generation and restarts <= RESTARTS_MAX:
            position, restarts = 0, restarts + 1
        self.cursor, self._mark = position, restarts * GENERATIONS + generation
        if restarts <= RESTARTS_MAX:
            return
        if semantics_in_use(keyspace) >= SCAN_COUNT_SEMANTICS:
            self.cursor, self.goes_by_hashes = position * GENERATIONS + earlier, True
        else:
            left = position if 0 < position < SHARES else SHARES
            taken = max(SHARES * max(self.count, SHARE_ITEMS_MIN) // max(size, 1), 1)
            self.shares = range(max(left - taken, 0), left)
            self.matches = partial(_is_in_shares, self.shares, self.matches)
            self._read = partial(_rows_in_shares, self.shares)

    def resume_in(self, keyspace: Keyspace, key: bytes, size: int) -> None:
        """Like `resume`, for the elements of a key."""
        semantics = semantics_in_use(keyspace)
        if size <= ONE_PAGE_MAX and semantics >= SMALL_SET_PAGE_SEMANTICS:
            self.cursor, self.count = 0, ONE_PAGE_MAX
        elif semantics >= SCAN_SEMANTICS:
            self.resume(keyspace, keyspace.scans.of_key(keyspace.db_index, key), size)

    def next_cursor(self, start: int) -> int:
        """Return the cursor that follows a page with this first position."""
        start = self.shares.start if self.shares else start
        is_marked = (start > 0 and self._mark > 0) or (start >= _MARKED and self._mark == 0)
        return _MARKED + start * _MARKS + self._mark if is_marked else start

    def cursor_by_hashes(self, place: int) -> int:
        """Return the cursor for a place in the order of hashes. It needs no generation."""
        position, rest = divmod(place, GENERATIONS)
        return _MARKED + position * _MARKS + (RESTARTS_MAX + 1) * GENERATIONS + rest

    def page(self, size: int) -> tuple[int, int, int]:
        """Return the start and the end of the positions to visit, and the next cursor.

        A cursor has the number of positions still to visit (0 at the start: all). So an item that
        fills the gap of a removed one never moves from an unvisited position to a visited one.
        """
        if self.shares:
            return 0, size, self.next_cursor(0)
        end = self.cursor if 0 < self.cursor < size else size
        start = max(end - self.count, 0)
        return start, end, self.next_cursor(start)

    def reply(self, value: IndexedContainer) -> Reply:
        """Scan the next page of a set, and return the reply with the next cursor."""
        start, end, cursor = self.page(len(value))
        return reply_of(
            value, start, end, lambda visited, _: self.page_reply(cursor, visited), self._read
        )

    def reply_with_values(self, value: IndexedContainer, render: Callable[[Any], bytes]) -> Reply:
        """Scan the next page of members with their values, which `render` formats."""
        start, end, cursor = self.page(len(value))
        return reply_of(value, start, end, partial(self._backwards, cursor, render), self._read)

    def _backwards(
        self, cursor: int, render: Callable[[Any], bytes], visited: list[bytes], values: Any
    ) -> Reply:
        visited.reverse()
        values.reverse()  # scores stay an array: 1M floats take 40 ms
        return self.page_reply_with_values(cursor, visited, values, render)

    def page_reply(self, cursor: int, visited: list[bytes]) -> Reply:
        """Return the reply for one page, filtered by MATCH. A compact encoding is a single page."""
        if self.matches is None:
            return [b"%d" % cursor, visited]
        return _stepped_if_long(_matching(cursor, visited, self), visited)

    def page_reply_with_values(
        self, cursor: int, visited: list[bytes], values: Any, render: Callable[[Any], bytes]
    ) -> Reply:
        """Return the reply for one page of members with their values, filtered by MATCH."""
        if self.omits_values:
            return self.page_reply(cursor, visited)
        steps = _with_values(cursor, visited, values, self, render)
        return _stepped_if_long(steps, visited, values)


def _is_in_shares(shares: range, matches: Callable[[bytes], object] | None, name: bytes) -> object:
    return crc32(name) % SHARES in shares and (matches is None or matches(name))


def _rows_in_shares(shares: range, value: IndexedContainer, start: int, end: int) -> Rows:
    """Read rows, and keep only those of the page, since all of them may not fit into memory."""
    names, values = value.rows(start, end)
    are_kept = [_is_in_shares(shares, None, name) for name in names]
    return list(compress(names, are_kept)), list(compress(values or (), are_kept))


def _stepped_if_long(steps: Steps[Reply], *visited: Any) -> Reply:
    return SteppedReply(steps, [*visited]) if len(visited[0]) >= LONG_ITEMS else finish(steps)


def _matching(cursor: int, members: list[bytes], options: ScanOptions) -> Steps[Reply]:
    found: list[bytes] = []
    for start in range(0, len(members), STEP_MEMBERS):
        found += options.select(members[start : start + STEP_MEMBERS])
        yield 0
    return [b"%d" % cursor, found]


def _with_values(
    cursor: int,
    members: list[bytes],
    values: Any,  # a list, or an array of scores
    options: ScanOptions,
    render: Callable[[Any], bytes],
) -> Steps[Reply]:
    found: list[bytes] = []
    for start in range(0, len(members), STEP_MEMBERS):
        end = start + STEP_MEMBERS
        kept = None if options.matches is None else set(options.select(members[start:end]))
        for member, value in zip(members[start:end], values[start:end], strict=True):
            if kept is None or member in kept:
                found += (member, render(value))
        yield 0
    return [b"%d" % cursor, found]


def scan_options(keyspace: Keyspace, argv: Argv, cursor_at: int = 2) -> ScanOptions:
    """Return the options of a scan with only the cursor parsed.

    Redis looks up the key before it parses the other options, and ignores them if the key is
    missing.
    """
    as_redis_7 = answers_as_redis_7(keyspace)
    return ScanOptions(parse_cursor(argv[cursor_at], as_redis_7), not as_redis_7)


def _page(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """A value with a compact encoding is one page. A sample tells how much of a page matches."""
    size, options = sizes.loaded(keys[0]), scan_options(sizes.keyspace, argv)
    options.parse([word for word in argv if word.upper() not in _OMISSIONS], 3)
    value = size.value
    if not isinstance(value, IndexedContainer):
        return size
    options.resume_in(sizes.keyspace, keys[0], size.count)
    if options.goes_by_hashes:
        return size.part(min(options.count, size.count))
    if options.shares:
        return size.part(size.count * len(options.shares) // SHARES)
    start, end, _ = options.page(size.count)
    if value.encoding(sizes.keyspace.node.limits) not in (b"hashtable", b"skiplist"):
        start, end = 0, size.count
    page, matches = size.part(end - start), options.matches
    if value.is_paged():  # all its rows are read, whatever matches
        names: Subtable = value.subtables()[0]
        rows = [
            row_bytes(names.by_position.get(at), names.table.address(at))
            for at in range(start, end)
        ]
        return page.corrected(sum(rows), 2 * STRING_BYTES)
    if matches is None:
        return page
    found = [value.rows(start + at, start + at + 1)[0][0] for at in sampled(page.count)]
    return page.part(extrapolated(len(list(filter(matches, found))), page.count))


SCANNED: Final = SizeRule(_page, LOWER_COUNT, COUNTED | MEASURED)
