"""Speculative execution: the leader runs a batch that contains scripts before logging it.

A script's behavior may depend on the machine, its memory and earlier scripts, and a script may
crash the process. So only the leader runs it, and the entry contains the commands that it called.
Those commands have already changed the leader's keyspace, which is then ahead of the log. Clients
do not see that state until the entry is committed. If the entry is overwritten, or a script reaches
a limit, the keyspace is rebuilt.
"""

from collections.abc import Callable
from typing import Final

from respkv.base.errors import CommandError
from respkv.data.commands.common.blocking import BlockedReply, caller
from respkv.data.keyspace.blocked import BlockedCallId
from respkv.data.keyspace.context import IN_FORWARDED_SPECULATION, IN_SPECULATION, READING, WRITING
from respkv.data.keyspace.cross_slot import ScriptFinding
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.local import Change
from respkv.data.scripts.preemption import Task
from respkv.data.wire.reply import EncodedReply, Reply, encode, frozen, is_error
from respkv.replication.replica.batch import COMPOSED, LOCAL, LOGGED, READ, Batch
from respkv.replication.replica.client import Item
from respkv.replication.replica.execution.call import (
    count_cross_slot_scripts,
    count_script_calls,
    execute,
)
from respkv.replication.replica.execution.effects_log import EntryEffects
from respkv.replication.replica.execution.transaction import Transaction, checked
from respkv.replication.replica.execution.unblock import finish_write
from respkv.replication.replica.pipeline import COMMANDS_MAX

# A channel, a message, whether it is a shard channel, and how many of the item's changes precede it
Message = tuple[bytes, bytes, bool, int]
OVERFLOW_BYTES_MAX: Final = 1 << 20  # that a full entry takes to complete a pipeline


class Outcome:
    """The replies and published messages of one item, withheld until its entry is committed."""

    def __init__(self, item: Item) -> None:
        self.item = item
        self.replies: list[Reply] = []
        self.blocked: tuple[int, BlockedReply] | None = None  # the position of a call that blocked
        self.messages: list[Message] = []
        self.changed: list[Change] | None = None  # None unless changes are recorded
        # Of a forwarded item: when it ran, and when each call ended if they are timed one by one.
        self.began = self.ended = 0.0
        self.ends: list[float] | None = None
        self.cross_slot: list[ScriptFinding] | None = None  # only its own node knows the client


class Speculation:
    """The speculative execution of one batch; a long script is preempted and resumed later."""

    def __init__(
        self,
        batch: Batch,
        keyspace: Keyspace,
        term: int,
        index: int,
        bytes_max: tuple[int, int],
        growth_refusal: bytes,
        is_time_up: Callable[[], bool],
    ) -> None:
        """`bytes_max` is (entry size at which the batch is split, write limit for a script)."""
        self.batch = batch
        self.term = term
        self.index = index
        self.outcomes: list[Outcome] = []
        self.is_logged = False
        self.is_cut_short = False  # a leadership transfer waits for the entry
        self.task = Task(self._run_items, is_time_up)
        self.effects = EntryEffects(keyspace, bytes_max[1], growth_refusal, True)
        self._keyspace = keyspace
        self._entry_bytes_max = bytes_max[0]
        self._reply_bytes = 0  # that the entry carries to a follower
        self._outcome: Outcome
        self._may_be_late = False  # the last command may have been a long script
        self._unblocked: list[tuple[BlockedCallId, object]] = []
        self._changed: list[Change] = []  # those that belong to no item

    @property
    def script_has_written(self) -> bool:
        """Whether the preempted script has called a write command."""
        return self.effects.has_called

    def withhold(self) -> None:
        """Take this entry's news for clients out of the keyspace, before the next entry runs."""
        keyspace = self._keyspace
        if keyspace.blocked.answered:
            self._unblocked = list(keyspace.blocked.answered)
            keyspace.blocked.answered.clear()
        if keyspace.local.changed:
            self._changed, keyspace.local.changed = keyspace.local.changed, []
        if self.batch.origin is not None:
            keyspace.blocked.set_node(self.index, self.batch.origin.sender)

    def release(self, keyspace: Keyspace) -> None:
        """Put back what `withhold` has taken, now that the entry is being applied.

        The undo of a later batch may have replaced the keyspace.
        """
        keyspace.blocked.answered.extend(self._unblocked)
        if keyspace.local.changed is not None:
            keyspace.local.changed.extend(self._changed)

    def pop_rest(self) -> list[Item]:
        """Remove and return the items that did not run because the entry is full or was cut short."""
        items = self.batch.items
        if len(items) == len(self.outcomes):
            return []
        rest = items[len(self.outcomes) :]
        del items[len(self.outcomes) :]
        return rest

    def pop_running_call(self) -> int:
        """Drop the results; return the number of the running call, as `Batch.fail_call` counts."""
        outcomes, self.outcomes = self.outcomes, []
        earlier = [each.item for each in outcomes[:-1] if each.item.kind != LOCAL]
        return sum([len(item.argvs) for item in earlier]) + len(outcomes[-1].replies)

    def abandon(self) -> None:
        """Disconnect the batch's clients: this node cannot know whether the entry will commit."""
        for outcome in self.outcomes:
            client = outcome.item.client
            if client is not None:
                client.close_unknown()
                outcome.item = outcome.item.without_client()

    def _run_items(self) -> None:
        keyspace = self._keyspace
        keyspace.context.publish = self._publish
        is_own = self.batch.origin is None
        outer = keyspace.context.enter(IN_SPECULATION if is_own else IN_FORWARDED_SPECULATION)
        try:
            extra_items = 0
            for position, item in enumerate(self.batch.items):
                # RESPKV.CALLER must be in the same entry as the blocking command before it.
                if self._entry_bytes() >= self._entry_bytes_max and item.handler is not caller:
                    extra_items += 1
                    if extra_items >= COMMANDS_MAX or not self._completes_pipeline(position):
                        break
                if self.is_cut_short and self._may_end_before(position):
                    break
                self._outcome = Outcome(item)
                self.outcomes.append(self._outcome)
                if item.kind != LOCAL:  # LOCAL items run when their reply is due
                    self._run_item(item)
                    if keyspace.context.logs_replies:
                        self._encode_replies(self.batch.versions[position])
            keyspace.end_entry()
        finally:
            keyspace.context.effects = keyspace.context.publish = None
            keyspace.context.cross_slot.clear()  # of a script that is undone
            keyspace.context.leave(outer)

    def _entry_bytes(self) -> int:
        return self.effects.bytes + self._reply_bytes

    def _encode_replies(self, resp: int) -> None:
        """Count a forwarded item's replies, so that they cannot crowd out those of later items."""
        handler, replies = self._outcome.item.handler, self._outcome.replies
        if isinstance(handler, Transaction):
            replies = handler.replies
        for position, reply in enumerate(replies):
            if isinstance(reply, bytes):
                self._reply_bytes += len(reply)
            elif reply is not None and not isinstance(reply, (int, str, CommandError)):
                encoded = encode(reply, resp)
                self._reply_bytes += len(encoded)
                replies[position] = EncodedReply(encoded)

    def _divide_run(self, count: int) -> None:
        """Leave all but the first `count` calls of the running item to the next entry."""
        at = len(self.outcomes) - 1
        batch, outcome = self.batch, self._outcome
        batch.divide_item(at, count)
        outcome.item = outcome.item.with_calls(outcome.item.argvs[:count])

    def _has_room(self) -> bool:
        return self.effects.bytes < self._entry_bytes_max + OVERFLOW_BYTES_MAX

    def _completes_pipeline(self, position: int) -> bool:
        """Return whether a full entry takes an item: a failover could come before the next entry."""
        return self._has_room() and self.batch.continues_client(position)

    def _may_end_before(self, position: int) -> bool:
        """Return whether an item can be left to the next entry, and no short pipeline is cut."""
        if self.batch.items[position].handler is caller:
            return False
        return not self.batch.continues_client(position) or self._is_in_long_pipeline(position)

    def _is_in_long_pipeline(self, position: int) -> bool:
        batch, first, end = self.batch, position, position + 1
        while first > max(position - COMMANDS_MAX, 0) and batch.continues_client(first):
            first -= 1
        while end < min(position + COMMANDS_MAX + 1, len(batch.items)):
            if not batch.continues_client(end):
                break
            end += 1
        items = batch.items[first:end]
        return sum([len(item.argvs) for item in items if item.handler is not caller]) > COMMANDS_MAX

    def _cuts_run(self, kind: int) -> bool:
        return kind in (COMPOSED, READ) and self._is_in_long_pipeline(len(self.outcomes) - 1)

    def _run_item(self, item: Item) -> None:
        client, handler, argvs = item.client, item.handler, item.argvs
        db, kind, principal = item.db, item.kind, item.principal
        keyspace, effects, outcome = self._keyspace, self.effects, self._outcome
        if keyspace.db_index != db:
            keyspace.select(db)
        effects.is_logged, effects.principal = kind in (LOGGED, COMPOSED), principal
        # A write of a batch that has its entry already runs exactly as other replicas replay it.
        is_replayed = self.is_logged and effects.is_logged
        is_plain = kind == LOGGED and not is_replayed
        keyspace.context.effects = None if is_replayed else effects
        ends = keyspace.node.command_stats.ends_of(handler, argvs)
        began = keyspace.node.command_stats.clock()
        served = 0.0
        outcome.began, outcome.ends = began, ends
        if self.batch.origin is not None and isinstance(handler, Transaction):
            outcome.ends = handler.ends = []
        call = handler if is_plain else checked(handler, principal, keyspace)
        may_divide = kind == COMPOSED and not self.is_logged
        for count, argv in enumerate(item.argvs):
            if count and (
                (may_divide and not self._has_room())
                or (self.is_cut_short and self._cuts_run(kind))
            ):
                self._divide_run(count)
                argvs = argvs[:count]
                break
            if self._may_be_late:
                self._advance_time()
            self._may_be_late = not (is_plain or self.is_logged)
            keyspace.trim_cache()
            refusal = principal.refusal(keyspace, argv) if is_plain else None
            # No replica checks the entry again, so denied commands are not logged
            if refusal is not None:
                outcome.replies.append(refusal)
                continue
            outer = keyspace.context.enter(WRITING if is_plain or is_replayed else READING)
            if is_plain:
                effects.log(db, argv)
            elif kind == COMPOSED and not is_replayed:
                effects.begin(db)
            reply = execute(call, keyspace, argv, None)
            if is_error(reply):  # a script may return one as well
                keyspace.node.command_stats.fail(handler, argv)
            if type(reply) is BlockedReply:
                outcome.blocked = keyspace.context.position, reply
            else:
                outcome.replies.append(frozen(reply))
            keyspace.context.leave(outer)
            if is_plain or is_replayed or (kind == COMPOSED and effects.end(db)):
                served += finish_write(keyspace)
            if ends is not None:
                ends.append(keyspace.node.command_stats.clock() - served)
        if self.batch.origin is not None:
            outcome.ended = keyspace.node.command_stats.clock() - served
        else:
            replies, has_blocked = outcome.replies, outcome.blocked is not None
            keyspace.node.command_stats.record(
                handler, argvs, len(argvs), began, client, ends, replies, served, has_blocked
            )
        if keyspace.context.script_calls:
            count_script_calls(keyspace, client)
        if keyspace.context.cross_slot:
            outcome.cross_slot = count_cross_slot_scripts(keyspace, principal.name, client)
        if keyspace.local.changed:
            outcome.changed, keyspace.local.changed = keyspace.local.changed, []

    def _advance_time(self) -> None:
        """Let the time pass that the earlier commands have taken, here and on all replicas."""
        keyspace = self._keyspace
        source = keyspace.local.clock.source_ms
        now_ms = 0 if source is None else source()
        if now_ms > keyspace.now_ms:
            self.effects.log_time(keyspace.now_ms, now_ms)
            keyspace.now_ms = keyspace.context.leader_ms = now_ms

    def _publish(self, channel: bytes, message: bytes, to_shard: bool) -> None:
        changes = self._keyspace.local.changed
        self._outcome.messages.append((channel, message, to_shard, len(changes) if changes else 0))
