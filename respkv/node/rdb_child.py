"""The child process that converts a checkpoint to an RDB file, for `redis-cli --rdb`.

python -m respkv.node.rdb_child SERVER_PID DIR CHECKPOINT keys|functions > FILE, which must be readable
"""

import gc
import os
import sys

import respkv.commands  # noqa: F401 - registers the value types
from respkv.keyspace.cache.backing import Backing
from respkv.keyspace.snapshots.rdb_writer import REDIS, RdbWriter
from respkv.log.damage import LogDamaged
from respkv.log.filesystem import RealFileSystem
from respkv.log.snapshot import SnapshotName
from respkv.replica.snapshots.saved_states import loading_state
from respkv.steps import complete
from respkv.storage.volume import FileSet, Volume
from respkv.system import system


def main(server: str, directory: str, name: str, content: str) -> None:
    """Write the file; exit early if the server is gone."""
    gc.disable()
    system.volunteer_for_oom_kill()
    backing = Backing(FileSet(Volume(RealFileSystem(), directory), 0))
    keyspace = complete(loading_state(backing, SnapshotName(name), 1))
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
    try:
        main(*sys.argv[1:])
    except (LogDamaged, OSError) as error:
        sys.exit(f"the RDB file for a client failed: {error}")
