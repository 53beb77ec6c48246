"""The snapshot files that backups download. Each is exported from a checkpoint on demand."""

from collections.abc import Callable
from typing import Final

from respkv.data.log.snapshot import SnapshotFile
from respkv.replication.replica.runtime import Runtime
from respkv.replication.replica.snapshots.saved_states import SavedStates

IDLE_MS_MAX: Final = 60_000


class Transfer:
    """The snapshot of a replica's base. The file stays open, so it survives later checkpoints."""

    def __init__(self, runtime: Runtime, saved: SavedStates) -> None:
        self.state = saved.base
        self.is_exporting = True
        self.when_exported: dict[object, Callable[[], None]] = {}  # by request; also on failure
        self._file: SnapshotFile | None = None
        self._problem = "see the node's log"
        self._runtime = runtime
        self._used_ms = runtime.monotonic_ms()
        saved.with_snapshot(self.state, self._exported)

    @property
    def has_failed(self) -> bool:
        """Whether the export has ended without a file."""
        return self._file is None and not self.is_exporting

    @property
    def is_idle(self) -> bool:
        """Whether the tool seems to be done with the file, or gone."""
        return not self.is_exporting and self._runtime.monotonic_ms() - self._used_ms > IDLE_MS_MAX

    def read_at(self, offset: int, size: int) -> bytes:
        """Return a piece of the file, empty at its end. The export must have ended.

        Raises:
            OSError: the file could not be written, or cannot be read.
        """
        if self._file is None:
            raise OSError(
                f"the snapshot of partition {self.state.partition} could not be written: "
                f"{self._problem}"
            )
        self._used_ms = self._runtime.monotonic_ms()
        return self._file.read_at(offset, size) if offset < self._file.size else b""

    def close(self) -> None:
        """Close the file on a thread: if it has been deleted, this frees its space."""
        if self._file is not None:
            self._runtime.run_blocking(self._file.close, lambda _: None)

    def _exported(self, ok: bool) -> None:
        self.is_exporting, self._used_ms = False, self._runtime.monotonic_ms()
        volume = self._runtime.storage.volume
        try:
            self._file = SnapshotFile(volume.fs, volume.directory, self.state) if ok else None
        except OSError as error:
            self._problem = str(error)
        for call in list(self.when_exported.values()):
            call()
