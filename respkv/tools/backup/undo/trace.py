"""Follows a partition's log, and finds which keys one user has changed, and who wrote them since."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from respkv.base.entry import Entry
from respkv.base.semantics import HISTORY_SEMANTICS
from respkv.data.commands.arguments import int64_or_none
from respkv.data.commands.common.blocking import BlockedReply
from respkv.data.commands.generic.once import SEAL_COMMAND
from respkv.data.commands.generic.restores import undone_keys
from respkv.data.commands.introspection.key_access import accesses
from respkv.data.commands.table import BLOCKING, WRITE, Handler, resolve_logged
from respkv.data.keyspace.blocked import BlockedCallId
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.positions.requests import unwrapped
from respkv.data.keyspace.slots import Layout, slot_of
from respkv.data.wire.reply import NULL_ARRAY, Reply, is_error
from respkv.data.wire.run import Argv
from respkv.replication.replica.execution.replay import apply_entry, parse_entry
from respkv.replication.replica.execution.unblock import serve_ready
from respkv.tools.backup.history.observer import Observer
from respkv.tools.backup.history.writes import EVICT, FLUSHES, RESTORE, RETURN
from respkv.tools.backup.times import format_time

RUN_PREFIX: Final = "undo-"  # of a fence's run, by which the log shows that an undo wrote a batch
_NOT_KEYS: Final = {
    b"RESPKV.USERS": "ACL users",
    b"RESPKV.LIBRARIES": "functions",
    b"RESPKV.CONFIGURE": "options",
    b"RESPKV.SETINDEXES": "search indexes",
}
_WRITES_OF_NODES: Final = {
    EVICT: "evicted",
    RETURN: "a job returned to it",
    SEAL_COMMAND: "a job returned to it",
}

Key = tuple[int, bytes]  # database, name
# An atomic step of a replay: its partition, its entry's index, and its number in the entry.
Step = tuple[int, int, int]


class Selection(NamedTuple):
    """The writes to undo. Times are Unix time, and both ends count."""

    user: bytes
    since_ms: int
    until_ms: int | None

    def has_time(self, time_ms: int) -> bool:
        """Return whether a time is in the period."""
        return self.since_ms <= time_ms and (self.until_ms is None or time_ms <= self.until_ms)


@dataclass(slots=True, eq=False)
class Change:
    """A key that the selected writes have changed, and the first step that did."""

    key: Key
    step: Step
    time_ms: int
    # The changes that must be undone together with it, itself included. They share this dictionary.
    group: dict[Key, Change]
    conflict: str = ""  # the first other write since


@dataclass
class Findings:
    """What the traces of one replay have seen beside the changes."""

    has_user: bool = False  # the period has a write of the user, which may be undone already
    unjudged: int = 0  # writes in the period that may be the user's, but name none
    others: set[str] = field(default_factory=set)  # what the user has changed that is no key


class Trace(Observer):
    """Applies one partition's entries. `before_step` is called before each step that may write.

    A step is a transaction, a script's effects, another command, or the serving of the blocked
    calls that one of these has woken. Every replay of a log numbers them alike.
    """

    def __init__(
        self,
        partition: int,
        keyspace: Keyspace,
        selection: Selection,
        findings: Findings,
        before_step: Callable[[Step, Keyspace], None],
    ) -> None:
        self.keyspace = keyspace
        self.changes: dict[Key, Change] = {}
        self._selection = selection
        self._findings = findings
        self._before_step = before_step
        self._step: Step = (partition, 0, 0)
        self._time_ms = 0
        self._is_selected = False  # the current step
        self._is_divisible = False  # it is a flush, whose keys are undone one by one
        self._reason = ""  # for its conflicts, unless it is a client's
        self._written: list[Key] = []  # by it
        self._names: set[bytes] = set()  # at least those of `changes`
        self._blocked: set[BlockedCallId] = set()  # the selected calls that have blocked

    def apply(self, entry: Entry) -> None:
        """Apply the next entry."""
        keyspace = self.keyspace
        self._time_ms = keyspace.to_unix_ms(entry.time_ms)
        if self.changes or self._blocked or self._selection.has_time(self._time_ms):
            self._step, keyspace.written = (self._step[0], entry.index, 0), self._written
            self.observe(keyspace, entry, parse_entry(entry))
            keyspace.written = None
        else:
            apply_entry(keyspace, entry)

    def split_off(self, keyspace: Keyspace) -> Trace:
        """Return the trace of a split's child, and move the changes of its keys there."""
        split = keyspace.split
        child = Trace(split.partition, keyspace, self._selection, self._findings, self._before_step)
        slots = Layout(split.initial, split.partitions).slots[split.partition]
        for key in [key for key in self.changes if slot_of(key[1]) in slots]:
            child.changes[key] = self.changes.pop(key)
            child._names.add(key[1])
        return child

    def forget(self, key: Key) -> None:
        """Note that a key is as it was before its change."""
        del self.changes.pop(key).group[key]

    def run_atomic(self, handler: Handler, keyspace: Keyspace, argv: Argv) -> Reply:
        """Run a step, and then serve the blocked calls as another."""
        user, is_in_period = self.replay.user, self._selection.has_time(self._time_ms)
        self._begin_step(is_in_period and user == self._selection.user)
        self._findings.has_user |= self._is_selected
        self._is_divisible = unwrapped(argv)[0].upper() in FLUSHES
        try:
            return handler(keyspace, argv)
        finally:
            is_anonymous = not user and keyspace.context.semantics < HISTORY_SEMANTICS
            if is_anonymous and is_in_period and self._written and not self._reason:
                self._findings.unjudged += 1
            self._end_step(user)
            if keyspace.blocked.ready:
                self._serve(keyspace)

    def run_command(self, handler: Handler, keyspace: Keyspace, argv: Argv) -> Reply:
        """Run a command, and note the keys that it writes without counting a change."""
        call = unwrapped(argv)
        name = call[0].upper()
        if name in FLUSHES or name == b"SWAPDB":
            return self._run_on_databases(handler, keyspace, argv)
        reply = handler(keyspace, argv)
        if name in _WRITES_OF_NODES:
            self._is_selected, self._reason = False, _WRITES_OF_NODES[name]
        elif name == RESTORE:
            self._note_restore(call, reply)
        elif name in _NOT_KEYS:
            if self._is_selected:
                self._findings.others.add(_NOT_KEYS[name])
        elif type(reply) is BlockedReply:
            if self._is_selected:
                self._blocked.add((keyspace.context.index, keyspace.context.position))
        elif _has_succeeded(reply) and (
            name[:1] == b"X" or not (self._is_selected or self._names.isdisjoint(call))
        ):
            self._written += [(keyspace.db_index, key) for key in _written_keys(call)]
        return reply

    def _run_on_databases(self, handler: Handler, keyspace: Keyspace, argv: Argv) -> Reply:
        call = unwrapped(argv)
        name, dbs = call[0].upper(), {keyspace.db_index}
        if name == b"FLUSHALL":
            dbs = {db for db, _ in [*keyspace.databases.items(), *self.changes]}
        elif name == b"SWAPDB":
            dbs = {int64_or_none(word) or 0 for word in call[1:] if call[1] != call[2]}
        keys = [key for key in self.changes if key[0] in dbs and not self._is_selected]
        for db, database in keyspace.databases.items():
            if db in dbs and (self._is_selected or not self.replay.user):
                places = dbs if name == b"SWAPDB" else [db]
                keys += [(place, key) for key in database.iter_keys() for place in places]
        had_indexes = bool(keyspace.indexes.by_name)
        reply = handler(keyspace, argv)
        if self._is_selected and had_indexes and not keyspace.indexes.by_name:
            self._findings.others.add(_NOT_KEYS[b"RESPKV.SETINDEXES"])
        self._written += keys
        return reply

    def _note_restore(self, call: Argv, reply: Reply) -> None:
        """An undo's writes are never selected. Those for this user are no conflict either."""
        if call[3:4] and call[3].startswith(RUN_PREFIX.encode()):
            self._is_selected = False
        if call[1].upper() == b"UNDO" and reply == 1 and call[4] == self._selection.user:
            self._written.clear()
            for key in [(each.db, each.key) for each in undone_keys(call)]:
                if key in self.changes and int(call[5]) <= self.changes[key].time_ms:
                    self.forget(key)

    def _serve(self, keyspace: Keyspace) -> None:
        """Serve the woken calls. If they are not all selected, their keys are conflicts."""
        blocked = keyspace.blocked
        streams = {call: key for key in blocked.ready for call in blocked.bound_by_key.get(key, ())}
        earlier = len(blocked.answered)
        self._begin_step(False)
        serve_ready(keyspace)
        served = {call for call, reply in blocked.answered[earlier:] if _has_succeeded(reply)}
        self._written += [streams[call] for call in served & streams.keys()]
        if not self._blocked.isdisjoint(served):
            self._add_changes()
        self._reason = "a blocked client was served from it"
        if not served <= self._blocked:
            self._add_conflicts(b"")
        self._blocked -= served

    def _begin_step(self, is_selected: bool) -> None:
        self._step = self._step[0], self._step[1], self._step[2] + 1
        self._is_selected, self._is_divisible, self._reason = is_selected, False, ""
        self._written.clear()
        self._before_step(self._step, self.keyspace)

    def _end_step(self, user: bytes) -> None:
        if self._is_selected:
            self._add_changes()
        else:
            self._add_conflicts(user)

    def _add_changes(self) -> None:
        group: dict[Key, Change] = {}
        for key in self._written:
            if self.keyspace.is_feed(key[1]):
                continue
            if key not in self.changes:
                change = self.changes[key] = Change(key, self._step, self._time_ms, {})
                change.group[key] = change
                self._names.add(key[1])
            if not self._is_divisible:
                group = _merged(group, self.changes[key].group)

    def _add_conflicts(self, user: bytes) -> None:
        for key in self._written:
            change = self.changes.get(key)
            if change is not None and not change.conflict:
                name = repr(user.decode(errors="backslashreplace")) if user else "an unknown user"
                reason = self._reason or f"written by {name}"
                change.conflict = f"{reason} at {format_time(self._time_ms)}"


def _merged(one: dict[Key, Change], other: dict[Key, Change]) -> dict[Key, Change]:
    smaller, larger = sorted([one, other], key=len)
    if smaller is not larger:
        larger |= smaller
        for change in smaller.values():
            change.group = larger
    return larger


def _has_succeeded(reply: Reply) -> bool:
    return reply is not None and reply is not NULL_ARRAY and not is_error(reply)


def _written_keys(call: Argv) -> list[bytes]:
    """Return the keys of a successful write, which need not have counted as changed.

    A stream's groups have no modification counter. And a write that changes nothing, such as SADD
    of a member that the selected user has added, would still be erased by an undo.
    """
    command = resolve_logged(call)
    is_stream = call[0][:1] in b"xX"
    if not command.flags & WRITE or (command.flags & BLOCKING and not is_stream):
        return []
    used = accesses(command, call)
    return [call[at] for at, access in used if is_stream or access.startswith(("RW", "OW", "RM"))]
