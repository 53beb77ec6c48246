"""Executes batches: when their entry is applied, or speculatively, before it is logged."""

from typing import Final

from respkv.commands.common.blocking import Parked
from respkv.consensus.raft import LEADER
from respkv.entry import COMMANDS, FORWARDED
from respkv.errors import CommandError, InvariantViolation
from respkv.replica.admission import PENDING_BYTES_MAX, busy_text
from respkv.replica.apply.forwarded_results import encode_results
from respkv.replica.apply.speculative_run import BatchRun
from respkv.replica.apply.transaction import LaterReply, answer_to, checked, execute
from respkv.replica.apply.unblock import serve_ready
from respkv.replica.batch import (
    ANNOUNCED,
    ANNOUNCING,
    AWAITED_READ,
    COMPOSED,
    LOCAL,
    LOGGED,
    QUEUED,
    RUNNING,
    Argv,
    Batch,
    Item,
)
from respkv.replica.client import Client
from respkv.replica.core.writes import ENTRY_BYTES_MAX, WritePath
from respkv.replica.protocol.forward import BEGUN, ENDED, Forward, ForwardAnswer, with_origin
from respkv.scripts.preemption import Run
from respkv.steps import Steps
from respkv.wire.reply import Reply

SCRIPT_BYTES_MAX: Final = 512 << 20  # the most that one script may write on a sole voter


class Executor(WritePath):
    """Runs the items of batches, and delivers their replies."""

    def _run_items(self, items: list[Item]) -> None:
        keyspace = self.keyspace
        ready = keyspace.waiters.ready
        keyspace.publish = self._runtime.audience.publish
        for client, handler, argvs, db, kind, author in items:
            if kind == LOCAL:
                if client is not None:
                    for argv in argvs:
                        self._reply_all(client, [execute(handler, client, argv)])
                continue
            if keyspace.db_index != db:
                keyspace.select(db)
            logged = kind in (LOGGED, COMPOSED)
            keyspace.applying = logged
            if logged and client is not None:
                client.written_index = self.applied_index + 1
            replies: list[Reply] = []
            ends = keyspace.usage.ends_of(handler, argvs)
            began = keyspace.usage.clock()
            run = checked(handler, author, keyspace)
            for argv in argvs:
                try:
                    replies.append(run(keyspace, argv))
                except Exception as error:
                    replies.append(answer_to(error, argv))
                    keyspace.usage.fail(handler, argv)
                if logged:
                    if ready:
                        serve_ready(keyspace)
                    keyspace.position += 1
                if ends is not None:
                    ends.append(keyspace.usage.clock())
            keyspace.usage.took(handler, argvs, len(replies), began, client, ends)
            if type(replies[-1]) is Parked:
                self._block(client, keyspace.position - 1, replies.pop())
            if client is not None:
                if client.is_blocked and replies:
                    self._finish_reblocking(client, replies[0])
                self._reply_all(client, replies)
                if kind == AWAITED_READ:
                    self._release_barrier(client)
            if keyspace.changed:
                if keyspace.waiters.answered:
                    self._answer_blocked()
                self._notify_changes(client)
        keyspace.applying = False
        keyspace.publish = None

    def _is_running(self) -> bool:
        """Return whether a long script is in mid-run, paused so that other clients are served."""
        return self._run is not None and not self._run.is_logged

    def _may_speculate(self) -> bool:
        """Return whether a batch may run speculatively: this leader has applied its whole log."""
        return (
            self._run is None
            and not self.wants_pause
            and self.raft.role == LEADER
            and self.log_clock.is_set
            and not self.raft.is_handing_over
            and self.applied_index == self.raft.last_index
        )

    def _begin_run(self, batch: Batch) -> bool:
        raft = self.raft
        self._running_since_ms = self._runtime.monotonic_ms()
        time_ms = max(self.log_clock.now_ms(), raft.log_time_ms)
        index = raft.last_index + 1
        self.keyspace.begin_entry(raft.term, index, time_ms, raft.semantics)
        self._reads_without_quorum = False
        if self._libraries_before_run.version != self.keyspace.libraries.version:
            self._libraries_before_run = self.keyspace.libraries.copy()
        raft.is_held = True
        batch.state = RUNNING
        self._run = BatchRun(
            batch,
            self.keyspace,
            raft.term,
            index,
            (ENTRY_BYTES_MAX, SCRIPT_BYTES_MAX if self._sole_voter else PENDING_BYTES_MAX),
            self.refusals.growth,
            self._is_time_up,
        )
        return self._resume_run(self._run)

    def _is_time_up(self) -> bool:
        return self._runtime.is_time_up(self._run_began_ms)

    def _resume_run(self, run: BatchRun) -> bool:
        self._run_began_ms = self._runtime.monotonic_ms()
        if run.run.go_on():
            return self._log_run(run)
        self._runtime.run_steps(self._run_incrementally(run))
        return False

    def _run_incrementally(self, run: BatchRun) -> Steps[None]:
        """Run the rest of a batch that has a long script, a few milliseconds per step."""
        while True:
            yield 0
            if self._run is not run:
                return
            self._run_began_ms = self._runtime.monotonic_ms()
            if run.run.go_on():
                self._log_run(run)
                self._log_writer.touch(self)
                return

    def _log_run(self, run: BatchRun) -> bool:
        """Propose the effects of a speculative run; return whether the whole batch has run."""
        batch, effects = run.batch, run.effects
        self.raft.is_held = False
        run.is_logged = True
        if self.refusals.busy:
            self.refusals.refuse_all(b"")
        payload, kind, node = b"".join(effects.payload), COMMANDS, 0
        origin = batch.origin
        if origin is not None:
            node, kind = origin.sender, FORWARDED
            results = encode_results(run.outcomes, batch.versions)
            has_rest = len(run.outcomes) < len(batch.items)
            payload = with_origin(node, origin.start, origin.number, payload, results, has_rest)
            self._answer_forward(origin, ENDED)
        entry = self.raft.propose(self.keyspace.now_ms, payload, kind, node)
        if (entry.term, entry.index) != (run.term, run.index):
            raise InvariantViolation(f"a batch that ran as {run.term}.{run.index} became {entry}")
        batch.mark_proposed(entry.term, entry.index)
        self.proposals.resize(batch, effects.bytes)
        items = run.take_rest()
        if not items:
            return True
        rest = Batch(batch.serial, QUEUED)
        rest.items, rest.runs_first = items, True
        if origin is not None:
            rest.origin, rest.versions = origin, batch.versions[len(run.outcomes) :]
        self.proposals.insert_rest(batch, rest)
        return False

    def _answer_forward(self, message: Forward, status: int, error_line: bytes = b"") -> None:
        self.peers.send(
            ForwardAnswer(
                self.raft.node_id,
                message.sender,
                message.term,
                message.start,
                message.number,
                status,
                error_line,
            )
        )

    def _is_announced(self, batch: Batch) -> bool:
        """Return whether a forwarded batch's scripts may start; if not, notify its node first.

        If the scripts crash this process, that node then does not send them to the next leader.
        """
        if batch.origin is None or batch.state in (ANNOUNCED, RUNNING):
            return True

        def mark_announced() -> Steps[None]:
            batch.state = ANNOUNCED
            self._log_writer.touch(self)
            return
            yield 0

        if batch.state == QUEUED:
            batch.state = ANNOUNCING
            self._answer_forward(batch.origin, BEGUN)
            self._runtime.run_steps(mark_announced())  # starts after this turn's messages left
        return False

    @property
    def script_has_written(self) -> bool:
        """Whether a paused script has changed the keyspace."""
        return self._run is not None and self._is_running() and self._run.script_has_written

    def end_script(self) -> None:
        """Ask the paused script, if there is one, to abort."""
        run = self.paused_run()
        if run is not None:
            run.must_end = True

    def paused_run(self) -> Run[None] | None:
        """Return the run of the paused script, or None."""
        return self._run.run if self._run is not None and self._is_running() else None

    def _check_busy_script(self) -> None:
        """Once a script has run for `busy_after_ms`, answer the clients behind it with BUSY."""
        waited_ms = self._runtime.monotonic_ms() - self._running_since_ms
        if self.refusals.busy or not 0 < self.busy_after_ms <= waited_ms:
            return
        program = None if self._run is None else self._run.run.program
        self.refusals.refuse_all(busy_text(program))
        # A client with a command in the running batch gets its other replies after that one.
        behind = {id(item[0]) for batch in self.proposals.sealed for item in batch.items}
        for item in self._read_queue.pop_all():
            client, _, argvs, *_ = item
            if client is None or id(client) in behind:
                self._read_queue.add(item, self.proposals.current.serial - 1)
            else:
                self._refuse_as_busy(client, argvs)
                self._release_barrier(client)
        batch = self.proposals.current
        items, batch.items, batch.runs_first = batch.items, [], True  # the payload still has them
        for item in items:
            client, handler, argvs, _, kind, _ = item
            if client is None or id(client) in behind:
                batch.items.append(item)
                continue
            if kind == LOCAL:
                self._reply_all(client, [execute(handler, client, argv) for argv in argvs])
            else:
                self._refuse_as_busy(client, argvs)
            client.batch_serial = 0
            if kind == AWAITED_READ:
                self._release_barrier(client)

    def _refuse_as_busy(self, client: Client, argvs: list[Argv]) -> None:
        self._reply_all(client, [CommandError(self.refusals.busy) for _ in argvs])

    def _lose_state(self, run: BatchRun) -> None:
        """Discard a speculative run whose entry was overwritten: the keyspace is now wrong."""
        self._run = None
        self.lost_state = self.raft.lost_state = True

    def _deliver(self, run: BatchRun) -> None:
        """Send the replies and Pub/Sub messages of a speculative run that is now committed."""
        audience = self._runtime.audience
        for outcome in run.outcomes:
            client, *_, kind, _ = outcome.item
            for channel, message, to_shard in outcome.messages:
                audience.publish(channel, message, to_shard)
            if client is None:
                continue
            if kind == LOCAL:
                self._run_items([outcome.item])
                continue
            if kind in (LOGGED, COMPOSED):
                client.written_index = run.index
            replies = outcome.replies
            if replies and type(replies[0]) is LaterReply:  # a transaction has one reply
                replies = [replies[0].finish()]
            if replies:
                self._finish_reblocking(client, replies[0])
                self._reply_all(client, replies)
            if outcome.parked is not None:
                self._block(client, *outcome.parked)
            if kind == AWAITED_READ:
                self._release_barrier(client)
