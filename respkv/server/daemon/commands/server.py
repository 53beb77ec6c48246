"""Commands that act on the node: INFO, CONFIG, COMMAND, SAVE, SHUTDOWN."""

import time

from respkv.base.config.tokenizer import to_bytes
from respkv.base.errors import BadSyntax, CommandError
from respkv.data.acl.user import DEFAULT
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.common.glob import matcher
from respkv.data.commands.introspection import describe, encoded
from respkv.data.commands.introspection.help import declare_help
from respkv.data.commands.table import (
    ADMIN,
    AFTER_REPLIES,
    ALLOW_BUSY,
    CONNECTION,
    DIVIDES,
    FAST,
    IN_ORDER,
    INTERNAL,
    LOADING,
    NO_ASYNC_LOADING,
    NO_MULTI,
    NOSCRIPT,
    ON_ALL_NODES,
    STALE,
    UNORDERED,
    VARIES,
    command,
    container,
    resolve,
)
from respkv.data.log.apply_marks import POISON_INDEX
from respkv.data.wire.reply import OK, Reply, Verbatim
from respkv.data.wire.run import Argv
from respkv.server.daemon.apply_watch import STUCK
from respkv.server.daemon.commands.acl import save_users
from respkv.server.daemon.config_set import (
    reset_options,
    set_local_options,
    set_options,
    set_options_in_transaction,
    shared_options,
)
from respkv.server.daemon.info.modules import LISTED
from respkv.server.daemon.info.sections import (
    info_text,
    master_of,
    master_offset,
    replicas_of,
    save_status,
)
from respkv.server.frontend.client_session import ClientSession
from respkv.server.member.replicated.sentinel.subcommands import answer_sentinel
from respkv.server.node.clients.script_calls import ScriptSession
from respkv.server.node.host.config_file import rewrite_config
from respkv.server.node.node import Node
from respkv.server.node.waiting import reasons
from respkv.server.runtime.checkpoint_scheduler import DUE, SAVE

_ALWAYS = CONNECTION | LOADING | STALE


@command(arity=-1, flags=_ALWAYS | IN_ORDER, group="server", categories=("dangerous",),
         tips=("nondeterministic_output", "request_policy:all_shards", "response_policy:special"))  # fmt: skip
def info(session: ClientSession, argv: Argv) -> Reply:
    """Return the requested INFO sections."""
    sections = [section.decode(errors="replace").lower() for section in argv[1:]]
    return Verbatim(info_text(session.node, sections))


@command(arity=1, flags=_ALWAYS | FAST, group="server", tips=VARIES)
def time_(session: ClientSession, argv: Argv) -> Reply:
    """Return the wall clock as seconds and microseconds."""
    seconds, nanoseconds = divmod(time.time_ns(), 1_000_000_000)
    return [b"%d" % seconds, b"%d" % (nanoseconds // 1000)]


container("CONFIG", flags=CONNECTION, group="server")


@command(name="CONFIG|GET", arity=-3, flags=_ALWAYS | ADMIN | NOSCRIPT, group="server")
def config_get(session: ClientSession, argv: Argv) -> Reply:
    """Return the directives that match the patterns, with their values.

    A member shows its secrets only under a confirmed ACL, because the login may be outdated.
    """
    node = session.node
    found = node.config.matching(argv[2:], matcher)
    is_trusted = not node.has_peers or session.login.sees_secrets
    hidden = [] if is_trusted else node.config.visible_secrets()
    return {
        name.encode(): b"" if name.lower() in hidden else to_bytes(value)
        for name, value in found.items()
    }


def _config_set_in_transaction(session: ClientSession, argv: Argv) -> Reply:
    return set_options_in_transaction(session, argv[2:])


@command(name="CONFIG|SET", arity=-4, flags=_ALWAYS | ADMIN | NOSCRIPT | DIVIDES, group="server",
         tips=ON_ALL_NODES,
         in_transaction=_config_set_in_transaction)  # fmt: skip
def config_set(session: ClientSession, argv: Argv) -> Reply:
    """Change mutable directives: all of the given ones, or none."""
    return set_options(session, argv[2:])


@command(name="RESPKV.CONFIG", arity=-2, flags=_ALWAYS | INTERNAL | ADMIN | NOSCRIPT | NO_MULTI | DIVIDES,
         group="server")  # fmt: skip
def respkv_config(session: ClientSession, argv: Argv) -> Reply:
    """List the shared options, reset them, or change options on this node only.

    No ACL rule can name this command, so it needs the permission for CONFIG GET or CONFIG SET too.
    """
    subcommand, words = argv[1].upper(), argv[2:]
    if session.permissions is not None:
        equivalent = [b"CONFIG", b"GET" if subcommand == b"SHARED" else b"SET", b"", b""]
        session.node.users.check(session, resolve(equivalent), equivalent)
    if subcommand == b"SHARED" and not words:
        return shared_options(session.node)
    if subcommand == b"RESET" and words:
        return reset_options(session, words)
    if subcommand == b"LOCAL" and words:
        return set_local_options(session, words)
    raise CommandError(
        b"ERR expected RESPKV.CONFIG SHARED, RESET option [option ...], or LOCAL option value "
        b"[option value ...]"
    )


@command(
    name="CONFIG|REWRITE",
    arity=2,
    flags=_ALWAYS | ADMIN | NOSCRIPT | DIVIDES,
    group="server",
    tips=ON_ALL_NODES,
)
def config_rewrite(session: ClientSession, argv: Argv) -> Reply:
    """Write the current options to the configuration file, preserving its comments."""
    config, users = session.node.config, session.node.users
    if config["processes"]:  # this node's ports, directory and maxmemory differ from the file's
        raise CommandError(
            b"ERR The nodes of --processes share one config file: edit it, and restart the service"
        )
    if not config.rewrites_users:
        return _rewrite(session.node, None)
    lines = users.lines(sorted(users.rules))
    if DEFAULT in users.rules and len(lines) == 1:  # alone it would be read as a requirepass
        lines = [lines[0].replace(b"user default", b"user default resetpass", 1)]
    return save_users(session, lines, lambda: _rewrite(session.node, lines))


def _rewrite(node: Node, users: list[bytes] | None) -> Reply:
    config = node.config
    if config.path is None:
        return CommandError(b"ERR The server is running without a config file")
    try:
        with node.settings.rewriting():
            rewrite_config(config, config.path, users)
    except OSError as error:
        reason = error.strerror or str(error)
        return CommandError(b"ERR Rewriting config file: %b" % reason.encode())
    return OK


@command(
    name="CONFIG|RESETSTAT",
    arity=2,
    flags=_ALWAYS | ADMIN | NOSCRIPT | AFTER_REPLIES,
    group="server",
    tips=ON_ALL_NODES,
)
def config_resetstat(session: ClientSession, argv: Argv) -> Reply:
    """Reset the statistics that INFO reports."""
    session.node.reset_statistics()
    return OK


declare_help("CONFIG", flags=CONNECTION, group="server")


def _command(session: ClientSession, argv: Argv) -> Reply:
    return command_info(session, argv)


_CATEGORIES = ("connection",)  # the ACL category of COMMAND, although its group is server

container("COMMAND", arity=-1, flags=_ALWAYS, group="server", categories=_CATEGORIES,
          tips=UNORDERED, handler=_command)  # fmt: skip


@command(arity=1, flags=CONNECTION | NOSCRIPT | FAST | LOADING | STALE, group="server",
         categories=("admin", "dangerous"))  # fmt: skip
def role(session: ClientSession, argv: Argv) -> Reply:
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
def sentinel(session: ClientSession, argv: Argv) -> Reply:
    """Answer as Redis Sentinel would; clients without a password use `sentinel-port` instead."""
    node = session.node

    def check_failover() -> None:
        node.users.check(session, resolve([b"FAILOVER"]), [b"FAILOVER"])

    user, client = session.login.user_name, session.describe()
    return answer_sentinel(node, argv, session.endpoint, check_failover, user, client)


@command(name="COMMAND|INFO", arity=-2, flags=_ALWAYS, group="server", categories=_CATEGORIES,
         tips=UNORDERED)  # fmt: skip
def command_info(session: ClientSession, argv: Argv) -> Reply:
    """Return the arity, flags, key specifications and ACL categories of commands."""
    return (describe if isinstance(session, ScriptSession) else encoded).info_reply(argv[2:])


@command(name="COMMAND|COUNT", arity=2, flags=_ALWAYS, group="server", categories=_CATEGORIES)
def command_count(session: ClientSession, argv: Argv) -> Reply:
    """Return the number of commands."""
    return describe.count_reply()


@command(name="COMMAND|DOCS", arity=-2, flags=_ALWAYS, group="server", categories=_CATEGORIES,
         tips=UNORDERED)  # fmt: skip
def command_docs(session: ClientSession, argv: Argv) -> Reply:
    """Return the summary, arguments and history of commands."""
    return (describe if isinstance(session, ScriptSession) else encoded).docs_reply(argv[2:])


@command(name="COMMAND|GETKEYS", arity=-3, flags=_ALWAYS, group="server", categories=_CATEGORIES)
def command_getkeys(session: ClientSession, argv: Argv) -> Reply:
    """Return the keys among a command's arguments."""
    return describe.getkeys_reply(argv[2:])


@command(
    name="COMMAND|GETKEYSANDFLAGS",
    arity=-3,
    flags=_ALWAYS,
    group="server",
    categories=_CATEGORIES,
)
def command_getkeysandflags(session: ClientSession, argv: Argv) -> Reply:
    """Return the keys among a command's arguments, with their access flags."""
    return describe.getkeys_and_flags_reply(argv[2:])


@command(name="COMMAND|LIST", arity=-2, flags=_ALWAYS, group="server", categories=_CATEGORIES,
         tips=UNORDERED)  # fmt: skip
def command_list(session: ClientSession, argv: Argv) -> Reply:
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
        groups = [group for group, module in LISTED.items() if module.name == argv[4]]
        return describe.list_reply(category=groups[0]) if groups else []
    raise BadSyntax()


declare_help("COMMAND", flags=CONNECTION, group="server", categories=_CATEGORIES)


@command(
    arity=1, flags=_ALWAYS | FAST, group="server", categories=("admin", "dangerous"), tips=VARIES
)
def lastsave(session: ClientSession, argv: Argv) -> Reply:
    """Return the Unix time of the last completed save."""
    return int(save_status(session.node).last_time)


@command(
    arity=1,
    flags=CONNECTION | ADMIN | NOSCRIPT | NO_ASYNC_LOADING | NO_MULTI | AFTER_REPLIES,
    group="server",
)
def save(session: ClientSession, argv: Argv) -> Reply:
    """Save like BGSAVE, and block only this client until that ends."""
    checkpoints, file = session.node.checkpoints, session.node.process.saved_file
    # An automatic checkpoint is awaited instead.
    if checkpoints.is_requested or (file is not None and file.status.running):
        raise CommandError(b"ERR Background save already in progress")

    def ended(ok: bool) -> None:
        failed = CommandError(b"ERR the snapshot could not be written; see the log")
        session.finish(wait, OK if ok else failed)

    if file is not None:
        file.start(ended)
    wait = session.inbox.begin_wait(reasons.COMMAND)
    if file is None:
        checkpoints.start(ended)  # which may end at once
    return wait


@command(
    arity=-1, flags=CONNECTION | ADMIN | NOSCRIPT | NO_ASYNC_LOADING | AFTER_REPLIES, group="server"
)
def bgsave(session: ClientSession, argv: Argv) -> Reply:
    """Start a save in the background; SCHEDULE queues it behind a log compaction."""
    if len(argv) > 1 and (len(argv) != 2 or argv[1].upper() != b"SCHEDULE"):
        raise BadSyntax()
    snapshots, file = session.node.checkpoints, session.node.process.saved_file
    # An automatic checkpoint only delays a save, and so does a compaction that of a file.
    is_busy = snapshots.cause != DUE and file is None
    is_saving = snapshots.cause == SAVE if file is None else file.status.running
    if is_saving or (is_busy and len(argv) == 1):
        raise CommandError(b"ERR Background save already in progress")
    outcome = "scheduled" if is_busy else "started"
    (snapshots if file is None else file).start()
    return f"Background saving {outcome}"


@command(
    arity=-1, flags=_ALWAYS | ADMIN | NOSCRIPT | NO_MULTI | ALLOW_BUSY | DIVIDES, group="server"
)
def shutdown(session: ClientSession, argv: Argv) -> Reply:
    """Finish requests in flight, sync the log and exit; the connection closes without a reply."""
    options = {option.upper() for option in argv[1:]}
    saves, aborts = {b"SAVE", b"NOSAVE"}, b"ABORT" in options
    if not options <= {*saves, b"NOW", b"FORCE", b"ABORT"}:
        raise BadSyntax()
    if saves <= options or (aborts and len(argv) > 2):
        raise BadSyntax()
    if aborts:
        raise CommandError(b"ERR No shutdown in progress.")
    node, is_forced = session.node, b"FORCE" in options

    def saved(ok: bool) -> None:
        if ok or is_forced:
            if file is not None and options & saves:
                file.saves_at_stop = False
            node.call_soon(node.process.stop)
        else:
            session.finish(wait, CommandError(b"ERR Errors trying to SHUTDOWN. Check logs."))

    file = node.process.saved_file
    if file is None or b"SAVE" not in options:
        saved(True)
    else:
        file.start(saved, is_last=True)
    wait = session.inbox.begin_wait(reasons.COMMAND)
    return wait


@command(name="RESPKV.SKIP", arity=3, flags=_ALWAYS | INTERNAL | ADMIN | NOSCRIPT | NO_MULTI,
         group="server")  # fmt: skip
def skip_entry(session: ClientSession, argv: Argv) -> Reply:
    """Approve skipping the entry that a partition is stuck on; return its commands once it is."""
    partition, index = parse_int64(argv[1]), parse_int64(argv[2])
    managers = session.node.snapshot_managers()
    replica = next((each.replica for each in managers if each.partition == partition), None)
    if replica is not None and index in replica.poison.skipped:
        return replica.poison.skipped[index].encode()
    if replica is None or not replica.poison.is_stuck or replica.poison.halted_before != index:
        is_starting = session.node.loading and STUCK not in session.node.alarms.active
        if is_starting or (replica is not None and replica.poison.marks[POISON_INDEX] == index):
            raise CommandError(b"TRYAGAIN the node is still trying to apply its log")
        stuck = session.node.alarms.active.get(STUCK, "it is stuck on no entry")
        raise CommandError(f"ERR this node is not stuck on that entry: {stuck}".encode())
    replica.poison.approve_skip()
    raise CommandError(b"TRYAGAIN the skip is approved, and waits for a quorum of the replicas")
