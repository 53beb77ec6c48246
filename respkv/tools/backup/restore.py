"""`respkv restore`: replays a history one partition at a time, and writes it into a running target.

A full restore marks the target with a key while it runs. The marker distinguishes a half-restored
target from one with other data, and lets the same command continue with the same moment.
"""

import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from respkv.data.acl.user import DEFAULT, joined_selectors, literal_rules, user_of
from respkv.data.commands.arguments import INT64_MAX
from respkv.data.commands.common.glob import Matcher
from respkv.data.keyspace.cluster_wide.functions import Libraries
from respkv.data.keyspace.cluster_wide.users import Users
from respkv.data.keyspace.database import Database
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.positions.forgotten import Forgotten
from respkv.data.keyspace.types.hash import has_only_expired_fields
from respkv.data.keyspace.types.values import Container
from respkv.tools.admin.formatting import megabytes
from respkv.tools.backup.conflicts import Candidate, Conflicts
from respkv.tools.backup.errors import BackupError
from respkv.tools.backup.fence import MARKER, Fence
from respkv.tools.backup.history.cut import Cut
from respkv.tools.backup.history.replay import replay
from respkv.tools.backup.history.source import History
from respkv.tools.backup.index_plan import plan_indexes
from respkv.tools.backup.key_state import KeyState, state_of
from respkv.tools.backup.key_writer import Existing, KeyWriter
from respkv.tools.backup.progress import progress_bar
from respkv.tools.remote.capacity import (
    EVICTED,
    EvictionWatch,
    count_keys,
    exceeded_maxmemory,
    node_infos,
)
from respkv.tools.remote.client import ErrorReply, pack_command
from respkv.tools.remote.errors import FLUSHALL_ADVICE
from respkv.tools.remote.indexes import Definitions, put_index
from respkv.tools.remote.layout import layout_of, read_status, routing_keys
from respkv.tools.remote.refusals import code_of
from respkv.tools.remote.router import Router

UNFENCED: Final = (
    "The target could not protect this run from other restores and imports, or count existing keys "
    "exactly: that needs a user with all permissions."
)
UNFINISHED_IMPORT: Final = "At that moment an import was unfinished, so keys may be missing."
PROGRESS_KEYS: Final = 1_000
COMPARED_BYTES_MAX: Final = 32 << 20  # a dry run makes the target dump no larger value
# As the rule `reset`, which would also give each user the flag sanitize-payload
_RESET_RULES: Final = (b"resetpass", b"resetkeys", b"resetchannels", b"clearselectors", b"-@all")


@dataclass
class RestoreOptions:
    """What to restore. With `matches`, only keys and their indexes; the target may have data."""

    matches: Matcher | None = None
    keeps_existing: bool = False
    db: int | None = None  # only this database
    shifts_deadlines: bool = False
    restores_users: bool = True
    is_dry_run: bool = False
    restores_indexes: bool = True
    prefix: bytes = b""  # of each key's name in the target


@dataclass
class Outcome:
    """What a restore has done, or what a dry run would do."""

    keys: int = 0  # written
    expired: int = 0  # alive at the cut, but not any more
    kept: int = 0  # not written, because the target has them
    unchanged: int = 0  # in a dry run: not among `keys`, because the target has the same state
    replaced: int | None = 0  # of `keys`, those that the target had; None: unknown
    existing_keys: list[Candidate] = field(default_factory=list)  # `Conflicts.largest`
    shift_ms: int = 0
    memory_bytes: int = 0  # an estimate, of all keys at the cut
    libraries: list[str] = field(default_factory=list)
    indexes: list[str] = field(default_factory=list)
    users: list[str] = field(default_factory=list)
    kept_users: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    is_open: bool = False  # the target needs no password, and its `default` user is not replaced
    has_begun: bool = False  # the target has been changed
    has_all_keys: bool = False  # only the `default` user may be missing


def unfinished_restore(router: Router, request: str | None) -> int | None:
    """Return the moment of this request's unfinished restore; None if the target is empty.

    A restore of some keys has no `request`, and needs no empty target.

    Raises:
        BackupError: the target has other data.
    """
    begun = _read_marker(router)
    if begun is None:
        if request is not None and (keys := count_keys(router)):
            raise _not_empty(keys)
        return None
    if begun[0] != request:
        raise BackupError(
            f"the target holds an unfinished restore of {begun[0]}: run that again, or empty the "
            f"target with {FLUSHALL_ADVICE}. To keep its keys as they are, run "
            f"DEL {MARKER.decode()}"
        )
    return begun[1]


def _read_marker(router: Router) -> tuple[str, int] | None:
    try:
        fields = json.loads(router.call(b"GET", MARKER, key=MARKER))
        return fields["request"], int(fields["time_ms"])
    except ValueError, TypeError, KeyError:  # absent, or not written by a restore
        return None
    except ErrorReply as refusal:
        if code_of(refusal) not in ("WRONGTYPE", "NOPERM"):
            raise
        return None


def _not_empty(keys: int) -> BackupError:
    return BackupError(
        f"the target is not empty: it has {keys:,} key{'s' * (keys != 1)}. Restore into a new "
        "deployment, or bring keys back into this one with --match PATTERN ('*' for all), which "
        "leaves out users and functions. If the target is new and its keys can be discarded, stop "
        f"its clients, run {FLUSHALL_ADVICE}, and restore again"
    )


class Restore:
    """One run. `outcome` is current even if `run` fails."""

    def __init__(
        self,
        history: History,
        cut: Cut,
        router: Router,
        fence: Fence | None,
        options: RestoreOptions,
    ) -> None:
        self.outcome = Outcome()
        self._history = history
        self._cut = cut
        self._router = router
        self._fence = fence
        self._marker = ""  # empty unless the restore is full
        self._needs_empty_target = False
        self._options = options
        self._now_ms = 0  # by the target's clock
        self._partitions = 0  # that have been replayed
        self._libraries = Libraries()
        self._indexes: Definitions = {}  # that are to be created
        self._definitions: tuple[tuple[bool, int], Definitions] = (False, 0), {}  # with their rank
        self._users = Users()
        self._forgotten = Forgotten()
        self._conflicts = Conflicts(router)

    def run(self, request: str, is_repeat: bool) -> None:
        """Restore. `request` identifies the command; `is_repeat`: its marker is in the target.

        Raises:
            ToolError, ErrorReply: the restore failed.
        """
        options, router, outcome = self._options, self._router, self.outcome
        is_full = options.matches is None
        existing = Existing.KEEP if options.keeps_existing else Existing.REPLACE
        self._needs_empty_target = is_full and not is_repeat
        writer = KeyWriter(
            router, Existing.NONE if self._needs_empty_target else existing, self._fence
        )
        if is_full:
            self._marker = json.dumps({"request": request, "time_ms": self._cut.time_ms})
        if self._fence is None:
            outcome.warnings.append(UNFENCED)
        self._now_ms = router.time_ms()
        if options.shifts_deadlines:
            outcome.shift_ms = max(0, self._now_ms - self._cut.time_ms)
        evictions = EvictionWatch(lambda: node_infos(router))
        if not (self._fence or evictions.is_informed()):
            outcome.warnings.append("INFO is refused, so evictions would go unnoticed.")
        try:
            with progress_bar("restoring", None, " keys") as bar:
                consume = partial(self._restore_partition, writer, bar)
                outcome.warnings.extend(replay(self._history, self._cut, consume))
        except BaseException:
            writer.abort()
            raise
        if not options.is_dry_run:
            self._count(writer, evictions)
        self._report_conflicts()
        self._create_indexes()
        if is_full:
            self._finish()
        elif self._fence and not options.is_dry_run:
            self._fence.finish(has_marker=False)

    def _plan_indexes(self, keyspace: Keyspace) -> None:
        """Each partition has all definitions, so this fails before anything is written."""
        options = self._options
        if options.restores_indexes and options.db in (None, 0) and not options.prefix:
            if keyspace.indexes_rank() > self._definitions[0]:
                self._definitions = keyspace.indexes_rank(), keyspace.indexes.by_name
            known = self._definitions[1]
            planned, warnings = plan_indexes(known, keyspace, options.matches, self._router)
            self._indexes = {name: known[name] for name in self._indexes | planned if name in known}
            self.outcome.warnings += [at for at in warnings if at not in self.outcome.warnings]

    def _create_indexes(self) -> None:
        for name, arguments in self._indexes.items():
            try:
                if not self._options.is_dry_run:
                    put_index(self._call_if_latest, name, arguments)
            except ErrorReply as refusal:
                refusal.add_note("To restore all but the search indexes, add --no-indexes.")
                raise
            self.outcome.indexes.append(_text(name))

    def _count(self, writer: KeyWriter, evictions: EvictionWatch) -> None:
        """Count the keys that the target had, and fail if it has evicted any."""
        outcome, has_evicted = self.outcome, evictions.has_evicted()
        existing, evicted = self._fence.check() if self._fence else (writer.kept, 0)
        if evicted or has_evicted:
            if self._marker:
                self._mark()  # the marker may be among them, and the next run needs it
            count = f"At least {evicted:,}" if evicted else "Some"
            raise BackupError(f"{EVICTED}. {count} of the restored or its own keys are gone")
        if self._options.keeps_existing:
            outcome.kept = existing
            outcome.keys -= existing
        else:
            outcome.replaced = existing if self._fence else None
        if existing and self._needs_empty_target:
            outcome.warnings.append(
                f"Clients wrote {existing:,} of the keys during the restore; their values were "
                "replaced by, or merged with, the restored ones."
            )

    def _report_conflicts(self) -> None:
        outcome, conflicts = self.outcome, self._conflicts
        outcome.existing_keys = conflicts.largest
        if not conflicts.is_complete:
            outcome.warnings.append("EXISTS is refused, so the target may have more of the keys.")
        if self._options.is_dry_run and self._options.keeps_existing:
            outcome.kept = conflicts.count
            outcome.keys -= conflicts.count
        elif self._options.is_dry_run:
            outcome.replaced, outcome.unchanged = conflicts.count, conflicts.unchanged
            outcome.keys -= conflicts.unchanged
        if conflicts.uncompared:
            outcome.warnings.append(
                f"{conflicts.uncompared:,} of the keys count as changed without a comparison: they "
                f"exceed {COMPARED_BYTES_MAX >> 20} MiB, or the target refuses DUMP."
            )

    def _candidates(self, db: int, database: Database, offset_ms: int) -> Iterator[Candidate]:
        matches, now_ms = self._options.matches, self._now_ms - offset_ms - self.outcome.shift_ms
        for key, value, deadline_ms in database.iter_items():
            is_alive = deadline_ms is None or deadline_ms > now_ms
            if matches and matches(key) and is_alive and not has_only_expired_fields(value, now_ms):
                elements = len(value) if isinstance(value, Container) else 1
                yield Candidate(elements, db, self._options.prefix + key)

    def _state_of(
        self, keyspace: Keyspace, db: int, offset_ms: int, found: Candidate
    ) -> KeyState | None:
        key = found.key.removeprefix(self._options.prefix)
        value = keyspace.databases[db].glance(key)
        assert value is not None
        size = value.memory_bytes() if isinstance(value, Container) else len(value)
        if size > COMPARED_BYTES_MAX:
            return None
        return state_of(keyspace, db, key, offset_ms + self.outcome.shift_ms)

    def _restore_partition(
        self, writer: KeyWriter, bar: Any, keyspace: Keyspace, offset_ms: int
    ) -> None:
        databases = self._databases_of(keyspace)
        self._plan_indexes(keyspace)
        options = self._options
        if options.matches and (options.is_dry_run or options.keeps_existing):
            for db, database in databases:
                source_db = db if options.db is None else options.db
                state = partial(self._state_of, keyspace, source_db, offset_ms)
                candidates = self._candidates(db, database, offset_ms)
                self._conflicts.look_up(db, candidates, None if options.keeps_existing else state)
        if not (self.outcome.has_begun or options.is_dry_run):
            self._begin()
        keys = sum([database.size() for _, database in databases])
        self._partitions += 1
        bar.total = (bar.n + keys) * len(self._history.partitions) // self._partitions  # estimated
        for db, database in databases:
            writer.select(db)
            self._write_database(
                writer, database, offset_ms, keyspace.restore.temporary or None, bar.update
            )
        writer.select(0)
        self._note_state(keyspace)
        self._note_requests(keyspace)

    def _begin(self) -> None:
        """Take over the target. Reading the source took time, so check again that it is empty."""
        if self._fence is not None:
            others = self._fence.begin(self._marker) - 1
            if self._needs_empty_target and others > 0:
                self._fence.finish(has_marker=True)
                raise _not_empty(others)
        elif self._marker:
            if self._needs_empty_target and (others := count_keys(self._router)):
                raise _not_empty(others)
            self._mark()
        self.outcome.has_begun = True

    def _mark(self) -> None:
        if self._fence is None:
            self._router.call(b"SET", MARKER, self._marker, key=MARKER)
        else:
            self._fence.add(MARKER, pack_command((b"SET", MARKER, self._marker)))
            self._fence.flush()

    def _databases_of(self, keyspace: Keyspace) -> list[tuple[int, Database]]:
        """Return the databases to restore, each with its number in the target.

        Only a single partition can have several, so this fails before anything is written.
        """
        options, router = self._options, self._router
        matches = options.matches
        if options.db is not None and not 0 <= options.db < len(keyspace.databases):
            raise BackupError(
                f"the source has no database {options.db}: choose one from 0 to "
                f"{len(keyspace.databases) - 1}"
            )
        found = [
            (db, database)
            for db, database in keyspace.databases.items()
            if options.db in (None, db)
            and database.size()
            and (matches is None or any(map(matches, database.iter_keys())))
        ]
        if options.db is not None and router.is_cluster_mode:
            return [(0, database) for _, database in found]
        if found and found[-1][0]:
            try:
                router.call(b"SELECT", found[-1][0])
            except ErrorReply:
                numbers = ", ".join([str(db) for db, _ in found])
                remedy = "" if router.is_cluster_mode else "raise the target's --databases, or "
                raise BackupError(
                    f"the source has keys in database {numbers}, and the target has no database "
                    f"{found[-1][0]}: {remedy}choose one database with --db"
                ) from None
            router.close()  # that connection has the wrong database now
        return found

    def _write_database(
        self,
        writer: KeyWriter,
        database: Database,
        offset_ms: int,
        half_built: bytes | None,
        progressed: Callable[[int], object],
    ) -> None:
        outcome, matches = self.outcome, self._options.matches
        is_dry_run = self._options.is_dry_run
        shift_ms = offset_ms + outcome.shift_ms
        for count, (key, value, deadline_ms) in enumerate(database.iter_items(), 1):
            if count % PROGRESS_KEYS == 0:
                progressed(PROGRESS_KEYS)
            if matches is not None and not matches(key):
                continue
            if deadline_ms is not None and deadline_ms + shift_ms <= self._now_ms:
                outcome.expired += deadline_ms + offset_ms >= self._cut.time_ms
            elif has_only_expired_fields(value, self._now_ms - shift_ms):
                was_gone = has_only_expired_fields(value, self._cut.time_ms - offset_ms)
                outcome.expired += not was_gone
            elif key != MARKER and key != half_built:
                outcome.keys += 1
                if not is_dry_run:
                    unix_ms = 0 if deadline_ms is None else deadline_ms + shift_ms
                    writer.put(self._options.prefix + key, value, min(unix_ms, INT64_MAX), shift_ms)
        progressed(database.size() % PROGRESS_KEYS)

    def _note_state(self, keyspace: Keyspace) -> None:
        """Note what all partitions share. They adopt each change in turn, so the newest counts."""
        self.outcome.memory_bytes += keyspace.used_bytes()
        if keyspace.databases[0].contains(MARKER):
            self.outcome.warnings.append(
                "At that moment the source itself was being restored, so it lacked keys."
            )
        if keyspace.imports.is_open() and UNFINISHED_IMPORT not in self.outcome.warnings:
            self.outcome.warnings.append(UNFINISHED_IMPORT)
        if keyspace.libraries.version > self._libraries.version:
            self._libraries = keyspace.libraries
        if keyspace.users.version > self._users.version:
            self._users = keyspace.users

    def _note_requests(self, keyspace: Keyspace) -> None:
        """Note the clients of RESPKV.ONCE. Their replies do not fit the target's partitions."""
        for chunk in keyspace.requests.forget_all(self._now_ms):
            self._forgotten.merge(chunk)

    def _refuse_repeats(self) -> None:
        """Have every partition of the target treat the source's clients as expired."""
        if chunks := list(self._forgotten.dump()):
            for key in routing_keys(layout_of(read_status(self._router.call))):
                self._router.call(b"RESPKV.IMPORT", b"FORGET", key, *chunks, key=key)

    def _finish(self) -> None:
        """Restore functions and users, and remove the marker."""
        router, outcome = self._router, self.outcome
        users = self._new_users() if self._options.restores_users else {}
        outcome.libraries = [_text(name) for name in self._libraries.by_name]
        outcome.users = list(map(_text, users))
        outcome.is_open = not (router.has_password or DEFAULT in users)
        if self._options.is_dry_run:
            if limit := exceeded_maxmemory(router, outcome.memory_bytes):
                outcome.warnings.append(
                    f"The target's maxmemory of {megabytes(limit)} is too low for this data."
                )
            return
        self._refuse_repeats()
        for library in self._libraries.by_name.values():
            self._call_if_latest(b"FUNCTION", b"LOAD", b"REPLACE", library.code)
        default_rules = users.pop(DEFAULT, None)
        for name, rules in users.items():
            self._call_if_latest(*_set_user(name, rules))
        if self._fence is None:
            router.call(b"DEL", MARKER, key=MARKER)
        else:
            self._fence.finish(has_marker=True)
        outcome.has_all_keys = True
        if default_rules is not None:  # last, because it may lock this connection out
            router.call(*_set_user(DEFAULT, default_rules))

    def _call_if_latest(self, *argv: bytes) -> Any:
        """Change what all partitions share, which no batch can do."""
        if self._fence is not None:
            self._fence.check()
        return self._router.call(*argv)

    def _new_users(self) -> dict[bytes, bytes]:
        """Return the users to create. The target's own are kept, so its logins go on working."""
        if not self._users.rules:
            return {}
        lines = [line.split(b" ", 2) for line in self._router.call(b"ACL", b"LIST")]
        own = {name for _, name, rules in lines if name != DEFAULT or not user_of(rules).is_open}
        self.outcome.kept_users = [_text(name) for name in self._users.rules if name in own]
        return {name: rules for name, rules in self._users.rules.items() if name not in own}


def _set_user(name: bytes, stored: bytes) -> list[bytes]:
    rules = joined_selectors(literal_rules(stored).split())
    return [b"ACL", b"SETUSER", name, *_RESET_RULES, *rules]


def _text(name: bytes) -> str:
    return name.decode(errors="backslashreplace")
