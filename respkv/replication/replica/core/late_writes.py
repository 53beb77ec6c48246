"""Keeps late writes out of the log; `replica/outages.py` says what makes a write late."""

from collections.abc import Iterable

from respkv.base.errors import CommandError
from respkv.replication.replica.batch import (
    COLLECTING,
    COMPOSED,
    LOCAL,
    LOGGED,
    QUEUED,
    READ,
    Batch,
    replying,
)
from respkv.replication.replica.client import Client, Item
from respkv.replication.replica.core.base import ReplicaBase
from respkv.replication.replica.execution.transaction import PUBLISHES
from respkv.replication.replica.outages import BYTES_PER_MS
from respkv.replication.replica.runtime import Runtime


def is_late(replica: ReplicaBase, client: Client, arrived_ms: int) -> bool:
    """Return whether a write must be refused. If so, the client's later commands must be too."""
    if arrived_ms >= replica.outages.last_ms or replica.is_sole_voter:
        return client.is_late
    transfer_ms = replica.proposals.pending_bytes // BYTES_PER_MS
    delay_ms = replica.outages.longest_since(arrived_ms)
    return exceeds_limits(replica.runtime, client, delay_ms, transfer_ms)


def is_late_anywhere(runtime: Runtime, replicas: Iterable[ReplicaBase], client: Client) -> bool:
    """Like `is_late`, for a write that the node passes on by a client of its own, to any leader."""
    if exceeds_limits(runtime, client, runtime.freezes.longest_since(client.arrived_ms)):
        return True
    return any([is_late(replica, client, client.arrived_ms) for replica in replicas])


def exceeds_limits(runtime: Runtime, client: Client, delay_ms: int, transfer_ms: int = 0) -> bool:
    """Like `is_late`, for a write whose delay is known."""
    if delay_ms >= runtime.late_ms + transfer_ms or (
        delay_ms >= runtime.delayed_ms and client.poll_closed()
    ):
        client.mark_late()
        return True
    return client.is_late


def drop_late_writes(replica: ReplicaBase, batches: list[Batch]) -> None:
    """Replace the late writes of these batches, which no leader has or will accept, with errors."""
    proposals = replica.proposals
    if any([_drop_from(replica, batch) for batch in batches]):
        for batch in [*proposals.sealed, proposals.current]:  # those clients' later commands
            if batch.state in (QUEUED, COLLECTING):
                _drop_from(replica, batch)


def _drop_from(replica: ReplicaBase, batch: Batch) -> bool:
    if batch.origin is not None:
        return False
    refused: set[Client] = set()
    are_kept: list[bool] = []  # for each write
    for position, item in enumerate(batch.items):
        client, argvs, kind = item.client, item.argvs, item.kind
        if kind in (LOGGED, COMPOSED):
            # A blocked call that is logged again has its own timeout and cancellation.
            if (
                client is not None
                and not client.is_blocked
                and is_late(replica, client, batch.arrived_ms(client))
            ):
                refused.add(client)
            are_kept.append(client not in refused)
        elif client is not None and client.is_late and not client.is_blocked:
            refused.add(client)
        # A read may rely on the SELECT of a refused transaction.
        is_message = kind == LOCAL and len(argvs[0]) > 0 and argvs[0][0].upper() in PUBLISHES
        if client is None or client not in refused:
            continue
        if is_message or kind in (LOGGED, COMPOSED, READ):
            error = replying(CommandError(client.late_error))
            batch.items[position] = Item(
                client, error, [[] for _ in argvs], item.db, LOCAL, item.principal
            )
    if not refused:
        return False
    if batch.state != COLLECTING and not batch.needs_entry():
        batch.payload, batch.is_speculative = [], False
    else:
        batch.keep_writes(are_kept)
    return True
