"""The target of an import: its layout, and the positions that its partitions hold."""

import json
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Final

from respkv.data.keyspace.positions.imports import REFUSE, REOPENED, TOOL_NAME, Imports
from respkv.data.keyspace.slots import SLOTS
from respkv.tools.migration.errors import ImportEnded, MigrationError
from respkv.tools.remote.capacity import count_keys
from respkv.tools.remote.client import ErrorReply
from respkv.tools.remote.errors import FLUSHALL_ADVICE
from respkv.tools.remote.layout import (
    IS_SPLITTING,
    has_split,
    layout_of,
    routing_keys,
    target_status,
)
from respkv.tools.remote.refusals import code_of
from respkv.tools.remote.router import Router
from respkv.tools.remote.target import Target

COMMAND: Final = b"RESPKV.IMPORT"
NO_OFFSET: Final = -1  # the partition lacks a complete snapshot, so the stream cannot continue
FINISHED: Final = b"finished"
ABORTED: Final = b"aborted"


@dataclass(frozen=True)
class Request:
    """What the user has asked to import."""

    origin: str  # paths, or a URL without its password
    is_live: bool = False
    only_db: int | None = None
    skips_unsupported: bool = False


@dataclass(frozen=True)
class Position:
    """How much of one shard a partition has. `writer` and `serial` make each position unique."""

    request: Request
    writer: str
    serial: int = 0
    replication_id: str = ""
    offset: int = NO_OFFSET
    stream_db: int = 0  # selected at `offset`; the source does not repeat its SELECT

    def encode(self) -> bytes:
        """Return the position as the partition stores it."""
        return json.dumps(self, default=lambda each: list(vars(each).values())).encode()

    @staticmethod
    def decode(stored: bytes) -> Position:
        """Return a stored position. After a failed batch or an eviction, it has no offset."""
        encoded, _, damage = stored.partition(b"\n")
        request, *fields = json.loads(encoded)
        return Position(Request(*request), *(fields[:2] if damage else fields))


def is_position_error(refusal: ErrorReply) -> bool:
    """Return whether a partition has refused a request because its position differs."""
    return code_of(refusal) == "POSITION"


class Deployment:
    """A respkv of any mode, for one thread. Methods raise like `Router.retrying`."""

    def __init__(self, seed: Target, timeout: float) -> None:
        self.seed = seed
        self.router = Router(seed, timeout)
        status = target_status(self.router)
        self.id: str = status["ids"][0]
        self.is_cluster_mode = self.router.is_cluster_mode
        self.databases: int = 1 if self.is_cluster_mode else status["databases"]
        self.module_options: dict[str, Any] = status["module_options"]
        self._is_splitting: bool = status["is_splitting"]
        layout = layout_of(status)
        self.partition_of_slot = layout.partition_of_slot()
        self.routing_keys = routing_keys(layout)

    def _call(self, partition: int, subcommand: bytes, *words: bytes) -> Any:
        key = self.routing_keys[partition]
        return self.router.call(COMMAND, subcommand, key, *words, key=key)

    def close(self) -> None:
        """Close all connections."""
        self.router.close()

    def state(self, partition: int) -> Imports:
        """Return what a partition has committed."""
        imports = Imports()
        imports.load(self._call(partition, b"STATE"))
        return imports

    def is_finished(self) -> bool:
        """Return whether the last import has succeeded in all partitions."""
        return all(self.state(at).outcome == FINISHED for at in range(len(self.routing_keys)))

    def define(self, *argv: bytes | str | int) -> Any:
        """Run a command on functions or indexes, which the target refuses to other clients."""

        def attempt() -> Any:
            node = self.router.nodes[0]
            self.router.call_once(node, b"CLIENT", b"SETNAME", TOOL_NAME)
            return self.router.call_once(node, *argv)

        return self.router.retrying(attempt)

    def take_position(self, partition: int, shard: bytes, old: bytes, new: bytes) -> None:
        """Replace a position by that of a new writer."""
        try:
            self._call(partition, b"OPEN", shard, old, new, REFUSE)
        except ErrorReply as refusal:
            if code_of(refusal) != "NOTEMPTY":
                raise
            raise MigrationError(
                "the target is not empty any more: a client or another tool has written to it, or a "
                "popped job may still return to it. Import into a new deployment"
            ) from None

    def check_slots(self, partitions: Iterable[int]) -> None:
        """Raise a `MigrationError` if any of these partitions had split before it was opened."""
        keys = [self.routing_keys[partition] for partition in partitions]
        if has_split(self.router, keys, len(self.routing_keys)):
            raise MigrationError(IS_SPLITTING)

    def partitions_of(self, slots: bytes) -> list[int]:
        """Return the partitions that hold the keys of a shard."""
        return sorted({self.partition_of_slot[slot] for slot in range(SLOTS) if slots[slot]})

    def positions(self) -> dict[bytes, list[Position]]:
        """Return the positions of all partitions, by shard."""
        found: dict[bytes, list[Position]] = {}
        for partition in range(len(self.routing_keys)):
            for shard, stored in self.state(partition).positions.items():
                found.setdefault(shard, []).append(Position.decode(stored))
        return found

    def open_request(self) -> Request | None:
        """Return the request of the unfinished import, or None."""
        return next((each[0].request for each in self.positions().values()), None)

    def check_usable(self, request: Request, is_same_source: bool = False) -> None:
        """Check that the target is empty, or holds an unfinished run of this request.

        Raises:
            MigrationError: it has other data, or is splitting.
        """
        begun = self.open_request()
        if begun is None:  # otherwise the splits wait for it
            if self._is_splitting:
                raise MigrationError(IS_SPLITTING)
            if keys := count_keys(self.router):
                used = ", and clients may use its finished import" * self.is_finished()
                raise MigrationError(
                    f"the target is not empty: it has {keys:,} key{'s' * (keys != 1)}{used}. "
                    f"Import into a new deployment, or empty this one with {FLUSHALL_ADVICE}"
                )
        elif (begun.is_live, begun.only_db) != (request.is_live, request.only_db) or not (
            is_same_source or begun.origin == request.origin
        ):
            option = "" if begun.only_db is None else f" --db {begun.only_db}"
            raise MigrationError(
                f"the target holds an unfinished import of {begun.origin}{option}: run that again, "
                f"or empty the target with {FLUSHALL_ADVICE}"
            )

    def database_for(self, db: int, request: Request) -> int | None:
        """Return the target's number for a database of the source; None if it is left out.

        Raises:
            MigrationError: the target has no such database.
        """
        if request.only_db not in (None, db):
            return None
        if request.only_db is not None and self.is_cluster_mode:
            return 0
        if db >= self.databases:
            raise MigrationError(
                f"the source has keys in database {db}, and "
                + (
                    "cluster mode has only database 0: use replicated mode"
                    if self.is_cluster_mode
                    else f"the target has only {self.databases}: raise its --databases"
                )
                + ", or choose one database with --db"
            )
        return db

    def resume(self) -> bool:
        """Return whether an import is unfinished, and undo an `end` that has closed part of it."""
        if not self.positions():
            return False
        for partition in range(len(self.routing_keys)):
            if (state := self.state(partition)).outcome and self.positions():
                self._close(partition, REOPENED, state.dump_positions())
        # If a position is still there, an `end` in progress has yet to check the outcomes.
        return bool(self.positions())

    def finish(self, is_complete: Callable[[int, Imports], bool]) -> None:
        """Close the import in each partition, in a state that `is_complete` has accepted.

        Raises:
            MigrationError: another process has ended, resumed or damaged the import meanwhile.
        """
        changed = MigrationError(
            "another respkv import has started meanwhile, or the target has evicted keys: stop "
            "that import or raise maxmemory, and run this command again"
        )
        for partition in range(len(self.routing_keys)):
            while (state := self.state(partition)).outcome != FINISHED:
                if not state.is_open():
                    raise ImportEnded(state.outcome)
                if not is_complete(partition, state):
                    raise changed
                if self._close(partition, FINISHED, state.dump_positions()):
                    break
        if not self.is_finished():
            raise changed

    def abort(self) -> None:
        """Close the import wherever it is open.

        Raises:
            MigrationError: another process has finished or resumed the import meanwhile.
        """
        for partition in range(len(self.routing_keys)):
            self._close(partition, ABORTED, b"")
        if self.is_finished():
            raise ImportEnded(FINISHED)
        if self.positions():
            raise MigrationError(
                "another respkv import has started meanwhile: stop it, and run this command again"
            )

    def _close(self, partition: int, outcome: bytes, state: bytes) -> bool:
        """Return whether the partition was still in that state, and has the outcome now."""
        try:
            self._call(partition, b"CLOSE", outcome, state)
        except ErrorReply as refusal:
            if not is_position_error(refusal):
                raise
            return False
        return True
