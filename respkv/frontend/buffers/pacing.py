"""Divides a pipeline whose replies are large, so that they are produced as fast as they are read.

A command that has been submitted cannot be taken back, and may be answered turns later. So the size
of its reply is estimated beforehand, from its declaration. Where that predicts nothing, as for a
script, the pipeline begins with a short part, whose measured replies size the next one. All this
decides only when a command runs, and never its result.
"""

from typing import Final

from respkv.commands.estimates import CALL_ERRORS
from respkv.commands.sizes.rules import MEASURED, MULTIPLIES, SizeRule
from respkv.commands.sizes.selections import whole
from respkv.commands.sizes.values import Sizes
from respkv.commands.table import (
    INTERNAL,
    MAY_STORE,
    READONLY,
    SCRIPT,
    WRITE,
    command_of,
    keys_of,
    lookup,
)
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.positions.requests import unwrapped
from respkv.keyspace.slots import slot_of
from respkv.node.routing.router import ClusterRouter
from respkv.replica.pipeline import COMMANDS_MAX
from respkv.replica.replica import Replica
from respkv.wire.run import Argv, Run

PART_BYTES: Final = 2 << 20  # estimated replies to a client's commands in flight
UNREAD_BYTES_MAX: Final = 4 << 20  # with more unsent output, further reads wait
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
    """One connection's estimates. Until a sampled reply is large, it examines only samples."""

    def __init__(self) -> None:
        self.is_active = False  # every request is examined
        self.is_dividing = False  # the next requests are the rest of a long pipeline
        self._calls_max = UNLIMITED  # that are MEASURED, in one part
        self.part_calls = 0  # of the last part that was cut off a long pipeline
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

    def begin_pipeline(self) -> None:
        """Drop the caution that the last pipeline needed."""
        self._calls_max, self._least_bytes = UNLIMITED, 0

    def forget_measured(self, budget_bytes: int) -> None:
        """Forget the measured replies: a pooled connection may serve another caller now."""
        self._measured_bytes = UNKNOWN_BYTES
        self._calls_max = max(budget_bytes // SURPRISE_BYTES, COMMANDS_MAX)

    def await_values(self) -> None:
        """Keep the next part short, because the keyspace has its values only once it is answered."""
        self._least_bytes = UNKNOWN_BYTES

    def sample(
        self, router: Replica | ClusterRouter, db: int, runs: list[Run], budget_bytes: int
    ) -> bool:
        """Return whether these requests must go through `first_excess`. A budget of 0 is none."""
        if self.is_active:
            return True
        at, calls_before, is_large = self._until_sample, self._measured_calls, False
        for argvs, raw in runs:
            if len(raw) >= LARGE_REPLY_BYTES * len(argvs):
                self._written_bytes = len(raw) // len(argvs)
            elif len(argvs[0]) == 2 and len(argvs[0][0]) == 6:
                db = _selected(argvs[-1], db)
            while at < len(argvs) and not is_large:
                size = self._reply_bytes(router, db, argvs[at], SAMPLE_INTERVAL)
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

    def note_answered(self, produced_bytes: int) -> None:
        """Measure the replies so far; call it while nothing is in flight."""
        if self._measured_calls:
            self._measured_bytes = (produced_bytes - self._produced_before) // self._measured_calls
        if self._expected_bytes:
            self._least_bytes = 0
        self._expected_bytes = self._sampled_bytes = self._measured_calls = self._written_bytes = 0
        self._produced_before = produced_bytes

    def first_excess(
        self, router: Replica | ClusterRouter, db: int, runs: list[Run], is_full: bool
    ) -> int:
        """Return the position of the first call that must wait, or -1. A short pipeline stays whole.

        `is_full`: the client has too much unread output. A request still runs if it takes more
        memory than its reply, so a client that only writes need never read.
        """
        position = self._first_excess(router, db, runs, is_full)
        self._sizes = None
        return position

    def _first_excess(
        self, router: Replica | ClusterRouter, db: int, runs: list[Run], is_full: bool
    ) -> int:
        is_whole = not self.is_dividing and sum([len(run[0]) for run in runs]) <= COMMANDS_MAX
        before = self._expected_bytes
        self.is_active = False
        position = -1
        for argvs, raw in runs:
            db, request_bytes = _selected(argvs[-1], db), len(raw) // len(argvs)
            if request_bytes >= LARGE_REPLY_BYTES:
                self._written_bytes = request_bytes
            for argv in argvs:
                position += 1
                calls_before = self._measured_calls
                size = self._reply_bytes(router, db, argv, 1)
                is_too_many = not is_whole and self._measured_calls > self._calls_max
                if size <= request_bytes and not is_too_many:
                    continue
                in_flight_bytes = before if is_whole else self._expected_bytes
                if is_full or is_too_many or in_flight_bytes >= PART_BYTES:
                    self.is_active, self.is_dividing = True, not is_whole
                    self._measured_calls, self.part_calls = (
                        calls_before,
                        position or self.part_calls,
                    )
                    return 0 if is_whole else position
                self._expected_bytes += size
                self.is_active |= size >= LARGE_REPLY_BYTES
        self.is_dividing = False
        return -1

    def _reply_bytes(
        self, router: Replica | ClusterRouter, db: int, argv: Argv, stride: int
    ) -> int:
        """`stride` is the number of calls for which this one stands."""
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
            keys = keys_of(command, argv)
            keyspace = _keyspace(router, db, keys[0])
            size = 0 if keyspace is None else self._select(keyspace, db, rule, keys, argv, stride)
        except CALL_ERRORS:
            return 0
        return max(size, self._least_bytes)

    def _select(
        self,
        keyspace: Keyspace,
        db: int,
        rule: SizeRule,
        keys: list[bytes],
        argv: Argv,
        stride: int,
    ) -> int:
        database, select, size = keyspace.databases[db], rule.reply, 0
        for key in keys:
            size += LARGE_REPLY_BYTES if keyspace.is_feed(key) else database.likely_bytes(key)
        if not size:
            return self._written_bytes
        if select is None or select is whole:
            return size
        if size * (len(argv) - 1) < LARGE_REPLY_BYTES and not rule.flags & MULTIPLIES:
            return size
        sizes = self._sizes
        if sizes is None:
            sizes = self._sizes = Sizes(keyspace, db, {})
        sizes.keyspace, sizes.db, sizes.stride = keyspace, db, stride
        return select(sizes, keys, argv).total_bytes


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
