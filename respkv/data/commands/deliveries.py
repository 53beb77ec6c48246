"""The internal commands that end a delivery; see `keyspace/deliveries.py`."""

from respkv.base.errors import WrongType
from respkv.data.commands.lists import push_to
from respkv.data.commands.table import FREES, INTERNAL, WRITE, Argv, command
from respkv.data.keyspace.context import WRITING
from respkv.data.keyspace.deliveries import NO_DEADLINE, Delivery
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.storage.damage import RecordLost
from respkv.data.wire.reply import Reply


@command(name="RESPKV.CONFIRM", arity=-2, flags=WRITE | INTERNAL | FREES, group="internal")
def confirm(keyspace: Keyspace, argv: Argv) -> Reply:
    """Forget the deliveries with these tokens: their clients have the elements."""
    for token in argv[1:]:
        keyspace.deliveries.remove(token)
    return None


@command(name="RESPKV.RETURN", arity=-2, flags=WRITE | INTERNAL, group="internal")
def return_command(keyspace: Keyspace, argv: Argv) -> Reply:
    """Put the elements of the deliveries with these tokens back, in this order."""
    return_deliveries(keyspace, argv[1:])
    return None


def return_deliveries(keyspace: Keyspace, tokens: list[bytes]) -> None:
    """Push elements to the ends that they were popped from; a token that has ended is skipped."""
    deliveries, selected_db = keyspace.deliveries, keyspace.db_index
    for token in tokens:
        delivery = deliveries.by_token.get(token)
        if delivery is None:
            continue
        if _push_back(keyspace, delivery):
            deliveries.returned += delivery.count
            if delivery.client:  # or the client would get the elements from its stored reply too
                keyspace.requests.erase(delivery.client, delivery.ticket)
        else:
            deliveries.dropped += delivery.count
        deliveries.remove(token)
    keyspace.select(selected_db)


def return_all(keyspace: Keyspace, time_ms: int) -> None:
    """Return every delivery as of a log time, in a copy of the state that no entry will follow."""
    context = keyspace.context
    keyspace.now_ms = context.leader_ms = max(keyspace.now_ms, time_ms)
    outer = context.enter(WRITING)
    return_deliveries(keyspace, list(keyspace.deliveries.by_token)[::-1])
    context.leave(outer)


def _push_back(keyspace: Keyspace, delivery: Delivery) -> bool:
    if delivery.db >= len(keyspace.databases):  # it was empty when `databases` was lowered
        return False
    keyspace.select(delivery.db)
    key, deadline_ms = delivery.key, keyspace.deliveries.deadline_of(delivery)
    try:
        needs_deadline = deadline_ms != NO_DEADLINE and not keyspace.exists_or_lost(key)
        if needs_deadline and deadline_ms < keyspace.now_ms:
            return False
        push_to(keyspace, key, delivery.elements()[::-1], delivery.is_left)
    except WrongType, RecordLost:
        return False
    if needs_deadline:
        keyspace.set_deadline(key, deadline_ms)
    return True
