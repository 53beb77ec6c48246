"""Copies large keys for `respkv export --follow`: one at a time, in parts, and with pauses."""

import secrets
import time
from collections.abc import Callable, Generator
from typing import Final

from respkv.tools.admin.formatting import shown
from respkv.tools.migration.errors import MigrationError
from respkv.tools.migration.feed.client import FeedClient
from respkv.tools.migration.feed.destination import Destination
from respkv.tools.remote.client import ErrorReply, Unreachable
from respkv.tools.remote.refusals import code_of, is_transient

EXPORT: Final = b"RESPKV.EXPORT"
TEMPORARY_PREFIX: Final = b"respkv:export:partial:"
PAUSE_FACTOR: Final = 4  # so that one key is being copied for at most a fifth of the time
PAUSE_SECONDS_MIN: Final = 1.0
STEP_SECONDS: Final = 0.02  # then the other keys get their turn
FAILURES_MAX: Final = 5  # in a row

Place = tuple[int, bytes]  # a database and a key


class LargeKeys:
    """The large keys that are out of date at the destination. Each waits at most once."""

    def __init__(
        self,
        source: FeedClient,
        destination: Destination,
        copy_whole: Callable[[int, list[bytes]], None],
    ) -> None:
        # Commands of an earlier connection may still arrive, so its name is not used again.
        self.temporary = TEMPORARY_PREFIX + secrets.token_hex(8).encode()
        self.is_refused = False  # the source has refused RESPKV.EXPORT
        self.copies = 0  # that were made in parts
        self.scanned: set[Place] = set()  # that a scan has found, and that are not copied yet
        self._source = source
        self._destination = destination
        self._copy_whole = copy_whole
        self._waiting: dict[Place, None] = {}
        self._paused_until: dict[Place, float] = {}
        self._active: Place | None = None
        self._steps: Generator[bool] | None = None
        self._failures = 0

    def __len__(self) -> int:
        return len(self._waiting) + (self._active is not None and self._active not in self._waiting)

    def add(self, place: Place, is_scanned: bool) -> None:
        """Note a change. A copy in progress goes on, or a busy key would never arrive."""
        self._waiting[place] = None
        if is_scanned:
            self.scanned.add(place)

    def discard(self, place: Place) -> None:
        """Forget a key that is small or absent by now; its copy would overwrite a newer value."""
        if place == self._active:
            self.restart(place[0])
        self._waiting.pop(place, None)
        self.scanned.discard(place)

    def restart(self, db: int) -> None:
        """Let the key that is being copied wait again, if it is in this database."""
        if self._steps is not None and self._active is not None and self._active[0] == db:
            self._steps.close()
            self._waiting[self._active] = None
            self._active = self._steps = None
            self._destination.write(db, {self.temporary: None})

    def finish(self) -> None:
        """Copy all waiting keys, without pauses."""
        if self._active is not None and self._active in self._waiting:
            self.restart(self._active[0])
        while self:
            self._paused_until.clear()
            self.step()

    def step(self) -> bool:
        """Copy some parts; return whether there was any work."""
        now = time.monotonic()
        if self._steps is None:
            paused = {place: end for place, end in self._paused_until.items() if end > now}
            self._paused_until = paused
            self._active = next((place for place in self._waiting if place not in paused), None)
            if self._active is None:
                return False
            del self._waiting[self._active]
            self._steps = self._copying(*self._active)
        while next(self._steps, False):
            if time.monotonic() > now + STEP_SECONDS:
                return True
        self._active = self._steps = None
        return True

    def _copying(self, db: int, key: bytes) -> Generator[bool]:
        began = time.monotonic()
        if (opened := self._open(db, key)) is None:
            self._copy_whole(db, [key])
        else:
            router = self._source.router
            try:
                with router.take_client(router.address_of(key)) as client:
                    while commands := client.pipeline([(EXPORT, key)])[0]:
                        self._destination.build(db, key, commands)
                        yield True
            except (ErrorReply, Unreachable) as error:
                self._fail(db, key, error)
                return
            self._destination.publish(db, self.temporary, key, *opened)
            self.copies += 1
        now, self._failures = time.monotonic(), 0
        self._paused_until[db, key] = now + max(PAUSE_FACTOR * (now - began), PAUSE_SECONDS_MIN)
        self.scanned.discard((db, key))

    def _open(self, db: int, key: bytes) -> tuple[bytes, int, int] | None:
        """Return the type, the length and the deadline; None if the key needs DUMP."""
        try:
            (opened,) = self._source.run_in(db, [(key, (EXPORT, key, self.temporary))])
        except ErrorReply as refusal:
            if code_of(refusal) == "NOPERM":
                self.is_refused = True
                return None
            raise
        return (opened[0], opened[1], opened[2]) if opened else None

    def _fail(self, db: int, key: bytes, error: Exception) -> None:
        self._destination.write(db, {self.temporary: None})
        self._waiting[db, key] = None
        self._failures += 1
        is_lasting = isinstance(error, ErrorReply) and not is_transient(error)
        if is_lasting or self._failures >= FAILURES_MAX:
            raise MigrationError(f"cannot read the key {shown(key)} at the source: {error}")
