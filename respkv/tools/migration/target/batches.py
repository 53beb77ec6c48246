"""Sends one shard's commands to the partitions in batches, each of which advances a position."""

import secrets
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from respkv.data.keyspace.positions.imports import EVICTED, FAILED, REOPENED
from respkv.data.keyspace.slots import slot_of
from respkv.tools.admin.formatting import shown
from respkv.tools.migration.errors import ImportEnded, MigrationError
from respkv.tools.migration.server import slot_ranges
from respkv.tools.migration.target.deployment import (
    COMMAND,
    NO_OFFSET,
    Deployment,
    Position,
    Request,
    is_position_error,
)
from respkv.tools.remote import capacity
from respkv.tools.remote.client import ErrorReply, pack_command
from respkv.tools.remote.errors import FLUSHALL_ADVICE
from respkv.tools.remote.pipeline import Pipeline

ROUND_BYTES: Final = 256 << 10  # of all partitions; a node applies that much in about 20 ms


class _Batch:
    """The commands for one partition that are not sent yet, and the position before them."""

    def __init__(self, routing_key: bytes) -> None:
        self.routing_key = routing_key
        self.stored = b""
        self.offset = NO_OFFSET
        self.db = 0
        self.commands: list[bytes] = []


class Batches:
    """The writer of one shard. Methods raise like `Router.retrying`.

    `replication_id`, `offset` and `stream_db` make up the next position. While the caller adds a
    command of a replication stream, `offset` must be the end of that command: a partition that is
    already there does not get it again.
    """

    def __init__(self, deployment: Deployment, slots: bytes, request: Request) -> None:
        self.deployment = deployment
        self.request = request
        self.slots = slots
        self.is_open = False  # this writer has stored its positions
        self.may_have_keys = False  # the target, of this shard
        self.size = 0  # of the commands that are not sent yet
        self.offset = NO_OFFSET
        self.stream_db = 0
        self.replication_id = ""
        self._shard = slot_ranges(slots).encode()
        self.writer = secrets.token_hex(8)
        self._serial = 0
        self._pipeline = Pipeline(deployment.router)
        self._batches = {
            partition: _Batch(deployment.routing_keys[partition])
            for partition in deployment.partitions_of(slots)
        }
        self._by_slot = [
            self._batches[partition] if is_served else None
            for partition, is_served in zip(deployment.partition_of_slot, slots, strict=True)
        ]
        self._only = self._by_slot[0] if len(self._batches) == 1 and all(slots) else None

    def open(self, is_resumed: bool = False) -> list[Position]:
        """Take over the shard's positions, and return the previous ones; drop unsent commands.

        From now on, the partitions refuse every batch that was sent before, by any process.

        Raises:
            ImportEnded: `is_resumed` is set, and the import has ended since `Deployment.resume`.
        """
        self.deployment.close()  # replies may be outstanding
        self._pipeline, self.size = Pipeline(self.deployment.router), 0
        self.may_have_keys |= is_resumed
        positions = [self._take_over(at, batch, is_resumed) for at, batch in self._batches.items()]
        self.deployment.check_slots(self._batches)
        self.is_open = True
        return positions

    def withdraw(self) -> None:
        """Undo `open`, unless keys may have been written, or another process has taken over."""
        for batch in self._batches.values():
            if self.may_have_keys or not batch.stored:
                continue
            with suppress(ErrorReply):
                self._call(batch, b"SEEK", batch.stored, b"")

    def finish(self) -> None:
        """Commit all commands and close the import, of which this must be the only writer."""
        self.flush()
        self.check_open()
        self.deployment.finish(
            lambda at, state: state.positions == {self._shard: self._batches[at].stored}
        )

    def check_open(self) -> bool:
        """Return whether the partitions are where this writer has left them.

        Raises:
            MigrationError: the import has ended, is damaged, or was taken over.
        """
        return all([self._stored(at) == batch.stored for at, batch in self._batches.items()])

    def _stored(self, partition: int, is_resumed: bool = False) -> bytes:
        state = self.deployment.state(partition)
        stored = state.positions.get(self._shard, b"")
        if (self.is_open and not stored) or (is_resumed and state.outcome not in (b"", REOPENED)):
            raise ImportEnded(state.outcome)
        if self.is_open and Position.decode(stored).writer != self.writer:
            raise MigrationError("another respkv import has taken over")
        if self.is_open and stored.endswith(EVICTED):
            raise MigrationError(capacity.EVICTED)
        if self.is_open and stored.endswith(FAILED):
            raise MigrationError("a command has failed at the target: run the import again")
        return stored

    def _take_over(self, partition: int, batch: _Batch, is_resumed: bool) -> Position:
        while True:
            old = self._stored(partition, is_resumed)
            self._serial += 1
            previous = Position.decode(old) if old else Position(self.request, "")
            position = replace(
                previous, request=self.request, writer=self.writer, serial=self._serial
            )
            try:
                self.deployment.take_position(partition, self._shard, old, position.encode())
            except ErrorReply as refusal:
                if not is_position_error(refusal):
                    raise
            else:
                batch.stored, batch.offset = position.encode(), position.offset
                batch.db, batch.commands = 0, []
                self.may_have_keys |= previous.writer not in ("", self.writer)
                return previous

    def forget_offsets(self) -> None:
        """Record that the stream cannot be continued."""
        self.offset = NO_OFFSET
        for batch in self._batches.values():
            batch.offset = NO_OFFSET
        self.flush()

    def start_over(self) -> None:
        """Delete the shard's keys, for a new snapshot."""
        self.forget_offsets()
        for db in range(self.deployment.databases):
            self.clear(db)

    def add(self, db: int, key: bytes, command: bytes) -> None:
        """Queue an encoded command for the partition of `key`.

        Raises:
            MigrationError: the key does not belong to the shard.
        """
        batch = self._only or self._by_slot[slot_of(key)]
        if batch is None:
            raise resharded(f"a master has written the key {shown(key)} outside its slots")
        if 0 <= self.offset <= batch.offset:
            return
        if db != batch.db:
            batch.db = db
            batch.commands.append(pack_command((b"SELECT", db)))
        batch.commands.append(command)
        self.size += len(command)

    def is_due(self, key: bytes) -> bool:
        """Return whether the partition of `key` lacks the command that ends at `offset`."""
        batch = self._by_slot[slot_of(key)]
        return batch is None or not 0 <= self.offset <= batch.offset

    def clear(self, db: int) -> None:
        """Delete the shard's keys in a database, right after a `flush`; this is idempotent."""
        for batch in self._batches.values():
            cursor = 0
            while not 0 <= self.offset <= batch.offset:
                cursor = self._call(batch, b"CLEAR", batch.stored, db, cursor, self.slots)
                if not cursor:
                    break

    def send(self) -> None:
        """Send one batch to each partition, once the previous ones are acknowledged."""
        self._serial += 1
        new = Position(
            self.request, self.writer, self._serial, self.replication_id, self.offset,
            self.stream_db,
        ).encode()  # fmt: skip
        for batch in self._batches.values():
            if batch.offset <= self.offset:
                words: tuple[bytes, ...] = batch.routing_key, self._shard, batch.stored, new
                if batch.commands:
                    words = b"APPLY", *words, b"".join(batch.commands)
                else:
                    words = b"SEEK", *words
                self._pipeline.add(batch.routing_key, pack_command((COMMAND, *words)), 1)
                batch.stored, batch.offset, batch.db, batch.commands = new, self.offset, 0, []
        self.size = 0
        self._pipeline.send()

    def flush(self) -> None:
        """Return once the partitions have committed all commands, and the position after them."""
        self.send()
        self._pipeline.flush()

    def _call(self, batch: _Batch, subcommand: bytes, *words: bytes | int) -> Any:
        key = batch.routing_key
        return self.deployment.router.call(COMMAND, subcommand, key, self._shard, *words, key=key)


def resharded(cause: str = "slots of the source have moved to another master") -> MigrationError:
    """Return the error for a source whose slots have moved: two streams have no common order."""
    return MigrationError(
        f"{cause}: let the resharding end, empty the target with {FLUSHALL_ADVICE}, and import again"
    )
