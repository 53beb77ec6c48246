"""Follows a partition's log, and finds which keys one user has changed, and who wrote them since."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from respkv.base.entry import Entry
from respkv.base.errors import CommandError
from respkv.base.semantics import HISTORY_SEMANTICS
from respkv.data.commands.arguments import INT64_MAX, int64_or_none
from respkv.data.commands.common.blocking import BlockedReply
from respkv.data.commands.common.glob import Matcher
from respkv.data.commands.generic.once import SEAL_COMMAND, call_to_run
from respkv.data.commands.generic.restores import KEPT, undone_keys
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
# The writes that can be replayed, since they do not depend on what their client had read
INCREMENTS: Final = frozenset(
    b"INCR DECR INCRBY DECRBY INCRBYFLOAT HINCRBY HINCRBYFLOAT ZINCRBY".split()
)
_NOT_RUN: Final = (b"NOPERM ", b"TRYAGAIN ", b"READONLY ")  # whatever the key holds

Key = tuple[int, bytes]  # database, name
# An atomic step of a replay: its partition, its entry's index, and its number in the entry.
Step = tuple[int, int, int]


class Selection(NamedTuple):
    """The writes to undo. Times are Unix time, and both ends count."""

    user: bytes
    since_ms: int
    until_ms: int | None
    replayed: Matcher | None = None  # the keys on which other increments are no conflict

    def has_time(self, time_ms: int) -> bool:
        """Return whether a time is in the period."""
        return self.since_ms <= time_ms and (self.until_ms is None or time_ms <= self.until_ms)

    def note(self, read_index: int) -> bytes:
        """Return what an UNDO tells later runs: how far its log was read, and its period's end.

        It is the payload of a last key, which is `KEPT`, so that the node ignores it.
        """
        return b"%d %d" % (read_index, INT64_MAX if self.until_ms is None else self.until_ms)


@dataclass(slots=True, eq=False)
class Change:
    """A key that the selected writes have changed, and the first step that did."""

    key: Key
    step: Step
    time_ms: int
    # The changes that must be undone together with it, itself included. They share this dictionary.
    group: dict[Key, Change]
    conflict: str = ""  # the first other write since, unless that is replayed
    last_ms: int = 0  # the time of the last selected step
    increments: int = 0  # to replay
    incremented_at: int = 0  # the index of the last one's entry
    expiry_ms: int = -1  # with `replayed`: the deadline that has passed first, or else the next


@dataclass
class Findings:
    """What the traces of one replay have seen beside the changes."""

    has_user: bool = False  # the period has a write of the user, which may be undone already
    unjudged: int = 0  # writes in the period that may be the user's, but name none
    others: set[str] = field(default_factory=set)  # what the user has changed that is no key
    has_unmatched: bool = False  # an increment is a conflict, because its key is not `replayed`


class Trace(Observer):
    """Applies one partition's entries. `before_step` is called before each step that may write.

    `on_increment` gets each increment that is to be replayed, before its change counts it.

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
        on_increment: Callable[[Change, Argv, Keyspace], None],
    ) -> None:
        self.keyspace = keyspace
        self.changes: dict[Key, Change] = {}
        self._selection = selection
        self._findings = findings
        self._before_step = before_step
        self._on_increment = on_increment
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
        parts = self._selection, self._findings, self._before_step, self._on_increment
        child = Trace(split.partition, keyspace, *parts)
        slots = Layout(split.initial, split.partitions).slots[split.partition]
        for key in [key for key in self.changes if slot_of(key[1]) in slots]:
            child.changes[key] = self.changes.pop(key)
            child.changes[key].incremented_at = 0  # the child's log has its own indexes
            child._names.add(key[1])
        return child

    def has(self, change: Change) -> bool:
        """Return whether a change is left to undo."""
        return self.changes.get(change.key) is change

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
        if name in INCREMENTS and not self._is_selected and self.replay.user:
            change = self.changes.get((keyspace.db_index, call[1]))
            replayed = self._selection.replayed
            if change is not None and replayed is not None and replayed(call[1]):
                return self._run_increment(handler, argv, change)
            self._findings.has_unmatched |= change is not None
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

    def _run_increment(self, handler: Handler, argv: Argv, change: Change) -> Reply:
        """Run an increment that is to be replayed. Under RESPKV.ONCE, a repeat is none."""
        keyspace, earlier = self.keyspace, len(self._written)
        call = call_to_run(keyspace, argv)
        try:
            reply = handler(keyspace, argv)
        except CommandError as error:
            if call is not None and not error.text.startswith(_NOT_RUN):
                self._add_conflict(change, f"an increment by {_name_of(self.replay.user)} failed")
            raise
        del self._written[earlier:]
        if call is not None:
            self._on_increment(change, call, keyspace)
            change.increments += 1
            change.incremented_at = keyspace.context.index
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
        if call[1].upper() != b"UNDO" or reply != 1:
            return
        if call[4] == self._selection.user:
            self._written.clear()
            self._note_undo(call)
        else:
            self._reason = f"written by an undo of {_name_of(call[4])}"

    def _note_undo(self, call: Argv) -> None:
        """Forget the changes that an UNDO has finished.

        It has not if it covered only some of the selected writes, or has overtaken a ZINCRBY that
        changed no score, which no node notices. The old state and the increments then still give
        the result, unless that would bring back a write which the UNDO has removed.
        """
        selection, keys = self._selection, undone_keys(call)
        since_ms, read_index, until_ms = int(call[5]), INT64_MAX, INT64_MAX
        if keys[-1].deadline_ms == KEPT and keys[-1].payload:  # release 0.9.0 wrote no note
            read_index, until_ms = map(int, keys.pop().payload.split())
        ends_later = selection.until_ms is not None and until_ms > selection.until_ms
        for each in keys:
            if (change := self.changes.get((each.db, each.key))) is None:
                continue
            has_overtaken = change.incremented_at > read_index and each.deadline_ms != KEPT
            if since_ms <= change.time_ms and change.last_ms <= until_ms and not has_overtaken:
                self.forget(change.key)
            elif since_ms < selection.since_ms or (ends_later and change.increments):
                self._add_conflict(change, "written by an undo of another period")
            else:
                self._note_expiry(change)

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
            self.changes[key].last_ms = self._time_ms
            self._note_expiry(self.changes[key])
            if not self._is_divisible:
                group = _merged(group, self.changes[key].group)

    def _note_expiry(self, change: Change) -> None:
        """Call it after each write that may set a deadline; increments do not."""
        (db, key), now_ms = change.key, self.keyspace.now_ms
        if self._selection.replayed is not None and not 0 <= change.expiry_ms < now_ms:
            change.expiry_ms = self.keyspace.databases[db].next_expiry_ms(key, now_ms)

    def _add_conflicts(self, user: bytes) -> None:
        for key in self._written:
            change = self.changes.get(key)
            if change is not None and not change.conflict:
                self._add_conflict(change, self._reason or f"written by {_name_of(user)}")

    def _add_conflict(self, change: Change, reason: str) -> None:
        change.conflict = change.conflict or f"{reason} at {format_time(self._time_ms)}"


def _name_of(user: bytes) -> str:
    return repr(user.decode(errors="backslashreplace")) if user else "an unknown user"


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
