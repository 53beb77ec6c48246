"""Decides whether writes fit beside those that a replica has in flight.

A replica accepts a write or refuses it, and never keeps it for later. So a connection first makes a
`Claim` for the writes of its next stretch, and waits if they do not fit. A write that is alone
always passes: if it can never fit, the replica then refuses it.
"""

from contextlib import suppress
from typing import Final

from respkv.base.errors import CommandError
from respkv.data.commands.common.lost_values import refusal_for_loss
from respkv.data.commands.estimates import ALWAYS_FITS_BYTES, Need
from respkv.data.commands.table import EXPANDS, resolve_logged
from respkv.data.keyspace.keyspace import Keyspace
from respkv.replication.replica.batch import database_number, select_in_transaction
from respkv.replication.replica.execution.transaction import Transaction
from respkv.replication.replica.node_storage import AMPLE, NodeStorage
from respkv.replication.replica.prefetch import refusal_for_read_error
from respkv.replication.replica.room.disk import disk_bytes
from respkv.replication.replica.room.in_flight import (
    RECORDED_WRITE_BYTES,
    Call,
    add_calls,
    written_by,
)

FITS: Final = 0
FULL: Final = 1  # because of the writes in flight
TOO_MUCH: Final = 2  # together with the earlier writes of the claim

CHARGED_BYTES_MIN: Final = 64 << 10  # a write that needs less memory never waits for it
# Writes in flight share this part of the free memory. The rest is for other partitions, and for
# replies that clients have yet to read.
SHARED_ROOM_SHARE: Final = 4
# A hundred SUNIONSTOREs fit into one entry, which is applied without yielding. So beyond this cost,
# about 20,000 members or 10 ms of work, a command waits until those before it are applied.
COST_MAX: Final = 2 << 20
PIPELINE_COST_MAX: Final = 16 << 20  # beyond this cost, a short pipeline is divided


class Claim:
    """What some writes of one client would take of one replica. It reserves nothing."""

    def __init__(self, need: Need, storage: NodeStorage, is_short: bool) -> None:
        """`need` has no calls yet."""
        self.cost_in_flight = self.memory_in_flight = 0
        self.has_estimates_in_flight = False  # of memory
        self.has_writes_in_flight = False  # of this client
        self._need = need
        self._keyspace = need.sizes.keyspace
        self._storage = storage
        self._is_short = is_short
        self._is_first = True
        self._cost = self._disk_bytes = 0

    def add(self, calls: list[Call], size: int) -> int:
        """Add one write, or all calls of a transaction. Return FITS, FULL or TOO_MUCH."""
        need, verdict = self._need, FITS
        _, command, argv = calls[0]
        is_limited = self._keyspace.node.memory_budget is not None
        expands = len(calls) == 1 and command.flags & EXPANDS != 0
        earlier_bytes, earlier_cost = need.total_bytes(), need.cost_bytes
        if is_limited or expands:
            add_calls(need, calls)
        if expands:
            verdict = self._add_cost(need.cost_bytes - earlier_cost)
        elif len(calls) == 1 and size > RECORDED_WRITE_BYTES and len(argv) > 1:
            need.sizes.expect(argv[1], written_by(argv, size))
        if verdict == FITS and is_limited:
            verdict = self._check_memory(need, earlier_bytes)
        if verdict == FITS and self._storage.checks_keys:
            verdict = self._add_disk(calls)
        is_first, self._is_first = self._is_first, False
        return FITS if verdict == TOO_MUCH and is_first else verdict

    def _add_cost(self, cost: int) -> int:
        earlier, self._cost = self._cost, self._cost + cost
        if self.cost_in_flight + self._cost <= COST_MAX:
            return FITS
        if self.cost_in_flight:
            return FULL
        return FITS if earlier <= (PIPELINE_COST_MAX if self._is_short else 0) else TOO_MUCH

    def _check_memory(self, need: Need, earlier: int) -> int:
        size, in_flight = need.total_bytes(), self.memory_in_flight
        if size == earlier or size < CHARGED_BYTES_MIN or size + in_flight <= ALWAYS_FITS_BYTES:
            return FITS
        room = memory_room(self._keyspace, size)
        if size > room:  # the writes in flight may show that the estimate is too high
            may_shrink = self.has_estimates_in_flight and need.sizes.is_assumed
            return FULL if may_shrink or self.has_writes_in_flight else TOO_MUCH
        if size + in_flight <= room // SHARED_ROOM_SHARE:
            return FITS
        if in_flight > ALWAYS_FITS_BYTES:
            return FULL
        return FITS if self._is_short else TOO_MUCH

    def _add_disk(self, calls: list[Call]) -> int:
        storage = self._storage
        if loss_in(self._keyspace, storage, calls):  # the client may have replaced the key
            if self.has_writes_in_flight:
                return FULL
            return FITS if self._is_short else TOO_MUCH
        size = 0 if storage.room_bytes == AMPLE else disk_bytes(self._keyspace, calls)
        if not 0 < size <= storage.room_bytes:
            return FITS
        self._disk_bytes += size
        if self._disk_bytes > storage.room_bytes:
            return TOO_MUCH
        return FULL if storage.charged_bytes + self._disk_bytes > storage.room_bytes else FITS


def memory_room(keyspace: Keyspace, size: int) -> int:
    """Return the memory that a write of this size may take."""
    budget = keyspace.node.memory_budget
    return size if budget is None else max(budget.command_room_bytes(size), ALWAYS_FITS_BYTES)


def loss_in(keyspace: Keyspace, storage: NodeStorage, calls: list[Call]) -> CommandError | None:
    """Return the error for calls that would use a value that is lost or unreadable, if they do."""
    replaced: dict[int, set[bytes]] = {}
    flushed: set[int] = set()
    for db, command, argv in calls:
        if command.name == b"FLUSHALL":
            break
        if command.name == b"FLUSHDB":
            flushed.add(db)
        if db in flushed:
            continue
        database = keyspace.databases[db]
        if database.has_lost_keys():
            loss = refusal_for_loss(database, command, argv, replaced.setdefault(db, set()))
            if loss is not None:
                return loss
        if storage.read_error_ticks and (loss := refusal_for_read_error(keyspace, db, argv)):
            return loss
    return None


def calls_of(transaction: Transaction, db: int, databases: int) -> list[Call]:
    """Return the calls of a transaction that begins in this database. Its conditions are a read."""
    conditions = transaction.conditions
    calls: list[Call] = [] if conditions is None else [(db, resolve_logged(conditions), conditions)]
    for handler, argv, _ in transaction.commands:
        if handler is select_in_transaction:
            with suppress(CommandError):
                db = database_number(argv, databases)
        calls.append((db, resolve_logged(argv), argv))
    return calls
