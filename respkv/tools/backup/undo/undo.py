"""Undoes one user's writes. A first replay finds the keys, and a second takes their old states.

The second replay goes on with the live log. Its modification counters then equal the nodes', so a
node can refuse to undo a key that has changed since the last entry that the tool has read.
"""

import tempfile
from collections import Counter, deque
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Final

from respkv.base.entry import Entry
from respkv.data.commands.generic.restores import KEPT, groups_checksum
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.slots import slot_of
from respkv.data.keyspace.type_table.table import value_of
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
from respkv.tools.backup.undo.live_log import LiveLog
from respkv.tools.backup.undo.trace import Change, Findings, Key, Selection, Step, Trace
from respkv.tools.remote.client import pack_command
from respkv.tools.remote.pipeline import BATCH_BYTES, BATCH_REQUESTS, replies_to
from respkv.tools.remote.router import Router

# Of the keys that are undone together. They are one command, which a node applies without a pause.
GROUP_KEYS_MAX: Final = 100_000
GROUP_BYTES_MAX: Final = 32 << 20
ATTEMPTS: Final = 5  # to undo a group that a node finds changed, although the log shows no conflict

_TOO_LARGE: Final = (
    f"too large: a step may undo {GROUP_KEYS_MAX:,} keys with {GROUP_BYTES_MAX >> 20} MiB"
)
_TOO_NEW: Final = "changed by this user while the command ran: run it again"
_DIVIDED: Final = "written together with a key that is now in another partition"
_UNEXPLAINED: Final = "changed since the last write that could be read, or too many writes followed"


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
    conflicts: list[Conflict] = field(default_factory=list)
    # Keys that were undone just after a write which changed nothing, so that no node noticed it.
    overtaken: list[Conflict] = field(default_factory=list)
    findings: Findings = field(default_factory=Findings)


class Undo:
    """One run, which writes nothing without a fence. That must have begun."""

    def __init__(
        self,
        log: LiveLog,
        selection: Selection,
        router: Router,
        fence: Fence | None,
        resources: ExitStack,
    ) -> None:
        self.outcome = UndoOutcome()
        self._log = log
        self._selection = selection
        self._router = router
        self._fence = fence
        self._partition_of_slot = log.layout.partition_of_slot()
        self._traces: dict[int, Trace] = {}  # of the partitions that are being replayed
        self._left: list[Change] = []  # by the partitions that the current replay has finished
        self._offsets_ms: dict[int, int] = {}  # of their clocks, at the end of the first replay
        self._wanted: dict[Step, list[Key]] | None = None  # in the second replay
        self._file = resources.enter_context(tempfile.TemporaryFile(dir=scratch_directory()))  # noqa: SIM115
        self._old: dict[tuple[Step, Key], tuple[int, int, int]] = {}  # offset, size, deadline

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
            parts = self._selection, self.outcome.findings, self._save_old_states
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
            offset = self._file.seek(0, 2)
            self._old[step, (db, key)] = offset, self._file.write(state.payload), state.deadline_ms

    def _old_state(self, change: Change) -> KeyState:
        offset, size, deadline_ms = self._old[change.step, change.key]
        self._file.seek(offset)
        return KeyState(self._file.read(size), deadline_ms)

    # --- writing -----------------------------------------------------------------------------

    def _undoing(self, partition: int, trace: Trace) -> Iterator[Entry]:
        """Undo the groups in rounds, and yield the entries that commit meanwhile."""
        pending = deque({id(each.group): each for each in trace.changes.values()}.values())
        attempts: Counter[Key] = Counter()
        while pending:
            if trace.keyspace.clock_offset_ms != self._offsets_ms[partition]:
                raise BackupError("the deployment's clock was corrected: run this command again")
            requests: dict[int, _Request] = {}  # by the identity of the group
            size = keys = 0
            while pending and size < BATCH_BYTES and keys < BATCH_REQUESTS:
                change = pending.popleft()
                is_due = change.key in change.group and id(change.group) not in requests
                if is_due and self._may_undo(change):
                    request = requests[id(change.group)] = self._request(trace.keyspace, change)
                    size, keys = size + len(request.command), keys + len(change.group)
            asked = [(each.changes[0].key[1], each.command) for each in requests.values()]
            replies = replies_to(self._router, asked)
            if self._fence is not None or not all(replies):
                yield from self._log.catch_up(partition)
            for request, is_done in zip(requests.values(), replies, strict=True):
                first = request.changes[0]
                attempts[first.key] += not is_done
                if is_done or first.key not in first.group:  # the log has shown a lost reply
                    self._count(trace, request.changes, request.effects)
                elif partition in self._log.gaps and self._has_old_states(request.changes):
                    self._count(trace, request.changes, Counter(unchanged=len(request.changes)))
                elif partition in self._log.gaps or attempts[first.key] >= ATTEMPTS:
                    first.conflict = first.conflict or _UNEXPLAINED
                else:
                    pending.appendleft(first)

    def _may_undo(self, change: Change) -> bool:
        """Return whether a change's group can be undone; if not, one of its keys says why."""
        changes = change.group.values()
        for each in changes:
            if (each.step, each.key) not in self._old:
                each.conflict = each.conflict or _TOO_NEW
        if any(each.conflict for each in changes):
            return False
        size = sum([len(each.key[1]) + self._old[each.step, each.key][1] for each in changes])
        if size > GROUP_BYTES_MAX or len(changes) > GROUP_KEYS_MAX:
            change.conflict = _TOO_LARGE
        elif len({self._partition_of_slot[slot_of(key)] for _, key in change.group}) > 1:
            change.conflict = _DIVIDED
        return not change.conflict

    def _request(self, keyspace: Keyspace, change: Change) -> _Request:
        request = _Request(list(change.group.values()))
        words: list[object] = [COMMAND, b"UNCHANGED", change.key[1]]
        if self._fence is not None:
            words[1:] = b"UNDO", change.key[1], self._fence.run, *self._selection[:2]
        for each in request.changes:
            old = self._old_state(each).at(keyspace.to_unix_ms(keyspace.now_ms))
            is_same = old == state_of(keyspace, *each.key, keyspace.clock_offset_ms)
            request.effects[
                "unchanged" if is_same else "restored" if old.payload else "deleted"
            ] += 1
            words += *each.key, keyspace.counter(*each.key), groups_checksum(keyspace, *each.key)
            words += (b"", KEPT) if is_same or self._fence is None else old
        request.command = pack_command(words)
        return request

    def _count(self, trace: Trace, changes: list[Change], effects: Counter[str]) -> None:
        self.outcome.restored += effects["restored"]
        self.outcome.deleted += effects["deleted"]
        self.outcome.unchanged += effects["unchanged"]
        for change in changes:
            if change.conflict and self._fence is not None:
                self.outcome.overtaken.append(Conflict(*change.key, change.conflict))
            if trace.changes.get(change.key) is change:
                trace.forget(change.key)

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
    """The command that undoes a group."""

    changes: list[Change]
    command: bytes = b""
    effects: Counter[str] = field(default_factory=Counter)  # by a field of `UndoOutcome`
