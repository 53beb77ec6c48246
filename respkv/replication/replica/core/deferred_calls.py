"""What a standalone server keeps out of its log while its clients only poll empty keys.

Invariant: while anything is deferred, no accepted write can serve a call. `BlockedClients` logs all
of it ahead of the next write, which therefore finds the same calls, in the same order, as if each
had been logged at once. A restart drops all blocked calls anyway.
"""

from typing import Final

from respkv.data.commands.generic.once import call_to_run
from respkv.data.commands.idle_polls import IdlePoll, idle_poll
from respkv.data.keyspace.blocked import BlockedCallId
from respkv.data.keyspace.local import ConsumerId
from respkv.replication.replica.batch import COMPOSED, LOGGED, Argv, Batch
from respkv.replication.replica.client import Client
from respkv.replication.replica.core.base import ReplicaBase
from respkv.replication.replica.core.blocked_call import BlockedClientCall
from respkv.replication.replica.core.routing import DIRECT

DEFERRED_COST_MAX: Final = 2 << 20  # bounds the delay of the next write; see `call_cost`
CONSUMERS_MAX: Final = 2_048  # likewise
SEEN_DELAY_MS: Final = 60_000  # a restart makes a consumer look idle for at most this much longer
_SERVING_NO_CALL: Final = (
    b"RESPKV.CALLER",
    b"RESPKV.UNPARK",
    b"RESPKV.CANCEL",
    b"RESPKV.SEEN",
    b"RESPKV.CONFIRM",
)


def call_cost(argv: Argv) -> int:
    """Estimate the work of logging and blocking a call, in bytes."""
    cost = 1_024
    for word in argv:
        cost += 40 + len(word)
    return cost


class DeferredCalls:
    """The calls, timeouts and consumers' times that the next write must follow."""

    def __init__(self) -> None:
        self.calls: dict[Client, BlockedClientCall] = {}  # oldest first
        self.timed_out: list[BlockedCallId] = []  # answered, but still blocked in the keyspace
        self.seen_ms: dict[ConsumerId, int] = {}
        self._calls_cost = 0
        self._timed_out_cost = 0
        self._seen_since_ms = 0

    def add(self, replica: ReplicaBase, call: BlockedClientCall, poll: IdlePoll) -> bool:
        """Defer a call; return False if there is no room."""
        cost = self._calls_cost + call_cost(call.argv)
        if cost > DEFERRED_COST_MAX or len(self.seen_ms) + len(poll.consumers) > CONSUMERS_MAX:
            return False
        self.calls[call.client] = call
        self._calls_cost = cost
        now_ms = replica.keyspace.context.leader_ms
        if not self.seen_ms:
            self._seen_since_ms = now_ms
        for consumer in poll.consumers:
            self.seen_ms[consumer] = now_ms
            replica.keyspace.local.polled_ms[consumer] = now_ms
        return True

    def remove(self, call: BlockedClientCall) -> None:
        """Forget a deferred call that has ended."""
        del self.calls[call.client]
        self._calls_cost -= call_cost(call.argv)

    def add_timeout(self, call_id: BlockedCallId, argv: Argv) -> bool:
        """Defer the end of a logged call; return False if there is no room."""
        cost = self._timed_out_cost + call_cost(argv)
        if cost > DEFERRED_COST_MAX:
            return False
        self.timed_out.append(call_id)
        self._timed_out_cost = cost
        return True

    def is_due(self, replica: ReplicaBase) -> bool:
        """Return whether all must be logged now, although there is no write."""
        return not is_standalone(replica) or (
            len(self.seen_ms) > 0
            and replica.log_clock.now_ms() - self._seen_since_ms >= SEEN_DELAY_MS
            and not (replica.refusals.all_writes or replica.keyspace.node.is_paused)
        )


def is_standalone(replica: ReplicaBase) -> bool:
    """Return whether all writes come from this node's clients, and the slots cannot change."""
    return replica.routing.value == DIRECT and replica.is_sole_voter


def deferrable_poll(replica: ReplicaBase, client: Client, argv: Argv) -> IdlePoll | None:
    """Return a client's blocking command as a poll that needs no entry yet, if it is one."""
    keyspace = replica.keyspace
    if keyspace.watches_writes or not (replica.is_idle(client) and is_quiet(replica)):
        return None
    poll = _idle_poll_in(replica, client.db, argv)
    if (
        poll is None
        or not poll.timeout_ms  # it is not repeated, and would only delay the next write
        or client.principal.refusal(keyspace, argv) is not None
    ):
        return None
    return poll


def is_quiet(replica: ReplicaBase) -> bool:
    """Return whether this is a standalone server on which nothing in flight can serve a call.

    Idle polls may be in flight. Otherwise, on a slow disk, each would cause the next to be logged.
    """
    if not (is_standalone(replica) and replica.state.reads_without_quorum):
        return False
    if replica.keyspace.context.in_batch or not replica.log_clock.is_usable():
        return False
    for batch in replica.proposals.sealed:
        if not _only_waits(replica, batch):
            return False
    return _only_waits(replica, replica.proposals.current)


def _only_waits(replica: ReplicaBase, batch: Batch) -> bool:
    """All earlier batches only wait, so each item will meet the keys as they are now."""
    if batch.is_speculative:
        return False
    while batch.idle_items < len(batch.items):
        item = batch.items[batch.idle_items]
        argvs, db, kind = item.argvs, item.db, item.kind
        if kind == COMPOSED or (
            kind == LOGGED
            and argvs[0][0] not in _SERVING_NO_CALL
            and (len(argvs) > 1 or _idle_poll_in(replica, db, argvs[0]) is None)
        ):
            return False
        batch.idle_items += 1
    return True


def _idle_poll_in(replica: ReplicaBase, db: int, argv: Argv) -> IdlePoll | None:
    keyspace = replica.keyspace
    if db >= len(keyspace.databases):
        return None
    keyspace.select(db)
    keyspace.context.leader_ms = max(replica.log_clock.now_ms(), keyspace.now_ms)
    call = call_to_run(keyspace, argv)
    return None if call is None else idle_poll(keyspace, call)
