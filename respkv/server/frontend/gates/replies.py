"""Divides a pipeline whose replies are large, so that they are produced as fast as they are read.

A command that has been submitted cannot be taken back, and may be answered turns later. So the size
of its reply is estimated beforehand, from its declaration. Where that predicts nothing, as for a
script, the pipeline begins with a short part, whose measured replies size the next one. All this
decides only when a command runs, and never its result.
"""

from functools import partial
from typing import Final

from respkv.data.commands.estimates import CALL_ERRORS
from respkv.data.commands.sizes.rules import MEASURED, MULTIPLIES
from respkv.data.commands.sizes.selections import whole
from respkv.data.commands.sizes.values import Sizes
from respkv.data.commands.table import (
    INTERNAL,
    MAY_STORE,
    READONLY,
    SCRIPT,
    WRITE,
    command_of,
    keys_of,
    lookup,
)
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.positions.requests import unwrapped
from respkv.data.keyspace.slots import slot_of
from respkv.data.wire.run import Argv, Run
from respkv.replication.replica.pipeline import COMMANDS_MAX
from respkv.replication.replica.replica import Replica
from respkv.server.frontend.client_session import ClientSession
from respkv.server.frontend.stretch import Stretch
from respkv.server.node.routing.router import ClusterRouter
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.inbox import Wait

PART_BYTES: Final = 2 << 20  # estimated replies to a client's commands in flight
LARGE_REPLY_BYTES: Final = 4 << 10
UNKNOWN_BYTES: Final = PART_BYTES // COMMANDS_MAX  # assumed of a reply before any is measured
# Small replies may be followed by large ones. So the clients' budget must hold a part whose MEASURED
# replies all have this size.
SURPRISE_BYTES: Final = 512 << 10
BUDGET_SHARE: Final = 4  # of that budget, for one client's small replies in flight
SAMPLE_INTERVAL: Final = 11  # commands; a prime, so that it meets each one of a repeated group
UNLIMITED: Final = 1 << 60

_EFFECTS: Final = READONLY | WRITE | MAY_STORE | SCRIPT


class Pacer:
    """One connection's gate for replies.

    `Gates` calls `begin_input` for each chunk of input, and the other public methods for each
    stretch, in the order below. The pacer is *sampling* until a reply is large, then *examining*
    every request, and also *dividing* while the rest of a long pipeline waits.
    """

    def __init__(self, session: ClientSession) -> None:
        self.may_pile_up = False  # earlier replies may still be on their way; set after a stretch
        self._session = session
        self._node = session.node
        self._is_new_pipeline = False  # no request of it has passed yet
        self._has_more_input = False  # behind the last chunk
        self._is_examining = self._is_dividing = False
        self._calls_max = UNLIMITED  # that are MEASURED, in one part
        self._part_calls = 0  # of the last part that was cut off a long pipeline
        self._until_sample = 0
        self._measured_bytes = UNKNOWN_BYTES  # the mean reply of the last MEASURED calls
        self._least_bytes = 0  # of an estimate
        self._sizes: Sizes | None = None  # during one pass over some requests
        # Since the client was last idle:
        self._expected_bytes = 0  # of the examined requests
        self._sampled_bytes = 0  # of the others
        self._measured_calls = 0
        self._produced_before = 0  # its output until then
        self._written_bytes = 0  # a large write that may be in flight, and so is not visible yet

    def begin_input(self, is_idle: bool) -> None:
        """Note a chunk of input. A new pipeline drops the caution that the last one needed."""
        session = self._session
        self.may_pile_up = not is_idle
        self._is_new_pipeline = is_idle and not self._has_more_input
        if self._is_new_pipeline:
            self._calls_max, self._least_bytes = UNLIMITED, 0
        self._has_more_input = session.inbox.unparsed_bytes() > 0
        if is_idle and not (session.replies or session.output.streamed.is_pending):
            self._note_answered()

    def await_next_part(self, stretch: Stretch) -> Wait | None:
        """Leave out what the next part will hardly reach, or each part would estimate all the rest."""
        if not self._is_dividing:
            return None
        if not self._node.router.is_idle(self._session):
            return self._await_part()
        calls_max = 2 * self._part_calls + 2
        if sum([len(run[0]) for run in stretch.runs]) > calls_max:
            stretch.cut(calls_max)
        return None

    def expect_new_values(self) -> None:
        """Keep the next part short, because the keyspace has its values only once it is answered."""
        self._least_bytes = UNKNOWN_BYTES

    def may_have_large_replies(self, stretch: Stretch) -> bool:
        """Return quickly whether `await_reader` has anything to decide."""
        is_long = not stretch.is_short
        if self._session.output.reads_slowly:
            return True
        if not (self.may_pile_up or stretch.size >= LARGE_REPLY_BYTES or is_long):
            return False
        router, budget_bytes = self._node.router, self._node.client_memory.limit_bytes
        if budget_bytes and is_long and self._is_new_pipeline:
            # Forget the measured replies: a pooled connection may serve another caller now.
            self._is_new_pipeline, self._measured_bytes = False, UNKNOWN_BYTES
            self._calls_max = max(budget_bytes // SURPRISE_BYTES, COMMANDS_MAX)
            if not (isinstance(router, ClusterRouter) or router.serving):  # it may lag
                self.expect_new_values()
        return self._is_examining or self._has_large_sample(stretch.runs, budget_bytes)

    def await_reader(self, stretch: Stretch) -> Wait | None:
        """Let only those requests pass for whose replies there is room."""
        session = self._session
        if self._node.router.is_idle(session) and not session.replies:
            self._note_answered()
        is_full = session.output.is_full(session)
        position = self._first_excess(stretch.runs, is_full)
        self._sizes = None
        if position > 0:
            session.activity.last_input = self._node.turn_time
            stretch.cut(position)
        if position:
            return None
        return session.inbox.begin_wait(reasons.READER) if is_full else self._await_part()

    def _await_part(self) -> Wait:
        wait = self._session.inbox.begin_wait(reasons.REPLIES)
        self._session.when_answered(partial(self._send_part, wait))
        return wait

    def _send_part(self, wait: Wait) -> None:
        self._session.send_replies()
        if not self._session.output.streamed.is_pending:  # or else `await_reader` measures it
            self._note_answered()
        wait.end()

    def _note_answered(self) -> None:
        """Measure the replies so far; call it while nothing is in flight."""
        produced_bytes = self._session.output.produced_bytes
        if self._measured_calls:
            self._measured_bytes = (produced_bytes - self._produced_before) // self._measured_calls
        if self._expected_bytes:
            self._least_bytes = 0
        self._expected_bytes = self._sampled_bytes = self._measured_calls = self._written_bytes = 0
        self._produced_before = produced_bytes

    def _has_large_sample(self, runs: list[Run], budget_bytes: int) -> bool:
        at, calls_before, is_large = self._until_sample, self._measured_calls, False
        db = self._session.db
        for argvs, raw in runs:
            if len(raw) >= LARGE_REPLY_BYTES * len(argvs):
                self._written_bytes = len(raw) // len(argvs)
            elif len(argvs[0]) == 2 and len(argvs[0][0]) == 6:
                db = _selected(argvs[-1], db)
            while at < len(argvs) and not is_large:
                size = self._reply_bytes(db, argvs[at], SAMPLE_INTERVAL)
                self._sampled_bytes += SAMPLE_INTERVAL * size
                is_large = (
                    size >= LARGE_REPLY_BYTES
                    or 0 < budget_bytes < BUDGET_SHARE * self._sampled_bytes
                    or self._measured_calls > self._calls_max
                )
                at += SAMPLE_INTERVAL
            at -= len(argvs)
        self._sizes = None
        if is_large:
            self._measured_calls = calls_before
        else:
            self._until_sample = at
        return is_large

    def _first_excess(self, runs: list[Run], is_full: bool) -> int:
        """Return the position of the first call that must wait, or -1. A short pipeline stays whole.

        `is_full`: the client has too much unread output. A request still runs if it takes more
        memory than its reply, so a client that only writes need never read.
        """
        is_whole = not self._is_dividing and sum([len(run[0]) for run in runs]) <= COMMANDS_MAX
        db, before, position = self._session.db, self._expected_bytes, -1
        self._is_examining = False
        for argvs, raw in runs:
            db, request_bytes = _selected(argvs[-1], db), len(raw) // len(argvs)
            if request_bytes >= LARGE_REPLY_BYTES:
                self._written_bytes = request_bytes
            for argv in argvs:
                position += 1
                calls_before = self._measured_calls
                size = self._reply_bytes(db, argv, 1)
                is_too_many = not is_whole and self._measured_calls > self._calls_max
                if size <= request_bytes and not is_too_many:
                    continue
                in_flight_bytes = before if is_whole else self._expected_bytes
                if is_full or is_too_many or in_flight_bytes >= PART_BYTES:
                    self._is_examining, self._is_dividing = True, not is_whole
                    self._measured_calls = calls_before
                    self._part_calls = position or self._part_calls
                    return 0 if is_whole else position
                self._expected_bytes += size
                self._is_examining |= size >= LARGE_REPLY_BYTES
        self._is_dividing = False
        return -1

    def _reply_bytes(self, db: int, argv: Argv, stride: int) -> int:
        """Estimate one reply. `stride` is the number of calls for which this one stands."""
        command = command_of(argv)
        if command is not None and command.flags & INTERNAL:
            argv = unwrapped(argv)
            command = command_of(argv)
        if command is None or not command.accepts(len(argv)):
            return 0
        rule = command.size.of(argv)
        if rule.flags & MEASURED:
            self._measured_calls += stride
            return self._measured_bytes
        if rule.reply is None:
            return 0
        try:
            keys, select, size = keys_of(command, argv), rule.reply, 0
            keyspace = _keyspace(self._node.router, db, keys[0])
            if keyspace is None:
                return self._least_bytes
            database = keyspace.databases[db]
            for key in keys:
                size += LARGE_REPLY_BYTES if keyspace.is_feed(key) else database.likely_bytes(key)
            if not size:
                size = self._written_bytes
            elif select is not whole and (
                size * (len(argv) - 1) >= LARGE_REPLY_BYTES or rule.flags & MULTIPLIES
            ):
                sizes = self._sizes = self._sizes or Sizes(keyspace, db, {})
                sizes.keyspace, sizes.db, sizes.stride = keyspace, db, stride
                size = select(sizes, keys, argv).total_bytes
        except CALL_ERRORS:
            return 0
        return max(size, self._least_bytes)


def without_reads(runs: list[Run]) -> list[Run]:
    """Return the requests that still matter when no reply can be sent. Not for use inside MULTI."""
    kept: list[Run] = []
    is_queued = False  # a refused read would abort the transaction
    for run in runs:
        command = lookup(run[0][0][0])
        is_queued |= command is not None and command.name == b"MULTI"
        if is_queued or command is None or command.flags & _EFFECTS != READONLY:
            kept.append(run)
    return kept


def _keyspace(router: Replica | ClusterRouter, db: int, key: bytes) -> Keyspace | None:
    replica = router.replica_of(slot_of(key)) if isinstance(router, ClusterRouter) else router
    if replica is None or replica.refusals.busy or db >= len(replica.keyspace.databases):
        return None
    return replica.keyspace


def _selected(argv: Argv, db: int) -> int:
    is_number = len(argv) == 2 and len(argv[1]) < 10 and argv[1].isdigit()
    return int(argv[1]) if is_number and argv[0].upper() == b"SELECT" else db
