"""`respkv wal`: `dump` prints the WAL as text; `salvage` previews or performs a lossy repair."""

import argparse
import os
import sys
from typing import Final

from respkv.cli.suggestions import parse_options
from respkv.log.damage import LogDamaged, UnknownFormat
from respkv.log.files import DirectoryLocked, FileSystem
from respkv.log.filesystem import RealFileSystem
from respkv.log.salvage import describe_segment, plan_salvage, salvage
from respkv.log.segment import segment_names
from respkv.node.multiraft.cluster_file import is_member
from respkv.replica.legacy.script_salvage import ScriptLoss, drop_script, find_script

_UNCHANGED: Final = (
    "Nothing was changed. To apply this repair, run: respkv wal salvage %s --accept-loss"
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
    fs = RealFileSystem()
    try:
        if options.subcommand == "dump":
            _dump(fs, path)
            return 0
        fs.lock(path)
        try:
            return _salvage(fs, path, options.accept_loss)
        finally:
            fs.unlock(path)
    except BrokenPipeError:  # the output pipe was closed
        raise
    except (LogDamaged, UnknownFormat, DirectoryLocked, OSError, ValueError) as error:
        print(f"respkv wal: {error}", file=sys.stderr)
        return 1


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
    plan = plan_salvage(fs, path)
    loss = None if plan.intact is None else find_script(fs, path, plan.intact.partitions)
    if loss is not None:
        return _salvage_script(fs, path, loss, accept_loss)
    print("\n".join(plan.lines))
    if not plan.needed:
        return 0
    if not accept_loss:
        print(_UNCHANGED % path)
        return 1
    if is_member(fs, path):
        print(
            "Nothing was changed. This directory belongs to a cluster member, which must not lose "
            "its Raft state. Move the directory away, restart the node, and run the "
            "respkv cluster replace command that it logs."
        )
        return 1
    salvage(fs, path, plan)
    print("done: the server will start with the remaining data")
    return 0


def _salvage_script(fs: FileSystem, path: str, loss: ScriptLoss, accept_loss: bool) -> int:
    """Drop a script that crashed the server. No Raft state is lost, so a member may do this too."""
    print("\n".join(loss.lines))
    if is_member(fs, path):
        print(
            "This directory belongs to a cluster member. Repeat this on every node of the cluster "
            f"that holds partition {loss.partition}, or the replicas will diverge."
        )
    if not accept_loss:
        print(_UNCHANGED % path)
        return 1
    drop_script(fs, path, loss)
    print("done: the server will start without the script")
    return 0
