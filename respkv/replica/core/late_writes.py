"""Keeps writes that have waited too long out of the log; `replica/delays.py` has the limits."""

from collections.abc import Callable
from functools import partial

from respkv.errors import CommandError
from respkv.replica.batch import COLLECTING, COMPOSED, LOCAL, LOGGED, READ, Batch, replying
from respkv.replica.client import Client
from respkv.replica.core.base import ReplicaBase
from respkv.replica.delays import BYTES_PER_MS, DELAYED_MS, TOO_LATE, must_drop
from respkv.replica.principal import PRINCIPAL_COMMAND
from respkv.wire.run import EXEC, MULTI


def limit_ms(replica: ReplicaBase) -> int:
    """Return the wait after which a write is refused; 0 if no other node could take its retry."""
    if replica.is_sole_voter:
        return 0
    return replica.runtime.late_ms + replica.proposals.peak_bytes // BYTES_PER_MS


# --- writes that wait behind a barrier -----------------------------------------------------------


def hold_write(replica: ReplicaBase, client: Client, submit: Callable[[], None]) -> None:
    """Like `Client.hold`; the submission will see its wait in `Client.waited_ms`."""
    if replica.is_sole_voter and not (client.waited_ms or replica.is_idle(client)):
        client.hold(submit)  # it waits for the client's own commands
    else:
        held_ms = replica.runtime.awake_ms
        client.hold(partial(_submit_held, replica, client, submit, held_ms, client.waited_ms))


def _submit_held(
    replica: ReplicaBase, client: Client, submit: Callable[[], None], held_ms: int, before_ms: int
) -> None:
    """Count only the longest standstill, so that a long pipeline that advances is not delayed."""
    now_ms = replica.runtime.monotonic_ms()
    client.standstill_ms = max(client.standstill_ms, now_ms - max(held_ms, client.advanced_ms))
    client.advanced_ms = now_ms
    waited_ms = min(client.standstill_ms, now_ms - held_ms)
    of_input = client.waited_ms
    client.waited_ms = before_ms + (waited_ms if waited_ms >= DELAYED_MS else 0)
    submit()
    client.waited_ms = of_input


# --- writes in batches ---------------------------------------------------------------------------


def drop_late_writes(replica: ReplicaBase, batches: list[Batch]) -> None:
    """Replace the late writes of these batches, which no leader has or will accept, with errors."""
    now_ms, limit, proposals = replica.runtime.monotonic_ms(), limit_ms(replica), replica.proposals
    if any([_drop_from(batch, now_ms, limit) for batch in batches]):
        for batch in [*proposals.unproposed(), proposals.current]:  # those clients' later writes
            _drop_from(batch, now_ms, limit)


def _drop_from(batch: Batch, now_ms: int, limit: int) -> bool:
    if batch.origin is not None:
        return False
    refused: set[Client] = set()
    are_kept: list[bool] = []  # for each write
    for position, (client, _, argvs, db, kind, principal) in enumerate(batch.items):
        if kind in (LOGGED, COMPOSED):
            # A blocked call that is logged again has its own timeout and cancellation.
            if (
                client is not None
                and not client.is_blocked
                and must_drop(client, batch.waited_ms(client, now_ms), limit)
            ):
                refused.add(client)
            are_kept.append(client not in refused)
        # A read may rely on the SELECT of a refused transaction.
        if client in refused and kind in (LOGGED, COMPOSED, READ):
            error = replying(CommandError(TOO_LATE))
            batch.items[position] = (client, error, [[] for _ in argvs], db, LOCAL, principal)
    if not refused:
        return False
    if batch.state != COLLECTING and not batch.needs_entry():
        batch.payload, batch.is_speculative = [], False
    elif not batch.is_speculative:  # otherwise the entry is made from the items
        batch.payload = _kept_parts(batch.payload, are_kept)
    return True


def _kept_parts(payload: list[bytes], are_kept: list[bool]) -> list[bytes]:
    """A write is one part of the payload, or those from MULTI to EXEC. Context always stays."""
    parts: list[bytes] = []
    write, in_transaction = 0, False
    for part in payload:
        if not in_transaction and part[:32].split(b"\r\n")[2] in (b"SELECT", PRINCIPAL_COMMAND):
            parts.append(part)
            continue
        if are_kept[write]:
            parts.append(part)
        in_transaction = part == MULTI or (in_transaction and part != EXEC)
        if not in_transaction:
            write += 1
    return parts
