"""The child process that builds snapshots from the WAL at a given niceness, and then exits.

python -m respkv.node.snapshot_child SERVER_PID DIR DATABASES NICENESS PARTITION:INDEX:TERM,...
SEGMENT...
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
import time

import respkv.node.commands  # noqa: F401 - scripts call these commands, and ACL rules name them
from respkv.log.damage import LogDamaged
from respkv.log.files import FileSystem
from respkv.log.filesystem import RealFileSystem
from respkv.log.script_mark import IN_SNAPSHOT, ScriptMark
from respkv.log.spares import is_disk_full
from respkv.node.runtime.snapshot_fallback import OUT_OF_MEMORY_STATUS
from respkv.node.runtime.snapshot_scheduler import CPU_LINE
from respkv.replica.snapshots.builder import SnapshotBuilder


def main(arguments: list[str], fs: FileSystem) -> None:
    """Build the snapshots in order. Print "PARTITION DIGEST" or "PARTITION - REASON" for each.

    The last line is "-1 SECONDS REPLAY_SECONDS": the CPU time, and the part that the log caused.
    A job can fail because a snapshot from the leader has replaced its input files in the meantime.
    Peak memory is one partition. The process exits silently once its parent server is gone, even if
    that happened before it started: the segments and the disk space then belong to the next server.
    """
    gc.disable()
    server, directory, databases, niceness, jobs, *segments = arguments
    system.volunteer_for_oom_kill()  # the server survives the loss of this process
    system.lower_priority(int(niceness))
    mark = ScriptMark(fs, directory, IN_SNAPSHOT)
    targets = [[int(number) for number in job.split(":")] for job in jobs.split(",")]
    partitions = [partition for partition, _, _ in targets]
    builder = SnapshotBuilder(fs, directory, segments, partitions, int(databases), mark)
    replay_began = replay_seconds = 0.0
    try:
        for partition, index, term in targets:
            steps = builder.build(partition, index, term)
            digest, problem = b"", ""
            while not (digest or problem):
                if not system.has_parent(int(server)):
                    sys.exit(1)
                was_replaying = builder.is_replaying
                try:
                    next(steps)
                except StopIteration as end:
                    digest = end.value
                except (LogDamaged, FileNotFoundError) as error:
                    problem = f"{error}".replace("\n", " ")
                if builder.is_replaying and not was_replaying:
                    replay_began = time.process_time()
                elif was_replaying and not builder.is_replaying:
                    replay_seconds += time.process_time() - replay_began
            _report(f"{partition} {digest.hex() or '-'} {problem}")
        mark.remove()
        _report(f"{CPU_LINE} {time.process_time():.3f} {replay_seconds:.3f}")
        os._exit(0)  # an orderly exit would free each key
    except BrokenPipeError:
        sys.exit(1)
    except MemoryError:
        os._exit(OUT_OF_MEMORY_STATUS)  # an orderly exit may need memory
    except Exception as error:
        if not system.has_parent(int(server)):
            sys.exit(1)
        if isinstance(error, OSError) and is_disk_full(error):
            sys.exit("not enough disk space for the snapshot")
        raise


def _report(line: str) -> None:
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


if __name__ == "__main__":
    main(sys.argv[1:], RealFileSystem())
