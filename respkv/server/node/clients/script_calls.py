"""The node's own commands, such as INFO and PUBSUB, when a script calls them.

They describe the node that runs the script, which need not be the node of its client.
"""

from typing import Any, Final, NamedTuple

from respkv.base.errors import ClusterDisabled, NotAllowedInScript, TryAgain
from respkv.data.acl.user import User
from respkv.data.commands.table import ADMIN, INTERNAL, Argv, Command
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.scripts.as_user import permissions_in
from respkv.data.wire.reply import OK, Reply
from respkv.replication.cluster.redirect import ClientEndpoint
from respkv.server.node.clients.wait_aof import parse_waitaof

# These commands read keyspaces directly, so they must not run while one holds uncommitted writes.
READS_KEYSPACES: Final = frozenset(
    (b"DEBUG", b"CLUSTER|COUNTKEYSINSLOT", b"CLUSTER|GETKEYSINSLOT", b"CLUSTER|SLOT-STATS")
)
# Commands and containers that reply at once and need no connection.
_CALLABLE: Final = frozenset(
    b"ASKING COMMAND COMMANDLOG INFO LASTSAVE LOLWUT MEMORY PUBSUB SLOWLOG".split()
)


class ScriptSession(NamedTuple):
    """Stands in for the connection: it has the attributes that those commands read."""

    node: Any
    db: int
    permissions: User | None
    endpoint: ClientEndpoint = ClientEndpoint("127.0.0.1")


class ScriptCalls:
    """Runs the node's commands for scripts, whose permissions have been checked already."""

    def __init__(self, node: Any) -> None:
        self.allows_debug = False  # DEBUG SET-DISABLE-DENY-SCRIPTS
        self._node = node

    def run(self, command: Command, keyspace: Keyspace, argv: Argv) -> Reply:
        """Return the reply for a script that runs on `keyspace`.

        Raises:
            CommandError: scripts cannot call the command, or it has failed.
        """
        node, name = self._node, command.name
        if name in (b"PUBLISH", b"SPUBLISH"):  # the message itself waits for the commit
            return node.pubsub.receivers(argv[1], name == b"SPUBLISH")
        if name == b"WAITAOF":  # the script's writes are not even logged yet
            parse_waitaof(argv)
            return [0, 0]
        if name in (b"READONLY", b"READWRITE"):  # in Redis they change only the script's client
            if not node.has_peers:
                raise ClusterDisabled
            return OK
        if not self._is_callable(command):
            raise NotAllowedInScript
        if name in READS_KEYSPACES and any(
            [each.is_ahead and each.keyspace is not keyspace for each in node.replicas()]
        ):
            raise TryAgain
        session = ScriptSession(
            node, keyspace.db_index, permissions_in(keyspace, keyspace.context.user)
        )
        return (command.in_transaction or command.handler)(session, argv)

    def _is_callable(self, command: Command) -> bool:
        container, _, subcommand = command.name.partition(b"|")
        if container == b"DEBUG":
            return self.allows_debug
        if container == b"CLUSTER":
            return not command.flags & (ADMIN | INTERNAL)
        return container in _CALLABLE or subcommand == b"HELP"
