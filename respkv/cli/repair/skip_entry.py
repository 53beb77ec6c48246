"""`respkv skip-entry`: discards the log entry that a node is stuck on."""

import argparse
import json
import sys
import time
from typing import Final

from respkv.base.groups import group_name
from respkv.cli.backup import common
from respkv.tools.admin.waiting import POLL_SECONDS
from respkv.tools.remote.client import ErrorReply, Unreachable
from respkv.tools.remote.errors import ToolError

_NEXT_STEP: Final = (
    "Start the node and a majority of the partition's replicas, and run this command again to "
    "learn the outcome. While one of them can apply the entry, it is not skipped"
)
_UNKNOWN: Final = (
    "The node may have got the request, so the entry may be skipped; the node's log then says so. "
    "The request lapses 2 s from now. "
)


def skip_entry(arguments: list[str]) -> int:
    """Return 0 once the entry is skipped."""
    parser = argparse.ArgumentParser(
        prog="respkv skip-entry",
        description="Discard a log entry that crashes every node which applies it, even if a client "
        "has received a success reply for it. The alarm entry_stuck names the entry.",
        parents=[common.shared_options()],
    )
    parser.add_argument("index", type=int, metavar="INDEX", help="the entry's index in the log")
    parser.add_argument("--partition", type=int, default=0, metavar="N", help="default: 0")
    common.add_timeout_option(parser)
    return common.run_reporting_errors(parser.prog, common.parse(parser, arguments), _run)


def _run(options: argparse.Namespace) -> int:
    partition, index = options.partition, options.index
    commands = _skipped_commands(options)
    if options.json:
        print(json.dumps({"partition": partition, "index": index, "commands": commands}))
    else:
        print(f"Entry {index} of {group_name(partition)} is skipped. It had: {commands}")
    return 0


def _skipped_commands(options: argparse.Namespace) -> str:
    """Keep approving the skip. The node may be in another attempt, or restarting after one."""
    deadline, outcome = time.monotonic() + options.timeout, "The node has not got the request. "
    shown = ""
    while True:
        try:
            with options.target.connect() as client:
                outcome = _UNKNOWN
                argv = "RESPKV.SKIP", str(options.partition), str(options.index)
                commands: str = client.call_text(*argv)
                return commands
        except (ErrorReply, Unreachable) as error:
            if isinstance(error, ErrorReply) and "TRYAGAIN" not in str(error):
                raise
            if time.monotonic() > deadline:
                raise ToolError(f"{error}. {outcome}{_NEXT_STEP}") from None
            if str(error) != shown and not options.json:
                shown = str(error)
                print(f"waiting: {shown.removeprefix('TRYAGAIN ')}", file=sys.stderr)
        time.sleep(POLL_SECONDS)
