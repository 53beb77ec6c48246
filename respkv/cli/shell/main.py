"""`respkv cli`: runs commands from its arguments, its input or a prompt."""

import argparse
import os
import re
import sys
from contextlib import closing
from typing import Final

from respkv.base.config.file import utf8_text
from respkv.base.config.option import ConfigError
from respkv.base.config.tokenizer import to_bytes, to_text
from respkv.cli.connection_options import add_options, tls_context, with_next_step
from respkv.cli.environment import drop_service_variables
from respkv.cli.shell.input import NO_EXEC, progress, split_line
from respkv.cli.shell.replies import Reply, format_raw, format_typed
from respkv.cli.shell.session import STREAMING, Argv, Session
from respkv.tools.remote.client import ErrorReply, Unreachable
from respkv.tools.remote.refusals import is_login_refused
from respkv.tools.remote.target import Target

_REPORTS: Final = re.compile(  # commands whose reply is text for people
    rb"(INFO|LOLWUT|CLIENT (LIST|INFO)|(RESPKV\.)?CLUSTER (NODES|INFO)|LATENCY (GRAPH|DOCTOR)"
    rb"|MEMORY (DOCTOR|MALLOC-STATS))\b"
)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="respkv cli",
        description="Run one command, each line of the input, or an interactive shell.",
        epilog="If no other password is given, that of REDISCLI_AUTH is used.",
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
    mode = parser.add_mutually_exclusive_group().add_argument
    mode("-x", dest="appends_input", action="store_true", help="the input is the last argument")
    mode("--eval", metavar="FILE", help="run a Lua script; the arguments are KEY ... , ARG ...")
    mode("--scan", action="store_true", help="list the keys; in cluster mode, those of all nodes")
    mode("--pipe", action="store_true", help="send the input's commands at once, to this node")
    add("--pattern", help="with --scan: list only the keys that match")
    add("--count", type=int, help="with --scan: keys for each request (default: 500)")
    add("--pipe-timeout", type=int, default=30, metavar="S",
        help="with --pipe: the longest wait for a reply (default: 30; 0: no limit)")  # fmt: skip
    add_options(parser)
    parser.set_defaults(password=parser.get_default("password") or None)
    add("command", nargs=argparse.REMAINDER, help="a command and its arguments, after all options")
    return parser


def _target(options: argparse.Namespace) -> tuple[Target, int]:
    """Return the server and the database, or raise a ValueError."""
    target, db = Target(options.host, options.port, options.password or ""), None
    if options.url is not None:
        from respkv.tools.migration.server import server_at

        server = server_at(options.url, target.password, "")
        target, db = server.seed, server.db
        if target.tls:
            options.tls = any((options.tls_cacert, options.tls_cacertdir, options.tls_cert))
    if not 0 < target.port < 65536:
        raise ValueError("the port must be between 1 and 65535")
    target.host.encode("idna")
    target.user, target.tls = target.user or options.user, tls_context(options) or target.tls
    return target, (db or 0) if options.db is None else options.db


def _command(options: argparse.Namespace) -> Argv:
    """Return the command of the arguments, which may be empty, or raise a ValueError."""
    argv = [os.fsencode(word) for word in options.command[options.command[:1] == ["--"] :]]
    if argv and (options.scan or options.pipe):
        raise ValueError("--scan and --pipe take no command")
    if not options.scan and (options.pattern, options.count) != (None, None):
        raise ValueError("--pattern and --count require --scan")
    if options.pipe_timeout < 0:
        raise ValueError("--pipe-timeout must not be negative")
    if options.appends_input and not argv:
        raise ValueError("-x requires a command, to which it adds the input")
    if options.eval is not None:
        try:
            script = utf8_text(options.eval)
        except ConfigError as error:
            raise ErrorReply(f"cannot read {error}") from None
        keys = argv.index(b",") if b"," in argv else len(argv)
        return [b"EVAL", script, b"%d" % keys, *argv[:keys], *argv[keys + 1 :]]
    return [*argv, sys.stdin.buffer.read()] if argv and options.appends_input else argv


def _open(target: Target, db: int, options: argparse.Namespace, finds_peers: bool) -> Session:
    """Connect. As in redis-cli, a refused REDISCLI_AUTH is no error: it may be another server's."""
    password = os.environ.get("REDISCLI_AUTH")
    if password and options.password is None and not target.password:
        with_password = target.peer(target.host, target.port)
        with_password.password = password
        try:
            return Session(with_password, db, options.is_resp3, finds_peers)
        except ErrorReply as refusal:
            if not is_login_refused(refusal):
                raise
            print(f"respkv cli: warning: REDISCLI_AUTH is refused: {refusal}", file=sys.stderr)
    return Session(target, db, options.is_resp3, finds_peers)


def cli(arguments: list[str]) -> int:
    """Return 1 if a command of the arguments or the input has failed."""
    drop_service_variables()
    parser = _parser()
    options = parser.parse_args(["--help"] if arguments == ["-h"] else arguments)
    is_raw = not sys.stdout.isatty() if options.raw is None else options.raw
    try:
        try:
            target, db = _target(options)
            argv = _command(options)
        except ValueError as error:
            parser.error(str(error))
        finds_peers = argv[0].upper() in STREAMING if argv else not (options.scan or options.pipe)
        with closing(_open(target, db, options, finds_peers)) as session:
            if argv:
                return _run(session, argv, is_raw)
            if options.scan:
                pattern = os.fsencode("*" if options.pattern is None else options.pattern)
                return _scan(
                    session, pattern, 500 if options.count is None else options.count, is_raw
                )
            if options.pipe:
                from respkv.cli.shell.pipe import Pipe

                return Pipe(session.connection, options.pipe_timeout).run()
            if sys.stdin.isatty() and sys.stdout.isatty():
                return _interact(session, is_raw)
            return _run_input(session, is_raw)
    except (ErrorReply, Unreachable) as error:
        print(f"respkv cli: {with_next_step(str(error))}", file=sys.stderr)
        return 1


def _run_input(session: Session, is_raw: bool) -> int:
    commands = errors = 0
    done = commands, 1, errors  # before the current command, or before its transaction
    try:
        for number, line in enumerate(sys.stdin.buffer, 1):
            if session.queued is None:
                done = commands, number, errors
            if not (argv := split_line(line)):
                continue
            if argv[0].upper() in (b"QUIT", b"EXIT"):
                break
            has_failed = _run(session, argv, is_raw)
            if has_failed and argv[0].upper() in (b"SELECT", b"MULTI"):
                raise ErrorReply("the command has failed, and the rest of the input depends on it")
            commands, errors = commands + 1, errors + has_failed
    except ErrorReply as error:
        raise ErrorReply(f"line {number}: {error}. {progress(*done)}") from None
    except Unreachable as error:
        rest = f"none after line {number}"
        raise Unreachable(f"line {number}: {error}. {progress(*done, rest)}") from None
    if session.queued is not None:
        raise ErrorReply(f"line {done[1]}: {NO_EXEC}. {progress(*done)}")
    return int(errors > 0)


def _scan(session: Session, pattern: bytes, count: int, is_raw: bool) -> int:
    mode = session.run([b"HELLO"], lambda _: None).fields().get("mode")
    name = b"CLUSTERSCAN" if mode and mode.text == b"cluster" else b"SCAN"
    cursor, format_key = b"", format_raw if is_raw else format_typed
    while cursor != b"0":
        argv = [name, cursor or b"0", b"MATCH", pattern, b"COUNT", b"%d" % count]
        reply = session.run(argv, lambda _: None)
        if reply.error:
            raise ErrorReply(reply.error)
        cursor = reply.items[0].text
        sys.stdout.buffer.write(b"".join([format_key(key) + b"\n" for key in reply.items[1].items]))
        sys.stdout.buffer.flush()
    return 0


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
            for argv in filter(None, map(split_line, lines)):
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
        except (ErrorReply, Unreachable) as error:
            print(f"(error) {error}")
