"""The write path: a write joins the current batch, waits under backpressure, or is refused."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from respkv.commands.common.blocking import is_blocking, unblock_reply
from respkv.commands.common.lost_values import refusal_for_loss
from respkv.commands.cost import estimate_elements
from respkv.commands.generic.once import recaller
from respkv.commands.memory.needs import ALWAYS_FITS_BYTES, Need
from respkv.commands.routing import count_cross_slot
from respkv.commands.table import (
    BLOCKING,
    EXPANDS,
    FREES,
    SPECULATIVE,
    WRITE,
    Command,
    resolve_logged,
)
from respkv.consensus.election_timer import TICK_MS
from respkv.errors import CommandError, Discarded, HugeCommand
from respkv.replica.admission.cost import (
    COST_MAX,
    RECORDED_WRITE_BYTES,
    UNPACKED_FACTOR,
    Call,
    CostEstimator,
    has_all_keys,
)
from respkv.replica.admission.disk import NO_ROOM, disk_bytes
from respkv.replica.admission.memory import ONCE_REFUSAL, MemoryEstimator, may_need_much
from respkv.replica.admission.refusals import (
    BATCH_BYTES_MAX,
    PENDING_BYTES_MAX,
    TOO_LARGE,
    TOO_LARGE_TO_LOG,
    refusal_of,
)
from respkv.replica.apply.effects_log import encode_watched
from respkv.replica.apply.transaction import Transaction
from respkv.replica.batch import COMPOSED, LOGGED, Argv, database_number, select_in_transaction
from respkv.replica.client import Client
from respkv.replica.core.base import ReplicaParts
from respkv.replica.core.blocking import BlockedClients
from respkv.replica.core.late_writes import is_late
from respkv.replica.core.reads import ReadPath
from respkv.replica.node_storage import AMPLE
from respkv.replica.outages import TOO_LATE
from respkv.replica.pipeline import Pipeline
from respkv.replica.prefetch import refusal_for_read_error
from respkv.wire.run import EXEC, MULTI, encode_command
from respkv.wire.streamed_reply import LONG_ITEMS

ENTRY_BYTES_MAX: Final = 1 << 20  # a batch is sealed here; a larger command is sent alone
CHARGED_BYTES_MIN: Final = 64 << 10  # a write that needs less memory never waits for it
# Writes in flight share this part of the free memory. The rest is for other partitions, and for
# replies that clients have yet to read.
SHARED_ROOM_SHARE: Final = 4
PIPELINE_COST_MAX: Final = 16 << 20  # beyond this cost in flight, a short pipeline is divided


class WritePath(ReadPath):
    """Admits writes and transactions into the current batch."""

    def __init__(self, parts: ReplicaParts) -> None:
        super().__init__(parts)
        self._blocked = BlockedClients(self.proposals)
        self._cost_estimator = CostEstimator()
        self._memory_estimator = MemoryEstimator()
        self._awaited_serial = 0  # of the last batch whose memory a write has waited for
        # With size and cost, and any further condition for being submitted again.
        self._backpressured: list[tuple[Client, int, int, Callable[[], bool] | None]] = []
        self._storage = parts.runtime.storage

    def submit_write(self, client: Client, command: Command, argvs: list[Argv], raw: bytes) -> None:
        """Queue a run of a command that may change the keyspace; `raw` is its RESP form."""
        if client.barriers and not self._passes_barriers(client, command.flags):
            client.hold(partial(self.submit_write, client, command, argvs, raw))
            return
        if self.redirects:
            self._redirect_all(client, argvs)
            return
        may_block = command.flags & BLOCKING != 0 and is_blocking(command, argvs[0])
        if may_block and client.has_closed:
            self.answer(client, unblock_reply(b"GONE"))
            return
        if self._refuses_late(client, argvs):
            return
        if command.flags & self.refusals.flags and not self._is_exempt(client, command, argvs):
            if len(argvs) > 1 and self.refusals.refuses_only_new_keys():
                self._submit_each(client, command, argvs)
            else:
                self._refuse_write(client, command, argvs, raw, command.flags)
            return
        pipeline = _short_pipeline(client)
        if pipeline is not None:
            if pipeline.refusal and command.flags & (WRITE | FREES) == WRITE:
                for argv in argvs:
                    self.answer(client, refusal_of(argv, pipeline.refusal))
                return
            if not self._make_room(client, pipeline):
                submit = partial(self.submit_write, client, command, argvs, raw)
                self._refuse(client, argvs, 0, pipeline.size, submit)
                return
        elif self._is_full(len(raw)):
            self._refuse_write(client, command, argvs, raw, 0)
            return
        if self.keyspace.node.refuses_huge and self._refuses_huge(client, command, argvs):
            return
        if self._storage.checks_keys and not self._admit_run(client, command, argvs, raw):
            return
        need: Need | None = None
        if self.keyspace.node.memory_room is not None and may_need_much(command, argvs):
            need = self._need_of_run(client, command, argvs, raw)
            if need is None:
                return
        if command.flags & EXPANDS:
            if not self._admit_cost(client, command, argvs, raw):
                return
        elif len(raw) > RECORDED_WRITE_BYTES and len(argvs[0]) > command.inner_at + 1:
            self._record_cost(client.db, argvs[0][command.inner_at + 1], UNPACKED_FACTOR * len(raw))
        if may_block and self._blocked.defers(self, client, argvs[0]):
            return
        self._blocked.before_write(self)
        batch = self.proposals.current
        if batch.payload_bytes + len(raw) > ENTRY_BYTES_MAX and batch.payload and pipeline is None:
            batch = self._seal_batch()
        if command.flags & SPECULATIVE and command.is_speculative(argvs):
            batch = self._speculative_batch()
            batch.items.append(
                (client, command.handler, argvs, client.db, COMPOSED, client.principal)
            )
        else:
            self.log_client_context(client)
            batch.items.append((client, command.handler, argvs, client.db, LOGGED, batch.principal))
            batch.payload.append(raw)
        if need is not None:
            self._charge_memory(need)
        batch.payload_bytes += len(raw)
        client.batch_serial = batch.serial
        if client.arrived_ms < self.runtime.awake_ms - TICK_MS:
            batch.note_arrival(client)
        if len(batch.items) == 1:
            self._date(batch)
            self.log_writer.touch(self)
        if self.routing.forwards_writes and command.has_several_keys:
            count_cross_slot(self.keyspace.node, command, argvs)
        if may_block:
            self._blocked.record_submitted(self, client, argvs, raw, 0)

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
        if client.barriers and not self._passes_barriers(client, WRITE):
            submit = partial(self.submit_transaction, client, transaction, raws, argv, changes_db)
            client.hold(submit)
            return
        if self.redirects:
            self._redirect_all(client, [argv])
            return
        if self._refuses_late(client, [argv]):
            return
        if self.refusals.growth and transaction.may_grow:
            self.answer(client, Discarded(self.refusals.growth))
            return
        if self.keyspace.node.refuses_huge and self._is_huge(transaction, client.db):
            self.answer(client, Discarded(HugeCommand.default_text))
            return
        size = sum(len(raw) for raw in raws)
        pipeline = _short_pipeline(client)
        if pipeline is not None and pipeline.refusal:
            self.answer(client, refusal_of(argv, pipeline.refusal))
            return
        if pipeline is not None and size > pipeline.size + ENTRY_BYTES_MAX:
            pipeline = None  # most of the transaction was queued earlier
        if self.refusals.flags & WRITE or (
            self._is_full(size) if pipeline is None else not self._make_room(client, pipeline)
        ):
            self._refuse(
                client,
                [argv],
                WRITE,
                size if pipeline is None else pipeline.size,
                partial(self.submit_transaction, client, transaction, raws, argv, changes_db),
            )
            return
        if self._storage.checks_keys and not self._admit_calls(
            client,
            self._calls_of(transaction, client.db),
            argv,
            partial(self.submit_transaction, client, transaction, raws, argv, changes_db),
        ):
            return
        need: Need | None = None
        if self.keyspace.node.memory_room is not None:
            calls = self._calls_of(transaction, client.db)
            need = self._estimate_memory(client, calls, transaction.is_speculative)
            if need.total_bytes() >= CHARGED_BYTES_MIN and not self._admit_memory(
                client,
                need,
                argv,
                partial(self.submit_transaction, client, transaction, raws, argv, changes_db),
                False,
            ):
                return
        self._blocked.before_write(self)
        batch = self.proposals.current
        if batch.payload_bytes + size > ENTRY_BYTES_MAX and batch.payload and pipeline is None:
            batch = self._seal_batch()
        if transaction.is_speculative:
            batch = self._speculative_batch()
        self.log_client_context(client)
        batch.log(MULTI)
        if transaction.ticket is not None:
            batch.log(encode_command(transaction.ticket))
        for watched in transaction.watches:
            batch.log(encode_watched(watched))
        for raw in raws:
            batch.log(raw)
        batch.log(EXEC)
        if need is not None:
            self._charge_memory(need)
        if changes_db:
            batch.payload_db = -1
        if client.arrived_ms < self.runtime.awake_ms - TICK_MS:
            batch.note_arrival(client)
        self.join_batch(client, transaction, [argv], COMPOSED)

    def _log_deferred(self) -> None:
        self._blocked.log_deferred(self)

    def _passes_barriers(self, client: Client, flags: int) -> bool:
        """Return whether a write need not be held: the reads before it join it, or it is refused.

        Holding a refused write would keep its pipeline's later reads out of the first one's round.
        """
        pipeline, refusals = _short_pipeline(client), self.refusals
        if pipeline is not None and pipeline.refusal and flags & refusals.flags & WRITE:
            return not refusals.exempts(flags)
        return self._batch_waiting_reads(client)

    def _refuses_late(self, client: Client, argvs: list[Argv]) -> bool:
        if not is_late(self, client, client.arrived_ms):
            return False
        for _ in argvs:
            self.answer(client, CommandError(TOO_LATE))
        return True

    def _make_room(self, client: Client, pipeline: Pipeline) -> bool:
        if pipeline.answered is not None:
            self._repeat_in_batch(client, pipeline)
        batch = self.proposals.current
        if pipeline.batch_serial == batch.serial:
            return True
        if self._is_full(pipeline.size) or not self._has_cost_budget(0):
            return False
        if batch.payload_bytes + pipeline.size > ENTRY_BYTES_MAX and batch.payload:
            self._seal_batch()
        self._admit_pipeline(pipeline)
        return True

    def _refuses_huge(self, client: Client, command: Command, argvs: list[Argv]) -> bool:
        """Return whether a run contains a huge command; if so, the whole run has been handled."""
        keyspace, db = self.keyspace, client.db
        if max([estimate_elements(keyspace, db, command, argv) for argv in argvs]) <= LONG_ITEMS:
            return False
        if len(argvs) > 1:
            self._submit_each(client, command, argvs)
        else:
            self.answer(client, HugeCommand())
        return True

    def _is_huge(self, transaction: Transaction, db: int) -> bool:
        calls = self._calls_of(transaction, db)
        return sum([estimate_elements(self.keyspace, *call) for call in calls]) > LONG_ITEMS

    def _calls_of(self, transaction: Transaction, db: int) -> list[Call]:
        calls: list[Call] = []
        for handler, argv, _ in transaction.commands:
            if handler is select_in_transaction:
                with suppress(CommandError):
                    db = database_number(argv, len(self.keyspace.databases))
            calls.append((db, resolve_logged(argv), argv))
        return calls

    def _admit_run(self, client: Client, command: Command, argvs: list[Argv], raw: bytes) -> bool:
        calls = [(client.db, command, argv) for argv in argvs]
        if len(argvs) == 1:
            submit = partial(self.submit_write, client, command, argvs, raw)
            return self._admit_calls(client, calls, argvs[0], submit)
        if self._loss_in(calls) is None and self._storage.claim(self._disk_bytes(calls)):
            return True
        self._submit_each(client, command, argvs)
        return False

    def _admit_calls(
        self, client: Client, calls: list[Call], argv: Argv, submit: Callable[[], None]
    ) -> bool:
        """Check one write for lost values and for disk space; return False if it is refused or waits."""
        storage, proposals, serial = self._storage, self.proposals, client.batch_serial
        loss = self._loss_in(calls)
        may_wait = not self._is_within_pipeline(client)
        if loss is not None and not may_wait:
            loss = self._loss_in(self._writes_in_flight(client) + calls)
        if loss is not None:
            if may_wait and serial > proposals.done_serial:  # the client may have replaced the key
                self._apply_backpressure(
                    client, 0, 0, submit, lambda: serial <= proposals.done_serial
                )
            else:
                self.answer(client, refusal_of(argv, loss.text))
            return False
        size, measurements = self._disk_bytes(calls), storage.measurements
        if storage.claim(size):
            return True
        if size <= storage.room_bytes:
            self._apply_backpressure(
                client, 0, 0, submit, lambda: storage.measurements > measurements
            )
        else:
            self.answer(client, refusal_of(argv, NO_ROOM % (size >> 10, storage.room_bytes >> 10)))
        return False

    def _is_within_pipeline(self, client: Client) -> bool:
        """Return whether a wait would divide a short pipeline."""
        is_in_batch = client.batch_serial == self.proposals.current.serial
        return is_in_batch and _short_pipeline(client) is not None

    def _writes_in_flight(self, client: Client) -> list[Call]:
        calls: list[Call] = []
        for batch in [*self.proposals.sealed, self.proposals.current]:
            for owner, handler, argvs, db, kind, _ in batch.items:
                if owner is client and kind == LOGGED:
                    calls += [(db, resolve_logged(argv), argv) for argv in argvs]
                elif owner is client and isinstance(handler, Transaction) and not handler.watches:
                    calls += self._calls_of(handler, db)
        return calls

    def _loss_in(self, calls: list[Call]) -> CommandError | None:
        replaced: dict[int, set[bytes]] = {}
        flushed: set[int] = set()
        for db, command, argv in calls:
            if command.name == b"FLUSHALL":
                break
            if command.name == b"FLUSHDB":
                flushed.add(db)
            if db in flushed:
                continue
            database = self.keyspace.databases[db]
            if database.has_lost_keys():
                loss = refusal_for_loss(database, command, argv, replaced.setdefault(db, set()))
                if loss is not None:
                    return loss
            if self._storage.read_error_ticks and (
                loss := refusal_for_read_error(self.keyspace, db, argv)
            ):
                return loss
        return None

    def _disk_bytes(self, calls: list[Call]) -> int:
        if self._storage.room_bytes == AMPLE:
            return 0
        return disk_bytes(self.keyspace, calls)

    def _estimate_memory(self, client: Client, calls: list[Call], is_speculative: bool) -> Need:
        pipeline = _short_pipeline(client)
        has_scripts = is_speculative or (pipeline is not None and pipeline.has_scripts)
        logs_replies = has_scripts and not self.leading_term
        done_serial = self.proposals.done_serial
        need = self._memory_estimator.estimate(self.keyspace, done_serial, calls, logs_replies)
        size, room_for = need.total_bytes(), self.keyspace.node.memory_room
        is_for_others = logs_replies and not is_speculative and size > ALWAYS_FITS_BYTES
        if is_for_others and room_for is not None and size > room_for(size):
            # It gets a batch without the pipeline's scripts, so that its replies are not logged.
            return self._memory_estimator.estimate(self.keyspace, done_serial, calls, False)
        return need

    def _need_of_run(
        self, client: Client, command: Command, argvs: list[Argv], raw: bytes
    ) -> Need | None:
        """Return the memory for a run; None if the run was refused, divided or made to wait."""
        calls = [(client.db, command, argv) for argv in argvs]
        need = self._estimate_memory(client, calls, command.is_speculative(argvs))
        if need.total_bytes() < CHARGED_BYTES_MIN:
            return need
        if len(argvs) > 1 and need.total_bytes() > ALWAYS_FITS_BYTES:
            self._submit_each(client, command, argvs)
            return None
        submit = partial(self.submit_write, client, command, argvs, raw)
        is_once = command.inner is not None
        return need if self._admit_memory(client, need, argvs[0], submit, is_once) else None

    def _admit_memory(
        self, client: Client, need: Need, argv: Argv, submit: Callable[[], None], is_once: bool
    ) -> bool:
        """Check one write against the memory limit; return False if it is refused or waits."""
        proposals, estimator, size = self.proposals, self._memory_estimator, need.total_bytes()
        in_flight, room_for = proposals.pending_memory(), self.keyspace.node.memory_room
        room = SHARED_ROOM_SHARE * ALWAYS_FITS_BYTES
        if room_for is not None and size + in_flight > ALWAYS_FITS_BYTES:
            room = max(room_for(size), ALWAYS_FITS_BYTES)
        if size > room:  # the writes in flight may show that the estimate is too high
            serial = max(client.batch_serial, estimator.serial if need.sizes.is_assumed else 0)
        elif estimator.serial > proposals.done_serial and self._must_wait(
            client, size, in_flight, room
        ):
            serial = self._awaited_serial = estimator.serial
        else:
            is_with_scripts = proposals.current.is_speculative and not self.leading_term
            if need.has_reply_in_parts and is_with_scripts:
                self._seal_batch()
            return True
        if serial > proposals.done_serial:
            self._apply_backpressure(client, 0, 0, submit, lambda: serial <= proposals.done_serial)
        elif is_once:  # an earlier attempt may have run
            self._submit_read(client, recaller(ONCE_REFUSAL % (need.name, need.advice)), [argv])
        else:
            self.answer(client, refusal_of(argv, need.refusal(room).text))
        return False

    def _must_wait(self, client: Client, size: int, in_flight: int, room: int) -> bool:
        """Return whether a write that fits by itself must wait for those in flight."""
        proposals = self.proposals
        if self._is_within_pipeline(client):
            return size + in_flight > room
        if self._awaited_serial > proposals.done_serial:  # or smaller ones could starve that write
            return True
        return in_flight > ALWAYS_FITS_BYTES and size + in_flight > room // SHARED_ROOM_SHARE

    def _charge_memory(self, need: Need) -> None:
        batch = self.proposals.current
        batch.memory_bytes += need.kept_bytes
        batch.has_reply_in_parts = batch.has_reply_in_parts or need.has_reply_in_parts
        self._memory_estimator.record(need, batch.serial)

    def _is_full(self, size: int) -> bool:
        proposals = self.proposals
        waiting = proposals.pending_bytes + proposals.current.payload_bytes
        return waiting + size > self._storage.pending_bytes_max and self._is_full_after_capping(
            size, waiting
        )

    def _is_full_after_capping(self, size: int, waiting: int) -> bool:
        """Return whether the queue is still full if a sole voter caps each size at half the limit.

        The cap lets even the largest command be written, and others while it is pending. There is
        no cap with followers, which would miss heartbeats behind such a command.
        """
        if not self.is_sole_voter:
            return waiting > 0 or size > PENDING_BYTES_MAX
        sizes = [
            size,
            self.proposals.current.payload_bytes,
            *[each.payload_bytes for each in self.proposals.sealed],
        ]
        if sum(sizes) > BATCH_BYTES_MAX:
            return True
        limit = self._storage.pending_bytes_max
        return sum([min(each, limit // 2) for each in sizes]) > limit

    def _admit_cost(self, client: Client, command: Command, argvs: list[Argv], raw: bytes) -> bool:
        """Charge a command's estimated cost; return False if it is resubmitted, alone or later."""
        if len(argvs) > 1:
            self._submit_each(client, command, argvs)
            return False
        cost, key = self._cost_estimator.estimate(self.keyspace, client.db, command, argvs[0])
        if not self._has_cost_budget(cost) and (
            _short_pipeline(client) is None or self.proposals.pending_cost() > PIPELINE_COST_MAX
        ):
            self._apply_backpressure(
                client, len(raw), cost, lambda: self.submit_write(client, command, argvs, raw)
            )
            return False
        self.proposals.current.cost += cost
        self._record_cost(client.db, key, cost)
        return True

    def _record_cost(self, db: int, key: bytes, cost: int) -> None:
        self._cost_estimator.record(
            self.proposals.current.serial, self.proposals.done_serial, db, key, cost
        )

    def _has_cost_budget(self, cost: int) -> bool:
        """Return whether a command of this cost may join those in flight; alone it always may."""
        in_flight = self.proposals.pending_cost()
        return not in_flight or in_flight + cost <= COST_MAX

    def _submit_each(self, client: Client, command: Command, argvs: list[Argv]) -> None:
        for argv in argvs:
            self.submit_write(client, command, [argv], encode_command(argv))

    def _is_exempt(self, client: Client, command: Command, argvs: list[Argv]) -> bool:
        if not self.refusals.refuses_only_new_keys():
            return self.refusals.exempts(command.flags)
        return len(argvs) == 1 and has_all_keys(self.keyspace, client.db, command, argvs[0])

    def _refuse_write(
        self, client: Client, command: Command, argvs: list[Argv], raw: bytes, flags: int
    ) -> None:
        if len(argvs) > 1 and len(raw) > PENDING_BYTES_MAX:
            self._submit_each(client, command, argvs)  # perhaps only one of them is too large
        else:
            self._refuse(
                client,
                argvs,
                flags,
                len(raw),
                lambda: self.submit_write(client, command, argvs, raw),
            )

    def _refuse(
        self, client: Client, argvs: list[Argv], flags: int, size: int, submit: Callable[[], None]
    ) -> None:
        """Refuse a write with an error, or apply backpressure if the queue is merely full."""
        otherwise = b""
        if size > BATCH_BYTES_MAX:
            otherwise = TOO_LARGE_TO_LOG
        elif size > PENDING_BYTES_MAX and not self.is_sole_voter:
            otherwise = TOO_LARGE
        error_line = self.refusals.error_line_for(flags, otherwise)
        if error_line:
            for argv in argvs:
                self.answer(client, refusal_of(argv, error_line))
            return
        self._apply_backpressure(client, size, 0, submit)

    def _apply_backpressure(
        self,
        client: Client,
        size: int,
        cost: int,
        submit: Callable[[], None],
        is_due: Callable[[], bool] | None = None,
    ) -> None:
        client.hold(submit)
        client.barriers += 1  # the client's next commands wait behind it
        self._backpressured.append((client, size, cost, is_due))

    def _resume_backpressured(self) -> None:
        """Resubmit the writes that fit now, or all of them if clients are being redirected."""
        waiting = self._backpressured
        while waiting:
            client, size, cost, is_due = waiting[0]
            if not self.redirects and (
                self._is_full(size)
                or not self._has_cost_budget(cost)
                or (is_due is not None and not is_due())
            ):
                return
            waiting.pop(0)
            self.release_barrier(client)


def _short_pipeline(client: Client) -> Pipeline | None:
    pipeline = client.pipeline
    return pipeline if pipeline is not None and pipeline.is_short else None
