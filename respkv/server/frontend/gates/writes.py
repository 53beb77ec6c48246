"""The gate for room: a stretch's writes must fit beside those in flight, in every replica."""

from collections.abc import Iterator

from respkv.base.errors import CommandError
from respkv.data.commands.generic.sort_store import is_logged
from respkv.data.commands.long_reads import FEW
from respkv.data.commands.routing import slot_of_command
from respkv.data.commands.table import CONNECTION, EXPANDS, SPECULATIVE, WRITE, command_of
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.room.claim import FITS, FULL, Claim, calls_of
from respkv.replication.replica.room.in_flight import Call, may_need_much
from respkv.server.frontend import once
from respkv.server.frontend.client_session import ClientSession
from respkv.server.frontend.stretch import Request, Stretch
from respkv.server.node.routing.router import UNROUTED, ClusterRouter
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.inbox import Wait


def may_lack_room(session: ClientSession, stretch: Stretch) -> bool:
    """Return quickly whether `await_room` has anything to decide."""
    node = session.node
    storage = node.runtime.storage
    return (
        stretch.flags & EXPANDS != 0
        or storage.is_crowded
        or storage.checks_keys
        or len(node.room_queues.by_replica) > 0
        or 2 * (stretch.size + session.multi.queued_bytes) > storage.pending_bytes_max
        or (node.environment.memory_budget is not None and _may_need_memory(session, stretch))
    )


def _may_need_memory(session: ClientSession, stretch: Stretch) -> bool:
    calls = 0
    for argvs, _ in stretch.runs:
        command = command_of(argvs[0])
        if command is once.ONCE and (wrapped := once.wrapped_calls(argvs)):
            command, argvs = None if once.is_mixed(argvs) else command_of(wrapped[0]), wrapped
        if command is None or not command.accepts(len(argvs[0])) or may_need_much(command, argvs):
            return True
        calls += len(argvs)
    return stretch.has_exec and (calls > FEW or session.transaction is not None)


def await_room(session: ClientSession, stretch: Stretch) -> Wait | None:
    """Cut the stretch before its first write that does not fit, or make all of it wait."""
    node, claims = session.node, dict[Replica, Claim]()
    resumed = session.inbox.take_resumed(reasons.ROOM)  # if so, it is first in its queue
    for request, calls in _writes_of(session, stretch):
        replica = _replica_of(node.router, calls)
        if replica is None or replica.redirects or replica.refusals.busy:
            continue  # it is due an error
        claim, verdict = claims.get(replica), FITS
        if claim is None:
            has_scripts, is_idle = stretch.flags & SPECULATIVE != 0, node.router.is_idle(session)
            claim = claims[replica] = replica.claim(stretch.is_short, has_scripts, not is_idle)
            is_behind = resumed is None and replica in node.room_queues.by_replica
            if is_behind or replica.is_full(stretch.size + session.multi.queued_bytes):
                verdict = FULL
        if verdict == FITS:
            verdict = claim.add(calls, request.size)
        if verdict == FITS:
            continue
        if not request.position or (verdict == FULL and stretch.is_short):
            return node.room_queues.join(replica, session)
        stretch.cut(request.position)
        break
    if resumed is not None:
        resumed.release()  # its next stretch goes to the end of the queue
    return None


def _writes_of(session: ClientSession, stretch: Stretch) -> Iterator[tuple[Request, list[Call]]]:
    """Yield the requests that submit writes, each with its calls: EXEC has the queued ones.

    A list would take quadratic time for a pipeline that is cut after every write.
    """
    queued: list[Call] = []
    if session.transaction is not None and stretch.has_exec:
        queued = calls_of(session.transaction, session.db, session.node.config["databases"])
    for request in stretch.requests():
        command = request.command
        if command.flags & CONNECTION:
            if command.name == b"EXEC" and any([each[1].flags & WRITE for each in queued]):
                yield request, queued
            queued = queued if request.is_queued else []
        elif request.is_queued:
            queued.append((request.db, command, request.argv))
        elif is_logged(command, request.argv) or request.sent is not request.argv:
            yield request, [(request.db, command, request.argv)]


def _replica_of(router: Replica | ClusterRouter, calls: list[Call]) -> Replica | None:
    if not isinstance(router, ClusterRouter):
        return router if max([call[0] for call in calls]) < len(router.keyspace.databases) else None
    for db, command, argv in calls:
        try:
            slot = slot_of_command(command, argv)
        except CommandError:
            break
        if slot != UNROUTED and not db:
            return router.replica_of(slot)
    return None
