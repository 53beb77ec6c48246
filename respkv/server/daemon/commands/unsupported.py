"""Redis commands that respkv replaces or does not support; each error names the alternative."""

from typing import Final

from respkv import REDIS_VERSION, __version__
from respkv.base.config.unsupported_directives import REPLICAOF_UNSUPPORTED
from respkv.base.errors import CommandError
from respkv.data.commands.introspection.help import declare_help
from respkv.data.commands.table import (
    ADMIN,
    CONNECTION,
    FAST,
    NO_ASYNC_LOADING,
    NOSCRIPT,
    READONLY,
    STALE,
    UNORDERED,
    command,
    container,
)
from respkv.data.wire.reply import OK, Reply, Verbatim
from respkv.data.wire.run import Argv
from respkv.server.daemon.info import modules
from respkv.server.daemon.info.sections import master_of
from respkv.server.frontend.client_session import ClientSession
from respkv.server.runtime.checkpoint_scheduler import REWRITE

_ADMIN: Final = CONNECTION | ADMIN | NOSCRIPT
_CHANGES: Final = _ADMIN | NO_ASYNC_LOADING
_LEADERS: Final = (
    b"ERR the nodes elect their leader automatically: to fail over, send SENTINEL FAILOVER "
    b"with the master's name (mymaster by default), or stop the leader"
)
_MODULES: Final = (
    b"ERR modules are not supported: JSON and search are built in; otherwise use Lua scripts (EVAL)"
)


@command(arity=1, flags=_CHANGES, group="server")
def bgrewriteaof(session: ClientSession, argv: Argv) -> Reply:
    """Take a checkpoint, which makes the log before it obsolete."""
    snapshots = session.node.checkpoints
    if snapshots.cause == REWRITE:
        raise CommandError(b"ERR Background append only file rewriting already in progress")
    outcome = "scheduled" if snapshots.running else "started"
    snapshots.start(cause=REWRITE)
    return f"Background append only file rewriting {outcome}"


def _replicaof(session: ClientSession, argv: Argv) -> Reply:
    """Handle REPLICAOF: accept only NO ONE, and only on a node that is already the master."""
    if session.node.in_cluster_mode:
        raise CommandError(b"ERR REPLICAOF not allowed in cluster mode.")
    if [word.upper() for word in argv[1:]] != [b"NO", b"ONE"]:
        raise CommandError(b"ERR " + REPLICAOF_UNSUPPORTED.encode())
    if master_of(session.node) is not None:
        raise CommandError(_LEADERS)
    return OK


for _name in ("REPLICAOF", "SLAVEOF"):
    command(name=_name, arity=3, flags=_CHANGES | STALE, group="server")(_replicaof)


@command(arity=-1, flags=_ADMIN | STALE, group="server")
def failover(session: ClientSession, argv: Argv) -> Reply:
    """Refuse FAILOVER: a leader transfers leadership at SENTINEL FAILOVER, or when it stops."""
    node = session.node
    if node.in_cluster_mode:
        raise CommandError(b"ERR FAILOVER not allowed in cluster mode.")
    if len(argv) == 2 and argv[1].upper() == b"ABORT":
        raise CommandError(b"ERR No failover in progress.")
    raise CommandError(_LEADERS if node.has_peers else b"ERR FAILOVER requires connected replicas.")


@command(arity=-1, flags=CONNECTION | READONLY | FAST, group="server")
def lolwut(session: ClientSession, argv: Argv) -> Reply:
    """Return both versions. Clients look for the words "Redis ver.", so those stay."""
    return Verbatim(f"respkv {__version__}, compatible with Redis ver. {REDIS_VERSION}\n".encode())


container("MODULE", flags=CONNECTION, group="server")


@command(name="MODULE|LIST", arity=2, flags=_ADMIN, group="server", tips=UNORDERED)
def module_list(session: ClientSession, argv: Argv) -> Reply:
    """Return the built-in features that clients know as modules."""
    return modules.module_list(session.node)


def _refuse_module(session: ClientSession, argv: Argv) -> Reply:
    raise CommandError(_MODULES)


for _name, _arity in (("LOAD", -3), ("LOADEX", -3), ("UNLOAD", 3)):
    command(name=f"MODULE|{_name}", arity=_arity, flags=_CHANGES, group="server")(_refuse_module)
declare_help("MODULE", flags=CONNECTION, group="server")
