"""Runs `respkv server` with a disk and a clock into which tests inject faults.

python -m tests.processes.injection.faulty_server [--lossy [--without-fdatasync] | --quick-syncs]
    OPTIONS OF respkv server

At any time the disk can be full (`full_disk`) or slow (`slow_disk`, `slow_reads`), its syncs and reads
can fail (`failing_fsync`, `failing_reads`), and the clock can be wrong (`wrong_clock`). With `--lossy`,
the disk loses unsynced data (`lossy_filesystem`). With `--quick-syncs`, syncs take no time, so that the
server always syncs inline.
"""

import glob
import os
import shutil
import sys
import time
from pathlib import Path

from respkv.base.config import Config
from respkv.cli.server import server
from respkv.data.log.durable_end import MAPPED, STORED
from respkv.data.log.filesystem import RealFileSystem
from respkv.server.daemon.serve import serve
from tests.processes.injection.failing_fsync import failing
from tests.processes.injection.failing_reads import fail_reads
from tests.processes.injection.full_disk import full_flag
from tests.processes.injection.lossy_filesystem import LossyFile, LossyFileSystem, apply_journal
from tests.processes.injection.slow_disk import SlowDisk
from tests.processes.injection.slow_reads import stall_reads
from tests.processes.injection.wrong_clock import patch_clock


def _no_sync(fd: int) -> None:
    """Skip the sync of the log, to simulate a bug or a very fast disk."""


class _KeepsClosedSegments(LossyFileSystem):
    """For a server without syncs. It would otherwise refuse its log, and show no lost write."""

    _segment: LossyFile | None = None

    def open_log(self, path: str) -> LossyFile:  # type: ignore[override]
        if self._segment is not None:
            self._segment.datasync()
        self._segment = super().open_log(path)
        return self._segment


def main(arguments: list[str]) -> int:
    """Serve until SIGTERM or a kill."""
    datasync = os.fdatasync
    if is_lossy := arguments[:1] == ["--lossy"]:
        arguments, datasync = arguments[1:], apply_journal
        if arguments[:1] == ["--without-fdatasync"]:
            arguments, datasync = arguments[1:], _no_sync
    elif arguments[:1] == ["--quick-syncs"]:
        time.perf_counter = lambda: 0.0  # the write is timed too, and is slow on a busy disk
        arguments, datasync = arguments[1:], _no_sync

    def serve_with_faults(config: Config, prepare=None) -> None:
        directory = config["dir"]
        for left_behind in glob.glob(f"{directory}.contents-*"):
            shutil.rmtree(left_behind)
        if is_lossy and datasync is _no_sync:  # or the server, not the checker, would see the loss
            for name in (STORED, MAPPED):
                Path(directory, name).unlink(missing_ok=True)
        patch_clock(Path(directory))
        lossy = _KeepsClosedSegments if datasync is _no_sync else LossyFileSystem
        below = lossy(directory) if is_lossy else RealFileSystem()
        disk = SlowDisk(below, full_flag(directory).exists)
        stall_reads(disk, directory)
        fail_reads(disk, directory)
        serve(config, disk, failing(datasync, directory), prepare=prepare)

    return server(arguments, serve_with_faults)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
