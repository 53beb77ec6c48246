"""The tool's side of RESPKV.RESTORE: batches that apply once, and only while this run is the latest."""

import secrets
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final

from respkv.data.keyspace.slots import slot_of
from respkv.data.keyspace.type_table.base import PIECE_BYTES, Command
from respkv.tools.backup.errors import BackupError
from respkv.tools.remote.client import ErrorReply, Unreachable, pack_command
from respkv.tools.remote.layout import (
    IS_SPLITTING,
    has_split,
    layout_of,
    routing_keys,
    target_status,
)
from respkv.tools.remote.pipeline import Pipeline
from respkv.tools.remote.refusals import code_of
from respkv.tools.remote.router import Router

COMMAND: Final = b"RESPKV.RESTORE"
MARKER: Final = b"respkv:restore:unfinished"
ROUND_BYTES: Final = 256 << 10  # of all partitions; a node applies that much in about 20 ms


class Fence:
    """One run. Methods raise like `Router.retrying`; the code FENCED means that the run is over.

    Create it before looking at the target: `begin` fails if another run has begun or ended since.
    """

    def __init__(self, router: Router, run_prefix: str = "") -> None:
        self.db = 0  # of the queued commands
        self._router = router
        self._pipeline = Pipeline(router)
        self.run = run_prefix + secrets.token_hex(8)
        status = target_status(router)
        layout = layout_of(status)
        self._partition_of_slot = layout.partition_of_slot()
        self._serials = [0] * layout.count
        # The marker's partition is taken first and released last, so it decides between two runs.
        self._keys = {self._partition_of(MARKER): MARKER}
        for partition, key in enumerate(routing_keys(layout)):
            self._keys.setdefault(partition, key)
        self._versions = {
            key: router.call(COMMAND, b"VERSION", key, key=key) for key in self._keys.values()
        }
        is_open = any([each and not each.endswith(b".") for each in self._versions.values()])
        if status["is_splitting"] and not is_open:  # otherwise the splits wait for that run
            raise BackupError(IS_SPLITTING)
        self._queued: dict[int, list[bytes]] = {}
        self._queued_bytes = 0

    def begin(self, marker: str) -> int:
        """Take over all partitions, and store any marker. Return the number of keys, with it."""
        keys: int = sum(
            self._call(b"BEGIN", key, version, marker if key == MARKER else "")
            for key, version in self._versions.items()
        )
        if has_split(self._router, self._versions, len(self._serials)):
            raise BackupError(IS_SPLITTING)
        return keys

    def add(self, key: bytes, commands: bytes) -> None:
        """Queue encoded commands on one key."""
        self._queued.setdefault(self._partition_of(key), []).append(commands)
        self._queued_bytes += len(commands)
        if self._queued_bytes >= ROUND_BYTES:
            self._send()

    def build(self, temporary: bytes, commands: Iterable[Command]) -> None:
        """Run commands on a temporary key, which the partition deletes if this run does not."""
        self.flush()
        partition = self._partition_of(temporary)
        usual, self._keys[partition] = self._keys[partition], temporary
        for command in commands:
            self.add(temporary, pack_command(command))
        self.flush()
        self._keys[partition] = usual

    def flush(self) -> None:
        """Return once all commands are committed."""
        self._send()
        self._pipeline.flush()

    def check(self) -> tuple[int, int]:
        """Return how many of the keys existed, and how many keys were evicted, after a `flush`."""
        existing, evicted = zip(*[self._call(b"CHECK", key) for key in self._versions], strict=True)
        return sum(existing), sum(evicted)

    def finish(self, has_marker: bool) -> None:
        """End the run, and remove its marker."""
        for key in reversed(self._versions):
            self._call(b"FINISH", key, int(has_marker and key == MARKER))

    def abort(self) -> None:
        """End the run, which keeps partitions from splitting, if the target responds at once."""
        self._router.close()  # replies may be outstanding
        with suppress(ErrorReply, Unreachable):
            for key in reversed(self._versions):
                self._router.call_once(self._router.address_of(key), *self.aborting_command(key))

    def aborting_command(self, temporary: bytes) -> Command:
        """Return the command that deletes a half-built value, and refuses its late batches."""
        return COMMAND, b"ABORT", temporary, self.run.encode()

    def _partition_of(self, key: bytes) -> int:
        return self._partition_of_slot[slot_of(key)] if len(self._serials) > 1 else 0

    def _send(self) -> None:
        for partition, commands in self._queued.items():
            self._serials[partition] += 1
            key, batch = self._keys[partition], b"".join(commands)
            pieces = [batch[at : at + PIECE_BYTES] for at in range(0, len(batch), PIECE_BYTES)]
            words = COMMAND, b"APPLY", key, self.run, self._serials[partition], self.db, *pieces
            self._pipeline.add(key, pack_command(words), 1)
        self._queued, self._queued_bytes = {}, 0
        self._pipeline.send()

    def _call(self, subcommand: bytes, key: bytes, *words: bytes | str | int) -> Any:
        return self._router.call(COMMAND, subcommand, key, self.run, *words, key=key)


def open_fence(router: Router) -> Fence | None:
    """Return a fence; None if the user is restricted."""
    try:
        return Fence(router)
    except ErrorReply as refusal:
        if code_of(refusal) == "NOPERM":
            return None
        raise
