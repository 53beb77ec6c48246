"""Undoes one user's writes. A first replay finds the keys, and a second takes their old states.

The second replay goes on with the live log. Its modification counters then equal the nodes', so a
node can refuse to undo a key that has changed since the last entry that the tool has read.

Increments that are to be replayed run on the old states in a `Shadow`, as the second replay meets
them. An UNDO then carries the result in place of the old state.
"""

import tempfile
import time
from collections import Counter, deque
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain
from typing import Any, Final, NamedTuple

from respkv.base.entry import Entry
from respkv.base.errors import CommandError
from respkv.data.commands.generic.restores import KEPT, groups_checksum
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.slots import slot_of
from respkv.data.keyspace.type_table.table import value_of
from respkv.data.wire.run import Argv
from respkv.server.node.waiting.query_buffer import CHUNK_BYTES
from respkv.tools.admin.formatting import shown
from respkv.tools.backup.errors import BackupError
from respkv.tools.backup.fence import COMMAND, Fence
from respkv.tools.backup.history.cut import cut_at_end
from respkv.tools.backup.history.replay import replay
from respkv.tools.backup.history.source import PartitionHistory
from respkv.tools.backup.key_state import ABSENT, KeyState, are_current, state_of
from respkv.tools.backup.key_writer import Existing, KeyWriter
from respkv.tools.backup.progress import progress_bar
from respkv.tools.backup.scratch import scratch_directory
from respkv.tools.backup.times import format_time
from respkv.tools.backup.undo.live_log import LiveLog
from respkv.tools.backup.undo.pause import Pause
from respkv.tools.backup.undo.shadow import Shadow
from respkv.tools.backup.undo.trace import Change, Findings, Key, Selection, Step, Trace
from respkv.tools.remote.client import pack_command
from respkv.tools.remote.pipeline import BATCH_BYTES, BATCH_REQUESTS, replies_to
from respkv.tools.remote.router import Router

# Of the keys that are undone together. They are one command, which a node applies without a pause.
GROUP_KEYS_MAX: Final = 100_000
GROUP_BYTES_MAX: Final = 32 << 20
RETRY_SECONDS: Final = 10  # for a partition's groups that a node finds changed, without a conflict
# Of the requests in a repeated round. A small one leaves other writes less time, and a node runs
# only one chunk of input before the clients that an UNPAUSE has released.
RETRY_BYTES: Final = CHUNK_BYTES // 2

_TOO_LARGE: Final = (
    f"too large: a step may undo {GROUP_KEYS_MAX:,} keys with {GROUP_BYTES_MAX >> 20} MiB"
)
_TOO_NEW: Final = "changed by this user while the command ran: run it again"
_DIVIDED: Final = "written together with a key that is now in another partition"
_UNEXPLAINED: Final = "changed since the last write that could be read, or too many writes followed"
_BUSY: Final = "incremented before each attempt to write it: "
_STOP_WRITERS: Final = "stop its writers, and run this again"


@dataclass
class Conflict:
    """A key that is left alone."""

    db: int
    key: bytes
    reason: str
    copy: str = ""  # with a prefix, what became of its old state: written, absent or taken


@dataclass
class UndoOutcome:
    """What an undo has done, or what a dry run would do."""

    restored: int = 0
    deleted: int = 0
    unchanged: int = 0  # keys that had their old state anyway
    replayed: int = 0  # of all these, the keys on which increments were replayed
    increments: int = 0
    conflicts: list[Conflict] = field(default_factory=list)
    # Keys that were undone just after a write which changed nothing, so that no node noticed it.
    overtaken: list[Conflict] = field(default_factory=list)
    findings: Findings = field(default_factory=Findings)


class _OldState(NamedTuple):
    """A key before its change. The payload is in a file."""

    offset: int
    size: int
    deadline_ms: int  # Unix time, or 0
    expiry_ms: int  # the first deadline of the key or a field, in log time; -1 without any


class Undo:
    """One run, which writes nothing without a fence. That must have begun.

    In a dry run, `on_undone` gets the present and the resulting state of each key that is counted.
    """

    def __init__(
        self,
        log: LiveLog,
        selection: Selection,
        router: Router,
        fence: Fence | None,
        resources: ExitStack,
        pause: Pause | None = None,
        on_undone: Callable[[Key, KeyState, KeyState], None] | None = None,
    ) -> None:
        self.outcome = UndoOutcome()
        self._log = log
        self._selection = selection
        self._router = router
        self._fence = fence
        self._pause = pause
        self._on_undone = on_undone
        self._began_ms = router.time_ms()  # in a dry run, the last entry may be much older
        self._partition_of_slot = log.layout.partition_of_slot()
        self._traces: dict[int, Trace] = {}  # of the partitions that are being replayed
        self._left: list[Change] = []  # by the partitions that the current replay has finished
        self._offsets_ms: dict[int, int] = {}  # of their clocks, at the end of the first replay
        self._wanted: dict[Step, list[Key]] | None = None  # in the second replay
        self._file = resources.enter_context(tempfile.TemporaryFile(dir=scratch_directory()))  # noqa: SIM115
        self._old: dict[tuple[Step, Key], _OldState] = {}
        self._shadow = resources.enter_context(closing(Shadow()))
        self._counted: set[Change] = set()  # written, but with an increment left to replay
        self._too_large_for_pause: set[Change] = set()  # their UNDO exceeds a chunk of input

    def run(self, prefix: bytes) -> None:
        """Undo what has no conflict. With a prefix, copy the old states of the other keys.

        Raises:
            ToolError, ErrorReply: the undo failed.
        """
        self._replay("searching")
        if self._left:
            self._wanted = {}
            for change in self._left:
                self._wanted.setdefault(change.step, []).append(change.key)
            self._replay("undoing")
        causes = {id(each.group): each.key for each in reversed(self._left) if each.conflict}
        self._left.sort(key=lambda change: (not change.conflict, change.key))
        for change in self._left:
            reason = change.conflict or _TOO_NEW
            if not change.conflict and id(change.group) in causes:
                db, key = causes[id(change.group)]
                place = "" if db == change.key[0] else f" in database {db}"
                reason = f"linked to {shown(key)}{place} by this user's writes"
            self.outcome.conflicts.append(Conflict(*change.key, reason))
        if prefix:
            self._copy(prefix)

    # --- replaying ---------------------------------------------------------------------------

    def _replay(self, label: str) -> None:
        self._left, self.outcome.findings = [], Findings()
        history = self._log.history()
        with progress_bar(label, None, " entries") as bar:
            history.partitions = [
                replace(each, read_entries=partial(self._entries, each, bar))
                for each in history.partitions
            ]
            replay(history, cut_at_end(history), lambda *_: None, apply=self._apply)
        if self._traces:
            raise BackupError("a partition has split meanwhile: run this command again")

    def _apply(self, partition: int, keyspace: Keyspace, entry: Entry) -> None:
        if partition not in self._traces:
            parts = self._selection, self.outcome.findings, self._save_old_states, self._increment
            self._traces[partition] = Trace(partition, keyspace, *parts)
        self._traces[partition].apply(entry)
        if (child := keyspace.split_off) is not None:
            self._traces[child.split.partition] = self._traces[partition].split_off(child)

    def _entries(self, partition: PartitionHistory, bar: Any) -> Iterator[Entry]:
        """Yield a partition's entries. In the second replay, undo its keys between the last ones."""
        number = partition.number
        for entry in partition.read_entries():
            yield entry
            bar.update()
        if (trace := self._traces.get(number)) is not None:
            self._offsets_ms.setdefault(number, trace.keyspace.clock_offset_ms)
            if self._wanted is not None:
                yield from self._undoing(number, trace)
            self._left += self._traces.pop(number).changes.values()

    def _save_old_states(self, step: Step, keyspace: Keyspace) -> None:
        for db, key in self._wanted.get(step, ()) if self._wanted else ():
            state = state_of(keyspace, db, key, self._offsets_ms[step[0]])
            offset, size = self._file.seek(0, 2), self._file.write(state.payload)
            expiry_ms = keyspace.databases[db].next_expiry_ms(key, keyspace.now_ms)
            self._old[step, (db, key)] = _OldState(offset, size, state.deadline_ms, expiry_ms)

    def _old_state(self, change: Change) -> KeyState:
        offset, size, deadline_ms, _ = self._old[change.step, change.key]
        self._file.seek(offset)
        return KeyState(self._file.read(size), deadline_ms)

    def _increment(self, change: Change, call: Argv, keyspace: Keyspace) -> None:
        old = self._old.get((change.step, change.key))
        if old is None or old.size > GROUP_BYTES_MAX or change.conflict:
            return  # it is the first replay, or `_may_undo` will refuse
        try:
            if not change.increments:
                self._shadow.put(change.key, self._old_state(change))
            self._shadow.run(change.key, call, keyspace.context.semantics)
        except CommandError as error:
            when = format_time(keyspace.to_unix_ms(keyspace.now_ms))
            text = error.text.decode(errors="backslashreplace")
            change.conflict = f"an increment fails on its old state at {when} ({text})"

    # --- writing -----------------------------------------------------------------------------

    def _undoing(self, partition: int, trace: Trace) -> Iterator[Entry]:
        """Undo the groups in rounds, and yield the entries that commit meanwhile."""
        untried = deque({id(each.group): each for each in trace.changes.values()}.values())
        refused: deque[Change] = deque()
        while untried:
            refused += yield from self._round(partition, trace, untried, BATCH_BYTES)
        deadline = time.monotonic() + RETRY_SECONDS
        while refused and time.monotonic() < deadline:
            refused += yield from self._round(partition, trace, refused, RETRY_BYTES)
        large = [each for each in refused if each in self._too_large_for_pause]
        refused = deque([each for each in refused if each not in self._too_large_for_pause])
        while refused and self._pause is not None and self._pause.left_ms(partition):
            self._pause.begin(partition, refused[0].key[1])
            yield from self._log.catch_up(partition)
            refused += yield from self._round(partition, trace, refused, RETRY_BYTES, self._pause)
        self._give_up(partition, trace, refused, _STOP_WRITERS if self._pause else "add --pause")
        self._give_up(partition, trace, large, f"it is too large for --pause, so {_STOP_WRITERS}")

    def _give_up(
        self, partition: int, trace: Trace, refused: Iterable[Change], advice: str
    ) -> None:
        for change in refused:
            if trace.has(change) and self._may_undo(partition, trace.keyspace, change):
                busiest = max(change.group.values(), key=lambda each: each.increments)
                busiest.conflict = _BUSY + advice if busiest.increments else _UNEXPLAINED

    def _round(
        self,
        partition: int,
        trace: Trace,
        pending: deque[Change],
        bytes_max: int,
        pause: Pause | None = None,
    ) -> Generator[Entry, None, list[Change]]:
        """Try to undo the first pending groups; return a change of each that needs another try."""
        keyspace = trace.keyspace
        if keyspace.clock_offset_ms != self._offsets_ms[partition]:
            raise BackupError("the deployment's clock was corrected: run this command again")
        requests: dict[int, _Request] = {}  # by the identity of the group
        size = keys = 0
        while pending and size < bytes_max and keys < BATCH_REQUESTS:
            change = pending.popleft()
            is_due = trace.has(change) and id(change.group) not in requests
            if is_due and self._may_undo(partition, keyspace, change):
                request = self._request(keyspace, change)
                if not change.conflict:
                    requests[id(change.group)] = request
                    size, keys = size + request.size, keys + len(change.group)
        asked = [
            (each.changes[0].key[1], each.command) for each in requests.values() if each.command
        ]
        replies = pause.end_with(asked) if pause else replies_to(self._router, asked)
        if self._fence is not None or not all(replies):
            yield from self._log.catch_up(partition)
        rest, again = iter(replies), []
        for request in requests.values():
            again += self._settle(partition, trace, request, not request.command or next(rest))[:1]
        return again

    def _settle(
        self, partition: int, trace: Trace, request: _Request, is_done: bool
    ) -> list[Change]:
        """Count what a request has done, and return its changes that need another try."""
        changes, has_gap = request.changes, partition in self._log.gaps
        if has_gap and not is_done and not _has_increments(changes[0]):
            if not self._has_old_states(changes):
                changes[0].conflict = changes[0].conflict or _UNEXPLAINED
                return []
            request.effects, is_done = ["unchanged"] * len(changes), True
            request.states = [(key, old, old) for key, _, old in request.states]
        if is_done and (has_gap or self._fence is None):  # no UNDO of the log says so
            for change in filter(trace.has, changes):
                trace.forget(change.key)
        left = list(filter(trace.has, changes))
        if request.size > CHUNK_BYTES:
            self._too_large_for_pause.update(left)
        if is_done or len(left) < len(changes):  # the log has shown a lost reply
            self._count(request, set(left))
        return left

    def _may_undo(self, partition: int, keyspace: Keyspace, change: Change) -> bool:
        """Return whether a change's group can be undone; if not, one of its keys says why."""
        changes = change.group.values()
        for each in changes:
            if (each.step, each.key) not in self._old:
                each.conflict = each.conflict or _TOO_NEW
        if any(each.conflict for each in changes):
            return False
        size = sum([len(each.key[1]) + self._old[each.step, each.key].size for each in changes])
        if size > GROUP_BYTES_MAX or len(changes) > GROUP_KEYS_MAX:
            change.conflict = _TOO_LARGE
        elif len({self._partition_of_slot[slot_of(key)] for _, key in change.group}) > 1:
            change.conflict = _DIVIDED
        elif _has_increments(change):
            for each in changes:
                each.conflict = self._doubt(partition, keyspace, each)
        return not any(each.conflict for each in changes)

    def _doubt(self, partition: int, keyspace: Keyspace, change: Change) -> str:
        """Return why a key of a group with increments has no certain result, or else nothing."""
        if change.increments and partition in self._log.gaps:
            return f"incremented, and the log has a gap at {format_time(self._log.gaps[partition])}"
        expiries = {
            "has expired": change.expiry_ms,
            "would have expired without this user": self._old[change.step, change.key].expiry_ms,
        }
        for verb, log_ms in expiries.items():
            if log_ms >= 0 and (unix_ms := keyspace.to_unix_ms(log_ms)) < self._now_ms(keyspace):
                return f"it or one of its fields {verb} at {format_time(unix_ms)}"
        return ""

    def _now_ms(self, keyspace: Keyspace) -> int:
        return max(keyspace.to_unix_ms(keyspace.now_ms), self._began_ms)

    def _request(self, keyspace: Keyspace, change: Change) -> _Request:
        """Return the request for a change's group. If that is too large, the change says so."""
        request, now_ms = _Request(list(change.group.values())), self._now_ms(keyspace)
        rows: list[tuple[object, ...]] = []
        for each in request.changes:
            result = self._shadow.state(each.key) if each.increments else self._old_state(each)
            present = state_of(keyspace, *each.key, keyspace.clock_offset_ms)
            present, result = present.at(now_ms), result.at(now_ms)
            is_kept = result == present
            seen = keyspace.counter(*each.key), groups_checksum(keyspace, *each.key)
            written = (b"", KEPT) if is_kept or self._fence is None else result
            rows.append((*each.key, *seen, *written))
            effect = "unchanged" if is_kept else "restored" if result.payload else "deleted"
            request.effects.append(effect)
            if self._on_undone is not None:
                request.states.append((each.key, present, result))
            request.size += len(each.key[1]) + len(result.payload)
        if request.size > GROUP_BYTES_MAX:
            change.conflict = _TOO_LARGE
        elif self._fence is not None:
            rows.append((*rows[0][:4], self._selection.note(keyspace.context.index), KEPT))
            words = COMMAND, b"UNDO", change.key[1], self._fence.run, *self._selection[:2]
            request.command = pack_command(chain(words, *rows))
        elif not _has_increments(change):  # a busy key would always have changed again
            request.command = pack_command(chain((COMMAND, b"UNCHANGED", change.key[1]), *rows))
        request.size = max(request.size, len(request.command))
        return request

    def _count(self, request: _Request, left: set[Change]) -> None:
        outcome, effects = self.outcome, Counter[str]()
        for change, effect in zip(request.changes, request.effects, strict=True):
            effects[effect] += change not in self._counted
            if change not in left:
                outcome.replayed += bool(change.increments)
                outcome.increments += change.increments
                if change.conflict and self._fence is not None:
                    outcome.overtaken.append(Conflict(*change.key, change.conflict))
        outcome.restored += effects["restored"]
        outcome.deleted += effects["deleted"]
        outcome.unchanged += effects["unchanged"]
        self._counted |= left
        if self._on_undone is not None:
            for states in request.states:
                self._on_undone(*states)

    def _has_old_states(self, changes: list[Change]) -> bool:
        states = [(*each.key, self._old_state(each)) for each in changes]
        return all(are_current(self._router, states))

    def _copy(self, prefix: bytes) -> None:
        """Write the old states of the conflicts under other names, unless those are taken."""
        now_ms = self._router.time_ms()
        copied = [
            (change, conflict)
            for change, conflict in zip(self._left, self.outcome.conflicts, strict=True)
            if (change.step, change.key) in self._old
        ]
        copied.sort(key=lambda pair: pair[0].key)
        writer = KeyWriter(self._router, Existing.KEEP, self._fence)
        for change, conflict in copied:
            old = self._old_state(change)
            conflict.copy = "absent" if old.comparable(now_ms) is None else "written"
            if self._fence is not None and conflict.copy == "written":
                if conflict.db != self._fence.db:
                    writer.select(conflict.db)
                writer.put(prefix + conflict.key, value_of(old.neutral()), old.deadline_ms, 0)
        writer.flush()
        if self._fence is None:  # a dry run: the names that are free would be written
            free = are_current(self._router, [(at.db, prefix + at.key, ABSENT) for _, at in copied])
            copied = [pair for pair, is_free in zip(copied, free, strict=True) if not is_free]
        states = ((at.db, prefix + at.key, self._old_state(each)) for each, at in copied)
        for (_, conflict), is_old in zip(copied, are_current(self._router, states), strict=True):
            conflict.copy = conflict.copy if is_old else "taken"


@dataclass
class _Request:
    """The command that undoes a group. In a dry run it only checks the group, or is empty."""

    changes: list[Change]
    command: bytes = b""
    size: int = 0
    effects: list[str] = field(default_factory=list)  # of each change, a field of `UndoOutcome`
    states: list[tuple[Key, KeyState, KeyState]] = field(default_factory=list)  # for `on_undone`


def _has_increments(change: Change) -> bool:
    return any(each.increments for each in change.group.values())
