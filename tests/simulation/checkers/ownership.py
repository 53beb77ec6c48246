"""Checks that a consumer group's entry has one owner at a time, until it is acknowledged.

Each entry is modelled as a linearizable register: None until it is delivered, then its consumer's
name, and finally `ACKNOWLEDGED`.
"""

from collections.abc import Iterator

from tests.simulation.checkers.linearizability import UNKNOWN, Operation, State, explain
from tests.simulation.checkers.observed import Observed
from tests.simulation.workloads.stream_calls import (
    RELEASED,
    Acknowledgement,
    Claim,
    Delivery,
    EntryId,
    OwnEntries,
    Stream,
)

ACKNOWLEDGED = b""


def step(owner: State, operation: Operation) -> list[State]:
    """Return the states that an operation may lead to; none if its result is impossible."""
    name, consumer, result = operation.name, operation.argument, operation.result
    is_pending = owner not in (None, ACKNOWLEDGED)
    if name == "deliver":
        return [consumer] if owner is None else []
    if name == "own":
        return [owner] if result == (owner == consumer) else []
    if name == "state":
        return [owner] if result == owner else []
    if operation.known and result != is_pending:
        return []
    if not is_pending:
        return [owner]
    return [consumer] if name == "claim" else [ACKNOWLEDGED]


def problem(calls: list[Observed], stream: Stream) -> str:
    """Return a description of an entry with an impossible sequence of owners, or ""."""
    for entry in stream.entries:
        owner = stream.pending.get(entry.id)
        if owner is None and entry.id <= stream.last_delivered:
            owner = ACKNOWLEDGED
        history = list(_operations(calls, entry.id))
        history.append(Operation("state", None, UNKNOWN - 1, UNKNOWN - 1, owner))
        broken = explain(history, step=step)
        if broken is not None:
            return f"{entry} cannot have belonged to these consumers: {broken}"
    return ""


def _operations(calls: list[Observed], entry_id: EntryId) -> Iterator[Operation]:
    """Yield the operations that affected one entry, or may have."""
    for call in calls:
        name, argument = "", None
        result: bool | None = None
        if isinstance(call, Delivery):
            if not call.known or any(entry.id == entry_id for entry in call.entries):
                name, argument = "deliver", call.consumer
            if call.claimed is not None and (
                not call.known or any(entry.id == entry_id for entry in call.claimed)
            ):
                yield Operation("claim", call.consumer, call.invoked, call.completed, True)
        elif isinstance(call, Claim):
            name, argument = "claim", call.consumer
            result = call.result(entry_id)
            if result is None and (call.known or not call.covers(entry_id)):
                continue
        elif isinstance(call, OwnEntries):
            name, argument = "own", call.consumer
            result = any(entry.id == entry_id for entry in call.entries)
            if not call.known:
                continue  # a read with no result constrains nothing
        elif isinstance(call, Acknowledgement) and entry_id in call.ids:
            name, argument = ("claim", RELEASED) if call.releases else ("acknowledge", None)
            if call.known:
                result = call.done[call.ids.index(entry_id)]
        if name:
            yield Operation(name, argument, call.invoked, call.completed, result)
