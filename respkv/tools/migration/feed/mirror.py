"""`respkv export --follow`: copies all keys, and then each key that the change feed names.

A key is read after its event, so the copy is at least as new as the event, and any later change has
an event of its own. For the same reason a flush or a swap cannot be repeated at the destination,
which may hold newer values already: the database is scanned again instead.
"""

import secrets
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import closing
from itertools import chain, product
from typing import Any, Final

from respkv.data.keyspace.feed import FLUSHED, SWAPPED
from respkv.tools.admin.feed import GAP, NOW, Cursor
from respkv.tools.migration.errors import MigrationError, ServerUnavailable
from respkv.tools.migration.feed.client import POLL_SECONDS, Call, FeedClient
from respkv.tools.migration.feed.destination import Destination
from respkv.tools.migration.feed.large_keys import TEMPORARY_PREFIX, LargeKeys
from respkv.tools.migration.key_reader import SCAN_KEYS
from respkv.tools.migration.live.pause import PROBE_SECONDS, is_paused
from respkv.tools.migration.server import ALL_SLOTS, Server, Shard
from respkv.tools.migration.sizes import LARGE_BYTES, in_groups
from respkv.tools.remote.client import ErrorReply
from respkv.tools.remote.indexes import Definitions, read_indexes
from respkv.tools.remote.refusals import code_of

STATUS_SECONDS: Final = 1.0
_READ_WHOLE: Final = (
    "Large keys are read whole, which stalls the source. Reading them in parts needs a user who "
    "may read all keys and has +@admin."
)
_PAUSED: Final = "has paused its writes, as after import --finish: run CLIENT UNPAUSE there"
_OF_DATABASES: Final = (FLUSHED.decode(), SWAPPED.decode())


class Mirror:
    """Lasts for one connection to the destination, and until the first gap in the feed."""

    def __init__(self, source: FeedClient, destination: Destination) -> None:
        self.events = self._whole_keys = 0  # read and written so far
        self.large = LargeKeys(source, destination, self._copy_whole)
        self._reveals_sizes = True
        self._source = source
        self._destination = destination
        streams = source.require_on()
        self.prefixes = tuple(streams[0].prefixes)
        self._cursor = Cursor(NOW, streams)
        self._scans = {db: self._rescan(db) for db in self._used_databases()}
        self._functions = b""
        self._indexes: Definitions | None = {}

    @property
    def keys(self) -> int:
        """How many keys were written so far."""
        return self._whole_keys + self.large.copies

    @property
    def is_scanning(self) -> bool:
        """Whether a database is still being copied as a whole."""
        return bool(self._scans or self.large.scanned)

    def step(self) -> bool:
        """Handle some events, a page of a scan and parts of a large key; return False if idle."""
        events = self._source.read(self._cursor)
        changed: defaultdict[int, set[bytes]] = defaultdict(set)
        for event in events:
            self._cursor.advance(event)
            if event.event in _OF_DATABASES:
                self._scans[event.db] = self._rescan(event.db)
                self.large.restart(event.db)
            else:
                changed[event.db].add(event.key)
        self.events += len(events)
        if self._scans:
            db, scan = next(iter(self._scans.items()))
            if (page := next(scan, None)) is None:
                del self._scans[db]
            else:
                changed[db].update(key for key in page if self._is_covered(key))
        for db, keys in changed.items():
            while keys:
                self._copy(db, [keys.pop() for _ in range(min(len(keys), SCAN_KEYS))])
        return self.large.step() or bool(events or self._scans)

    def _is_covered(self, key: bytes) -> bool:
        if key.startswith(TEMPORARY_PREFIX):  # an earlier run may have left it at the destination
            return key != self.large.temporary
        return key.startswith(self.prefixes or b"")

    def catch_up(self) -> None:
        """Return once the destination has every write that was acknowledged before this call."""
        # A server that has grown into replicated mode had refused READWRITE on these connections.
        self._source.close()
        end = Cursor(NOW, self._source.require_on())
        while self._scans or not self._cursor.has_reached(end):
            self.step()
        self.large.finish()
        self.copy_functions()
        self._destination.check_evictions()

    def copy_functions(self) -> None:
        """Copy the function libraries, which have no events, if they have changed."""
        payload = self._source.router.call(b"FUNCTION", b"DUMP")
        if payload == self._functions:
            self._destination.run(0, [(b"PING",)])  # notices a restart while nothing is written
        else:
            self._destination.run(0, [(b"FUNCTION", b"RESTORE", payload, b"REPLACE")])
            self._functions = payload

    def copy_indexes(self, known: set[bytes]) -> list[str]:
        """Copy the search indexes, which have no events, if they have changed; return warnings.

        `known` has the names that this export has copied, which are the only ones that it drops.
        """
        before, current = self._indexes, read_indexes(self._source.router.call)
        self._indexes = current
        if current is None:
            return ["Search indexes are not exported: the user lacks +@search."] * (
                before is not None
            )
        warnings = [
            self._destination.write_index(name, current.get(name))
            for name in sorted({*known, *current})
            if name not in current or current[name] != (before or {}).get(name)
        ]
        known.clear()
        known.update(current)
        return list(filter(None, warnings))

    def check_types(self) -> None:
        """Raise MigrationError if the source has a key of a type that the destination lacks."""
        for name, db in product(self._destination.missing_types, self._scans):
            for key in chain.from_iterable(self._scan_source(db, b"TYPE", name.encode())):
                if key.startswith(self.prefixes or b""):
                    self._destination.check_type(key, name)

    def _used_databases(self) -> list[int]:
        if self._source.is_sharded():
            return [0]
        count = int(self._source.router.call(b"CONFIG", b"GET", b"databases")[1])
        sizes = [self._source.run_in(db, [(b"", (b"DBSIZE",))])[0] for db in range(count)]
        at_destination = self._destination.databases()
        return [db for db in range(count) if sizes[db] or db in at_destination]

    def _rescan(self, db: int) -> Iterator[list[bytes]]:
        """Yield the keys that only the destination has, and then all keys of the source."""
        for keys in self._destination.scan(db):
            counts = self._source.run_in(db, [(key, (b"EXISTS", key)) for key in keys])
            yield [key for key, count in zip(keys, counts, strict=True) if not count]
        yield from self._scan_source(db)

    def _scan_source(self, db: int, *options: bytes) -> Iterator[list[bytes]]:
        try:
            if not self._source.is_sharded():
                yield from self._scan(b"SCAN", db, *options)
        except ErrorReply:
            if not self._source.is_sharded():
                raise
        if db == 0 and self._source.is_sharded():  # perhaps since the middle of that scan
            yield from self._scan(b"CLUSTERSCAN", db, *options)

    def _scan(self, command: bytes, db: int, *options: bytes) -> Iterator[list[bytes]]:
        cursor = b""
        while cursor != b"0":  # a cursor stays valid at another leader
            call: Call = (command, cursor or b"0", b"COUNT", SCAN_KEYS, *options)
            ((cursor, keys),) = self._source.run([(cursor, call)], db)
            yield keys

    def _copy(self, db: int, keys: list[bytes]) -> None:
        small: dict[bytes, int] = {}
        for key, size in zip(keys, self._sizes(db, keys), strict=True):
            if size > LARGE_BYTES:
                self.large.add((db, key), db in self._scans)
            else:
                self.large.discard((db, key))
                small[key] = size
        for group in in_groups(small):
            self._copy_whole(db, group)

    def _sizes(self, db: int, keys: list[bytes]) -> list[int]:
        if self._reveals_sizes:
            try:
                sizes = self._source.run_in(db, [(key, (b"MEMORY", b"USAGE", key)) for key in keys])
                return [size or 0 for size in sizes]
            except ErrorReply as refusal:
                if code_of(refusal) != "NOPERM":
                    raise
                self._reveals_sizes = False
        return [0] * len(keys)

    def _copy_whole(self, db: int, keys: list[bytes]) -> None:
        names = b"DUMP", b"PEXPIRETIME"
        replies = self._source.run_in(db, [(key, (name, key)) for key in keys for name in names])
        values = {
            key: None if payload is None or deadline_ms == -2 else (payload, max(deadline_ms, 0))
            for key, payload, deadline_ms in zip(keys, replies[::2], replies[1::2], strict=True)
        }
        self._destination.write(db, values)
        self._whole_keys += len(keys)


class LiveExport:
    """Runs a `Mirror`, and a new one after a gap or a lost connection to the destination."""

    def __init__(
        self, source: FeedClient, server: Server, report: Callable[[str, str, dict[str, Any]], None]
    ) -> None:
        self.is_stopping = False  # set it to make `run` catch up and return
        self._source = source
        self._server = server
        self._report = report
        self._index_names: set[bytes] = set()
        self._run = secrets.token_hex(8)
        self._reached_at = time.monotonic()  # when the destination last responded

    def check(self, replaces: bool) -> None:
        """Raise MigrationError unless the feed is on, and the destination may be overwritten."""
        self._source.require_on()
        name = self._server.name
        with closing(Destination(self._server)) as destination:
            if destination.has_feed():
                raise MigrationError(
                    f"{name} has a change feed, so it may be the source: give the destination "
                    "after --follow, and the source with --host and --port"
                )
            if destination.databases() and not replaces:
                raise MigrationError(
                    f"{name} is not empty: add --force to overwrite its keys, and to delete those "
                    "that the source lacks"
                )
            Mirror(self._source, destination).check_types()

    def run(self, timeout: float) -> None:
        """Follow until stopped.

        Raises:
            ToolError, ErrorReply: a side is unavailable for `timeout` seconds, or refuses a command.
        """
        while True:
            try:
                with closing(Destination(self._server)) as destination:
                    destination.register(self._run)
                    if self._is_paused():
                        self._report("warning", f"{self._server.name} {_PAUSED}.", {})
                    return self._follow(Mirror(self._source, destination), destination)
            except ServerUnavailable:
                if time.monotonic() - self._reached_at > timeout:
                    if self._is_paused():
                        raise MigrationError(f"{self._server.name} {_PAUSED}") from None
                    raise
                reason = f"{self._server.name} is unavailable, and may have lost keys"
                time.sleep(STATUS_SECONDS)
            except ErrorReply as refusal:
                if not str(refusal).startswith(GAP):
                    raise
                self._source.require_on()
                reason = "The feed has a gap; if that recurs, raise 'respkv feed on --keep'"
            self._report("warning", f"{reason}. Copying all keys again.", {})

    def _is_paused(self) -> bool:
        """A server that does not answer PING either is down, not paused."""
        address = self._server.seed.host, self._server.seed.port
        try:
            with self._server.connect(address, PROBE_SECONDS) as client, self._server.explaining():
                client.call("PING")
        except MigrationError:
            return False
        return is_paused(self._server, Shard(address, ALL_SLOTS))

    def _follow(self, mirror: Mirror, destination: Destination) -> None:
        if mirror.prefixes:
            self._report("warning", "Only the keys with the feed's prefixes are exported.", {})
        self._copy_indexes(mirror)
        status_due, has_warned = 0.0, False
        while not self.is_stopping:
            if not mirror.step():
                time.sleep(POLL_SECONDS)
            if mirror.large.is_refused and not has_warned:
                has_warned = True
                self._report("warning", _READ_WHOLE, {})
            if time.monotonic() >= status_due:
                mirror.copy_functions()
                self._copy_indexes(mirror)
                destination.check_evictions()
                self._reached_at = time.monotonic()
                status_due = self._reached_at + STATUS_SECONDS
                self._report_phase(
                    "status", "copying" if mirror.is_scanning else "following", mirror
                )
        self._report("stopping", "Copying the last changes; a second signal aborts.", {})
        mirror.catch_up()
        self._copy_indexes(mirror)
        self._report_phase("finished", "finished", mirror)

    def _copy_indexes(self, mirror: Mirror) -> None:
        for warning in mirror.copy_indexes(self._index_names):
            self._report("warning", warning, {})

    def _report_phase(self, event: str, phase: str, mirror: Mirror) -> None:
        message = (
            f"{phase.capitalize()}: events read: {mirror.events:,}, keys written: {mirror.keys:,}."
        )
        if waiting := len(mirror.large):
            message += f" Large keys that are not up to date: {waiting:,}."
        counts = {"events": mirror.events, "keys": mirror.keys, "large_keys_waiting": waiting}
        self._report(event, message, {"phase": phase, **counts})
