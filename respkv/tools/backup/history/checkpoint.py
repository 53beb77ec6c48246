"""Reads a checkpoint of a stopped node, even if some of its records are damaged."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from typing import Final

from respkv.base.steps import Steps, complete
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.database import Database
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.paged.forms import reloaded
from respkv.data.keyspace.snapshots.checkpoints import opening_checkpoint
from respkv.data.keyspace.snapshots.state import dump_state, first_chunks, load_state_incrementally
from respkv.data.keyspace.types.values import Container, Value
from respkv.data.log.damage import LogDamaged
from respkv.data.log.files import FileSystem
from respkv.data.log.snapshot import SnapshotName
from respkv.data.storage.damage import RecordDamaged, shown_key
from respkv.data.storage.table import Table, key_in
from respkv.data.storage.volume import FileSet, Volume
from respkv.tools.admin.formatting import plural

NAMES_MAX: Final = 20


@dataclass
class Loss:
    """The keys of a checkpoint that cannot be read."""

    damage: LogDamaged  # the first
    keys: int = 0
    names: list[str] = field(default_factory=list)  # some of those that the damage has spared

    def describe(self) -> str:
        """Return sentences on what a restore lacks."""
        if not self.keys:
            return "No key is lost."
        names = (": " if len(self.names) == self.keys else ", among them ") + ", ".join(self.names)
        return (
            f"Lost {plural(self.keys, 'key')}{names * bool(self.names)}. Later writes are replayed as "
            "if a lost key had not existed, so it may have a partial value, and so may keys that "
            "were computed from it."
        )


class CheckpointReader:
    """Opens a checkpoint for each call, so that only one index is in memory at a time.

    Its methods raise `LogDamaged` if the manifest or the index is damaged: no key can be found then.
    """

    def __init__(self, fs: FileSystem, directory: str, state: SnapshotName) -> None:
        self.loss: Loss | None = None  # known after `verify`
        self._volume = Volume(fs, directory)
        self._state = state
        self._damaged: dict[tuple[int, int], LogDamaged] = {}  # by database and position
        self._is_feed_lost = False

    def verify(self) -> list[bytes]:
        """Read every record; return the chunks that precede the keys in a snapshot."""
        with self._opened() as keyspace:
            self._check_sizes(keyspace.backing)
            for db, database in keyspace.databases.items():
                table = database.tables()[0]
                for position in range(table.count):
                    if damage := self._damage_at(db, database, table, position):
                        self._damaged[db, position] = damage
                        loss = self.loss = self.loss or Loss(damage)
                        loss.keys += 1
                        if len(loss.names) < NAMES_MAX and (key := table.spared_key(position)):
                            where = f" in database {db}" if db else ""
                            loss.names.append(shown_key(key) + where)
            if damage := _damage_in_pages(keyspace.feed.stream):
                self.loss, self._is_feed_lost = self.loss or Loss(damage), True
                keyspace.feed.restart(0)
            return list(first_chunks(keyspace))

    def loading(self, backing: Backing) -> Steps[Keyspace]:
        """Copy the state to another backing, without the keys of `loss`."""
        with self._opened() as source:
            if self.loss is None:
                return (yield from load_state_incrementally(dump_state(source), backing))
            if self._is_feed_lost:
                source.feed.restart(0)
            keyspace = yield from load_state_incrementally(first_chunks(source), backing)
            for db, original in source.databases.items():
                copy = keyspace.databases[db]
                for position in range(original.size()):
                    if (db, position) not in self._damaged:
                        key, value = original.item_at(position)
                        if isinstance(value, Container) and value.is_paged():
                            value = reloaded(value, backing.subtables)
                        copy.load(key, value)
                        if (deadline_ms := original.deadlines.at(position)) >= 0:
                            copy.load_deadline(copy.size() - 1, deadline_ms)
                        yield 0
            return keyspace

    @contextmanager
    def _opened(self) -> Iterator[Keyspace]:
        try:
            with closing(Backing(FileSet(self._volume, self._state.partition))) as backing:
                yield complete(opening_checkpoint(backing, self._state.checkpoint, self._damaged))
        except RecordDamaged as error:
            raise error.damage from None
        finally:
            self._volume.close_all()

    def _check_sizes(self, backing: Backing) -> None:
        """A server refuses a short file, even if only dead records are gone."""
        assert backing.store is not None
        try:
            for file in backing.store.records.files.values():
                backing.store.check_size(file.name, file.size)
        except LogDamaged as damage:
            self.loss = Loss(damage)

    def _damage_at(
        self, db: int, database: Database, table: Table, position: int
    ) -> LogDamaged | None:
        try:
            key = key_in(table.read(position))
        except RecordDamaged as error:
            return error.damage
        return self._damaged.get((db, position)) or _damage_in_pages(database.get_cached(key))


def _damage_in_pages(value: Value | None) -> LogDamaged | None:
    try:
        for subtable in value.subtables() if isinstance(value, Container) else []:
            for position in range(subtable.table.count):
                subtable.table.read(position)
    except RecordDamaged as error:
        return error.damage
    return None
