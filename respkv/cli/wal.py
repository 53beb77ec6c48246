"""`respkv wal`: `dump` prints the WAL as text; `salvage` previews or performs a lossy repair."""

import argparse
import os
import shlex
import sys
from contextlib import ExitStack
from typing import Final

from respkv.base.errors import LOST_QUORUM_ADVICE
from respkv.base.groups import group_name
from respkv.cli.suggestions import parse_options
from respkv.data.keyspace.slots import PARTITIONS_MAX
from respkv.data.log.damage import ForeignDirectory, LogDamaged, UnknownFormat
from respkv.data.log.directory import holds_data
from respkv.data.log.files import DirectoryLocked, FileSystem
from respkv.data.log.filesystem import RealFileSystem
from respkv.data.log.salvage import describe_segment, needed_states, plan_salvage, salvage
from respkv.data.log.segment import segment_names
from respkv.data.storage.volume import RECORDS
from respkv.replication.cluster.join import rejoin_steps
from respkv.replication.replica.legacy.script_salvage import ScriptLoss, drop_script, find_script
from respkv.server.member.membership.rollback_guard import is_marked_rolled_back
from respkv.server.member.multiraft.cluster_file import is_member, stored_membership
from respkv.server.node.host.foreign_files import is_foreign, refuse_irregular_segments
from respkv.tools.backup.errors import BackupError
from respkv.tools.backup.history.directory import (
    ReadOnlyFileSystem,
    SavedState,
    node_directories,
)
from respkv.tools.backup.history.survivors import history_of_directories
from respkv.tools.backup.store.ownership import OwnerPreservingFileSystem

_UNCHANGED: Final = (
    "Nothing was changed. To apply this repair, run: respkv wal salvage %s --accept-loss"
)
_UNDO: Final = (
    "To undo a write that the log still holds, such as FLUSHALL, find its ID with\n"
    "  respkv backup log --from-dir {path} --command FLUSHALL\n"
    "and run this against a new server with an empty directory:\n"
    "  respkv restore --from-dir {path} --before ID\n"
    "In a cluster, list the directories of all nodes. See docs/backup.md#undo-a-flushall"
)
_ROLLED_BACK: Final = (
    "A peer has found that this is an older copy of the node's directory, so no node starts on it. "
    "If the current directory exists, use that; see docs/maintenance.md#copied-and-restored-directories"
)
_MEMBER: Final = (
    "Nothing was changed. This directory belongs to a cluster member, which must not lose its Raft "
    "state.\n"
    f"If the other nodes have a quorum, {rejoin_steps()}. Then run the "
    "respkv cluster replace command that it logs.\n"
    f"If they can never have one again, {LOST_QUORUM_ADVICE}. With --accept-loss, the restore also "
    "reads damaged directories."
)
_RESTORE: Final = (
    "To recover what is readable without changing the directory, run this against a new server "
    "with an empty directory:\n"
    "  respkv restore --from-dir {path} --accept-loss\n"
    "A backup may be more complete; see docs/backup.md#damaged-or-copied-directory"
)
_NOTHING_READABLE: Final = (
    "No data can be restored from this directory. Put an intact copy of the file back, or run "
    "this against a new server with an empty directory, if you have a backup: respkv restore URL"
)


def wal(arguments: list[str]) -> int:
    """Run a subcommand; return 1 if the WAL cannot be read, or needs a repair that was not made."""
    options = parse_options(_parser(), arguments)
    path: str = options.path
    if not os.path.exists(path) or (options.subcommand == "salvage" and not os.path.isdir(path)):
        problem = "is not a directory" if os.path.exists(path) else "does not exist"
        print(
            f"respkv wal: {path} {problem}; give the server's data directory (its --dir)",
            file=sys.stderr,
        )
        return 1
    try:
        if os.path.isdir(path):
            _require_node_directory(path, options.subcommand)
        if options.subcommand == "dump":
            _dump(ReadOnlyFileSystem(), path)
            return 0
        fs = OwnerPreservingFileSystem(path, "identity")
        return _salvage(fs, path, options.accept_loss)
    except BrokenPipeError:  # the output pipe was closed
        raise
    except PermissionError as error:
        print(f"respkv wal: {error}; run this as the server's user", file=sys.stderr)
        return 1
    except (
        LogDamaged,
        UnknownFormat,
        ForeignDirectory,
        DirectoryLocked,
        OSError,
        ValueError,
    ) as error:
        print(f"respkv wal: {error}", file=sys.stderr)
        return 1


def _require_node_directory(path: str, subcommand: str) -> None:
    """Raise ValueError for a directory whose log would pass as intact because it has none."""
    if (nodes := node_directories(path)) != [path]:
        commands = [f"\n  respkv wal {subcommand} {shlex.quote(each)}" for each in nodes]
        raise ValueError(f"each process in {path} has its own log. Run:{''.join(commands)}")
    refuse_irregular_segments(path)
    fs = RealFileSystem()
    has_identity = "identity" in fs.names(path) and not is_foreign(path, "identity")
    if not (holds_data(fs, path) or has_identity):
        raise ValueError(f"{path} holds no WAL; give the server's data directory (its --dir)")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="respkv wal", description="Inspect or repair the write-ahead log (WAL)."
    )
    subcommands = parser.add_subparsers(dest="subcommand", required=True, metavar="SUBCOMMAND")
    dump = subcommands.add_parser("dump", help="print the WAL as text")
    dump.add_argument("path", metavar="FILE|DIR", help="a WAL segment or a data directory")
    salvage = subcommands.add_parser("salvage", help="preview or perform a lossy repair")
    salvage.add_argument("path", metavar="DIR", help="the data directory of a stopped server")
    salvage.add_argument(
        "--accept-loss", action="store_true", help="perform the repair, and lose the listed data"
    )
    return parser


def _dump(fs: FileSystem, path: str) -> None:
    if os.path.isdir(path):
        directory, names = path, segment_names(fs, path)
    else:
        directory, names = os.path.dirname(path) or ".", [os.path.basename(path)]
    for name in names:
        for line in describe_segment(fs, directory, name):
            print(line)


def _salvage(fs: FileSystem, path: str, accept_loss: bool) -> int:
    fs.lock(path)
    has_peers = True  # if the cluster file itself is damaged
    try:
        has_peers = is_member(fs, path)
        status = _repair(fs, path, accept_loss, has_peers)
    except LogDamaged as damage:
        print(f"{damage.description}. This tool cannot repair that.")
        if os.path.basename(damage.file).startswith(RECORDS):
            print("First start the server: it repairs a record that it can get from elsewhere.")
        status = None
    finally:
        fs.unlock(path)
    if status is None:
        print(_MEMBER if has_peers else _restore_advice(path))
        return 1
    return status


def _repair(fs: FileSystem, path: str, accept_loss: bool, has_peers: bool) -> int | None:
    """Preview or make a repair. Return the exit status, or None if a restore is an alternative.

    Raises:
        LogDamaged: no repair would let a server start.
    """
    if has_peers and is_marked_rolled_back(fs, path):
        print(_ROLLED_BACK)
        return None
    node_id, topology = stored_membership(fs, path)
    children = range(topology.initial_partitions, PARTITIONS_MAX) if topology else range(0)
    plan = plan_salvage(fs, path, children, is_standalone=not node_id)
    for name in needed_states(fs, path, plan):
        state = SavedState(path, name)
        state.verify()
        if state.loss is not None:
            raise state.loss.damage
    loss = None if plan.intact is None else find_script(fs, path, plan.intact.partitions)
    if loss is not None:
        return _salvage_script(fs, path, loss, accept_loss)
    print("\n".join(plan.lines))
    if not plan.needed:
        if plan.partitions:
            print(_UNDO.format(path=shlex.quote(path)))
        return 0
    if has_peers:
        return None
    if not accept_loss:
        print(_UNCHANGED % shlex.quote(path))
        return None
    salvage(fs, path, plan)
    print("done: the server will start with the remaining data")
    return 0


def _restore_advice(path: str) -> str:
    """Advise `restore --from-dir` only if it can read something. The directory must be unlocked."""
    try:
        with ExitStack() as resources:
            history = history_of_directories([path], True, resources)
    except BackupError:
        return _NOTHING_READABLE
    warnings = [f"The restore will report: {warning}" for warning in history.warnings]
    return "\n".join([_RESTORE.format(path=shlex.quote(path)), *warnings])


def _salvage_script(fs: FileSystem, path: str, loss: ScriptLoss, accept_loss: bool) -> int:
    """Drop a script that crashed the server. No Raft state is lost, so a member may do this too."""
    print("\n".join(loss.lines))
    if is_member(fs, path):
        print(
            "This directory belongs to a cluster member. Repeat this on every node of the cluster "
            f"that holds {group_name(loss.partition)}, or the replicas will diverge."
        )
    if not accept_loss:
        print(_UNCHANGED % shlex.quote(path))
        return 1
    drop_script(fs, path, loss)
    print("done: the server will start without the script")
    return 0
