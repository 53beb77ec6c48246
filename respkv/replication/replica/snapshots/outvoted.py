"""Keeps the state of a replica that the others have outvoted, since it may be the right one."""

import logging
from functools import partial
from typing import Final

from respkv.base import file_names
from respkv.base.groups import group_name
from respkv.data.log.snapshot import OUTVOTED_PREFIX, SnapshotName
from respkv.replication.replica.snapshots.saved_states import SavedStates

logger = logging.getLogger("respkv")

FREE_SIZES: Final = 4  # the disk must have room for this file, and for the leader's snapshot


class OutvotedState:
    """At most one such snapshot file for each partition. Only an operator deletes it."""

    def __init__(self, saved: SavedStates) -> None:
        self._saved = saved
        self._volume = saved.file_set.volume
        self._is_exporting = False
        self._name: str | None = None  # until the directory has been listed

    def path(self) -> str:
        """Return the path of the file, or "" if there is none."""
        if self._name != "":
            self._name = self._find()
        return self._name and self._volume.path(self._name)

    def keep(self, data_bytes: int) -> None:
        """Export the newest checkpoint, if the disk has room; call it before that is given up."""
        volume, states = self._volume, list(map(SnapshotName, self._saved.file_set.manifests()))
        if not states or self._is_exporting or self._find():
            return
        state = max(states, key=lambda each: each.index)
        if volume.fs.free_bytes(volume.directory) < FREE_SIZES * data_bytes:
            logger.error("%s: the disk has no room to keep its state", group_name(state.partition))
            return
        self._is_exporting = True
        self._saved.export(state, True, partial(self._exported, state))

    def _exported(self, state: SnapshotName, digest: str) -> None:
        self._is_exporting, volume = False, self._volume
        if digest:
            volume.fs.rename(volume.path(state.name), volume.path(OUTVOTED_PREFIX + state.name))
            volume.fs.sync_directory(volume.directory)
            self._name = OUTVOTED_PREFIX + state.name

    def _find(self) -> str:
        for name in self._volume.fs.names(self._volume.directory):
            if file_names.partition_in(file_names.OUTVOTED, name) == self._saved.base.partition:
                return name
        return ""
