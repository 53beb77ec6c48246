"""Writes: taken into the batch, made to wait for room, or refused."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from respkv.commands.common.blocking import is_blocking, reply_for
from respkv.commands.cost import elements_of
from respkv.commands.table import BLOCKING, RUNS_FIRST, WEIGHED, WRITE, Command, resolve_logged
from respkv.errors import CommandError, Discarded, Huge
from respkv.replica.admission import (
    BATCH_BYTES_MAX,
    NOTED_BYTES,
    OUT_OF_MEMORY,
    PENDING_BYTES_MAX,
    TOO_LARGE,
    TOO_LARGE_TO_LOG,
    UNPACKED_TIMES,
    WEIGHT_MAX,
)
from respkv.replica.apply.effects_log import encode_watched
from respkv.replica.apply.transaction import Transaction
from respkv.replica.batch import COMPOSED, LOGGED, Argv, database_number, select_in_transaction
from respkv.replica.client import Client
from respkv.replica.core.reads import Reading
from respkv.wire.run import encode_command
from respkv.wire.streamed_reply import LONG_ITEMS

ENTRY_BYTES_MAX: Final = 1 << 20  # a batch is cut here; one larger command travels alone


class Writing(Reading):
    """Takes writes."""

    def submit_write(self, client: Client, command: Command, argvs: list[Argv], raw: bytes) -> None:
        """Queue a run of a command that may change the keyspace; `raw` is its RESP form."""
        if client.reads_pending:
            client.hold(partial(self.submit_write, client, command, argvs, raw))
            return
        if self._redirects:
            self._redirect_all(client, argvs)
            return
        may_block = command.flags & BLOCKING != 0 and is_blocking(command, argvs[0])
        if may_block and client.has_closed:
            self.answer(client, reply_for(b"GONE"))
            return
        if (
            command.flags & self.refusals.flags and not self.refusals.excepts(command.flags)
        ) or self._is_full(len(raw)):
            self._refuse_write(client, command, argvs, raw)
            return
        if self.keyspace.limits.refuses_huge and self._refuses_huge(client, command, argvs):
            return
        if command.flags & WEIGHED:
            if not self._takes_weight(client, command, argvs, raw):
                return
        elif len(raw) > NOTED_BYTES and len(argvs[0]) > 1:
            self._note_weight(client.db, argvs[0][1], UNPACKED_TIMES * len(raw))
        batch = self._batch
        if batch.payload_bytes + len(raw) > ENTRY_BYTES_MAX and batch.payload:
            batch = self._cut_batch()
        if command.flags & RUNS_FIRST:
            if self._leading_term == 0 and batch.has_reads():
                batch = self._cut_batch()
            batch.runs_first = True
            batch.items.append((client, command.handler, argvs, client.db, COMPOSED, client.author))
        else:
            self._continue_as(client)
            batch.items.append((client, command.handler, argvs, client.db, LOGGED, batch.author))
            batch.payload.append(raw)
        batch.payload_bytes += len(raw)
        client.batch_serial = batch.serial
        if len(batch.items) == 1:
            batch.since = self.keyspace.usage.clock()
            self._log_writer.touch(self)
        if may_block:
            self._note_submitted(client, argvs, raw, 0)

    def submit_transaction(
        self,
        client: Client,
        transaction: Transaction,
        raws: list[bytes],
        argv: Argv,
        changes_db: bool = False,
    ) -> None:
        """Queue MULTI ... EXEC; `raws` are the RESP forms of its keyspace commands that it logs.

        Empty `raws` means that nothing in it writes: it is one read.
        """
        if not raws and not transaction.runs_first:
            self._submit_read(client, transaction, [argv])
            return
        if client.reads_pending:
            client.hold(
                lambda: self.submit_transaction(client, transaction, raws, argv, changes_db)
            )
            return
        if self._redirects:
            self._redirect_all(client, [argv])
            return
        if self.refusals.growth and transaction.may_grow:
            self.answer(client, Discarded(OUT_OF_MEMORY))
            return
        if self.keyspace.limits.refuses_huge and self._is_huge(transaction, client.db):
            self.answer(client, Discarded(Huge.default_text))
            return
        size = sum(map(len, raws))
        if self.refusals.flags & WRITE or self._is_full(size):
            self._refuse(
                client,
                [argv],
                WRITE,
                size,
                lambda: self.submit_transaction(client, transaction, raws, argv, changes_db),
            )
            return
        if (self._batch.payload_bytes + size > ENTRY_BYTES_MAX and self._batch.payload) or (
            self._leading_term == 0 and transaction.runs_first and self._batch.has_reads()
        ):
            self._cut_batch()
        batch = self._batch
        batch.runs_first |= transaction.runs_first
        self._continue_as(client)
        batch.log(b"*1\r\n$5\r\nMULTI\r\n")
        for watched in transaction.watches:
            batch.log(encode_watched(watched))
        for raw in raws:
            batch.log(raw)
        batch.log(b"*1\r\n$4\r\nEXEC\r\n")
        if changes_db:
            batch.payload_db = -1
        self._join_batch(client, transaction, [argv], COMPOSED)

    def _refuses_huge(self, client: Client, command: Command, argvs: list[Argv]) -> bool:
        """Return whether a run has a huge command; then all of the run has been seen to."""
        keyspace, db = self.keyspace, client.db
        if max([elements_of(keyspace, db, command, argv) for argv in argvs]) <= LONG_ITEMS:
            return False
        if len(argvs) > 1:
            self._submit_each(client, command, argvs)
        else:
            self.answer(client, Huge())
        return True

    def _is_huge(self, transaction: Transaction, db: int) -> bool:
        count = 0
        for handler, argv, _ in transaction.commands:
            if handler is select_in_transaction:
                with suppress(CommandError):
                    db = database_number(argv, len(self.keyspace.databases))
            count += elements_of(self.keyspace, db, resolve_logged(argv), argv)
        return count > LONG_ITEMS

    def _is_full(self, size: int) -> bool:
        waiting = self.pending_bytes + self._batch.payload_bytes
        return waiting + size > PENDING_BYTES_MAX and self._is_full_of_many(size)

    def _is_full_of_many(self, size: int) -> bool:
        """A sole voter counts at most half of the limit for one command. So even the largest can be
        written, and others while it waits. Followers would miss heartbeats behind such a command.
        """
        if not self._sole_voter:
            return True
        sizes = [size, self._batch.payload_bytes, *[each.payload_bytes for each in self._proposed]]
        if sum(sizes) > BATCH_BYTES_MAX:
            return True
        return sum([min(each, PENDING_BYTES_MAX // 2) for each in sizes]) > PENDING_BYTES_MAX

    def _takes_weight(
        self, client: Client, command: Command, argvs: list[Argv], raw: bytes
    ) -> bool:
        """Weigh a command's result; return False if it is submitted again, alone or later."""
        if len(argvs) > 1:
            self._submit_each(client, command, argvs)
            return False
        weight, key = self._weighing.weigh(self.keyspace, client.db, command, argvs[0])
        if not self._has_weight_left(weight):
            self._wait_for_room(
                client, len(raw), weight, lambda: self.submit_write(client, command, argvs, raw)
            )
            return False
        self._batch.weight += weight
        self._note_weight(client.db, key, weight)
        return True

    def _note_weight(self, db: int, key: bytes, weight: int) -> None:
        self._weighing.note(self._batch.serial, self._done_serial, db, key, weight)

    def _has_weight_left(self, weight: int) -> bool:
        """Whether a command of this weight may join those under way; alone it always may."""
        under_way = sum([batch.weight for batch in self._proposed]) + self._batch.weight
        return not under_way or under_way + weight <= WEIGHT_MAX

    def _submit_each(self, client: Client, command: Command, argvs: list[Argv]) -> None:
        for argv in argvs:
            self.submit_write(client, command, [argv], encode_command(argv))

    def _refuse_write(
        self, client: Client, command: Command, argvs: list[Argv], raw: bytes
    ) -> None:
        if len(argvs) > 1 and len(raw) > PENDING_BYTES_MAX:
            self._submit_each(client, command, argvs)  # perhaps one of them alone is too large
        else:
            self._refuse(
                client,
                argvs,
                command.flags,
                len(raw),
                lambda: self.submit_write(client, command, argvs, raw),
            )

    def _refuse(
        self, client: Client, argvs: list[Argv], flags: int, size: int, submit: Callable[[], None]
    ) -> None:
        """Answer a write with the reason for its refusal, or submit it again when there is room."""
        otherwise = b""
        if size > BATCH_BYTES_MAX:
            otherwise = TOO_LARGE_TO_LOG
        elif size > PENDING_BYTES_MAX and not self._sole_voter:
            otherwise = TOO_LARGE
        text = self.refusals.text(flags, otherwise)
        if text:
            for _ in argvs:
                self.answer(client, CommandError(text))
            return
        self._wait_for_room(client, size, 0, submit)

    def _wait_for_room(
        self, client: Client, size: int, weight: int, submit: Callable[[], None]
    ) -> None:
        client.reads_pending += 1  # the client's next commands wait behind it
        client.hold(submit)
        self._without_room.append((client, size, weight))

    def _give_room(self) -> None:
        """Submit the writes that there is room for now, or all if this replica leads no more."""
        waiting = self._without_room
        while waiting:
            client, size, weight = waiting[0]
            if not self._redirects and (self._is_full(size) or not self._has_weight_left(weight)):
                return
            waiting.popleft()
            self._read_done(client)
