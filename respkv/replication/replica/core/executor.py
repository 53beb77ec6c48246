"""Executes batches: when their entry is applied, or speculatively, before it is logged."""

import logging
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from respkv.base.entry import COMMANDS, FORWARDED, Entry
from respkv.base.errors import InvariantViolation, ScriptUndone
from respkv.base.steps import Steps
from respkv.data.commands.common.blocking import BlockedReply
from respkv.data.keyspace.cluster_wide.functions import Libraries
from respkv.data.keyspace.cluster_wide.settings import Settings
from respkv.data.keyspace.cluster_wide.users import Users
from respkv.data.keyspace.context import IN_BATCH, READING, WRITING
from respkv.data.keyspace.look_ahead import look_ahead_in_run
from respkv.data.storage.damage import RecordDamaged
from respkv.data.wire.reply import Reply, SteppedReply, frozen
from respkv.replication.replica.batch import (
    COMPOSED,
    LOCAL,
    LOGGED,
    QUEUED,
    RUNNING,
    WATCH,
    Argv,
    Batch,
)
from respkv.replication.replica.client import Client, Item
from respkv.replication.replica.core.base import ReplicaBase
from respkv.replication.replica.core.blocking import BlockedClients
from respkv.replication.replica.core.forwarding import announce_end, announce_run
from respkv.replication.replica.core.message_forwarding import (
    add_to_outcomes,
    drop_aborted,
    track_transactions,
)
from respkv.replication.replica.core.reads import ENTRY_BYTES_MAX
from respkv.replication.replica.core.wake_notices import await_served
from respkv.replication.replica.execution.call import (
    count_cross_slot_scripts,
    count_script_calls,
    execute,
)
from respkv.replication.replica.execution.forwarded_results import (
    Results,
    encode_results,
    tracked_reads,
)
from respkv.replication.replica.execution.replay import EntryReplay
from respkv.replication.replica.execution.speculation import Outcome, Speculation
from respkv.replication.replica.execution.transaction import DeferredReply, Transaction, checked
from respkv.replication.replica.execution.unblock import finish_write
from respkv.replication.replica.execution.undo import drop_results
from respkv.replication.replica.protocol.forward import Origin, Undo, origin_parts
from respkv.replication.replica.refusals import busy_error_line, refusal_of
from respkv.replication.replica.runtime import Runtime

# The most that one script may write. With peers it is half, as their messages are limited to 1 GiB.
SCRIPT_BYTES_MAX: Final = 512 << 20

logger: Final = logging.getLogger("respkv")
_BUSY_WARNING: Final = (
    "the script %s has run for %d ms, so the clients of partition %d get BUSY: wait, or stop it "
    "with SCRIPT KILL or FUNCTION KILL"
)


class Executor:
    """Runs the items of batches, and delivers their replies.

    A batch with scripts runs speculatively on the leader, as a `Speculation`. It starts only on a
    keyspace that has applied or run the whole log. Until its effects are proposed, Raft is held, so
    that they get exactly the index they ran as. Replies and Pub/Sub messages are withheld until the
    last entry of its wave is committed.
    """

    def __init__(self, runtime: Runtime, blocked: BlockedClients) -> None:
        self.libraries_before_run = Libraries()  # the committed ones, while the keyspace is ahead
        self.settings_before_run = Settings()  # likewise
        self.users_before_run = Users()  # likewise
        self.items_begun = 0  # by `run_items`
        self._runtime = runtime
        self._publish: Callable[[bytes, bytes, bool], None] = partial(_publish, runtime)
        self._blocked = blocked
        self._running_since_ms = 0  # when the current script of the speculation began
        self._resumed_ms = 0  # when the speculation was last resumed

    def run_items(self, replica: ReplicaBase, items: list[Item]) -> None:
        """Run items as part of the entry being applied, and answer their clients."""
        keyspace = replica.keyspace
        keyspace.context.publish = self._publish
        outer = keyspace.context.enter(IN_BATCH)
        for item in items:
            client, handler, argvs = item.client, item.handler, item.argvs
            db, kind, principal = item.db, item.kind, item.principal
            self.items_begun += 1
            if kind == LOCAL:
                if client is not None:
                    for argv in argvs:
                        replica.reply_all(client, [execute(handler, client, argv)])
                continue
            if keyspace.db_index != db:
                keyspace.select(db)
            logged = kind in (LOGGED, COMPOSED)
            between = keyspace.context.enter(WRITING if logged else READING)
            if logged and client is not None:
                client.written_index = replica.applied_index + 1
            replies: list[Reply] = []
            ends = keyspace.node.command_stats.ends_of(handler, argvs)
            began = keyspace.node.command_stats.clock()
            served = 0.0
            call = checked(handler, principal, keyspace)
            look_ahead_in_run(keyspace.database, argvs)
            for argv in argvs:
                keyspace.trim_cache()
                replies.append(execute(call, keyspace, argv, handler))
                if logged:
                    served += finish_write(keyspace)
                if ends is not None:
                    ends.append(keyspace.node.command_stats.clock() - served)
            keyspace.context.leave(between)
            if not logged and type(replies[0]) is SteppedReply and _writes_later(items, argvs):
                replies = [frozen(reply) for reply in replies]
            has_blocked = type(replies[-1]) is BlockedReply
            keyspace.node.command_stats.record(
                handler, argvs, len(replies), began, client, ends, replies, served, has_blocked
            )
            if keyspace.context.script_calls:
                count_script_calls(keyspace, client)
            if keyspace.context.cross_slot:
                count_cross_slot_scripts(keyspace, principal.name, client)
            if has_blocked:
                self._blocked.block(replica, client, keyspace.context.position - 1, replies.pop())
            if client is not None:
                if client.is_blocked and replies:
                    self._blocked.finish_reblocking(client, replies[0])
                replica.reply_all(client, replies)
                if kind == WATCH:
                    client.watches_in_flight -= 1
            if keyspace.local.changed:
                if keyspace.blocked.answered:
                    self._blocked.answer_unblocked(replica)
                replica.notify_changes(client)
            if client is not None and client.has_held_message:
                client.publish_held()
        keyspace.context.leave(outer)
        keyspace.context.publish = None

    def speculate(self, replica: ReplicaBase, batch: Batch) -> bool:
        """Run a batch speculatively as the next entry; return whether all of it is proposed."""
        raft = replica.raft
        self._running_since_ms = self._runtime.fast_monotonic_ms()
        time_ms = max(replica.log_clock.now_ms(), raft.log_time_ms)
        index = raft.reserve_index()
        replica.keyspace.begin_entry(raft.term, index, time_ms, raft.semantics)
        batch.state = RUNNING
        speculation = self._begin(replica, batch, index)
        if batch.reports_changes:
            replica.watch_changes(replica.watches_changes)
        return self._resume(replica, speculation)

    def run_ahead(self, replica: ReplicaBase, batch: Batch, entry: Entry) -> None:
        """Add a proposed batch without scripts to the wave; see `may_run_ahead`."""
        speculation = self._begin(replica, batch, entry.index)
        speculation.is_logged = True
        began_ms = self._runtime.work_ms()
        with suppress(RecordDamaged):  # the keyspace is lost, and the wave with it
            if batch.origin is None:
                replica.keyspace.begin_entry(
                    entry.term, entry.index, entry.time_ms, entry.semantics
                )
                while not speculation.task.resume():  # a read in it may try to pause
                    pass
            else:
                speculation.task.work = None  # it never runs, so it would keep its reference cycle
                replay = EntryReplay(replica.keyspace, entry, None, None, None)
                track_transactions(batch, replay)
                replay.run()
                drop_aborted(batch, replay.transactions)
        self._count_work(replica, batch, began_ms)
        speculation.withhold()
        replica.state.wave.mark_proposed()
        announce_end(replica, batch)

    def _begin(self, replica: ReplicaBase, batch: Batch, index: int) -> Speculation:
        """Add a batch to the wave, and notify the follower that sent it."""
        if batch.origin is not None and batch not in replica.state.wave.announced:
            replica.state.wave.forget_dropped(replica.proposals.sealed)
            announce_run(replica, batch, batch.origin)
        if not replica.is_ahead:
            replica.keyspace.begin_wave()
            if self.libraries_before_run.version != replica.keyspace.libraries.version:
                self.libraries_before_run = replica.keyspace.libraries.updated_copy()
            if self.settings_before_run.version != replica.keyspace.settings.version:
                self.settings_before_run = replica.keyspace.settings.copy()
            if self.users_before_run.version != replica.keyspace.users.version:
                self.users_before_run = replica.keyspace.users.copy()
        speculation = Speculation(
            batch,
            replica.keyspace,
            replica.raft.term,
            index,
            (ENTRY_BYTES_MAX, SCRIPT_BYTES_MAX if replica.is_sole_voter else SCRIPT_BYTES_MAX // 2),
            replica.refusals.growth,
            self._is_time_up,
        )
        replica.state.begin_speculation(speculation)
        return speculation

    def _is_time_up(self) -> bool:
        return self._runtime.is_time_up(self._resumed_ms)

    def _resume(self, replica: ReplicaBase, speculation: Speculation) -> bool:
        self._resumed_ms = self._runtime.fast_monotonic_ms()
        if self._has_ended(replica, speculation):
            return self._propose_effects(replica, speculation)
        self._runtime.run_steps(self._run_incrementally(replica, speculation))
        return False

    def _run_incrementally(self, replica: ReplicaBase, speculation: Speculation) -> Steps[None]:
        """Run the rest of a batch that has a long script, a few milliseconds per step."""
        while True:
            yield 0
            if replica.state.speculation is not speculation:
                return
            self._resumed_ms = self._runtime.fast_monotonic_ms()
            if replica.raft.has_transfer:
                speculation.is_cut_short = True
            scripts_begun = speculation.task.scripts_begun
            if self._has_ended(replica, speculation):
                self._propose_effects(replica, speculation)
                replica.log_writer.touch(replica)
                return
            if speculation.task.scripts_begun != scripts_begun:  # BUSY is timed for each script
                self._running_since_ms = self._runtime.fast_monotonic_ms()
                replica.refusals.refuse_all(b"")

    def _has_ended(self, replica: ReplicaBase, speculation: Speculation) -> bool:
        """Resume a speculation for one time slice."""
        began_ms = self._runtime.work_ms()
        try:
            return speculation.task.resume()
        except RecordDamaged:
            return True
        except ScriptUndone as undone:
            self._begin_undo(replica, speculation, undone)
            return True
        finally:
            self._count_work(replica, speculation.batch, began_ms)

    def _count_work(self, replica: ReplicaBase, batch: Batch, began_ms: int) -> None:
        work_ms = self._runtime.work_ms() - began_ms
        replica.replay_ms += work_ms
        replica.count_work(batch, work_ms)

    def _begin_undo(
        self, replica: ReplicaBase, speculation: Speculation, undone: ScriptUndone
    ) -> None:
        if replica.refusals.busy:
            replica.refusals.refuse_all(b"")
        replica.state.begin_undo(drop_results(speculation, replica.keyspace, undone))

    def end_undo(self, replica: ReplicaBase) -> tuple[Batch, Undo]:
        """Queue the batch again without the undone call, now that the keyspace is rebuilt or lost."""
        speculation, undo = replica.state.wave.speculations[-1], replica.state.undo
        assert undo is not None
        undo.cost_ms += self._runtime.monotonic_ms() - self._running_since_ms
        self._end_run(replica, speculation)
        speculation.batch.state = QUEUED
        replica.proposals.has_unproposed = True
        replica.state.end_undo()
        speculation.batch.fail_call(undo.call, undo.error_line)
        return speculation.batch, undo

    def _end_run(self, replica: ReplicaBase, speculation: Speculation) -> None:
        replica.raft.release_index()
        speculation.is_logged = True
        announce_end(replica, speculation.batch)
        if speculation.batch.reports_changes:
            replica.watch_changes(replica.watches_changes)
        if replica.refusals.busy:
            replica.refusals.refuse_all(b"")

    def _propose_effects(self, replica: ReplicaBase, speculation: Speculation) -> bool:
        """Propose the effects of a speculation; return whether the whole batch has run."""
        batch, effects = speculation.batch, speculation.effects
        if replica.state.undo is not None:
            return False
        self._end_run(replica, speculation)
        if replica.state.is_lost:  # to damage: the wave is discarded with the keyspace
            replica.state.mark_lost()
            batch.state = QUEUED
            return False
        speculation.withhold()
        if replica.routing.forwards_writes:  # only that mode pauses between waves
            replica.state.wave.mark_proposed()
        head: list[bytes] = []
        kind, node = COMMANDS, 0
        origin = batch.origin
        messages = None if batch.messages is None else add_to_outcomes(batch, speculation.outcomes)
        if origin is not None:
            node, kind = origin.sender, FORWARDED
            stats = replica.keyspace.node.command_stats
            results = encode_results(speculation.outcomes, batch, stats)
            head = origin_parts(origin, results, len(speculation.outcomes) < len(batch.items))
            # What the client publishes after its reply must follow its scripts' messages.
            if any([len(outcome.messages) > 0 for outcome in speculation.outcomes]):
                replica.raft.withhold_notices(speculation.index)
        entry = replica.raft.propose(replica.keyspace.now_ms, effects.pop_payload(head), kind, node)
        if (entry.term, entry.index) != (speculation.term, speculation.index):
            raise InvariantViolation(
                f"a batch that ran as {speculation.term}.{speculation.index} became {entry}"
            )
        batch.mark_proposed(entry.term, entry.index)
        await_served(replica, entry.index)
        replica.proposals.resize(batch, effects.bytes)
        items = speculation.pop_rest()
        if not items:
            return True
        rest = batch.new_part()
        rest.items, rest.is_speculative = items, True
        if origin is not None:
            rest.origin, rest.versions = origin, batch.versions[len(speculation.outcomes) :]
            rest.continues = batch.continues[len(speculation.outcomes) :]
            rest.reports_changes, rest.messages = batch.reports_changes, messages
        replica.proposals.insert_rest(batch, rest)
        return False

    def becomes_busy(self, replica: ReplicaBase, busy_after_ms: int) -> bool:
        """Refuse new commands once a script has run for `busy_after_ms`; return True at that time."""
        waited_ms = self._runtime.monotonic_ms() - self._running_since_ms
        if (
            replica.refusals.busy
            or replica.state.undo is not None
            or not 0 < busy_after_ms <= waited_ms
        ):
            return False
        speculation = replica.state.speculation
        program = None if speculation is None else speculation.task.program
        replica.refusals.refuse_all(busy_error_line(program))
        self._runtime.may_be_busy = True
        name = b"" if program is None else program.name
        logger.warning(_BUSY_WARNING, name.decode(errors="replace"), waited_ms, replica.partition)
        return True

    def refuse_waiting(self, replica: ReplicaBase) -> None:
        """Answer the waiting reads and the current batch with BUSY."""
        # A client with a command in the running batch gets its other replies after that one.
        behind = {id(item.client) for batch in replica.proposals.sealed for item in batch.items}
        for read in replica.read_queue.pop_all():
            reader = read.client
            if id(reader) in behind:
                replica.read_queue.add(read, replica.proposals.current.serial - 1)
                continue
            while reader is not None and (waiting := reader.pop_read()) is not None:
                self._refuse_as_busy(replica, reader, waiting)
        batch = replica.proposals.current
        items, batch.items, batch.is_speculative = (
            batch.items,
            [],
            True,
        )  # the payload still has them
        for item in items:
            client = item.client
            if client is None or id(client) in behind:
                batch.items.append(item)
            else:
                self._refuse_as_busy(replica, client, item)
                client.batch_serial = 0

    def _refuse_as_busy(self, replica: ReplicaBase, client: Client, item: Item) -> None:
        handler, argvs, kind = item.handler, item.argvs, item.kind
        if kind == WATCH:
            client.watches_in_flight -= 1
        if kind == LOCAL:
            replica.reply_all(client, [execute(handler, client, argv) for argv in argvs])
        else:
            replies: list[Reply] = [refusal_of(argv, replica.refusals.busy) for argv in argvs]
            self._blocked.finish_reblocking(client, replies[0])
            replica.reply_all(client, replies)

    def deliver(self, replica: ReplicaBase, speculation: Speculation) -> None:
        """Send the messages, replies and invalidations of a speculation that is now committed."""
        notifier = self._runtime.notifier
        speculation.release(replica.keyspace)
        for outcome in speculation.outcomes:
            client = outcome.item.client
            published = 0
            for channel, message, to_shard, changes in outcome.messages:
                publish = partial(notifier.publish, channel, message, to_shard)
                if client is not None:
                    if client.holds_message(publish):
                        continue
                    client.hold_pushes()
                if outcome.changed and changes > published:
                    replica.keyspace.local.publish_events(outcome.changed, published, changes)
                    published = changes
                publish()
            if client is not None:
                self._answer(replica, client, outcome, speculation.index)
            if outcome.changed:
                notifier.keys_changed(client, outcome.changed)
            if client is not None and client.has_held_message:
                client.publish_held()

    def _answer(self, replica: ReplicaBase, client: Client, outcome: Outcome, index: int) -> None:
        kind = outcome.item.kind
        if kind == LOCAL:
            self.run_items(replica, [outcome.item])
            return
        if kind in (LOGGED, COMPOSED):
            client.written_index = index
        replies = outcome.replies
        if replies and type(replies[0]) is DeferredReply:  # a transaction has one reply
            replies = [replies[0].finish()]
        if replies:
            self._blocked.finish_reblocking(client, replies[0])
            replica.reply_all(client, replies)
        if outcome.blocked is not None:
            self._blocked.block(replica, client, *outcome.blocked)
        if kind == WATCH:
            client.watches_in_flight -= 1

    def deliver_forwarded(
        self, replica: ReplicaBase, batch: Batch, origin: Origin, index: int
    ) -> None:
        """Answer the clients of a forwarded batch with the results of its just replayed entry."""
        if batch.is_abandoned:  # its remaining items no longer match the results
            return
        results = Results(origin.results)
        items = batch.items
        replayed = replica.keyspace.local.changed
        if replayed is not None and results.has_changes:
            replayed[:] = [change for change in replayed if callable(change)]  # the notifications
        elif replayed is not None:
            # Tracking began after the batch was sent: a key may be invalidated needlessly.
            reads = tracked_reads(items)
            replayed[:0] = reads
            replayed.extend(reads)
        done = 0
        ran: list[tuple[Item, list[Reply]]] = []
        for item in items:
            client, kind = item.client, item.kind
            if kind == LOCAL:
                self.run_items(replica, [item])
            elif results:
                changes = results.pop_changes(item) if results.has_changes else None
                replies, blocked = results.pop(item)
                if blocked is None and len(replies) < len(item.argvs):
                    batch.divide_item(done, len(replies))  # the rest is in a later entry
                ran.append((item, replies))
                if client is not None:
                    client.written_index = index
                    if blocked is not None:
                        self._blocked.block(replica, client, *blocked)
                    elif replies:
                        self._blocked.finish_reblocking(client, replies[0])
                        replica.reply_all(client, replies)
                    if kind == WATCH:
                        client.watches_in_flight -= 1
                if changes:
                    self._runtime.notifier.keys_changed(client, changes)
            else:
                break  # the rest is in a later entry
            done += 1
        if results:
            for item, replies in ran:
                results.pop_times(item, replies, replica.keyspace.node.command_stats)
            if results:
                results.pop_cross_slot([item for item, _ in ran], replica.keyspace.node)
        answered = items[:done] if origin.has_rest or batch.is_part else None
        del items[:done]
        if answered is not None:
            replica.proposals.release_part(batch.serial, answered)


def _publish(runtime: Runtime, channel: bytes, message: bytes, to_shard: bool) -> None:
    runtime.notifier.publish(channel, message, to_shard)


def _writes_later(items: list[Item], argvs: list[Argv]) -> bool:
    """Return whether a write of the same client follows the item with these commands."""
    client: Client | None = None
    for item in items:
        if item.argvs is argvs:
            client = item.client
        elif client is not None and item.client is client and item.kind in (LOGGED, COMPOSED):
            return True
    return False


def may_run_ahead(batch: Batch) -> bool:
    """Return whether a proposed batch can run before its commit, without a client noticing."""
    for item in batch.items:
        client, handler = item.client, item.handler
        # A replayed transaction acts on its connection at once: it publishes, and tracks keys.
        if isinstance(handler, Transaction) and (
            any([each[2] for each in handler.commands])
            or (client is not None and client.is_tracking)
        ):
            return False
    return not (batch.is_speculative or batch.is_alone or batch.is_abandoned)
