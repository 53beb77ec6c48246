"""Runs the background work of a store on a faulty disk, one step at a time."""

from respkv.base.clock import SeededRng
from respkv.base.steps import Work, complete, failure_of
from respkv.data.log.snapshot import original_names
from respkv.data.storage.compaction import LOW_DEAD_ONE_IN, compact_unsaved, compacting
from respkv.data.storage.manifest import read_manifest
from respkv.data.storage.store import Store
from respkv.data.storage.table import Table
from respkv.data.storage.volume import FileSet, Volume, copies_of
from respkv.testing.simulation.faulty_disk import FaultyDisk

DIRECTORY = "data"
ALL = 1 << 40  # steps or bytes


class Stepper:
    """Work that others can interrupt before and after each blocking call."""

    def __init__(self, work: Work) -> None:
        self.work = work
        self._call = self._failure = None

    def advance(self, steps: int) -> bool:
        """Return whether the work has ended."""
        for _ in range(steps):
            if self._call:
                self._call, self._failure = None, failure_of(self._call)
                continue
            failure, self._failure = self._failure, None
            try:
                step = self.work.throw(failure) if failure else next(self.work)
            except StopIteration:
                return True
            self._call = step if callable(step) else None
        return False


class Driver:
    """Does for a store what a replica does. Subclasses own the data."""

    store: Store

    def __init__(self, seed: int) -> None:
        self.saved = ""  # the last complete checkpoint
        self.begun = 0  # checkpoints
        self._start(FaultyDisk(SeededRng(seed)))

    def tables(self) -> list[Table]:
        """Return all tables of the store."""
        raise NotImplementedError

    def _open(self) -> None:
        """Set `store` to the checkpoint `saved`, or to an empty store."""
        raise NotImplementedError

    def _begin(self, name: str) -> tuple[object, Work]:
        """Return a new checkpoint, and the work that writes it."""
        raise NotImplementedError

    def _start(self, disk: FaultyDisk) -> None:
        self.disk = disk
        self.checkpoint = self._compaction = None
        volume = Volume(disk, DIRECTORY)
        volume.file_bytes_min, volume.buffer_bytes, volume.open_files_max = 2 << 10, 256, 4
        self.file_set = FileSet(volume, 0)
        self._open()
        self.file_set.find_obsolete()
        for name in original_names(disk, DIRECTORY):
            if name.startswith("checkpoint") and name != self.saved:
                self.file_set.remove_manifest(name)

    def restart(self, power_loss: bool = True) -> None:
        """Crash, and open the newest manifest, whether or not its checkpoint had ended."""
        disk = self.disk.after_power_loss() if power_loss else self.disk.after_kill()
        disk.sync_directory(DIRECTORY)
        if self.checkpoint and self._name in original_names(disk, DIRECTORY):
            self.saved = self._name
        self._start(disk)

    def save(self, steps: int = ALL) -> None:
        """Continue the running checkpoint, or begin one."""
        if not self.checkpoint:
            self.begun += 1
            self._name = f"checkpoint-{self.begun}"
            self.checkpoint, work = self._begin(self._name)
            self._saving = Stepper(work)
        if self._saving.advance(steps):
            self.saved = self._name
            self.end_checkpoint()

    def save_all(self) -> None:
        """Complete a checkpoint of the current state."""
        if self.checkpoint:
            self.save()
        self.save()

    def end_checkpoint(self) -> None:
        """Close the running checkpoint, which abandons it unless it is complete."""
        checkpoint, self.checkpoint = self.checkpoint, None
        if checkpoint:
            self._saving.work.close()
            checkpoint.close()
            for name in self.file_set.manifests():
                if name != self.saved:
                    self.file_set.remove_manifest(name)
            complete(self.file_set.deleting())

    def compact(self, steps: int = 1_000, ratio: float = 1.0) -> None:
        """Continue the running compaction, or begin one."""
        if not self._compaction:
            self._compaction = Stepper(compacting(self.store, self.tables(), ALL, ratio))
        if self._compaction.advance(steps):
            self._compaction = None
            complete(self.file_set.deleting())

    def compact_unsaved(self) -> None:
        """Compact as within a burst, whatever else is running."""
        compact_unsaved(self.store, self.tables(), LOW_DEAD_ONE_IN)

    def check_files(self) -> None:
        """Check that a checkpoint leaves only its own files."""
        self.save_all()
        manifest = read_manifest(self.store.volume, self.saved)
        assert self.disk.names(DIRECTORY) == sorted(
            [copy for name in (self.saved, *manifest.files()) for copy in copies_of(name)]
        )
