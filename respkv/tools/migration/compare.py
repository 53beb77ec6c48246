"""Compares the keys, values, deadlines, functions and indexes of two servers or clusters."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from respkv.base.errors import CommandError
from respkv.data.commands.hyperloglog.encoding import registers_of
from respkv.data.commands.hyperloglog.sparse import HEADER_BYTES
from respkv.data.keyspace.rdb.payload import FOOTER_BYTES
from respkv.data.keyspace.rdb.values import MODULE, Neutral
from respkv.data.keyspace.type_table.table import TYPES
from respkv.tools.admin.formatting import shown
from respkv.tools.backup.progress import progress_bar
from respkv.tools.migration.compare_parts import PartComparison
from respkv.tools.migration.key_reader import Dumped, KeyChanged, KeyReader
from respkv.tools.migration.sizes import LARGE_BYTES, LENGTH_COMMANDS, in_groups
from respkv.tools.migration.target.json_numbers import differ_by_rounding
from respkv.tools.migration.unsupported import JSON_TYPE, refused_kind, unsupported_kind
from respkv.tools.remote.indexes import is_same_index

TTL_TOLERANCE_MS: Final = 1_000  # for a server that reports only TTLs
PASSES_MAX: Final = 3  # over a large key that changes

ONLY_IN_FIRST: Final = "only_in_first"
ONLY_IN_SECOND: Final = "only_in_second"
TYPE: Final = "type"
VALUE: Final = "value"
DEADLINE: Final = "deadline"
CHANGING: Final = "changing"
LIBRARY: Final = "library"
INDEX: Final = "index"


@dataclass
class Difference:
    """A key that differs, in `db` of the first server. For LIBRARY, `key` is the first line.

    `rounded` has the texts of both sides, if they are documents that differ only by rounding.
    `parts` names what differs of an index whose definitions are the same.
    """

    kind: str
    db: int
    key: bytes
    deadlines_ms: tuple[int, int] = (0, 0)
    rounded: tuple[bytes, bytes] | None = None
    parts: list[str] = field(default_factory=list)

    def describe(self, first: str, second: str) -> str:
        """Return a line that names the two servers as given."""
        if self.kind == LIBRARY:
            return f"the function library {shown(self.key)} differs, or is missing on one side"
        if self.parts:
            return f"the search index {shown(self.key)} differs in: {', '.join(self.parts)}"
        if self.kind == INDEX:
            return f"the search index {shown(self.key)} differs, or is missing on one side"
        one, other = [deadline_ms or "none" for deadline_ms in self.deadlines_ms]
        problems = {
            ONLY_IN_FIRST: f"is missing in {second}",
            ONLY_IN_SECOND: f"is missing in {first}",
            CHANGING: "kept changing while it was compared",
            TYPE: "has different types",
            VALUE: "has differently rounded floats" if self.rounded else "has different values",
            DEADLINE: f"has the deadline {one} in {first}, and {other} in {second}",
        }
        return f"key {shown(self.key)} of database {self.db} {problems[self.kind]}"


class Comparison:
    """One run. Keys and fields that expire meanwhile, by either clock, are not differences.

    With `skips_unsupported`, the second server may lack indexes, and keys that an import skips.
    """

    def __init__(self, first: KeyReader, second: KeyReader, skips_unsupported: bool) -> None:
        self.keys = 0  # of the first server, that were compared
        self.has_compared_functions = False
        self.skipped = 0  # keys of unsupported types, that only the first server has
        self.skipped_indexes = 0  # that the second server lacks, or lacks a part of
        self.is_partial = False  # indexes were not compared
        self.warnings: list[str] = []
        self.unrevealed: list[str] = []  # warnings about parts of indexes that were not compared
        self._readers = first, second
        self._skips_unsupported = skips_unsupported
        is_exact = first.has_absolute_deadlines and second.has_absolute_deadlines
        self._tolerance_ms = 0 if is_exact else TTL_TOLERANCE_MS

    def differences(self, pair: tuple[int, int] | None) -> Iterator[Difference]:
        """Compare a pair of databases, or all; raises like `Server.explaining`."""
        counts = [reader.databases() for reader in self._readers]
        pairs = [pair] if pair else [(db, db) for db in sorted({*counts[0], *counts[1]})]
        total = sum([counts[0].get(one, 0) + counts[1].get(other, 0) for one, other in pairs])
        first, second = self._readers
        with progress_bar("comparing", total, " keys") as bar:
            for one, other in pairs:
                first.select(one)
                second.select(other)
                for keys in first.scan():
                    self.keys += len(keys)
                    yield from self._compare(one, keys)
                    bar.update(len(keys))
                for keys in second.scan():
                    yield from self._compare(one, first.missing(keys))
                    bar.update(len(keys))
        ours, theirs = first.libraries(), second.libraries()
        if ours is not None and theirs is not None:
            self.has_compared_functions = True
            for line in sorted({code.partition(b"\n")[0] for code in set(ours) ^ set(theirs)}):
                yield Difference(LIBRARY, 0, line)
        if pair in (None, (0, 0)):
            yield from self.index_differences()

    def index_differences(self) -> Iterator[Difference]:
        """Compare only the definitions of the search indexes."""
        ours, theirs = [reader.indexes() for reader in self._readers]
        if ours is None or theirs is None:
            self.warnings.append("indexes were not compared: a server refuses FT._LIST or FT.INFO")
            self.is_partial = True
            return
        first, second = self._readers
        our_parts, their_parts = first.index_parts(ours), second.index_parts(theirs)
        self.unrevealed += our_parts.warnings(first.server) + their_parts.warnings(second.server)
        for name in sorted({*ours, *theirs}):
            difference = Difference(INDEX, 0, name)
            if is_same_index(ours.get(name, []), theirs.get(name, [])):
                one, other = our_parts.by_index.get(name, {}), their_parts.by_index.get(name, {})
                difference.parts = sorted(
                    [at for at in one | other if one.get(at) != other.get(at)]
                )
                if not difference.parts:
                    continue
            if self._skips_unsupported and name in ours:
                self.warnings.append(difference.describe(first.server.name, second.server.name))
                self.skipped_indexes += 1
            else:
                yield difference

    def _compare(self, db: int, keys: list[bytes]) -> Iterator[Difference]:
        ours, theirs = [reader.sizes(keys) for reader in self._readers]
        whole: dict[bytes, int] = {}
        for key in ours:
            size = max(ours[key], theirs[key])
            if size <= LARGE_BYTES or not self._is_collection(key):
                whole[key] = size
            elif difference := self._compare_large(db, key, size):
                yield difference
        for group in in_groups(whole):
            yield from self._compare_whole(db, group)

    def _is_collection(self, key: bytes) -> bool:
        return any(reader.head(key)[0] in LENGTH_COMMANDS for reader in self._readers)

    def _compare_large(self, db: int, key: bytes, size: int) -> Difference | None:
        """Equal parts prove nothing if the key has changed between them.

        Where WATCH cannot tell, or may have noticed only expired fields, two passes must agree.
        """
        was_equal = False
        for _ in range(PASSES_MAX):
            for reader in self._readers:
                reader.watch(key)
            parts = PartComparison(self._readers, key, size)
            difference = self._difference_in_parts(db, key, parts)
            changes = {reader.has_changed(key) for reader in self._readers}
            if changes == {False} or (difference and True not in changes):
                return difference
            is_equal = not difference and (True not in changes or parts.has_expiring_fields())
            if is_equal and was_equal:
                return None
            was_equal = is_equal
        return difference or Difference(CHANGING, db, key)

    def _difference_in_parts(self, db: int, key: bytes, parts: PartComparison) -> Difference | None:
        (one, our_ms), (other, their_ms) = [reader.head(key) for reader in self._readers]
        try:
            is_equal = one == other and one in LENGTH_COMMANDS and parts.is_equal(one)
        except KeyChanged:
            is_equal = False
        now_ms = max([reader.now_ms() for reader in self._readers]) + self._tolerance_ms
        has_one = one != b"none" and not 0 < our_ms <= now_ms
        has_other = other != b"none" and not 0 < their_ms <= now_ms
        if not (has_one and has_other):
            kind = ONLY_IN_FIRST if has_one else ONLY_IN_SECOND if has_other else None
        elif not is_equal:
            kind = VALUE if one == other else TYPE
        else:
            kind = DEADLINE if abs(our_ms - their_ms) > self._tolerance_ms else None
        return Difference(kind, db, key, (our_ms, their_ms)) if kind else None

    def _compare_whole(self, db: int, keys: list[bytes]) -> Iterator[Difference]:
        firsts, seconds = [reader.dump(keys) for reader in self._readers]
        now_ms = max([reader.now_ms() for reader in self._readers]) + self._tolerance_ms
        for key in keys:
            one, other = firsts.get(key), seconds.get(key)
            if one != other and (kind := self._kind_of_difference(key, one, other, now_ms)):
                deadlines_ms = one[1] if one else 0, other[1] if other else 0
                rounded = self._rounded(key, one, other) if kind == VALUE else None
                yield Difference(kind, db, key, deadlines_ms, rounded)
                # Correcting the floats must not hide a second difference.
                if rounded and abs(deadlines_ms[0] - deadlines_ms[1]) > self._tolerance_ms:
                    yield Difference(DEADLINE, db, key, deadlines_ms)

    def _rounded(
        self, key: bytes, one: Dumped | None, other: Dumped | None
    ) -> tuple[bytes, bytes] | None:
        if not (one and other and one[0][0] == MODULE) or unsupported_kind(one[0]):
            return None
        name, first = self._readers[0].value_of(key, one[0])
        if name != JSON_TYPE:
            return None
        second = self._readers[1].value_of(key, other[0])[1]
        return (first, second) if differ_by_rounding(first, second) else None

    def _is_unsupported(self, key: bytes, payload: bytes) -> bool:
        reader = self._readers[0]
        return key in reader.converted or bool(
            unsupported_kind(payload) or refused_kind(reader.value_of(key, payload))
        )

    def _kind_of_difference(
        self, key: bytes, one: Dumped | None, other: Dumped | None, now_ms: int
    ) -> str | None:
        if not (one and other and one[0][:-FOOTER_BYTES] == other[0][:-FOOTER_BYTES]):
            first = _content(self._readers[0], key, one, now_ms)
            second = _content(self._readers[1], key, other, now_ms)
            if first is None:
                return None if second is None else ONLY_IN_SECOND
            if second is None:
                is_skipped = self._skips_unsupported and one and self._is_unsupported(key, one[0])
                self.skipped += bool(is_skipped)
                return None if is_skipped else ONLY_IN_FIRST
            if first != second:
                return VALUE if first[0] == second[0] else TYPE
        return DEADLINE if one and other and abs(one[1] - other[1]) > self._tolerance_ms else None


def _content(reader: KeyReader, key: bytes, dumped: Dumped | None, now_ms: int) -> Neutral | None:
    """Return a form of the value that does not depend on its encoding; None if it has expired."""
    if dumped is None or 0 < dumped[1] <= now_ms:
        return None
    if kind := unsupported_kind(dumped[0]):
        return kind, dumped[0]
    return comparable(reader.value_of(key, dumped[0]), now_ms)


def comparable(value: Neutral, now_ms: int) -> Neutral | None:
    """Return what two copies of a value have in common; None if all its fields have expired."""
    name, content = value
    if name == "string" and content[:4] == b"HYLL" and len(content) > HEADER_BYTES:
        with suppress(CommandError, ValueError):  # its bytes depend on options, and on PFCOUNT
            return name, [registers_of(content)]
    content = TYPES[name].comparable(content, now_ms)
    return None if content is None else (name, content)
