"""The child process that reads checkpoints, for a snapshot file or for an RDB file.

python -m respkv.server.node.export_child SERVER_PID DIR snapshot SNAPSHOT_NAME TARGET
python -m respkv.server.node.export_child SERVER_PID DIR rdb SNAPSHOT_NAME,... keys|keys-for-DIALECT|functions > FILE

The first mode prints the checkpoint's digest, or else what went wrong. The second serves saves
and `redis-cli --rdb`: its FILE must be readable too, and it reports errors on standard error.
"""

import signal

from respkv.base.system import system

if __name__ == "__main__":  # before the imports below, which are slow
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # signals from the terminal are for the server
    if system.sighup:
        signal.signal(system.sighup, signal.SIG_IGN)

import gc
import os
import sys
from typing import NoReturn

from respkv.base.steps import complete
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.cache.cache import UNLIMITED
from respkv.data.log.damage import LogDamaged
from respkv.data.log.filesystem import RealFileSystem
from respkv.data.log.snapshot import SnapshotName
from respkv.data.storage.damage import RecordDamaged, blames_file, damage_in
from respkv.data.storage.volume import FileSet, Volume
from respkv.replication.replica.snapshots.export import DAMAGED_STATUS, exporting

DIGEST_NICENESS = 10  # nothing waits for a digest alone
CHECKED_BYTES = 1 << 20  # between two checks that the server is alive


def main(server: str, directory: str, mode: str, name: str, argument: str) -> NoReturn:
    """Run one mode. Exit once the server is gone: the directory then belongs to the next."""
    gc.disable()
    system.volunteer_for_oom_kill()  # the server survives the loss of this process
    if mode == "rdb":
        states = [SnapshotName(each) for each in name.split(",") if each]
        _write_rdb(int(server), directory, states, argument)
    else:
        _write_snapshot(int(server), directory, SnapshotName(name), argument)


def _write_snapshot(server_pid: int, directory: str, state: SnapshotName, target: str) -> NoReturn:
    if not target:
        system.lower_priority(DIGEST_NICENESS)
    work = exporting(FileSet(Volume(RealFileSystem(), directory), state.partition), state, target)
    try:
        while system.has_parent(server_pid):
            size = 0
            while size < CHECKED_BYTES and isinstance(step := next(work), int):
                size += step
            if not isinstance(step, int):
                step()
    except StopIteration as end:
        _exit(0, end.value)
    except (LogDamaged, RecordDamaged) as error:
        damage = damage_in(error, directory)
        _exit(DAMAGED_STATUS if blames_file(damage) else 1, damage.description)
    except OSError as error:
        _exit(1, str(error))
    except MemoryError:
        _exit(1, "its process ran out of memory")
    os._exit(1)


def _write_rdb(
    server_pid: int, directory: str, states: list[SnapshotName], content: str
) -> NoReturn:
    # These imports would nearly double the start of the other mode, which runs far more often.
    from respkv.data.commands.deliveries import return_all  # its package registers the value types
    from respkv.data.keyspace.keyspace import Keyspace
    from respkv.data.keyspace.rdb.versions import is_valkey
    from respkv.data.keyspace.snapshots.rdb_writer import REDIS, NeedsDialect, RdbWriter
    from respkv.replication.replica.snapshots.saved_states import loading_state

    def loaded(state: SnapshotName) -> Keyspace:
        backing = Backing(FileSet(volume, state.partition))
        keyspace = complete(loading_state(backing, state, 1))
        # Pages can change only in a cache with a limit. This one evicts nothing, which would write
        # to the server's directory.
        backing.budget.limit_bytes = UNLIMITED - 1
        return_all(keyspace, keyspace.now_ms)
        backing.budget.limit_bytes = UNLIMITED
        return keyspace

    wanted = content.partition("-for-")[2] or REDIS
    try:
        volume = Volume(RealFileSystem(), directory)
        keyspaces = list(map(loaded, states))
        with open(sys.stdout.fileno(), "r+b", closefd=False) as file:
            for dialect in dict.fromkeys([wanted, wanted.partition("-")[0], REDIS]):
                file.seek(0)
                file.truncate()
                writer = RdbWriter(file, dialect)
                for keyspace in keyspaces:
                    writer.add_libraries(keyspace)
                if not writer.holds_libraries():
                    continue
                try:
                    for each in keyspaces if content != "functions" else ():
                        for _ in writer.adding_keys(each, each.now_ms, each.clock_offset_ms):
                            if not system.has_parent(server_pid):
                                os._exit(1)
                except NeedsDialect:
                    continue
                if not writer.reduced_streams:  # or only a later format holds all of the data
                    break
            writer.finish()
        if dialect != wanted:
            _warn(
                f"the RDB file is for a recent {dialect}, because {wanted} cannot store the data's "
                "functions, field deadlines, or IDMP or XNACK state"
            )
        reader = "Valkey 9.1 or later" if is_valkey(writer.version) else "Redis 8.8 or later"
        if not writer.dialect.has_short_back_lengths:
            reader = "a release before Redis 8.8 or Valkey 9.1"
        for db, key in writer.ambiguous_keys:
            _warn(
                f"the RDB file needs {reader}, because of the stream {key[:100]!r} in "
                f"database {db}; for another server, use respkv export --for"
            )
    except (LogDamaged, OSError) as error:
        sys.exit(f"the RDB file could not be written: {error}")
    os._exit(0)  # An orderly exit would free each key.


def _warn(message: str) -> None:
    print(message, file=sys.stderr, flush=True)


def _exit(status: int, output: str) -> NoReturn:
    try:
        os.write(sys.stdout.fileno(), output.encode(errors="replace"))
    finally:
        os._exit(status)


if __name__ == "__main__":
    main(*sys.argv[1:])
