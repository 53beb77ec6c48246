"""Commands that act on the node: INFO, CONFIG, COMMAND, snapshots, SHUTDOWN (as in Redis 7.0)."""

import logging
import time
from typing import Final

from respkv.acl.user import DEFAULT
from respkv.commands.common.glob import matcher
from respkv.commands.introspection import describe
from respkv.commands.introspection.help import declare_help
from respkv.commands.table import (
    ADMIN,
    ALLOW_BUSY,
    CONNECTION,
    FAST,
    INTERNAL,
    LOADING,
    NO_ASYNC_LOADING,
    NO_MULTI,
    NOSCRIPT,
    STALE,
    UNORDERED,
    VARIES,
    command,
    container,
    resolve,
)
from respkv.config import Config, InvalidArgument, option_of
from respkv.config.option import Option
from respkv.config.options import PROTECTED
from respkv.config.tokenizer import to_bytes, to_text
from respkv.errors import BadSyntax, CommandError, quoted
from respkv.node.commands.acl import save_users
from respkv.node.frontend.connection import Connection
from respkv.node.frontend.dispatch import LATER
from respkv.node.host.config_file import rewrite_config
from respkv.node.host.open_files import clients_possible
from respkv.node.host.option_warnings import warn_of_appendfsync
from respkv.node.info import info_text, master_of, master_offset, replicas_of
from respkv.node.replicated.sentinel.subcommands import answer_sentinel
from respkv.node.runtime.snapshot_scheduler import SAVE
from respkv.wire.reply import OK, Reply, Verbatim
from respkv.wire.run import Argv

logger = logging.getLogger("respkv")

_ALWAYS = CONNECTION | LOADING | STALE
# The errors of CONFIG SET for these options when the server cannot bind the new address.
_NOT_LISTENING: Final = {
    "port": "Unable to listen on this port. Check server logs.",
    "bind": "Failed to bind to specified addresses.",
    "client-listener": "Unable to listen on one of these ports. Check server logs.",
    "tls-port": "Unable to listen on this port. Check server logs.",
}
_NO_TLS: Final = "Unable to update TLS configuration. Check server logs."
_TOO_MANY_CLIENTS: Final = (
    "The operating system is not able to handle the specified number of clients, try with"
)


@command(arity=-1, flags=_ALWAYS, group="server", categories=("dangerous",),
         tips=("nondeterministic_output", "request_policy:all_shards", "response_policy:special"))  # fmt: skip
def info(session: Connection, argv: Argv) -> Reply:
    """Return the requested INFO sections."""
    sections = [section.decode(errors="replace").lower() for section in argv[1:]]
    return Verbatim(info_text(session.node, sections).encode())


@command(arity=1, flags=_ALWAYS | FAST, group="server", tips=VARIES)
def time_(session: Connection, argv: Argv) -> Reply:
    """Return the wall clock as seconds and microseconds."""
    seconds, nanoseconds = divmod(time.time_ns(), 1_000_000_000)
    return [b"%d" % seconds, b"%d" % (nanoseconds // 1000)]


container("CONFIG", flags=CONNECTION, group="server")


@command(name="CONFIG|GET", arity=-3, flags=_ALWAYS | ADMIN | NOSCRIPT, group="server")
def config_get(session: Connection, argv: Argv) -> Reply:
    """Return the directives that match the patterns, with their values."""
    found = session.node.config.matching(argv[2:], matcher)
    return {name.encode(): to_bytes(value) for name, value in found.items()}


@command(name="CONFIG|SET", arity=-4, flags=_ALWAYS | ADMIN | NOSCRIPT, group="server",
         tips=("request_policy:all_nodes", "response_policy:all_succeeded"))  # fmt: skip
def config_set(session: Connection, argv: Argv) -> Reply:
    """Change mutable directives: all of the given ones, or none."""
    if len(argv) % 2:
        raise BadSyntax()
    changes: list[tuple[Option, str]] = []
    names: list[str] = []
    refusal: CommandError | None = None
    config = session.node.config
    for name, value in zip(argv[2::2], argv[3::2], strict=True):
        given = name.decode(errors="replace")
        option = option_of(given)
        if option is None:
            refusal = refusal or CommandError(
                b"ERR Unknown option or number of arguments for CONFIG SET - '%b'" % quoted(name)
            )
            continue
        if option.name in PROTECTED and not _may_change_protected(session):
            refusal = refusal or _not_set(given, "can't set protected config")
        elif not option.mutable:
            refusal = refusal or _not_set(given, "can't set immutable config")
        elif given.lower() in names:
            refusal = refusal or _not_set(given, "duplicate parameter")
        names.append(given.lower())
        changes.append((option, to_text(value)))
    if "requirepass" in names and DEFAULT in session.node.users.rules:
        refusal = refusal or _not_set(
            "requirepass", "the user default has its own ACL rules: use ACL SETUSER instead"
        )
    if refusal is not None:
        raise refusal
    before = [(option, config.unredacted_text(option.name)) for option, _ in changes]
    try:
        config.apply(changes)
    except InvalidArgument as error:
        at = next(at for at, (option, _) in enumerate(changes) if option.name == error.name)
        raise _not_set(names[at], str(error)) from None
    possible = clients_possible(config) if "maxclients" in names else config["maxclients"]
    if possible < config["maxclients"]:
        config.apply(before)
        raise _not_set("maxclients", f"{_TOO_MANY_CLIENTS} {possible}")
    _apply(session, names, before)
    for warning in config.pop_warnings():
        logger.warning("CONFIG SET: %s", warning)
    if "appendfsync" in names:
        warn_of_appendfsync(config)
    if "requirepass" in names:
        session.node.users.password_changed()
    session.node.config_changed()
    return OK


def _apply(session: Connection, names: list[str], before: list[tuple[Option, str]]) -> None:
    """Rebind listeners and reload certificates for the changed options; roll back on failure.

    Raises:
        CommandError: an address cannot be bound, or the certificates cannot be loaded.
    """
    node = session.node
    reasons = _NOT_LISTENING
    try:
        node.process.listen()
        if any([name.startswith("tls-") for name in names]):
            reasons = dict.fromkeys([name for name in names if name.startswith("tls-")], _NO_TLS)
            node.certificates.read()
    except OSError as error:
        logger.warning("CONFIG SET: %s", error)
        node.config.apply(before)
        node.process.listen()
        failed = next(name for name in names if name in reasons)
        raise _not_set(failed, reasons[failed]) from None


def _may_change_protected(session: Connection) -> bool:
    allowed = session.node.config["enable-protected-configs"]
    return allowed == "yes" or (allowed == "local" and session.is_local)


def _not_set(name: str, reason: str) -> CommandError:
    message = f"ERR CONFIG SET failed (possibly related to argument '{name}') - {reason}"
    return CommandError(to_bytes(message))


@command(name="CONFIG|REWRITE", arity=2, flags=_ALWAYS | ADMIN | NOSCRIPT, group="server")
def config_rewrite(session: Connection, argv: Argv) -> Reply:
    """Write the current options to the configuration file, preserving its comments."""
    config, users = session.node.config, session.node.users
    if config["processes"]:  # this node's ports, directory and maxmemory differ from the file's
        raise CommandError(
            b"ERR The nodes of --processes share one config file: edit it, and restart the service"
        )
    if not config.rewrites_users:
        return _rewrite(config, None)
    lines = users.lines(sorted(users.rules))
    if DEFAULT in users.rules and len(lines) == 1:  # alone it would be read as a requirepass
        lines = [lines[0].replace(b"user default", b"user default resetpass", 1)]
    return save_users(session, lines, lambda: _rewrite(config, lines))


def _rewrite(config: Config, users: list[bytes] | None) -> Reply:
    if config.path is None:
        return CommandError(b"ERR The server is running without a config file")
    try:
        rewrite_config(config, config.path, users)
    except OSError as error:
        reason = error.strerror or str(error)
        return CommandError(b"ERR Rewriting config file: %b" % reason.encode())
    return OK


@command(name="CONFIG|RESETSTAT", arity=2, flags=_ALWAYS | ADMIN | NOSCRIPT, group="server")
def config_resetstat(session: Connection, argv: Argv) -> Reply:
    """Reset the statistics that INFO reports."""
    session.node.reset_statistics()
    return OK


declare_help("CONFIG", flags=CONNECTION, group="server")


def _command(session: Connection, argv: Argv) -> Reply:
    return describe.info_reply(None)


_CATEGORIES = ("connection",)  # the ACL category of COMMAND, although its group is server

container("COMMAND", arity=-1, flags=_ALWAYS, group="server", categories=_CATEGORIES,
          tips=UNORDERED, handler=_command)  # fmt: skip


@command(arity=1, flags=CONNECTION | NOSCRIPT | FAST | LOADING | STALE, group="server",
         categories=("admin", "dangerous"))  # fmt: skip
def role(session: Connection, argv: Argv) -> Reply:
    """Report the replication role; in replicated mode, `report-role` decides who is a master."""
    node = session.node
    master = master_of(node)
    if master is not None:
        address, is_up = master
        offset = node.replica.raft.last_index
        state = b"connected" if is_up else b"connect"
        return [b"slave", address.host.encode(), address.port, state, offset]
    replicas = [
        [replica.host.encode(), b"%d" % replica.port, b"%d" % offset]
        for replica, offset, _ in replicas_of(node)
    ]
    return [b"master", master_offset(node), replicas]


@command(arity=-1, flags=CONNECTION | INTERNAL | LOADING | STALE, group="server")
def sentinel(session: Connection, argv: Argv) -> Reply:
    """Answer as Redis Sentinel would; clients without a password use `sentinel-port` instead."""
    node = session.node

    def check_failover() -> None:
        node.users.check(session, resolve([b"FAILOVER"]), [b"FAILOVER"])

    return answer_sentinel(node, argv, session.endpoint, check_failover)


@command(name="COMMAND|INFO", arity=-2, flags=_ALWAYS, group="server", categories=_CATEGORIES,
         tips=UNORDERED)  # fmt: skip
def command_info(session: Connection, argv: Argv) -> Reply:
    """Return the arity, flags, key specifications and ACL categories of commands."""
    return describe.info_reply(argv[2:] or None)


@command(name="COMMAND|COUNT", arity=2, flags=_ALWAYS, group="server", categories=_CATEGORIES)
def command_count(session: Connection, argv: Argv) -> Reply:
    """Return the number of commands."""
    return describe.count_reply()


@command(name="COMMAND|DOCS", arity=-2, flags=_ALWAYS, group="server", categories=_CATEGORIES,
         tips=UNORDERED)  # fmt: skip
def command_docs(session: Connection, argv: Argv) -> Reply:
    """Return the summary, arguments and history of commands."""
    return describe.docs_reply(argv[2:])


@command(name="COMMAND|GETKEYS", arity=-4, flags=_ALWAYS, group="server", categories=_CATEGORIES)
def command_getkeys(session: Connection, argv: Argv) -> Reply:
    """Return the keys among a command's arguments."""
    return describe.getkeys_reply(argv[2:])


@command(
    name="COMMAND|GETKEYSANDFLAGS",
    arity=-4,
    flags=_ALWAYS,
    group="server",
    categories=_CATEGORIES,
)
def command_getkeysandflags(session: Connection, argv: Argv) -> Reply:
    """Return the keys among a command's arguments, with their access flags."""
    return describe.getkeys_and_flags_reply(argv[2:])


@command(name="COMMAND|LIST", arity=-2, flags=_ALWAYS, group="server", categories=_CATEGORIES,
         tips=UNORDERED)  # fmt: skip
def command_list(session: Connection, argv: Argv) -> Reply:
    """Return the command names, optionally filtered."""
    if len(argv) == 2:
        return describe.list_reply()
    if len(argv) != 5 or argv[2].upper() != b"FILTERBY":
        raise BadSyntax()
    kind = argv[3].upper()
    if kind == b"ACLCAT":
        return describe.list_reply(category=argv[4].decode(errors="replace").lower())
    if kind == b"PATTERN":
        return describe.list_reply(pattern=argv[4])
    if kind == b"MODULE":
        return []
    raise BadSyntax()


declare_help("COMMAND", flags=CONNECTION, group="server", categories=_CATEGORIES)


@command(
    arity=1, flags=_ALWAYS | FAST, group="server", categories=("admin", "dangerous"), tips=VARIES
)
def lastsave(session: Connection, argv: Argv) -> Reply:
    """Return the Unix time of the last completed snapshot, or else of startup."""
    return int(session.node.snapshots.last_time)


@command(arity=1, flags=CONNECTION | ADMIN | NOSCRIPT | NO_ASYNC_LOADING | NO_MULTI, group="server")
def save(session: Connection, argv: Argv) -> Reply:
    """Take a snapshot like BGSAVE, and block this client until it ends; others are still served."""
    if session.node.snapshots.is_requested:  # an automatic snapshot is awaited instead
        raise CommandError(b"ERR Background save already in progress")
    session.wait()

    def ended(ok: bool) -> None:
        failed = CommandError(b"ERR the snapshot could not be written; see the log")
        session.node.router.answer(session, OK if ok else failed)
        session.resume()

    session.node.snapshots.start(ended)
    return LATER


@command(arity=-1, flags=CONNECTION | ADMIN | NOSCRIPT | NO_ASYNC_LOADING, group="server")
def bgsave(session: Connection, argv: Argv) -> Reply:
    """Start a snapshot in a child process; SCHEDULE queues it behind a log compaction."""
    if len(argv) > 1 and (len(argv) != 2 or argv[1].upper() != b"SCHEDULE"):
        raise BadSyntax()
    snapshots = session.node.snapshots
    if snapshots.running and (len(argv) == 1 or snapshots.cause == SAVE):
        raise CommandError(b"ERR Background save already in progress")
    outcome = "scheduled" if snapshots.running else "started"
    snapshots.start()
    return f"Background saving {outcome}"


@command(arity=-1, flags=_ALWAYS | ADMIN | NOSCRIPT | NO_MULTI | ALLOW_BUSY, group="server")
def shutdown(session: Connection, argv: Argv) -> Reply:
    """Finish requests in flight, sync the log and exit; the connection closes without a reply."""
    options = {option.upper() for option in argv[1:]}
    saves, aborts = {b"SAVE", b"NOSAVE"}, b"ABORT" in options
    if not options <= {*saves, b"NOW", b"FORCE", b"ABORT"}:
        raise BadSyntax()
    if saves <= options or (aborts and len(argv) > 2):
        raise BadSyntax()
    if aborts:
        raise CommandError(b"ERR No shutdown in progress.")
    session.wait()
    session.node.call_soon(session.node.process.stop)
    return LATER
