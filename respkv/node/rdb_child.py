"""The child process that converts the newest snapshot to an RDB file, for `redis-cli --rdb`.

python -m respkv.node.rdb_child SERVER_PID DIR keys|functions > FILE, which must be readable too
"""

import gc
import os
import sys

import respkv.commands  # noqa: F401 - registers the value types
from respkv.keyspace.snapshots.rdb_writer import REDIS, RdbWriter
from respkv.keyspace.snapshots.state import load_state
from respkv.log.filesystem import RealFileSystem
from respkv.log.snapshot import read_snapshot, snapshots
from respkv.system import system


def main(server: str, directory: str, content: str) -> None:
    """Write the file; exit early if the server is gone."""
    gc.disable()
    system.volunteer_for_oom_kill()
    fs = RealFileSystem()
    keyspace = load_state(read_snapshot(fs, directory, snapshots(fs, directory, 0)[-1].name))
    with open(sys.stdout.fileno(), "r+b", closefd=False) as file:
        writer = RdbWriter(file, REDIS)
        writer.add_libraries(keyspace)
        if content == "keys":
            for _ in writer.adding_keys(keyspace, keyspace.now_ms, keyspace.clock_offset_ms):
                if not system.has_parent(int(server)):
                    os._exit(1)
        writer.finish()
    os._exit(0)  # an orderly exit would free each key


if __name__ == "__main__":
    main(*sys.argv[1:])
