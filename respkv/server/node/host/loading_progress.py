"""Loading progress at startup: for INFO, for the log, and as a progress bar on a terminal."""

import logging
import os
import sys
import time
from collections.abc import Container
from typing import Final

from respkv.base import file_names
from respkv.data.log.filesystem import RealFileSystem
from respkv.data.log.segment import segment_number
from respkv.data.log.snapshot import CHECKPOINT_PREFIX, SNAPSHOT_PREFIX
from respkv.data.storage.volume import INDEX

logger = logging.getLogger("respkv")

_BAR_CELLS: Final = 40


def _is_loaded(name: str, names: Container[str]) -> bool:
    """Return whether a file counts: not records, nor a snapshot that has a checkpoint."""
    if not (file_names.STATE.fullmatch(name) or file_names.ENGINE_FILE.fullmatch(name)):
        return False
    if name.startswith(SNAPSHOT_PREFIX):
        return name.replace(SNAPSHOT_PREFIX, CHECKPOINT_PREFIX) not in names
    return name.startswith((CHECKPOINT_PREFIX, f"{INDEX}-"))


class LoadingProgress:
    """Measures loading in bytes. Segments count twice: when read, and when applied."""

    def __init__(self, directory: str) -> None:
        self.started = time.time()
        self.log_bytes = 0
        self.loaded_bytes = 0
        state_bytes = 0
        names = set(RealFileSystem().names(directory))
        for name in names:
            if segment_number(name):
                self.log_bytes += os.path.getsize(os.path.join(directory, name))
            elif _is_loaded(name, names):
                state_bytes += os.path.getsize(os.path.join(directory, name))
        self.total_bytes = 2 * self.log_bytes + state_bytes
        self._read_bytes = 0
        self._shown = -1
        self._on_terminal = sys.stderr.isatty()
        self._activity = "loading"

    def begin(self, activity: str, total_bytes: int) -> None:
        """Measure other work, which precedes the loading of an empty directory."""
        self._activity, self.total_bytes = activity, total_bytes

    def percent(self) -> float:
        """Return the progress, from 0 to 100."""
        return min(100.0, 100 * self.loaded_bytes / self.total_bytes) if self.total_bytes else 100.0

    def eta_seconds(self) -> int:
        """Return the estimated remaining time, extrapolated linearly as in Redis."""
        elapsed = time.time() - self.started
        percent = self.percent()
        return int(elapsed * (100 - percent) / percent) if percent else 1

    def read(self, size: int) -> None:
        """Count bytes that were read from files."""
        self._read_bytes += size
        self.loaded_bytes = self._read_bytes

    def applied(self, done: int, total: int) -> None:
        """Record that `done` of the `total` recovered log entries are applied."""
        self.loaded_bytes = self._read_bytes + self.log_bytes * done // max(1, total)

    def show(self) -> None:
        """Redraw the bar, or log every ten percent. Print nothing for an empty directory."""
        if not self.total_bytes:
            return
        percent = int(self.percent())
        if self._on_terminal:
            if percent != self._shown:
                cells = "#" * (percent * _BAR_CELLS // 100)
                sys.stderr.write(f"\r{self._activity} [{cells:.<{_BAR_CELLS}}] {percent:3} %")
                sys.stderr.flush()
        elif percent // 10 == self._shown // 10:
            return
        else:
            fields = {"event": self._activity, "percent": percent, "bytes": self.total_bytes}
            text = f"{self._activity}: %d %% of %d bytes"
            logger.info(text, percent, self.total_bytes, extra={"fields": fields})
        self._shown = percent

    def done(self) -> None:
        """Erase the progress bar."""
        if self._on_terminal and self._shown >= 0:
            sys.stderr.write("\r" + " " * (_BAR_CELLS + 20) + "\r")
            sys.stderr.flush()
