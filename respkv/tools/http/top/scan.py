"""Scans all databases for prefixes, large keys and queues, with one user's ordinary commands."""

import re
import time
from collections import Counter, deque
from collections.abc import Callable
from typing import Any, Final

from respkv.tools.http.backend.client import Nodes
from respkv.tools.http.backend.key_details import KeyDetails, key_details, read_each
from respkv.tools.http.top.tables import ROWS_MAX, Row

PAGE_KEYS: Final = 200
PREFIXES_MAX: Final = 10_000
SUBPREFIXES_MAX: Final = 8  # a prefix with more second parts is not divided by them
TREND_SAMPLES: Final = 10
_PREFIX: Final = re.compile(rb"([^:]{0,100}:)([^:]{0,100}:)?|([^-_./|]{0,100}[-_./|])|")
_LENGTHS: Final = {"list": b"LLEN", "zset": b"ZCARD", "stream": b"XLEN"}

Name = tuple[int, bytes]  # a database and a key


class Ranking:
    """The largest keys and the longest queues of those that were examined."""

    def __init__(self) -> None:
        self.largest: list[Row] = []
        self.longest: dict[Name, int] = {}

    async def examine(self, db: int, nodes: Nodes, keys: list[bytes]) -> dict[bytes, KeyDetails]:
        """Rank some keys of a database, and return their details; raises as `Nodes.call` does."""
        details = dict(zip(keys, await key_details(nodes, keys), strict=True))
        lengths = await _lengths(nodes, {key: each["type"] for key, each in details.items()})
        longest = self.longest | {(db, key): length for key, length in lengths.items()}
        self.longest = dict(Counter(longest).most_common(ROWS_MAX))
        rows = [
            {"db": db, "key": key, "type": each["type"], "bytes": each["memory_bytes"]}
            for key, each in details.items()
            if each["memory_bytes"]
        ]
        self.largest = largest_of(self.largest + rows)
        return details


def largest_of(rows: list[Row]) -> list[Row]:
    """Return the largest keys. Of two rows for one key, the later one counts."""
    unique = {(row["db"], row["key"]): row for row in rows}
    return sorted(unique.values(), key=lambda row: -row["bytes"])[:ROWS_MAX]


class Scan:
    """One pass over the keys. It visits the databases in turn, so that a large one hides none."""

    def __init__(self, databases: list[int]) -> None:
        self.cursors = dict.fromkeys(databases, 0)  # of those that have more keys
        self.seen = self.hidden = 0
        self.errors: dict[int, str] = {}  # of the databases that were given up
        self.ranking = Ranking()
        # By the first and second part of a prefix; the key None stands for all second parts.
        self._prefixes: dict[Name, dict[bytes | None, Counter[str]]] = {}

    async def advance(self, db: int, nodes: Nodes) -> None:
        """Examine a database's next page; raises as `Nodes.call` does."""
        cursor, keys = await nodes.scan(self.cursors[db], "COUNT", PAGE_KEYS)
        details = await self.ranking.examine(db, nodes, keys)
        self.seen += len(keys)
        for key, each in details.items():
            if size := each["memory_bytes"]:
                self._count(db, key, size, each["ttl_ms"] == -1)
            elif each["type"] != "none":
                self.hidden += 1
        del self.cursors[db]
        if cursor:
            self.cursors[db] = cursor

    def _count(self, db: int, key: bytes, size: int, is_persistent: bool) -> None:
        match = _PREFIX.match(key)
        assert match is not None
        first, second = match[1] or match[3] or b"(no prefix)", match[2] or b""
        if (db, first) not in self._prefixes and len(self._prefixes) >= PREFIXES_MAX:
            first, second = b"(other prefixes)", b""
        parts = self._prefixes.setdefault((db, first), {})
        if second not in parts and len(parts) == SUBPREFIXES_MAX:
            parts = self._prefixes[db, first] = {None: sum(parts.values(), Counter[str]())}
        counts = parts.setdefault(None if None in parts else second, Counter())
        counts.update(keys=1, bytes=size, persistent=int(is_persistent))

    def prefixes(self) -> list[Row]:
        """Return the prefixes, largest first."""
        rows: list[Row] = [
            {"db": db, "prefix": first + (second or b""), "keys": counts["keys"],
             "bytes": counts["bytes"], "without_ttl": counts["persistent"] / counts["keys"]}
            for (db, first), parts in self._prefixes.items()
            for second, counts in parts.items()
        ]  # fmt: skip
        return sorted(rows, key=lambda row: -row["bytes"])


class Queues:
    """The recent lengths of some lists, sorted sets and streams."""

    def __init__(self) -> None:
        self._rows: dict[Name, Row] = {}
        self._lengths: dict[Name, deque[tuple[float, int]]] = {}

    async def measure(self, names: set[Name], client_of: Callable[[int], Nodes]) -> None:
        """Follow those of the keys that are queues; raises as `Nodes.call` does."""
        rows: dict[Name, Row] = {}
        for db in {db for db, _ in names}:
            nodes, keys = client_of(db), [key for each, key in names if each == db]
            found = await read_each(nodes, {key: [b"TYPE"] for key in keys})
            types = {key: kind and kind.decode() for key, kind in found.items()}
            lengths, now = await _lengths(nodes, types), time.monotonic()
            streams = [key for key in lengths if types[key] == "stream"]
            groups = await read_each(nodes, {key: [b"XINFO", b"GROUPS"] for key in streams})
            lengths |= {key: 0 for key in keys if types[key] == "none"}
            for key, length in lengths.items():
                recent = self._lengths.setdefault((db, key), deque(maxlen=TREND_SAMPLES))
                trend = round((length - recent[0][1]) / (now - recent[0][0]), 1) if recent else None
                recent.append((now, length))
                rows[db, key] = {"db": db, "key": key, "type": types[key], "length": length}
                rows[db, key] |= {"per_second": trend, **_slowest_group(groups.get(key) or [])}
        self._rows, self._lengths = rows, {name: self._lengths[name] for name in rows}

    def rows(self, blocked: Counter[Name]) -> list[Row]:
        """Return the queues that exist or have workers: those that grow first, then by length."""
        rows = [{**row, "blocked": blocked[name]} for name, row in self._rows.items()]
        rows.sort(key=lambda row: ((row["per_second"] or 0) <= 0, -row["length"]))
        return [row for row in rows if row["type"] != "none" or row["blocked"]]


async def _lengths(nodes: Nodes, types: dict[bytes, Any]) -> dict[bytes, int]:
    commands = {key: [_LENGTHS[kind]] for key, kind in types.items() if kind in _LENGTHS}
    lengths = await read_each(nodes, commands)
    return {key: length for key, length in lengths.items() if length is not None}


def _slowest_group(reply: list[Any]) -> Row:
    groups = [dict(zip(each[::2], each[1::2], strict=True)) for each in reply]
    group = max(groups, key=lambda each: (each[b"lag"] or 0) + each[b"pending"], default={})
    return {"group": group.get(b"name"), "lag": group.get(b"lag"), "pending": group.get(b"pending")}
