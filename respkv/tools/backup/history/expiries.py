"""`respkv backup log --values`: replays a history to find what its entries do not say about keys."""

from collections.abc import Iterable
from typing import Final

from respkv.base.entry import Entry
from respkv.base.errors import CommandError
from respkv.data.commands.generic.once import SEAL_COMMAND
from respkv.data.commands.table import Handler
from respkv.data.keyspace.event_classes import EXPIRED, HASH
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.positions.requests import sequence_of, unwrapped
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Argv
from respkv.replication.replica.execution.replay import apply_entry, parse_entry
from respkv.tools.backup.history.cut import cut_at_end
from respkv.tools.backup.history.observer import Observer
from respkv.tools.backup.history.replay import replay
from respkv.tools.backup.history.search import Search
from respkv.tools.backup.history.source import History
from respkv.tools.backup.history.writes import EVENT, RETURN, Write, WriteId

_EVENT_NAMES: Final = {b"expired": b"EXPIRED", b"hexpired": b"HEXPIRED"}


def with_expiries(history: History, search: Search, writes: Iterable[Write]) -> list[Write]:
    """Return a history's writes with their deadlines, among the events of the searched keys.

    Raises:
        BackupError: the history cannot be replayed.
    """
    expiries = _Expiries(history, search, writes)
    replay(history, cut_at_end(history), lambda *_: None, apply=expiries.apply)
    return sorted([*expiries.writes.values(), *expiries.events])


class _Expiries(Observer):
    def __init__(self, history: History, search: Search, writes: Iterable[Write]) -> None:
        self.writes = {write.id: write for write in writes}
        self.events: list[Write] = []
        self._partitions = {each.number: each for each in history.partitions}
        self._search = search
        self._entries = {write_id[:2] for write_id in self.writes}
        self._steps: dict[WriteId, list[WriteId]] = {}  # the writes of each logged command
        for write_id in self.writes:
            self._steps.setdefault(write_id._replace(step=0), []).append(write_id)
        self._positions: dict[int, int] = {}  # in the current entry, by the identity of an argv
        self._id, self._time_ms = WriteId(0, 0, 0), 0  # of the current command

    def apply(self, number: int, keyspace: Keyspace, entry: Entry) -> None:
        partition, local = self._partitions[number], keyspace.local
        self._id = WriteId(number, entry.index, 0)
        self._time_ms = partition.log_range.to_unix_ms(entry.time_ms)
        has_events = self._search.query.key_matches and self._search.covers(partition, entry)
        local.events, local.on_event = EXPIRED | HASH, self._note_expiry
        local.changed = [] if has_events else None
        may_return = has_events and (RETURN in entry.payload or SEAL_COMMAND in entry.payload)
        if (number, entry.index) in self._entries or may_return:
            runs = parse_entry(entry)
            argvs = [argv for run in runs or () for argv in run[0]]
            self._positions = {id(argv): position for position, argv in enumerate(argvs)}
            self.observe(keyspace, entry, runs)
        else:
            apply_entry(keyspace, entry)
        _take_events(keyspace)

    def run_command(self, handler: Handler, keyspace: Keyspace, argv: Argv) -> Reply:
        self._id = self._id._replace(position=self._positions[id(argv)])
        if keyspace.local.changed is not None:
            tokens = _tokens_to_return(keyspace, argv)
            for delivery in filter(None, map(keyspace.deliveries.by_token.get, tokens)):
                self._add_event(delivery.db, [RETURN, delivery.key, *delivery.elements()])
        try:
            return handler(keyspace, argv)
        finally:
            _take_events(keyspace)
            for write_id in self._steps.get(self._id, ()):
                write = self.writes[write_id]
                deadlines = [_deadline(keyspace, write.db, key) for key in write.named_keys()]
                self.writes[write_id] = write._replace(deadlines=tuple(deadlines))

    def _note_expiry(self, db: int, event: bytes, key: bytes) -> None:
        if event in _EVENT_NAMES:
            self._add_event(db, [_EVENT_NAMES[event], key])

    def _add_event(self, db: int, argv: Argv) -> None:
        event = Write(self._time_ms, self._id._replace(step=EVENT), db, b"", argv[0], argv)
        if self._search.accepts(event):
            self.events.append(event)


def _tokens_to_return(keyspace: Keyspace, argv: Argv) -> list[bytes]:
    if argv[0] == RETURN:
        return argv[1:]
    if unwrapped(argv) != [SEAL_COMMAND]:
        return []
    try:
        keyspace.requests.check(argv[1], argv[2])
    except CommandError:
        return []
    sequence = sequence_of(argv[2])
    return keyspace.deliveries.tokens_of(argv[1], sequence, sequence)


def _take_events(keyspace: Keyspace) -> None:
    if changes := keyspace.local.changed:
        keyspace.local.publish_events(changes, 0, len(changes))
        changes.clear()


def _deadline(keyspace: Keyspace, db: int, key: bytes) -> int:
    deadline_ms = keyspace.databases[db].deadline(key) if db < len(keyspace.databases) else None
    return 0 if deadline_ms is None else keyspace.to_unix_ms(deadline_ms)
