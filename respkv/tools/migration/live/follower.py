"""Keeps the target equal to one shard of the source, through restarts and failovers of both."""

import tempfile
import threading
from collections.abc import Callable
from contextlib import closing
from typing import IO, Any, Final

from respkv.tools.backup.scratch import scratch_directory
from respkv.tools.migration.command_stream import CommandStream
from respkv.tools.migration.errors import MigrationError, ServerUnavailable
from respkv.tools.migration.files.rdb import RdbFile
from respkv.tools.migration.index_parts import read_index_parts
from respkv.tools.migration.inventory import Inventory
from respkv.tools.migration.live.link import Link
from respkv.tools.migration.server import Server, Shard
from respkv.tools.migration.target.batches import (
    ROUND_BYTES,
    Batches,
    resharded,
)
from respkv.tools.migration.target.deployment import (
    NO_OFFSET,
    Deployment,
    Position,
    Request,
    is_position_error,
)
from respkv.tools.migration.target.translation import Translator
from respkv.tools.migration.target.writes import (
    write_command,
    write_indexes,
    write_keys,
    write_libraries,
)
from respkv.tools.migration.unsupported import Unsupported
from respkv.tools.remote.client import ErrorReply

RETRY_SECONDS: Final = 0.5
IDLE_SECONDS: Final = 0.5  # between the checks of an idle follower that its import is still open
ROUND_SECONDS: Final = 0.02  # between rounds without a backlog: each costs every partition an entry
_VALKEY_JSON: Final = b"module:name=json,"  # in INFO; RedisJSON has the name ReJSON

PHASES: Final = ("connecting", "receiving", "checking", "loading", "following")
CONNECTING, RECEIVING, CHECKING, LOADING, FOLLOWING = PHASES

type Report = Callable[[str, str, dict[str, Any]], None]  # an event, its text, its fields


def client_name(deployment: Deployment) -> str:
    """Return the name by which the source lists the followers that write into a deployment."""
    return f"respkv-import:{deployment.id}"


class Follower:
    """Runs in one thread; others may read its attributes, and call `lag` and `stop`."""

    def __init__(
        self, server: Server, shard: Shard, deployment: Deployment, request: Request, report: Report
    ) -> None:
        self.phase = CONNECTING
        self.phase_bytes = 0  # of the snapshot, that this phase has processed
        self.snapshot_bytes = 0  # known once it is received
        self.commands = 0  # that were applied since the last synchronization
        self._server = server
        self._shard = shard
        self._deployment = deployment
        self._request = request
        self._report = report
        self._batches = Batches(deployment, shard.slots, request)
        self._doubts = Unsupported()
        self._stopped = threading.Event()
        self._link: Link | None = None
        self._oldest_ms = 0  # the arrival of the first command that is not committed; 0: none

    def lag(self) -> tuple[int, int]:
        """Return the milliseconds and bytes by which the target is behind the source."""
        link = self._link
        if link is None:
            return 0, 0
        behind = max(0, link.received - max(link.committed, link.offset))
        times_ms = link.spool.oldest_ms, self._oldest_ms, link.unconfirmed_since_ms()
        return max([link.now_ms() - each for each in times_ms if each], default=0), behind

    def stop(self) -> None:
        """Make `run` return soon."""
        self._stopped.set()
        if link := self._link:
            link.interrupt()

    def inspect(self) -> None:
        """Fetch a snapshot and check it, without writing."""
        with (
            closing(self._connect()) as link,
            tempfile.TemporaryFile(dir=scratch_directory()) as file,
        ):
            link.synchronize("", NO_OFFSET)
            self._receive_snapshot(link, file)

    def open(self, is_repeat: bool) -> None:
        """Take the shard's positions, before any wait for the source: they fence this process.

        `is_repeat`: the target holds an unfinished import. It may then have keys of this shard
        without a position, because the partitions end an import one by one.
        """
        self._batches.open(is_repeat)

    def run(self) -> None:
        """Follow the shard, after `open`, until `stop` is called.

        Raises:
            ToolError, ErrorReply: the import cannot continue, or has ended.
        """
        with closing(self):
            self._follow_repeatedly()

    def close(self) -> None:
        """Leave the target as it was if nothing has been written, and disconnect from it."""
        self._deployment.close()  # replies may be outstanding
        with closing(self._deployment):
            self._batches.withdraw()

    def _follow_repeatedly(self) -> None:
        problem = ""
        while not self._stopped.is_set():
            try:
                self._follow()
            except ServerUnavailable as error:
                is_new = self.phase != CONNECTING or str(error) != problem
                problem = str(error)
                if is_new and not self._stopped.is_set():
                    self._event("disconnected", f"{problem}; trying again")
                self.phase = CONNECTING
                self._deployment.close()  # replies may be outstanding
                self._batches.check_open()
            except ErrorReply as refusal:
                if not is_position_error(refusal):
                    raise
                self._batches.check_open()  # if it is, the target has lost unsynced writes
            self.phase, self._link, self._oldest_ms = CONNECTING, None, 0
            self._stopped.wait(RETRY_SECONDS)

    def _event(self, event: str, message: str, **fields: Any) -> None:
        self._report(event, message, {"source": self._name, **fields})

    @property
    def _name(self) -> str:
        return "{}:{}".format(*self._shard.address)

    def _connect(self) -> Link:
        current = [each for each in self._server.shards() if each.slots == self._shard.slots]
        if not current:
            raise resharded()
        self._shard = current[0]
        self._link = Link(self._server, self._shard.address, client_name(self._deployment))
        return self._link

    def _follow(self) -> None:
        """Synchronize, and apply the stream for as long as the connection lasts."""
        batches = self._batches
        with closing(self._connect()) as link:
            positions = batches.open()
            first = min(positions, key=lambda each: each.offset)
            if first.offset == NO_OFFSET:
                first = Position(self._request, "")
            if not link.synchronize(first.replication_id, first.offset):
                if first.replication_id:
                    self._event(
                        "full-sync",
                        f"{self._name} cannot continue at offset {first.offset:,}, so all its keys "
                        "are copied again: it has restarted, or its repl-backlog-size is too small",
                    )
                self._load_snapshot(link)
            elif all([_is_in_history(each, first, link) for each in positions]):
                self._event("resumed", f"continuing {self._name} at offset {first.offset:,}")
                batches.stream_db = first.stream_db
                link.start_stream()
            else:
                batches.forget_offsets()
                return
            batches.replication_id, batches.offset = link.replication_id, link.offset
            batches.flush()
            link.committed = link.offset
            self._apply_stream(link)

    def _begin(self, phase: str) -> None:
        self.phase, self.phase_bytes = phase, 0

    def _progressed(self, size: int) -> None:
        if self._stopped.is_set() and self.phase == CHECKING:
            raise ServerUnavailable("the import is stopping")  # in time to withdraw
        self.phase_bytes += size

    def _receive_snapshot(self, link: Link, file: IO[bytes]) -> Inventory:
        self._begin(RECEIVING)
        self._oldest_ms, self.snapshot_bytes = link.now_ms(), 0
        link.receive_snapshot(file, self._progressed)
        link.start_stream()
        self.snapshot_bytes = self.phase_bytes
        self._begin(CHECKING)
        inventory = Inventory(self._request)
        rdb = RdbFile(file, f"the snapshot of {self._name}", inventory.unsupported)
        inventory.add(rdb.records(self._progressed))
        inventory.libraries = len(rdb.libraries)
        # These are newer than the snapshot. The stream repeats the changes between, to the same end.
        inventory.add_indexes(self._server.indexes(self._shard.address), self._deployment)
        parts = read_index_parts(self._server, self._shard.address, inventory.indexes)
        inventory.add_index_parts(parts.by_index, rdb.foreign_indexes)
        if rdb.has_unread_indexes:  # otherwise the snapshot and the stream reveal all parts
            inventory.warnings += parts.warnings(self._server)
        message = f"the snapshot of {self._name} holds:\n{inventory.describe()}"
        message += "".join([f"\nWarning: {each}." for each in inventory.warnings])
        self._event("snapshot", message, **inventory.fields())
        inventory.check(self._deployment)
        return inventory

    def _load_snapshot(self, link: Link) -> None:
        batches = self._batches
        with tempfile.TemporaryFile(dir=scratch_directory()) as file:
            inventory = self._receive_snapshot(link, file)
            self._begin(LOADING)
            if batches.may_have_keys:
                batches.start_over()
                if all(batches.slots):  # in a cluster, the other masters' functions are there too
                    self._deployment.define(b"FUNCTION", b"FLUSH")
            batches.may_have_keys = True
            rdb = RdbFile(file, f"the snapshot of {self._name}", Unsupported())
            write_keys(batches, rdb.records(self._progressed))
        write_libraries(batches, rdb.libraries)
        write_indexes(batches, inventory.indexes)
        batches.stream_db = rdb.stream_db

    def _apply_stream(self, link: Link) -> None:
        batches, stream, unsupported = self._batches, CommandStream(link.offset), Unsupported()
        modules = self._server.call(self._shard.address, "INFO", "modules")
        is_valkey = b"valkey_version:" in self._server.call(self._shard.address, "INFO", "server")
        translator = Translator(
            self._deployment,
            self._request,
            unsupported,
            self._doubts,
            _VALKEY_JSON not in modules,
            is_valkey,
        )
        translator.db = batches.stream_db
        self._begin(FOLLOWING)
        self.commands = 0
        while not self._stopped.is_set():
            chunks = link.spool.take(4 * ROUND_BYTES, IDLE_SECONDS)
            if not translator.is_in_transaction:
                self._oldest_ms = chunks[0][0] if chunks else 0
            for time_ms, data in chunks:
                self._apply(stream, translator, unsupported, time_ms, data)
            if translator.is_in_transaction:
                continue
            if chunks:
                batches.flush()
                link.committed = batches.offset
            elif not batches.check_open():
                return
            if link.received - batches.offset < ROUND_BYTES:
                self._oldest_ms = 0
                self._stopped.wait(ROUND_SECONDS)

    def _apply(
        self,
        stream: CommandStream,
        translator: Translator,
        unsupported: Unsupported,
        time_ms: int,
        data: bytes,
    ) -> None:
        try:
            commands = stream.feed(data)
        except ValueError as error:
            raise MigrationError(f"the stream of {self._name} is malformed {error}") from None
        for argv, end in commands:
            kinds, doubted_kinds = len(unsupported.counts), len(self._doubts.counts)
            writes = translator.translate(argv, time_ms)
            if len(unsupported.counts) > kinds:
                if not self._request.skips_unsupported:
                    raise MigrationError(unsupported.refusal())
                self._event("skipped", f"skipping {unsupported.describe()}")
            write_command(self._batches, translator, writes, end)
            if len(self._doubts.counts) > doubted_kinds:
                self._event("warning", f"warning: {self._doubts.warning()}")
            self.commands += bool(writes)


def _is_in_history(position: Position, first: Position, link: Link) -> bool:
    """Return whether the master, which has the history up to `first`, surely has `position` too.

    After a failover, a partition that is further ahead may hold writes that the source has lost.
    """
    if position.replication_id == link.replication_id:
        return True
    return (position.replication_id, position.offset) == (first.replication_id, first.offset)
