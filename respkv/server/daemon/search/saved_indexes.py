"""Decides when large indexes are saved, loaded and removed; see "Saved indexes" in search/DESIGN.md."""

import logging
import os
import re
import shutil
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from respkv.base import file_names
from respkv.data.log.filesystem import RealFileSystem
from respkv.data.search.arguments import quoted
from respkv.data.search.indexer import Indexer, LocalIndex
from respkv.replication.replica.runtime import Runtime

if TYPE_CHECKING:
    from respkv.data.search.index.index import Index

logger = logging.getLogger("respkv")

_INDEX_CLASS: Final = re.compile(rb"respkv\.(data\.)?search\.")  # before 0.9.0, without `data`
PREFIX: Final = "search-"
DOCUMENTS_MIN: Final = 5_000  # a smaller index is built in about a second
STALE_SHARE: Final = 10  # with more changes than this fraction of its documents, a build is faster
QUIET_SECONDS: Final = 2.0  # without a change, before a save; each failed one doubles that
STOP_SECONDS: Final = 5.0  # for the saves of a stopping node
FREE_SIZES: Final = 4  # a save needs this many times the size of the index free on the disk
_HEAD_BYTES: Final = 512


@dataclass
class _State:
    """Of one index. The counts are values of `LocalIndex.changes`."""

    file_name: str
    saved_count: int | None = None  # None: its file is absent or stale
    seen_count: int = -1
    seen_at: float = 0.0
    quiet_seconds: float = QUIET_SECONDS


class SavedIndexes:
    """The files of one node. Only one is written at a time."""

    def __init__(self, runtime: Runtime, directory: str) -> None:
        self.lacks_memory: Callable[[], bool] = lambda: False  # ends a save or a load
        self._runtime, self._directory = runtime, directory
        self._states: dict[LocalIndex, _State] = {}
        found: set[str] = set()
        with suppress(OSError):
            found.update(
                filter(file_names.SEARCH_INDEX.fullmatch, RealFileSystem().names(directory))
            )
        self._names = {name for name in found if _is_index(os.path.join(directory, name))}
        self._unproven = found - self._names  # the user's, unless a definition has that fingerprint
        self._is_saving = False
        self._deadline = float("inf")

    def restore(self, local: LocalIndex, slots: tuple[int, int], then: Callable[[], None]) -> None:
        """Let a new index start from its file, if there is one; call `then` once it can go on.

        `slots` are identified by the partition and its last split.
        """
        from respkv.server.daemon.search.index_file import fingerprint

        state = self._states[local] = _State(
            PREFIX + fingerprint(local.index.name, local.arguments, slots)
        )
        if state.file_name in self._unproven:  # it is damaged
            self._unproven.remove(state.file_name)
            self._names = self._names | {state.file_name}
        if state.file_name not in self._names or not local.is_in_long_build():
            return
        loaded: list[Index] = []

        def adopt(_: object) -> None:
            if not loaded:
                state.saved_count = None
            local.end_loading(loaded.pop() if loaded else None)
            then()

        local.is_loading, state.saved_count = True, 0
        self._runtime.run_blocking(partial(self._load, state.file_name, loaded), adopt)

    def _load(self, name: str, loaded: list[Index]) -> None:
        from respkv.server.daemon.search.index_file import load

        try:
            with open(os.path.join(self._directory, name), "rb") as file:
                loaded.append(load(file, self.lacks_memory))
        except Exception as error:
            logger.warning("%s is unusable, so its search index is built anew: %s", name, error)

    def tick(self, indexers: list[Indexer], is_ready: bool, is_disk_full: bool) -> None:
        """Remove stale files, and save an index that has been quiet.

        `is_ready`: the node has learned of all definitions that its files may belong to.
        """
        if not (self._states or self._names):
            return
        current = {local for indexer in indexers for local in indexer.by_name.values()}
        self._states = {local: at for local, at in self._states.items() if local in current}
        now = time.monotonic()
        for local, state in self._states.items():
            if is_disk_full or _is_stale(local, state):
                state.saved_count = None
            if state.seen_count != local.changes:
                state.seen_count, state.seen_at = local.changes, now
            is_quiet = now - state.seen_at > state.quiet_seconds and not local.has_work()
            if is_quiet and _needs_saving(local, state) and not (self._is_saving or is_disk_full):
                self._is_saving = True
                work = partial(self._save, local, state, local.changes, True)
                self._runtime.run_blocking(work, self._saved)
        kept = {at.file_name for at in self._states.values() if at.saved_count is not None}
        if is_ready and not self._is_saving and (unwanted := self._names - kept):
            self._names -= unwanted
            self._is_saving = True  # a new file of the same name must come later
            self._runtime.run_blocking(partial(self._remove, unwanted), self._saved)

    def _saved(self, _: object) -> None:
        self._is_saving = False

    def _remove(self, names: set[str]) -> None:
        for name in names:
            with suppress(OSError):
                os.remove(os.path.join(self._directory, name))

    def _save(self, local: LocalIndex, state: _State, changes: int, syncs: bool) -> None:
        from respkv.server.daemon.search.index_file import Abandoned, save

        def is_wanted() -> bool:
            is_current = local.changes == changes and time.monotonic() < self._deadline
            return is_current and not self.lacks_memory()

        path = os.path.join(self._directory, state.file_name)
        state.quiet_seconds *= 2
        state.seen_at = time.monotonic()
        try:
            if shutil.disk_usage(self._directory).free < FREE_SIZES * local.index.memory_bytes():
                return
            with open(path + ".tmp", "wb", opener=partial(os.open, mode=0o600)) as file:
                save(local.index, file, syncs, is_wanted)
            os.replace(path + ".tmp", path)
        except Exception as error:
            self._remove({state.file_name + ".tmp"})
            if not isinstance(error, Abandoned):
                logger.warning(
                    "the search index %s was not saved, so the next start builds it anew: %s",
                    quoted(local.index.name),
                    error,
                )
            return
        self._names = self._names | {state.file_name}
        state.saved_count, state.quiet_seconds = changes, QUIET_SECONDS

    def begin_stop(self) -> None:
        """Limit the time that the running save and `save_all` may still take."""
        self._deadline = time.monotonic() + STOP_SECONDS

    def save_all(self) -> None:
        """Save the indexes that need it; call it when nothing else runs any more."""
        for local, state in self._states.items():
            if _needs_saving(local, state) and not local.is_changing():
                self._save(local, state, local.changes, False)


def _is_index(path: str) -> bool:
    """Return whether a file begins like a pickled index, or with nothing, as after a crash."""
    with suppress(OSError), open(path, "rb") as file:
        head = file.read(_HEAD_BYTES)
        return (head.startswith(b"\x80\x05") and bool(_INDEX_CLASS.search(head))) or not any(head)
    return False


def _is_stale(local: LocalIndex, state: _State) -> bool:
    if state.saved_count is None or local.is_building:
        return False
    return STALE_SHARE * (local.changes - state.saved_count) > len(local.index)


def _needs_saving(local: LocalIndex, state: _State) -> bool:
    is_altered = local.index.schema.extends(local.schema)
    is_usable = not (local.is_building or local.has_failed or local.is_dropped or is_altered)
    return is_usable and state.saved_count is None and len(local.index) >= DOCUMENTS_MIN
