"""`respkv cli`: runs commands from its arguments, its input or a prompt."""

import argparse
import codecs
import os
import re
import sys
from contextlib import closing
from typing import Final

from respkv.cli.connection_options import add_options, tls_context, with_next_step
from respkv.cli.environment import drop_service_variables
from respkv.cli.shell.replies import Reply, format_raw, format_typed
from respkv.cli.shell.session import STREAMING, Argv, Session
from respkv.config.tokenizer import split_words, to_bytes, to_text
from respkv.remote.client import Refused, Unreachable
from respkv.remote.target import Target

_REPORTS: Final = re.compile(  # commands whose reply is text for people
    rb"(INFO|LOLWUT|CLIENT (LIST|INFO)|(RESPKV\.)?CLUSTER (NODES|INFO)|LATENCY (GRAPH|DOCTOR)"
    rb"|MEMORY (DOCTOR|MALLOC-STATS))\b"
)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="respkv cli",
        description="Run one command, each line of the input, or an interactive shell.",
        add_help=False,
        allow_abbrev=False,
    )
    add = parser.add_argument
    add("--help", action="help", help="show this help message and exit")
    add("-h", dest="host", help="the same as --host")
    add("-p", dest="port", type=int, help="the same as --port")
    add("-a", dest="password", help="the same as --password")
    add("-n", dest="db", type=int, help="database number")
    add("-u", dest="url", help="redis[s]://[USER:PASSWORD@]HOST:PORT[/DB]")
    add("-3", dest="is_resp3", action="store_true", help="use RESP3")
    add("-c", action="store_true", help="has no effect: redirects are always followed")
    add("--raw", action=argparse.BooleanOptionalAction, help="print bare values, as into a pipe")
    add_options(parser)
    add("command", nargs=argparse.REMAINDER, help="a command and its arguments, after all options")
    return parser


def _target(options: argparse.Namespace) -> tuple[Target, int]:
    """Return the server and the database, or raise a ValueError."""
    target, db = Target(options.host, options.port, options.password), None
    if options.url is not None:
        from respkv.migration.server import server_at

        server = server_at(options.url, options.password, "")
        target, db = server.seed, server.db
        if target.tls:
            options.tls = any((options.tls_cacert, options.tls_cacertdir, options.tls_cert))
    if not 0 < target.port < 65536:
        raise ValueError("the port must be between 1 and 65535")
    target.host.encode("idna")
    target.user, target.tls = target.user or options.user, tls_context(options) or target.tls
    return target, (db or 0) if options.db is None else options.db


def cli(arguments: list[str]) -> int:
    """Return 1 if a command of the arguments or the input has failed."""
    drop_service_variables()
    parser = _parser()
    options = parser.parse_args(["--help"] if arguments == ["-h"] else arguments)
    try:
        target, db = _target(options)
    except ValueError as error:
        parser.error(str(error))
    is_raw = not sys.stdout.isatty() if options.raw is None else options.raw
    argv = [os.fsencode(word) for word in options.command[options.command[:1] == ["--"] :]]
    finds_peers = not argv or argv[0].upper() in STREAMING
    try:
        with closing(Session(target, db, options.is_resp3, finds_peers)) as session:
            if argv:
                return _run(session, argv, is_raw)
            if sys.stdin.isatty() and sys.stdout.isatty():
                return _interact(session, is_raw)
            status = 0
            for argv in filter(None, map(_split, sys.stdin.buffer)):
                if argv[0].upper() in (b"QUIT", b"EXIT"):
                    break
                has_failed = _run(session, argv, is_raw)
                if has_failed and argv[0].upper() in (b"SELECT", b"MULTI"):
                    raise Refused("the rest of the input depends on that command, and has not run")
                status |= has_failed
            if session.queued is not None:
                raise Refused("the input ends without EXEC, so its transaction has not run")
            return status
    except (Refused, Unreachable) as error:
        print(f"respkv cli: {with_next_step(str(error))}", file=sys.stderr)
        return 1


def _split(line: bytes) -> Argv:
    if b"\0" in line:
        raise Refused('the input has a NUL byte; save it as UTF-8, and write that byte as "\\x00"')
    line = line.removeprefix(codecs.BOM_UTF8).strip(b" \t\r\n")
    argv = split_words(line)
    if argv is None:
        raise Refused("Invalid argument(s): unbalanced quotes")
    # Outside quotes, it would make the next command into arguments, as of a DEL.
    if b"\r" in line and len(split_words(line.replace(b"\r", b" x ")) or ()) != len(argv):
        raise Refused("the input has a carriage return within a line; save it with line feeds")
    return argv


def _run(session: Session, argv: Argv, is_raw: bool) -> int:
    def show(reply: Reply) -> None:
        if reply.kind in b"$=" and _REPORTS.match(b" ".join(argv[:2]).upper()):
            text = reply.text.removesuffix(b"\n")
        else:
            text = format_raw(reply) if is_raw else format_typed(reply)
        sys.stdout.buffer.write(text + b"\n")
        sys.stdout.buffer.flush()

    if argv[0].upper() in STREAMING and session.queued is None and not is_raw:
        print("Reading messages... (press Ctrl-C to quit)", flush=True)
    reply = session.run(argv, show)
    return int(any(each.error for each in (reply, *reply.items)))


def _interact(session: Session, is_raw: bool) -> int:
    from respkv.cli.shell.prompt import Commands, create_prompt

    commands = Commands()
    prompt, needs_docs = create_prompt(commands), True
    while True:
        name = b""
        try:
            if needs_docs and session.queued is None:
                needs_docs = False
                commands.load(session.run([b"COMMAND", b"DOCS"], lambda _: None))
            state = f"[{session.db}]" * bool(session.db) + "(TX)" * (session.queued is not None)
            lines = to_bytes(prompt.prompt(f"{session.name}{state}> ")).splitlines()
            for argv in filter(None, map(_split, lines)):
                name = argv[0].upper()
                if name in (b"QUIT", b"EXIT"):
                    return 0
                if name == b"HELP":
                    print(commands.describe(list(map(to_text, argv[1:]))))
                elif name == b"CLEAR":
                    prompt.app.renderer.clear()
                else:
                    _run(session, argv, is_raw)
                    needs_docs |= name in (b"AUTH", b"HELLO") and not commands.docs
        except EOFError:
            return 0
        except KeyboardInterrupt:
            if name:
                print("" if name in STREAMING else "\nthe command may or may not have run")
        except (Refused, Unreachable) as error:
            print(f"(error) {error}")
