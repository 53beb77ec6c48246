"""Serves blocked calls after a command or transaction has made their keys ready."""

from typing import Final

from respkv.base.errors import CommandError, WrongType
from respkv.base.semantics import ANSWER_SEMANTICS
from respkv.data.commands.common.blocking import NOT_SERVED, SERVE_FUNCTIONS, ServeFunction
from respkv.data.commands.common.lost_values import lost_error, spread_loss
from respkv.data.commands.generic.once import bounded, kept, revived, store
from respkv.data.commands.generic.once_replies import settled
from respkv.data.commands.streams.lookup import lookup_readable
from respkv.data.commands.streams.reads import ReadOptions, no_such_group
from respkv.data.keyspace.blocked import BlockedCall, Ticket
from respkv.data.keyspace.context import WRITING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.values import type_name
from respkv.data.storage.damage import RecordLost
from respkv.data.wire.reply import NULL_ARRAY, PairMap, Reply
from respkv.replication.replica.execution.call import error_reply

# Blocked calls fetched per key at a time; most pushes serve only the first
FETCHED_AT_ONCE: Final = 32


def finish_write(keyspace: Keyspace) -> float:
    """End a command or transaction of the log: serve what it has unblocked, and take its position.

    Returns the seconds that count towards the blocked calls, and not towards the command.
    """
    seconds = serve_ready(keyspace) if keyspace.blocked.ready else 0.0
    keyspace.context.position += 1
    return seconds


def serve_ready(keyspace: Keyspace) -> float:
    """Serve the blocked calls on all ready keys in log order; that may make more keys ready."""
    seconds = 0.0
    ready = keyspace.blocked.ready
    selected_db, outer = keyspace.db_index, keyspace.context.enter(WRITING)
    while ready:
        db_key = next(iter(ready))
        del ready[db_key]
        keyspace.select(db_key[0])
        try:
            seconds += _serve_key(keyspace, db_key)
        except RecordLost as loss:
            _meet_loss(keyspace, db_key, loss)
    keyspace.context.leave(outer)
    keyspace.select(selected_db)
    return seconds


def _meet_loss(keyspace: Keyspace, db_key: tuple[int, bytes], loss: RecordLost) -> None:
    """Fail the calls on a lost key. A replay keeps them, as it cannot tell which were served."""
    for call in list(keyspace.blocked.by_key.get(db_key, {}).values()):
        spread_loss(keyspace, call.argv, may_block=False)
        if keyspace.context.is_replayed:
            call.is_doubtful = True
        else:
            keyspace.blocked.answer(call, lost_error(loss))


def _serve_key(keyspace: Keyspace, db_key: tuple[int, bytes]) -> float:
    blocked_calls = keyspace.blocked
    _fail_bound_calls(keyspace, db_key)
    skip, clock = 0, keyspace.node.command_stats.clock
    began = ended = clock()
    while True:
        oldest = blocked_calls.next_of(db_key, skip, FETCHED_AT_ONCE)
        if not oldest:
            return ended - began
        for call in oldest:
            value = lookup_readable(keyspace, db_key[1])
            if value is None:
                return ended - began
            # The call has timed out, but its node has not logged the timeout yet.
            if 0 < call.deadline_ms < keyspace.now_ms:
                blocked_calls.answer(call, NULL_ARRAY)
                continue
            if call.is_doubtful:
                spread_loss(keyspace, call.argv, may_block=False)
                skip += 1
                continue
            ticket = call.ticket
            if ticket is not None and _ends_by_ticket(keyspace, call, ticket):
                continue
            blocked_calls.stores_reply = ticket is not None
            wanted_type, server = SERVE_FUNCTIONS[call.argv[0].upper()]
            reply: Reply = NOT_SERVED
            if type_name(value) == wanted_type:
                try:
                    if len(call.keys) == 1 or keyspace.context.semantics < ANSWER_SEMANTICS:
                        reply = server(keyspace, call.argv, db_key[1])
                    elif wanted_type == "stream":
                        reply = _read_each(keyspace, call, server)
                    else:
                        reply = _pop_first(keyspace, call, server, wanted_type)
                    if ticket is not None and reply is not NOT_SERVED:
                        reply = settled(reply)
                except RecordLost as loss:  # of its destination
                    spread_loss(keyspace, call.argv, may_block=False)
                    reply = lost_error(loss)
                except Exception as error:
                    reply = error_reply(error, call.argv)
            if reply is NOT_SERVED:
                skip += 1
            else:
                if wanted_type == "list":  # a pop that has woken the feed still awaits its token
                    if ticket is not None:
                        keyspace.deliveries.note_ticket(ticket.client, ticket.number)
                    keyspace.deliveries.record(call.token, call.mask, keyspace.backing)
                if ticket is not None:
                    store(keyspace, ticket.checksum, bounded(kept(keyspace, reply)))
                blocked_calls.answer(call, reply)
                call.serving_seconds = clock() - ended
                ended += call.serving_seconds


def _ends_by_ticket(keyspace: Keyspace, call: BlockedCall, ticket: Ticket) -> bool:
    """End a call without serving it, if its request is sealed, superseded or answered already."""
    try:
        result = keyspace.requests.find(ticket.client, ticket.number, ticket.checksum)
    except CommandError as error:
        keyspace.blocked.answer(call, error.without_frames())
        return True
    if result is not None:
        keyspace.blocked.answer(call, revived(result.reply))
    return result is not None


def _pop_first(keyspace: Keyspace, call: BlockedCall, serve: ServeFunction, wanted: str) -> Reply:
    """Serve a call from the first of its keys that exists, as if it had just been sent."""
    for key in call.keys:
        value = lookup_readable(keyspace, key)
        if value is not None:
            if type_name(value) != wanted:
                raise WrongType
            return serve(keyspace, call.argv, key)
    return NOT_SERVED


def _read_each(keyspace: Keyspace, call: BlockedCall, serve: ServeFunction) -> Reply:
    """Serve a call from all of its streams that have new entries."""
    streams: list[tuple[bytes, Reply]] = []
    for key in dict.fromkeys(call.keys):
        try:
            reply = serve(keyspace, call.argv, key)
        except CommandError:
            if not streams:
                raise
            break  # those entries are delivered, so the next read gets the error
        if reply is not NOT_SERVED:
            streams += reply.items
    return PairMap(streams) if streams else NOT_SERVED


def _fail_bound_calls(keyspace: Keyspace, db_key: tuple[int, bytes]) -> None:
    """Fail the XREADGROUP calls on this key, if it was deleted or changed type."""
    for call in keyspace.blocked.bound_to(db_key):
        value = lookup_readable(keyspace, db_key[1])
        if value is None:
            keyspace.blocked.answer(call, no_such_group(db_key[1], ReadOptions(call.argv, True)))
        elif type_name(value) != "stream":
            keyspace.blocked.answer(call, WrongType())
