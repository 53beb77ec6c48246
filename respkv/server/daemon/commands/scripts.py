"""SCRIPT, FUNCTION KILL and FUNCTION STATS, which act on this node's scripts.

EVAL and the other subcommands of FUNCTION are in `respkv.data.scripts`.
"""

from respkv.base.errors import CommandError
from respkv.base.semantics import NEWER_COMMANDS_SEMANTICS
from respkv.data.acl.visibility import stats_shown_to
from respkv.data.commands.introspection.help import declare_help
from respkv.data.commands.table import (
    ALLOW_BUSY,
    CONNECTION,
    NOSCRIPT,
    STALE,
    VARIES,
    command,
    container,
)
from respkv.data.keyspace.cluster_wide.functions import Function
from respkv.data.wire.reply import OK, Reply
from respkv.data.wire.run import Argv
from respkv.replication.replica.refusals import busy_error_line
from respkv.server.frontend.client_session import ClientSession
from respkv.server.member.replicated.remote_session import RemoteSession

_FLAGS = CONNECTION | NOSCRIPT

container("SCRIPT", group="scripting")


@command(name="SCRIPT|LOAD", arity=3, flags=_FLAGS | STALE, group="scripting",
         tips=("request_policy:all_nodes", "response_policy:all_succeeded"))  # fmt: skip
def script_load(session: ClientSession, argv: Argv) -> Reply:
    return session.node.scripts.load(argv[2])


@command(name="SCRIPT|EXISTS", arity=-3, flags=_FLAGS, group="scripting",
         tips=("request_policy:all_shards", "response_policy:agg_logical_and"))  # fmt: skip
def script_exists(session: ClientSession, argv: Argv) -> Reply:
    """Count as a use, so that the next EVAL does not evict a script that was just confirmed."""
    return [int(session.node.scripts.source_of(sha) is not None) for sha in argv[2:]]


@command(name="SCRIPT|SHOW", arity=3, flags=_FLAGS | STALE, group="scripting",
         since=NEWER_COMMANDS_SEMANTICS)  # fmt: skip
def script_show(session: ClientSession, argv: Argv) -> Reply:
    source = session.node.scripts.source_of(argv[2])
    if source is None:
        raise CommandError(b"NOSCRIPT No matching script.")
    return source


@command(name="SCRIPT|FLUSH", arity=-2, flags=_FLAGS, group="scripting",
         tips=("request_policy:all_nodes", "response_policy:all_succeeded"))  # fmt: skip
def script_flush(session: ClientSession, argv: Argv) -> Reply:
    if len(argv) > 3 or (len(argv) == 3 and argv[2].upper() not in (b"SYNC", b"ASYNC")):
        raise CommandError(b"ERR SCRIPT FLUSH only support SYNC|ASYNC option")
    session.node.scripts.flush()
    if not isinstance(session, RemoteSession):  # a broadcast may arrive late; its origin dates it
        session.node.mode.scripts_flushed()
    return OK


@command(name="SCRIPT|KILL", arity=2, flags=_FLAGS | ALLOW_BUSY, group="scripting",
         tips=("request_policy:all_shards", "response_policy:one_succeeded"))  # fmt: skip
def script_kill(session: ClientSession, argv: Argv) -> Reply:
    session.node.script_control.kill()
    return OK


@command(name="SCRIPT|DEBUG", arity=3, flags=_FLAGS, group="scripting")
def script_debug(session: ClientSession, argv: Argv) -> Reply:
    if argv[2].upper() == b"NO":
        return OK
    if argv[2].upper() in (b"YES", b"SYNC"):
        raise CommandError(b"ERR the Lua debugger is not supported")
    raise CommandError(b"ERR Use SCRIPT DEBUG YES/SYNC/NO")


declare_help("SCRIPT", flags=CONNECTION, group="scripting")


@command(name="FUNCTION|KILL", arity=2, flags=_FLAGS | ALLOW_BUSY, group="scripting",
         tips=("request_policy:all_shards", "response_policy:one_succeeded"))  # fmt: skip
def function_kill(session: ClientSession, argv: Argv) -> Reply:
    session.node.script_control.kill(functions=True)
    return OK


@command(name="FUNCTION|STATS", arity=2, flags=_FLAGS | ALLOW_BUSY, group="scripting",
         tips=(*VARIES, "request_policy:all_shards", "response_policy:special"))  # fmt: skip
def function_stats(session: ClientSession, argv: Argv) -> Reply:
    node = session.node
    running: Reply = None
    for task in node.script_control.running():
        if not isinstance(task.program, Function):
            raise CommandError(busy_error_line(task.program))
        running = {
            b"name": task.program.name,
            b"command": task.argv,
            b"duration_ms": int(1000 * (node.command_stats.clock() - task.since)),
        }
    libraries = node.libraries()
    counts = {
        b"libraries_count": len(libraries.by_name),
        b"functions_count": sum([len(each.functions) for each in libraries.by_name.values()]),
    }
    stats = {b"running_script": running, b"engines": {b"LUA": counts}}
    return stats_shown_to(session.permissions, stats)
