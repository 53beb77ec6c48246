"""`respkv import --finish`: catch up, pause the source's writes, drain, compare, close the import."""

import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from typing import Final

from respkv.data.keyspace.positions.imports import Imports
from respkv.tools.migration.compare import DEADLINE, ONLY_IN_SECOND, Comparison, Difference
from respkv.tools.migration.errors import ImportEnded, MigrationError
from respkv.tools.migration.key_reader import KeyReader
from respkv.tools.migration.live.follower import Report, client_name
from respkv.tools.migration.live.followers import Followers, checked_shards
from respkv.tools.migration.live.pause import paused_writes
from respkv.tools.migration.server import Server, slot_ranges
from respkv.tools.migration.target.deployment import (
    COMMAND,
    FINISHED,
    Deployment,
    Position,
    Request,
)
from respkv.tools.remote.client import ErrorReply, Unreachable, pack_command
from respkv.tools.remote.errors import FLUSHALL_ADVICE, ToolError
from respkv.tools.remote.pipeline import Pipeline

POLL_SECONDS: Final = 0.01
CAUGHT_UP_SECONDS: Final = 1.0  # writes are paused only once the lag is below this
PAUSE_HOURS: Final = 24  # a client that was not switched must not write to the source unnoticed
DIFFERENCES_SHOWN: Final = 10
_REPLAYED: Final = (
    "A replayed command may have acted differently, or the source may have changed without "
    "replicating it"
)


@dataclass
class CutoverOptions:
    """`timeout` is how many seconds the source may be paused while the stream drains."""

    pauses: bool
    compares: bool
    timeout: float


@dataclass
class Outcome:
    """How long writes were paused until clients could switch, and for what."""

    drain_seconds: float = 0.0
    compare_seconds: float = 0.0
    compared_keys: int | None = None
    warnings: list[str] = field(default_factory=list)  # what the target lacks


class Cutover:
    """Finishes an import that another process follows; if none does, this one follows."""

    def __init__(
        self, server: Server, deployment: Deployment, request: Request, report: Report
    ) -> None:
        self._server = server
        self._deployment = deployment
        self._request = request
        self._report = report
        self._followers: Followers | None = None
        self._infos: list[dict[str, str]] = []  # of the masters, at the last drain
        self._shards = checked_shards(server, deployment, request)
        self._layout = [
            (slot_ranges(shard.slots).encode(), deployment.partitions_of(shard.slots))
            for shard in self._shards
        ]

    def close(self) -> None:
        """Stop following."""
        if self._followers is not None:
            self._followers.close()

    def run(self, options: CutoverOptions) -> Outcome:
        """Return once clients may switch.

        Raises:
            ToolError, ErrorReply: unless `is_finished`, the source accepts writes again.
        """
        changes = self._count_changes()
        self._catch_up()
        outcome, began = Outcome(), time.monotonic()
        pause = paused_writes(self._server, self._shards, self.is_finished)
        with pause if options.pauses else nullcontext(lambda _: None) as extend_pause:
            if options.pauses:
                self._report("paused", "writes are paused at the source", {})
            self._drain(options.timeout)
            if options.compares:
                drained = time.monotonic()
                outcome.compared_keys = self._compare(outcome.warnings)
                outcome.compare_seconds = time.monotonic() - drained
            elif changed := self._changed_definitions():
                raise MigrationError(
                    f"{changed}: omit --no-compare, to see whether the sides differ"
                )
            outcome.warnings += self._left_out()
            extend_pause(PAUSE_HOURS * 3_600_000)
            self._drain(options.timeout)  # the short pause may have lapsed
            self._check_masters()
            self._deployment.finish(self._is_complete)
            with suppress(MigrationError):  # another cut-over may have failed, and ended the pause
                extend_pause(PAUSE_HOURS * 3_600_000)
        if not options.pauses:
            with suppress(MigrationError):
                if self._count_changes() > changes:
                    outcome.warnings.append(
                        "the source has taken writes during the cut-over, and any later ones are "
                        "missing in the target: stop its writers, and run respkv compare"
                    )
        outcome.drain_seconds = time.monotonic() - began - outcome.compare_seconds
        return outcome

    def is_finished(self) -> bool:
        """Return whether any cut-over is known to have succeeded; do not wait for the target."""
        seed = self._deployment.seed.with_timeout(CAUGHT_UP_SECONDS)
        with suppress(ToolError, ErrorReply, Unreachable), closing(Deployment(seed, 0)) as own:
            return own.is_finished()
        return False

    @contextmanager
    def _readers(self) -> Iterator[tuple[KeyReader, KeyReader]]:
        """Open readers of the source and the target."""
        node = self._deployment.seed.peer(*self._deployment.router.nodes[0])
        with closing(KeyReader(self._server)) as source, closing(KeyReader(Server(node))) as target:
            yield source, target

    def _changed_definitions(self) -> str:
        """No position vouches for functions and indexes: the target may have had its own."""
        with self._readers() as (source, target):
            ours, theirs = source.libraries(), target.libraries()
            if self._request.only_db in (None, 0):
                comparison = Comparison(source, target, self._request.skips_unsupported)
                if different := next(comparison.index_differences(), None):
                    return different.describe("the source", "the target")
        if ours is None or theirs is None or set(ours) == set(theirs):
            return ""
        return "the target's functions are not those of the source"

    def _count_changes(self) -> int:
        infos = [self._server.info(shard.address, "persistence") for shard in self._shards]
        return sum([int(info.get("rdb_changes_since_last_save", 0)) for info in infos])

    def _is_complete(self, partition: int, state: Imports) -> bool:
        return state.positions.keys() <= dict(self._layout).keys() and all(
            _is_at(state.positions.get(shard), info)
            for info, (shard, partitions) in zip(self._infos, self._layout, strict=True)
            if partition in partitions
        )

    def _left_out(self) -> list[str]:
        warnings, only_db = [], self._request.only_db
        if only_db is not None:
            with closing(KeyReader(self._server)) as source:
                counts = sorted(source.databases().items())
            if others := [f"{keys:,} in database {db}" for db, keys in counts if db != only_db]:
                warnings.append(f"keys of other databases were left out: {', '.join(others)}")
        if self._request.skips_unsupported:
            warnings.append("any unsupported keys, commands and parts of indexes were skipped")
        return warnings

    def _catch_up(self) -> None:
        while True:
            self._check_masters()
            if self._followers is None and not self._is_followed():
                self._followers = Followers(
                    self._server, self._deployment, self._request, self._report
                )
            if self._reaches_source(CAUGHT_UP_SECONDS):
                return
            if self._followers is None:
                message = "waiting for the running import to catch up"
                self._report("status", message, {"phase": "waiting"})

    def _check_masters(self) -> None:
        if self._server.shards() != self._shards:
            raise MigrationError("the source's masters have changed: run the command again")

    def _is_followed(self) -> bool:
        name = f" name={client_name(self._deployment)} ".encode()
        with suppress(MigrationError):
            lists = [self._server.call(each.address, "CLIENT", "LIST") for each in self._shards]
            return any([name in clients for clients in lists])
        return False

    def _drain(self, seconds: float) -> None:
        if not self._reaches_source(seconds):
            raise MigrationError(
                f"the target has not received the last writes within {seconds:g} s: check the "
                "running import, and run the command again"
            )

    def _reaches_source(self, seconds: float) -> bool:
        """Return whether all partitions commit, in time, what the source has written until now."""
        deadline = time.monotonic() + seconds
        infos = [self._server.info(shard.address, "replication") for shard in self._shards]
        self._infos = infos
        for info, (shard, partitions) in zip(infos, self._layout, strict=True):
            if info["role"] != "master":
                raise MigrationError(
                    "the source is a replica, and cannot pause its master's writes: give the URL "
                    f"of the master, {info.get('master_host')}:{info.get('master_port')}"
                )
            for partition in partitions:
                while not _is_at(
                    (state := self._deployment.state(partition)).positions.get(shard), info
                ):
                    if state.outcome and not self._deployment.positions():
                        raise ImportEnded(state.outcome)
                    if time.monotonic() > deadline:
                        return False
                    if self._followers is None:
                        time.sleep(POLL_SECONDS)
                    else:
                        self._followers.watch(POLL_SECONDS)
        return True

    def _compare(self, warnings: list[str]) -> int:
        """Return how many keys both sides have; raise MigrationError if they differ."""
        deployment, only_db = self._deployment, self._request.only_db
        pair = None if only_db is None else (only_db, 0 if deployment.is_cluster_mode else only_db)
        differences: list[Difference] = []
        rounded = 0
        corrections = Pipeline(deployment.router)
        with self._readers() as (source, target):
            comparison = Comparison(source, target, self._request.skips_unsupported)
            for each in comparison.differences(pair):
                correction = self._correction(each, source.has_absolute_deadlines)
                if correction is None:
                    differences.append(each)
                    if len(differences) == DIFFERENCES_SHOWN:
                        break
                    continue
                rounded += bool(each.rounded)
                select = pack_command((b"SELECT", each.db if pair is None else pair[1]))
                corrections.add(each.key, select + pack_command(correction), 2)
        corrections.flush()
        deployment.close()  # its connections have other databases selected
        if differences:
            if deployment.is_finished():  # by another cut-over, and clients have switched
                raise ImportEnded(FINISHED)
            listed = "; ".join([each.describe("the source", "the target") for each in differences])
            raise MigrationError(
                f"the two sides differ: {listed}. {_REPLAYED}. Empty the target with "
                f"{FLUSHALL_ADVICE} and import again, which copies everything from a new snapshot"
            )
        if rounded:
            warnings.append(
                f"documents that were copied again, as the source has rounded floats: {rounded:,}"
            )
        warnings += comparison.warnings
        if comparison.skipped:
            warnings.append(
                f"keys of unsupported types that the target lacks: {comparison.skipped:,}"
            )
        if not comparison.has_compared_functions:
            warnings.append("functions were not compared, because a server refuses FUNCTION DUMP")
        return comparison.keys - comparison.skipped

    def _correction(
        self, difference: Difference, has_absolute_deadlines: bool
    ) -> tuple[bytes | int, ...] | None:
        """Return the command that removes a difference which the stream could not convey."""
        key = difference.key
        if not has_absolute_deadlines and _is_late_deadline(difference):
            return COMMAND, b"DEADLINE", key, difference.deadlines_ms[0] or 1
        if not difference.rounded:
            return None
        return COMMAND, b"CORRECT", key, difference.rounded[1], difference.rounded[0]


def _is_at(stored: bytes | None, info: dict[str, str]) -> bool:
    if stored is None:
        return False
    position = Position.decode(stored)
    is_same_history = position.replication_id == info.get("master_replid", position.replication_id)
    return is_same_history and position.offset >= int(info["master_repl_offset"])


def _is_late_deadline(difference: Difference) -> bool:
    """Return whether a relative TTL explains the difference: it counts from the command's arrival."""
    source_ms, target_ms = difference.deadlines_ms
    if difference.kind == ONLY_IN_SECOND:
        return target_ms > 0
    return difference.kind == DEADLINE and 0 < source_ms < target_ms
