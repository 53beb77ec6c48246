"""`respkv wal dump` prints a log as text; `respkv wal salvage` shows or makes a lossy repair."""

import argparse
import os
import sys
from typing import Final

from respkv.log.damage import LogDamaged, UnknownFormat
from respkv.log.files import DirectoryLocked, FileSystem
from respkv.log.filesystem import RealFileSystem
from respkv.log.salvage import describe_segment, plan_salvage, salvage
from respkv.log.segment import segment_names
from respkv.node.multiraft.cluster_file import is_member
from respkv.replica.legacy.script_salvage import ScriptLoss, drop_script, find_script

_UNCHANGED: Final = "Nothing was changed. To do this: respkv wal salvage %s --accept-loss"


def wal(arguments: list[str]) -> int:
    """Run the verb; 1 when the log cannot be read or repaired."""
    options = _parser().parse_args(arguments)
    path: str = options.path
    if not os.path.exists(path) or (options.verb == "salvage" and not os.path.isdir(path)):
        print(
            f"respkv wal: there is no {path}: name the directory that the server has as --dir",
            file=sys.stderr,
        )
        return 1
    fs = RealFileSystem()
    try:
        if options.verb == "dump":
            _dump(fs, path)
            return 0
        fs.lock(path)
        try:
            return _salvage(fs, path, options.accept_loss)
        finally:
            fs.unlock(path)
    except BrokenPipeError:  # the reader of the output has left
        raise
    except (LogDamaged, UnknownFormat, DirectoryLocked, OSError, ValueError) as error:
        print(f"respkv wal: {error}", file=sys.stderr)
        return 1


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="respkv wal", description="Look at a log, or repair it.")
    verbs = parser.add_subparsers(dest="verb", required=True)
    dump = verbs.add_parser("dump", help="print it as text")
    dump.add_argument("path", metavar="FILE|DIR")
    salvage = verbs.add_parser("salvage", help="what a repair would lose, or the repair")
    salvage.add_argument("path", metavar="DIR")
    salvage.add_argument("--accept-loss", action="store_true", help="do it")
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
    loss = None if plan.whole is None else find_script(fs, path, plan.whole.partitions)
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
            "Nothing was changed. This directory is of a cluster's member, which must not forget "
            "what it has promised: move it away, start the node again, and see what it says of "
            "respkv cluster replace."
        )
        return 1
    salvage(fs, path, plan)
    print("done: the server will start with what is left")
    return 0


def _salvage_script(fs: FileSystem, path: str, loss: ScriptLoss, accept_loss: bool) -> int:
    """Drop a script that ended the server; a cluster's member forgets no promise by that."""
    print("\n".join(loss.lines))
    if is_member(fs, path):
        print(
            "This directory is of a cluster's member: do the same on every node of the cluster that "
            f"holds partition {loss.partition}, or their data will differ."
        )
    if not accept_loss:
        print(_UNCHANGED % path)
        return 1
    drop_script(fs, path, loss)
    print("done: the server will start without it")
    return 0
