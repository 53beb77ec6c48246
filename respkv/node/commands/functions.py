"""FUNCTION STATS and KILL, which act on this node; the other subcommands are in respkv.scripts."""

from respkv.acl.visibility import stats_shown_to
from respkv.commands.table import ALLOW_BUSY, CONNECTION, NOSCRIPT, VARIES, command
from respkv.errors import CommandError
from respkv.keyspace.cluster_wide.functions import Function
from respkv.node.frontend.connection import Connection
from respkv.replica.admission import busy_error_line
from respkv.wire.reply import OK, Reply
from respkv.wire.run import Argv

_FLAGS = CONNECTION | NOSCRIPT | ALLOW_BUSY


@command(name="FUNCTION|KILL", arity=2, flags=_FLAGS, group="scripting",
         tips=("request_policy:all_shards", "response_policy:one_succeeded"))  # fmt: skip
def function_kill(session: Connection, argv: Argv) -> Reply:
    session.node.kill_scripts(functions=True)
    return OK


@command(name="FUNCTION|STATS", arity=2, flags=_FLAGS, group="scripting",
         tips=(*VARIES, "request_policy:all_shards", "response_policy:special"))  # fmt: skip
def function_stats(session: Connection, argv: Argv) -> Reply:
    node = session.node
    running: Reply = None
    for run in node.running_scripts():
        if not isinstance(run.program, Function):
            raise CommandError(busy_error_line(run.program))
        running = {
            b"name": run.program.name,
            b"command": run.argv,
            b"duration_ms": int(1000 * (node.command_stats.clock() - run.since)),
        }
    libraries = node.libraries()
    counts = {
        b"libraries_count": len(libraries.by_name),
        b"functions_count": len(libraries.functions),
    }
    stats = {b"running_script": running, b"engines": {b"LUA": counts}}
    return stats_shown_to(session.permissions, stats)
