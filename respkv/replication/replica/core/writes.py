"""The write path: a write joins the current batch at once, or is refused."""

from typing import Final

from respkv.base.errors import CommandError, Discarded, HugeCommand
from respkv.data.commands.common.blocking import is_blocking, unblock_reply
from respkv.data.commands.estimates import ALWAYS_FITS_BYTES, Need, estimate_elements
from respkv.data.commands.generic.once import recaller
from respkv.data.commands.table import (
    BLOCKING,
    DENYOOM,
    EXPANDS,
    SPECULATIVE,
    WRITE,
    Command,
    keys_of,
    resolve_logged,
)
from respkv.data.storage.damage import RecordDamaged
from respkv.data.wire.run import EXEC, MULTI, encode_command
from respkv.data.wire.streamed_reply import LONG_ITEMS
from respkv.replication.consensus.election_timer import TICK_MS
from respkv.replication.replica.batch import (
    COMPOSED,
    LOGGED,
    Argv,
    Batch,
)
from respkv.replication.replica.client import Client, Item
from respkv.replication.replica.core.base import ReplicaParts
from respkv.replication.replica.core.blocking import BlockedClients
from respkv.replication.replica.core.late_writes import is_late
from respkv.replication.replica.core.reads import ReadPath
from respkv.replication.replica.execution.call import count_cross_slot
from respkv.replication.replica.execution.effects_log import encode_watched, logged_conditions
from respkv.replication.replica.execution.transaction import Transaction
from respkv.replication.replica.node_storage import AMPLE
from respkv.replication.replica.refusals import (
    BATCH_BYTES_MAX,
    PENDING_BYTES_MAX,
    TOO_LARGE,
    TOO_LARGE_TO_LOG,
    refusal_of,
)
from respkv.replication.replica.room.claim import Claim, calls_of, loss_in, memory_room
from respkv.replication.replica.room.disk import NO_ROOM, disk_bytes
from respkv.replication.replica.room.in_flight import (
    RECORDED_WRITE_BYTES,
    Call,
    ResultsInFlight,
    may_need_much,
    written_by,
)

# It has no numbers, because each text takes a `recaller`.
ONCE_REFUSAL: Final = (
    b"OOM %b does not fit into the memory limit of the server. %b, or raise that limit."
)


class WritePath(ReadPath):
    """Accepts writes and transactions into the current batch; callers first ask for a `claim`."""

    def __init__(self, parts: ReplicaParts) -> None:
        super().__init__(parts)
        self._blocked = BlockedClients(self.proposals)
        self._in_flight = ResultsInFlight()
        self._storage = parts.runtime.storage

    def submit_write(self, client: Client, command: Command, argvs: list[Argv], raw: bytes) -> None:
        """Queue a run of a command that may change the keyspace; `raw` is its RESP form."""
        if self.redirects:
            self._redirect_all(client, argvs)
            return
        flags, node = command.flags, self.keyspace.node
        may_block = flags & BLOCKING != 0 and is_blocking(command, argvs[0])
        if may_block and client.has_closed:
            self.answer(client, unblock_reply(b"GONE"))
            return
        need: Need | None = None
        if flags & EXPANDS or (node.memory_budget is not None and may_need_much(command, argvs)):
            calls = [(client.db, command, argv) for argv in argvs]
            need = self._estimate(client, calls, command.is_speculative(self.keyspace.node, argvs))
        is_huge = node.refuses_huge and any(
            [self._is_huge([(client.db, command, argv)]) for argv in argvs]
        )
        if is_huge or self._may_refuse(client, flags, len(raw), need):
            if len(argvs) > 1:
                for argv in argvs:
                    self.submit_write(client, command, [argv], encode_command(argv))
                return
            if self._refuses_write(client, command, argvs[0], len(raw), need):
                return
        self._enter_batch(client, len(raw))
        if may_block and self._blocked.defers(self, client, command, argvs[0]):
            return
        is_speculative = flags & SPECULATIVE != 0 and command.is_speculative(
            self.keyspace.node, argvs
        )
        batch = self._batch_for_write(client, is_speculative, need)
        if is_speculative:
            kind, principal = COMPOSED, client.principal
        else:
            self.log_client_context(client)
            kind, principal = LOGGED, batch.principal
            batch.payload.append(raw)
        batch.items.append(Item(client, command.handler, argvs, client.db, kind, principal))
        batch.payload_bytes += len(raw)
        client.batch_serial = batch.serial
        if need is not None:
            batch.cost += need.cost_bytes
        elif len(raw) > RECORDED_WRITE_BYTES and len(argvs[0]) > command.inner_at + 1:
            key, written = argvs[0][command.inner_at + 1], written_by(argvs[0], len(raw))
            self._in_flight.record_written(key, written, batch.serial, self.proposals.done_serial)
        if len(batch.items) == 1:
            self._date(batch)
            self.log_writer.touch(self)
        if self.is_crowded:
            self._storage.is_crowded = True
        if self.routing.forwards_writes and command.has_several_keys:
            count_cross_slot(node, client, command, argvs)
        if may_block:
            client.blocking_calls += 1
            self._blocked.record_submitted(self, client, command, argvs, raw, 0)

    def submit_transaction(
        self,
        client: Client,
        transaction: Transaction,
        raws: list[bytes],
        argv: Argv,
        changes_db: bool = False,
    ) -> None:
        """Queue MULTI ... EXEC; `raws` are the RESP forms of the commands to log.

        With empty `raws` and no scripts, the transaction writes nothing and runs as one read.
        """
        if transaction.watches and not self.state.is_lost:
            self.keyspace.renew(transaction.watches, self.is_ahead)
        if not raws and not transaction.is_speculative:
            self._submit_read(client, transaction, [argv])
            return
        if self.redirects:
            self._redirect_all(client, [argv])
            return
        if transaction.conditions is not None:
            raws = [encode_command(logged_conditions(transaction.conditions)), *raws]
        size = sum(len(raw) for raw in raws)
        flags = WRITE | DENYOOM if transaction.may_grow else WRITE
        need: Need | None = None
        if self.keyspace.node.memory_budget is not None:
            calls = calls_of(transaction, client.db, len(self.keyspace.databases))
            need = self._estimate(client, calls, transaction.is_speculative)
        if self.keyspace.node.refuses_huge or self._may_refuse(client, flags, size, need):
            refusal = self._refusal(
                client, calls_of(transaction, client.db, len(self.keyspace.databases)), flags, size
            )
            if refusal := refusal or self._memory_refusal(need):
                is_huge = refusal == HugeCommand.default_text
                self.answer(client, Discarded(refusal) if is_huge else refusal_of(argv, refusal))
                self._note_refusal(client, argv, refusal)
                return
        self._enter_batch(client, size)
        batch = self._batch_for_write(client, transaction.is_speculative, need)
        if unanswered := min(transaction.watch_calls, client.watches_in_flight):
            # Their keys' states are unknown until they run. The entry needs none of those if no
            # key can change before the transaction, and otherwise is made from a speculation.
            transaction.logged_watches = len(transaction.watches)
            batch.is_speculative |= not batch.ends_with_watches(client, unanswered)
        self.log_client_context(client)
        batch.log(MULTI)
        if transaction.ticket is not None:
            batch.log(encode_command(transaction.ticket))
        for watched in transaction.watches:
            batch.log(encode_watched(watched))
        for raw in raws:
            batch.log(raw)
        batch.log(EXEC)
        if changes_db:
            batch.payload_db = -1
        self.join_batch(client, transaction, [argv], COMPOSED)
        if self.is_crowded:
            self._storage.is_crowded = True

    def _batch_for_write(self, client: Client, is_speculative: bool, need: Need | None) -> Batch:
        """Return the batch that an accepted write joins, and charge the write's memory to it."""
        is_with_scripts = self.proposals.current.is_speculative and not self.leading_term
        if need is not None and need.has_reply_in_parts and is_with_scripts:
            self._seal_batch()
        self._blocked.before_write(self)
        batch = self._speculative_batch() if is_speculative else self.proposals.current
        if need is not None:
            batch.memory_bytes += need.kept_bytes
            batch.has_reply_in_parts = batch.has_reply_in_parts or need.has_reply_in_parts
            self._in_flight.record(need, batch.serial)
        if client.arrived_ms < self.runtime.awake_ms - TICK_MS:
            batch.note_arrival(client)
        return batch

    def _log_deferred(self) -> None:
        self._blocked.log_deferred(self)

    # --- refusals ----------------------------------------------------------------------------

    def _may_refuse(self, client: Client, flags: int, size: int, need: Need | None) -> bool:
        """Return quickly whether a write must go through the checks below."""
        return (
            is_late(self, client, client.arrived_ms)
            or flags & self.refusals.flags != 0
            or size > PENDING_BYTES_MAX
            or self._storage.checks_keys
            or (need is not None and need.total_bytes() > ALWAYS_FITS_BYTES)
        )

    def _refuses_write(
        self, client: Client, command: Command, argv: Argv, size: int, need: Need | None
    ) -> bool:
        """Answer one write with an error if it must be refused, and return whether it was."""
        flags = command.flags
        if flags & self.refusals.flags and self._is_exempt(client, command, argv):
            flags = 0
        refusal = self._refusal(client, [(client.db, command, argv)], flags, size)
        if not refusal and need is not None:
            refusal = self._memory_refusal(need)
            if refusal and command.inner is not None:  # an earlier attempt may have run
                client.count_refused(argv)
                self._submit_read(client, recaller(ONCE_REFUSAL % (need.name, need.advice)), [argv])
                return True
        if refusal:
            client.count_refused(argv)
            self.answer(client, CommandError(refusal))
            self._note_refusal(client, argv, refusal)
        return bool(refusal)

    def _is_exempt(self, client: Client, command: Command, argv: Argv) -> bool:
        if not self.refusals.refuses_only_new_keys():
            return self.refusals.exempts(command.flags)
        keys, database = keys_of(command, argv), self.keyspace.databases[client.db]
        try:
            return bool(keys) and all([database.glance(key) is not None for key in keys])
        except RecordDamaged:
            return False

    def _refusal(self, client: Client, calls: list[Call], flags: int, size: int) -> bytes:
        """Return the error line for a write or a transaction, or take its disk space."""
        keyspace, storage = self.keyspace, self._storage
        if is_late(self, client, client.arrived_ms):
            return client.late_error
        if flags & self.refusals.flags:
            return self.refusals.error_line_for(flags)
        if size > BATCH_BYTES_MAX:
            return TOO_LARGE_TO_LOG
        if size > PENDING_BYTES_MAX and not self.is_sole_voter:
            return TOO_LARGE
        if keyspace.node.refuses_huge and self._is_huge(calls):
            return HugeCommand.default_text
        if not storage.checks_keys:
            return b""
        if loss_in(keyspace, storage, calls) and (
            loss := loss_in(keyspace, storage, self._writes_in_flight(client) + calls)
        ):
            return loss.text
        size = 0 if storage.room_bytes == AMPLE else disk_bytes(keyspace, calls)
        if size and size > storage.room_bytes:
            return NO_ROOM % (size >> 10, storage.room_bytes >> 10)
        storage.charged_bytes += size
        return b""

    def _is_huge(self, calls: list[Call]) -> bool:
        return sum([estimate_elements(self.keyspace, *call) for call in calls]) > LONG_ITEMS

    def _memory_refusal(self, need: Need | None) -> bytes:
        if need is None or need.total_bytes() <= ALWAYS_FITS_BYTES:
            return b""
        room = memory_room(self.keyspace, need.total_bytes())
        refusal = need.refusal(room) if need.total_bytes() > room else need.reserve_refusal()
        return b"" if refusal is None else refusal.text

    def _writes_in_flight(self, client: Client) -> list[Call]:
        calls: list[Call] = []
        for batch in [*self.proposals.sealed, self.proposals.current]:
            for item in batch.items:
                handler = item.handler
                if item.client is client and item.kind == LOGGED:
                    calls += [(item.db, resolve_logged(argv), argv) for argv in item.argvs]
                elif (
                    item.client is client
                    and isinstance(handler, Transaction)
                    and not handler.may_abort
                ):
                    calls += calls_of(handler, item.db, len(self.keyspace.databases))
        return calls

    # --- room for writes; see `replica/room/claim.py` --------------------------------------------

    @property
    def is_crowded(self) -> bool:
        """Whether the writes in flight have more than half of the bytes that they may have."""
        waiting = self.proposals.pending_bytes + self.proposals.current.payload_bytes
        return 2 * waiting > self._storage.pending_bytes_max

    def is_full(self, size: int) -> bool:
        """Return whether requests of this size must wait for those in flight.

        A sole voter caps each size at half the limit, so others go on beside the largest command.
        There is no cap with followers, which would miss heartbeats behind such a command.
        """
        proposals, limit = self.proposals, self._storage.pending_bytes_max
        waiting = proposals.pending_bytes + proposals.current.payload_bytes
        if not waiting or waiting + size <= limit:
            return False
        if not self.is_sole_voter or waiting + size > BATCH_BYTES_MAX:
            return True
        sizes = [each.payload_bytes for each in [proposals.current, *proposals.sealed]]
        return sum([min(each, limit // 2) for each in [size, *sizes]]) > limit

    def claim(self, is_short: bool, has_scripts: bool, has_writes_in_flight: bool) -> Claim:
        """Return an empty claim for the writes of a client's next stretch."""
        proposals, logs_replies = self.proposals, has_scripts and not self.leading_term
        need = self._in_flight.estimate(self.keyspace, proposals.done_serial, [], logs_replies)
        claim = Claim(need, self._storage, is_short)
        claim.cost_in_flight = proposals.pending_cost()
        claim.has_writes_in_flight = has_writes_in_flight
        if self.keyspace.node.memory_budget is not None:
            claim.memory_in_flight = proposals.pending_memory()
            claim.has_estimates_in_flight = self._in_flight.serial > proposals.done_serial
        return claim

    def _estimate(self, client: Client, calls: list[Call], is_speculative: bool) -> Need:
        """A follower's replies pass through the log if their batch has a script."""
        pipeline, estimator = client.pipeline, self._in_flight
        done_serial = self.proposals.done_serial
        has_scripts = pipeline is not None and pipeline.is_short and pipeline.has_scripts
        if not self.leading_term and (is_speculative or has_scripts):
            need = estimator.estimate(self.keyspace, done_serial, calls, True)
            if is_speculative or not self._memory_refusal(need):
                return need  # otherwise it gets a batch without the pipeline's scripts
        return estimator.estimate(self.keyspace, done_serial, calls, False)
