"""CLIENT LIST, INFO and KILL: list and close connections (as in Redis 7.0)."""

from collections.abc import Iterable
from typing import Final

from respkv.commands.arguments import int64_or_none, parse_int64
from respkv.commands.table import ADMIN, CONNECTION, LOADING, NOSCRIPT, STALE, VARIES, command
from respkv.errors import BadSyntax, CommandError, quoted
from respkv.node.clients.client_info import describe
from respkv.node.clients.session import Session
from respkv.node.frontend.connection import Connection
from respkv.wire.reply import OK, Reply, Verbatim
from respkv.wire.run import Argv

_ALWAYS: Final = CONNECTION | NOSCRIPT | LOADING | STALE


@command(name="CLIENT|INFO", arity=2, flags=_ALWAYS, group="connection", tips=VARIES)
def client_info(session: Connection, argv: Argv) -> Reply:
    """Describe this connection in one line."""
    return Verbatim((describe(session, session.node.turn_time) + "\n").encode())


@command(name="CLIENT|LIST", arity=-2, flags=_ALWAYS | ADMIN, group="connection", tips=VARIES)
def client_list(session: Connection, argv: Argv) -> Reply:
    """Describe each matching connection in one line."""
    clients = session.node.clients
    if len(argv) > 3 and argv[2].upper() == b"ID":
        wanted = {_client_id(argument) for argument in argv[3:]}
        chosen = [client for client in clients.values() if client.id in wanted]
    elif len(argv) == 4 and argv[2].upper() == b"TYPE":
        chosen = _of_type(clients.values(), argv[3])
    elif len(argv) == 2:
        chosen = list(clients.values())
    else:
        raise BadSyntax()
    return Verbatim(
        "".join([describe(client, session.node.turn_time) + "\n" for client in chosen]).encode()
    )


def _of_type(clients: Iterable[Session], argument: bytes) -> list[Session]:
    kind = argument.lower()
    if kind not in (b"normal", b"master", b"replica", b"slave", b"pubsub"):
        raise CommandError(b"ERR Unknown client type '%b'" % quoted(argument))
    if kind not in (b"normal", b"pubsub"):
        return []
    subscribed = kind == b"pubsub"
    return [client for client in clients if (client.subscriptions is not None) == subscribed]


def _client_id(argument: bytes) -> int:
    try:
        return parse_int64(argument)
    except CommandError:
        raise CommandError(b"ERR Invalid client ID") from None


@command(name="CLIENT|KILL", arity=-3, flags=_ALWAYS | ADMIN, group="connection")
def client_kill(session: Connection, argv: Argv) -> Reply:
    """Close connections, by address or by filters."""
    if len(argv) == 3:
        found = [c for c in session.node.clients.values() if c.peer.encode() == argv[2]]
        if not found:
            raise CommandError(b"ERR No such client")
        _close(found[0], session)
        return OK
    chosen = list(session.node.clients.values())
    spare_caller = True
    for at in range(2, len(argv), 2):
        if at + 1 == len(argv):
            raise BadSyntax()
        name, value = argv[at].upper(), argv[at + 1]
        if name == b"ID":
            number = int64_or_none(value)
            if number is None or number < 1:
                raise CommandError(b"ERR client-id should be greater than 0")
            chosen = [client for client in chosen if client.id == number]
        elif name == b"ADDR":
            chosen = [client for client in chosen if client.peer.encode() == value]
        elif name == b"LADDR":
            chosen = [client for client in chosen if client.local.encode() == value]
        elif name == b"TYPE":
            chosen = _of_type(chosen, value)
        elif name == b"USER":
            if session.node.users.find(value) is None:
                raise CommandError(b"ERR No such user '%b'" % quoted(value))
            chosen = [client for client in chosen if client.user_name == value]
        elif name == b"SKIPME" and value.lower() in (b"yes", b"no"):
            spare_caller = value.lower() == b"yes"
        else:
            raise BadSyntax()
    chosen = [client for client in chosen if client is not session or not spare_caller]
    for client in chosen:
        _close(client, session)
    return len(chosen)


def _close(client: Session, caller: Connection) -> None:
    if client is caller:
        client.node.call_soon(client.quit)  # after its own reply
    else:
        node = caller.node
        node.close_soon(client)
        # Commit the cancellation first, so no later push serves it.
        if client.submitted_call is not None:
            node.replica.answer_after_batch(caller)
