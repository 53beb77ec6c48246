"""Options and error handling that the tools for backups and migration share."""

import argparse
import json
import os
import sys
from collections.abc import Callable
from typing import Any, Final

from respkv.base.errors import CommandError
from respkv.cli.connection_options import (
    add_options,
    current_file_password,
    tls_context,
    with_next_step,
)
from respkv.cli.environment import drop_service_variables
from respkv.cli.suggestions import parse_options
from respkv.data.commands.common.glob import Matcher, matcher
from respkv.tools.backup.times import parse_time
from respkv.tools.remote.client import ErrorReply, TlsFailure, Unreachable
from respkv.tools.remote.errors import ToolError
from respkv.tools.remote.target import Target

URL_HELP: Final = "a directory, or s3://BUCKET/PREFIX"
TIME_HELP: Final = "ISO 8601 (local time if without a zone), Unix time, now, or relative: -15m"
_TIME_OPTIONS: Final = ("--at", "--since", "--until")


def shared_options(is_offline: bool = False) -> argparse.ArgumentParser:
    """Return a parent parser with the connection options and --json.

    The help of an offline tool omits --host and --port, which `check_offline` refuses.
    """
    drop_service_variables()
    shared = argparse.ArgumentParser(add_help=False)
    add_options(shared)
    for action in shared._actions:
        if is_offline and action.dest in ("host", "port"):
            action.help = argparse.SUPPRESS
    address = shared.get_default("host"), shared.get_default("port")
    shared.set_defaults(host=None, port=None, default_address=address)  # see `parse`
    shared.add_argument("--json", action="store_true", help="print the result as JSON")
    return shared


def add_timeout_option(parser: argparse.ArgumentParser) -> None:
    """Add --timeout."""
    parser.add_argument(
        "--timeout",
        type=float,
        default=30,
        metavar="SECONDS",
        help="how long to wait for unavailable nodes (default: 30)",
    )


def add_source_options(parser: argparse.ArgumentParser) -> None:
    """Add the two ways to name a history: URL, or --from-dir."""
    parser.add_argument("url", nargs="?", metavar="URL", help=f"the backup: {URL_HELP}")
    parser.add_argument(
        "--from-dir",
        nargs="+",
        action="extend",
        metavar="DIR",
        help="instead of a backup, read the data directories of stopped nodes, or snapshot files",
    )


def add_period_options(parser: argparse.ArgumentParser, subject: str) -> None:
    """Add --since and --until."""
    add, time = parser.add_argument, option_type(parse_time)
    add("--since", type=time, metavar="TIME", help=f"{subject} from this time on: {TIME_HELP}")
    add("--until", type=time, metavar="TIME", help=f"{subject} up to this time")


def period(options: argparse.Namespace) -> tuple[int | None, int | None]:
    """Return --since and --until as Unix times, and print how they were understood."""
    for given in filter(None, (options.since, options.until)):
        print(given[1], file=sys.stderr)
    since_ms, until_ms = [given and given[0] for given in (options.since, options.until)]
    if options.since and options.until and since_ms > until_ms:
        raise ToolError("--since is later than --until: swap them")
    return since_ms, until_ms


def parse_user(text: str) -> str:
    """Return the name of an ACL user, or raise ValueError."""
    if not text:
        raise ValueError("the name is empty; clients without a login are the user default")
    return text


def check_offline(parser: argparse.ArgumentParser, options: argparse.Namespace) -> None:
    """For a tool that connects to no server: refuse an address, and --user without a password.

    A script may pass the same login to all tools, so that only gets a warning.
    """
    if options.has_address:
        parser.error(
            "this command reads only stored data, and connects to no server; omit --host and --port"
        )
    message = (
        "--user is a login and no filter, and this command connects to no server; to find a "
        "user's writes, run respkv backup log --user"
    )
    if options.user and not options.password:
        parser.error(message)
    if options.user:
        print(f"{parser.prog}: warning: {message}", file=sys.stderr)


def option_type[Parsed](parse: Callable[[str], Parsed]) -> Callable[[str], Parsed]:
    """Return an argparse type that shows the message of the parser's ValueError."""

    def checked(text: str) -> Parsed:
        try:
            return parse(text)
        except ValueError as error:
            raise argparse.ArgumentTypeError(str(error)) from None

    return checked


def add_match_option(parser: argparse.ArgumentParser, help_text: str) -> None:
    """Add --match. After `parse`, it is one predicate for all its patterns, or None."""
    parser.add_argument(
        "--match",
        type=option_type(_parse_pattern),
        action="append",
        metavar="PATTERN",
        help=f"{help_text}; may be repeated",
    )


def _parse_pattern(text: str) -> Matcher:
    """Return the predicate for a glob pattern, as KEYS interprets it."""
    try:
        return matcher(os.fsencode(text))
    except CommandError as error:
        raise ValueError(error.text.decode().removeprefix("ERR ")) from None


def _any_of(matchers: list[Matcher]) -> Matcher:
    if len(matchers) == 1:
        return matchers[0]
    return lambda key: any(matches(key) for matches in matchers)


def parse(
    parser: argparse.ArgumentParser, arguments: list[str], needs_source: bool = True
) -> argparse.Namespace:
    """Parse the arguments. The result has the connection settings as `target`."""
    joined: list[str] = []
    for argument in arguments:  # argparse would take a relative time for an option
        if (
            joined
            and joined[-1] in _TIME_OPTIONS
            and argument[:1] == "-"
            and argument[1:2].isdigit()
        ):
            joined[-1] += f"={argument}"
        else:
            joined.append(argument)
    options = parse_options(parser, joined)
    if (
        needs_source
        and "from_dir" in options
        and (options.url is None) == (options.from_dir is None)
    ):
        parser.error("give either the URL of a backup, or --from-dir DIR")
    if "match" in options and options.tls_key and not options.tls:
        parser.error("--key is the private key for --tls; to choose keys, use --match PATTERN")
    if getattr(options, "match", None):
        options.match = _any_of(options.match)
    try:
        tls = tls_context(options, reloads=True)
    except ValueError as error:
        parser.error(str(error))
    options.has_address = options.host is not None or options.port is not None
    host, port = options.default_address
    options.host = host if options.host is None else options.host
    options.port = port if options.port is None else options.port
    options.target = Target(options.host, options.port, options.password, 5.0, tls, options.user)
    if options.password and options.password == current_file_password():
        options.target.reread_password = current_file_password
    return options


def show(options: argparse.Namespace, result: dict[str, Any], lines: list[str]) -> None:
    """Print a result as JSON or as text."""
    print(json.dumps(result) if options.json else "\n".join(lines), flush=True)


def run_reporting_errors(
    program: str,
    options: argparse.Namespace,
    run: Callable[[argparse.Namespace], int],
    failure_status: int = 1,
) -> int:
    """Run a tool. If it fails, print why, also as JSON under --json, and return that status."""
    try:
        return run(options)
    except (ToolError, ErrorReply, Unreachable) as error:
        message = " ".join([_explain(error), *getattr(error, "__notes__", [])])
    except BrokenPipeError:  # the output pipe was closed
        raise
    except OSError as error:
        message = f"{error}. Check the permissions and the free space, also of TMPDIR."
    print(f"{program}: {message}", file=sys.stderr)
    if options.json:
        print(json.dumps({"error": message}))
    return failure_status


def _explain(error: Exception) -> str:
    text = with_next_step(str(error)).rstrip(".")
    if isinstance(error, Unreachable) and not isinstance(error, TlsFailure):
        return f"{text}. Specify a running node with --host and --port."
    if text.startswith("NOPERM"):
        return f"{text}. Log in as an administrator, with --user and --password."
    if text.startswith("OOM"):
        return f"the target is out of memory ({text}): raise its maxmemory."
    if "exceeds the replication limit" in text:
        return f"one element of a key is too large ({text}): choose a standalone server as target."
    return f"{text}."
