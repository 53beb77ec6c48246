"""`respkv restore`: replays a history one partition at a time, and writes it into a running target.

A full restore marks the target with a key while it runs. The marker distinguishes a half-restored
target from one with other data, and lets the same command continue with the same moment.
"""

import gc
import json
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, Final

from respkv.acl.user import DEFAULT, joined_selectors, literal_rules, user_of
from respkv.admin.formatting import megabytes
from respkv.backup.errors import BackupError
from respkv.backup.history.cut import Cut, replay
from respkv.backup.history.source import History
from respkv.backup.key_writer import Existing, KeyWriter
from respkv.backup.progress import progress_bar
from respkv.commands.arguments import INT64_MAX
from respkv.commands.common.glob import Matcher
from respkv.keyspace.cluster_wide.functions import Libraries
from respkv.keyspace.cluster_wide.users import Users
from respkv.keyspace.database import Database
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.positions.forgotten import Forgotten
from respkv.keyspace.types.hash import has_only_expired_fields
from respkv.remote.capacity import (
    EVICTED,
    EvictionWatch,
    count_keys,
    exceeded_maxmemory,
    node_infos,
)
from respkv.remote.client import Refused
from respkv.remote.router import Router, routing_keys

MARKER: Final = b"respkv:restore:unfinished"
UNFINISHED_IMPORT: Final = "At that moment an import was unfinished, so keys may be missing."
PROGRESS_KEYS: Final = 1_000
# As the rule `reset`, which would also give each user the flag sanitize-payload
_RESET_RULES: Final = (b"resetpass", b"resetkeys", b"resetchannels", b"clearselectors", b"-@all")


@dataclass
class RestoreOptions:
    """What to restore. With `matches`, only keys are restored, and the target may have data."""

    matches: Matcher | None = None
    keeps_existing: bool = False
    db: int | None = None  # only this database
    shifts_deadlines: bool = False
    restores_users: bool = True
    is_dry_run: bool = False


@dataclass
class Outcome:
    """What a restore has done, or what a dry run would do."""

    keys: int = 0  # written
    expired: int = 0  # alive at the cut, but not any more
    kept: int = 0  # not written, because the target has them
    shift_ms: int = 0
    memory_bytes: int = 0  # an estimate, of all keys at the cut
    libraries: list[str] = field(default_factory=list)
    users: list[str] = field(default_factory=list)
    kept_users: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    is_open: bool = False  # the target needs no password, and its `default` user is not replaced
    has_begun: bool = False  # the target has been changed


def unfinished_restore(router: Router, request: str) -> int | None:
    """Return the moment of this request's unfinished restore; None if the target is empty.

    Raises:
        BackupError: the target has other data.
    """
    marker = router.call(b"GET", MARKER, key=MARKER)
    if marker is not None:
        fields = json.loads(marker)
        if fields["request"] == request:
            return int(fields["time_ms"])
        raise BackupError(
            f"the target holds an unfinished restore of {fields['request']}: run that again, or "
            "empty the target with FLUSHALL"
        )
    keys = count_keys(router)
    if keys:
        raise BackupError(
            f"the target is not empty: it has {keys:,} key{'s' * (keys != 1)}. Restore into a new "
            "deployment, or bring keys back into this one with --match PATTERN ('*' for all)"
        )
    return None


class Restore:
    """One run. `outcome` is current even if `run` fails."""

    def __init__(self, history: History, cut: Cut, router: Router, options: RestoreOptions) -> None:
        self.outcome = Outcome()
        self._history = history
        self._cut = cut
        self._router = router
        self._options = options
        self._now_ms = 0  # by the target's clock
        self._libraries = Libraries()
        self._users = Users()
        self._forgotten = Forgotten()

    def run(self, request: str, is_repeat: bool) -> None:
        """Restore. `request` identifies the command; `is_repeat`: its marker is in the target.

        Raises:
            BackupError, Refused: the restore failed.
        """
        options, router, outcome = self._options, self._router, self.outcome
        is_full = options.matches is None
        existing = Existing.KEEP if options.keeps_existing else Existing.REPLACE
        writer = KeyWriter(router, Existing.NONE if is_full and not is_repeat else existing)
        seconds, microseconds = map(int, router.call(b"TIME"))
        self._now_ms = 1000 * seconds + microseconds // 1000
        if options.shifts_deadlines:
            outcome.shift_ms = max(0, self._now_ms - self._cut.time_ms)
        evictions = EvictionWatch(lambda: node_infos(router)) if is_full else None
        with progress_bar("restoring", None, " keys") as bar:
            for position in range(len(self._history.partitions)):
                self._restore_partition(position, writer, request, bar)
                gc.collect()  # only one partition is in memory at a time
        outcome.kept = writer.kept
        outcome.keys -= writer.kept
        if evictions is not None:
            self._finish(request, evictions)

    def _restore_partition(self, position: int, writer: KeyWriter, request: str, bar: Any) -> None:
        partitions, options = self._history.partitions, self._options
        keyspace = replay(self._history, partitions[position], self._cut)
        databases = self._databases_of(keyspace)
        if not (self.outcome.has_begun or options.is_dry_run):
            if options.matches is None:
                self._mark(request)
            self.outcome.has_begun = True
        keys = sum([len(database.keys) for _, database in databases])
        bar.total = (bar.n + keys) * len(partitions) // (position + 1)  # an estimate
        # The log's last offset: if the clock was corrected after the cut, the earlier one is wrong.
        offset_ms = partitions[position].log_range.offset_ms
        for db, database in databases:
            writer.select(db)
            self._write_database(writer, database, offset_ms, bar.update)
        writer.select(0)
        self._note_state(keyspace)
        self._note_requests(keyspace)

    def _mark(self, request: str) -> None:
        marker = json.dumps({"request": request, "time_ms": self._cut.time_ms})
        self._router.call(b"SET", MARKER, marker, key=MARKER)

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
            for db, database in enumerate(keyspace.databases)
            if options.db in (None, db)
            and database.keys
            and (matches is None or any(map(matches, database.keys)))
        ]
        if options.db is not None and router.is_cluster_mode:
            return [(0, database) for _, database in found]
        if found and found[-1][0]:
            try:
                router.call(b"SELECT", found[-1][0])
            except Refused:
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
        progressed: Callable[[int], object],
    ) -> None:
        outcome, matches = self.outcome, self._options.matches
        is_dry_run, deadlines = self._options.is_dry_run, database.deadlines
        shift_ms = offset_ms + outcome.shift_ms
        items = iter(database.values.items())  # looking up each key would miss the CPU's cache
        while some := list(islice(items, PROGRESS_KEYS)):
            for key, value in some:
                if matches is not None and not matches(key):
                    continue
                deadline_ms = deadlines.get(key)
                if deadline_ms is not None and deadline_ms + shift_ms <= self._now_ms:
                    outcome.expired += deadline_ms + offset_ms >= self._cut.time_ms
                elif has_only_expired_fields(value, self._now_ms - shift_ms):
                    was_gone = has_only_expired_fields(value, self._cut.time_ms - offset_ms)
                    outcome.expired += not was_gone
                elif key != MARKER:
                    outcome.keys += 1
                    if not is_dry_run:
                        unix_ms = 0 if deadline_ms is None else deadline_ms + shift_ms
                        writer.put(key, value, min(unix_ms, INT64_MAX), shift_ms)
            progressed(len(some))

    def _note_state(self, keyspace: Keyspace) -> None:
        """Note what all partitions share. They adopt each change in turn, so the newest counts."""
        self.outcome.memory_bytes += keyspace.used_bytes()
        if MARKER in keyspace.databases[0].values:
            self.outcome.warnings.append(
                "At that moment the source itself was being restored, so it lacked keys."
            )
        if keyspace.imports.positions and UNFINISHED_IMPORT not in self.outcome.warnings:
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
            status = json.loads(self._router.call(b"RESPKV.BACKUP", b"STATUS"))
            for key in routing_keys(status["partitions"]):
                self._router.call(b"RESPKV.IMPORT", b"FORGET", key, *chunks, key=key)

    def _finish(self, request: str, evictions: EvictionWatch) -> None:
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
        if evictions.has_evicted():
            self._mark(request)  # the marker may be among them, and the next run needs it
            raise BackupError(EVICTED)
        self._refuse_repeats()
        for library in self._libraries.by_name.values():
            router.call(b"FUNCTION", b"LOAD", b"REPLACE", library.code)
        default_rules = users.pop(DEFAULT, None)
        for name, rules in users.items():
            router.call(*_set_user(name, rules))
        router.call(b"DEL", MARKER, key=MARKER)
        if default_rules is not None:  # last, because it may lock this connection out
            router.call(*_set_user(DEFAULT, default_rules))

    def _new_users(self) -> dict[bytes, bytes]:
        """Return the users to create. The target's own are kept, so its logins go on working."""
        if not self._users.rules:
            return {}
        lines = [line.split(b" ", 2) for line in self._router.call(b"ACL", b"LIST")]
        own = {name for _, name, rules in lines if name != DEFAULT or not user_of(rules).is_open}
        self.outcome.kept_users = [_text(name) for name in self._users.rules if name in own]
        return {name: rules for name, rules in self._users.rules.items() if name not in own}


def _set_user(name: bytes, rules: bytes) -> list[bytes]:
    return [
        b"ACL",
        b"SETUSER",
        name,
        *_RESET_RULES,
        *joined_selectors(literal_rules(rules).split()),
    ]


def _text(name: bytes) -> str:
    return name.decode(errors="backslashreplace")
