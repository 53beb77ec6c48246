"""The child process that reads one checkpoint, and prints its digest or else what went wrong.

python -m respkv.node.export_child SERVER_PID DIR SNAPSHOT_NAME TARGET
"""

import signal

from respkv.system import system

if __name__ == "__main__":  # before the imports below, which are slow
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # signals from the terminal are for the server
    if system.sighup:
        signal.signal(system.sighup, signal.SIG_IGN)

import gc
import os
import sys
from typing import NoReturn

from respkv.log.damage import LogDamaged
from respkv.log.filesystem import RealFileSystem
from respkv.log.snapshot import SnapshotName
from respkv.replica.snapshots.export import DAMAGED_STATUS, exporting
from respkv.storage.damage import RecordDamaged, damage_in
from respkv.storage.volume import FileSet, Volume

DIGEST_NICENESS = 10  # nothing waits for a digest alone
CHECKED_BYTES = 1 << 20  # between two checks that the server is alive


def main(server: str, directory: str, name: str, target: str) -> NoReturn:
    """Run `exporting`. Exit once the server is gone: the directory then belongs to the next."""
    gc.disable()
    system.volunteer_for_oom_kill()  # the server survives the loss of this process
    if not target:
        system.lower_priority(DIGEST_NICENESS)
    state = SnapshotName(name)
    work = exporting(FileSet(Volume(RealFileSystem(), directory), state.partition), state, target)
    try:
        while system.has_parent(int(server)):
            size = 0
            while size < CHECKED_BYTES and isinstance(step := next(work), int):
                size += step
            if not isinstance(step, int):
                step()
    except StopIteration as end:
        _exit(0, end.value)
    except (LogDamaged, RecordDamaged) as error:
        _exit(DAMAGED_STATUS, damage_in(error, directory).description)
    except OSError as error:
        _exit(1, str(error))
    except MemoryError:
        _exit(1, "its process ran out of memory")
    os._exit(1)


def _exit(status: int, output: str) -> NoReturn:
    try:
        os.write(sys.stdout.fileno(), output.encode(errors="replace"))
    finally:
        os._exit(status)


if __name__ == "__main__":
    main(*sys.argv[1:])
