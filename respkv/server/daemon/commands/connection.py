"""Commands that act on the connection: handshake, SELECT, transactions, WAIT."""

from typing import Final

from respkv import REDIS_VERSION
from respkv.base.config.tokenizer import to_text
from respkv.base.errors import (
    BadSyntax,
    CommandError,
    HelloWithoutLogin,
    InvalidDatabase,
    SelectInCluster,
    WrongArity,
    WrongPassword,
)
from respkv.data.acl.user import DEFAULT
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.table import (
    AFTER_REPLIES,
    ALLOW_BUSY,
    BLOCKING,
    CONNECTION,
    DIVIDES,
    FAST,
    KEY_ONLY,
    LOADING,
    NO_AUTH,
    NOSCRIPT,
    STALE,
    command,
)
from respkv.data.wire.reply import OK, Reply
from respkv.data.wire.run import Argv
from respkv.replication.replica.batch import database_number
from respkv.server.frontend.client_session import ClientSession
from respkv.server.node.clients.client_info import checked_name
from respkv.server.node.clients.wait import parse_wait_ms

_ALWAYS: Final = CONNECTION | NOSCRIPT | LOADING | STALE


@command(arity=-1, flags=CONNECTION | FAST, group="connection",
         tips=("request_policy:all_shards", "response_policy:all_succeeded"))  # fmt: skip
def ping(session: ClientSession, argv: Argv) -> Reply:
    """Return PONG, or the given message."""
    if len(argv) > 2:
        raise WrongArity(b"ping")
    if session.is_resp2_subscriber:
        return [b"pong", argv[1] if len(argv) == 2 else b""]
    return argv[1] if len(argv) == 2 else "PONG"


@command(arity=2, flags=CONNECTION | FAST | LOADING | STALE, group="connection")
def echo(session: ClientSession, argv: Argv) -> Reply:
    """Return the given message."""
    return argv[1]


def _authenticate(session: ClientSession, argv: Argv, user: bytes, password: bytes) -> None:
    users = session.node.users
    if not users.authenticate(session, user, password, argv[0]):
        raise WrongPassword()
    if user == DEFAULT:
        session.node.settings.learn_password(to_text(password))


@command(arity=-2, flags=_ALWAYS | FAST | NO_AUTH | ALLOW_BUSY | AFTER_REPLIES, group="connection")
def auth(session: ClientSession, argv: Argv) -> Reply:
    """Authenticate the connection: AUTH [username] password."""
    if len(argv) > 3:
        raise BadSyntax()
    if len(argv) == 2:
        default = session.node.users.find(DEFAULT)
        if default is None or default.without_password:
            raise CommandError(
                b"ERR AUTH <password> called without any password configured for the default "
                b"user. Are you sure your configuration is correct?"
            )
        _authenticate(session, argv, DEFAULT, argv[1])
    else:
        _authenticate(session, argv, argv[1], argv[2])
    return OK


@command(arity=-1, flags=_ALWAYS | FAST | NO_AUTH | ALLOW_BUSY | AFTER_REPLIES, group="connection")
def hello(session: ClientSession, argv: Argv) -> Reply:
    """Select the protocol version, and describe the server and the connection."""
    version = session.resp
    if len(argv) > 1:
        try:
            version = parse_int64(argv[1])
        except CommandError:
            raise CommandError(b"ERR Protocol version is not an integer or out of range") from None
        if version not in (2, 3):
            raise CommandError(b"NOPROTO unsupported protocol version")
    at, name = 2, session.name
    login: Argv = []
    while at < len(argv):
        option = argv[at].upper()
        if option == b"AUTH" and at + 2 < len(argv):
            login = argv[at + 1 : at + 3]
            at += 3
        elif option == b"SETNAME" and at + 1 < len(argv):
            name = checked_name(argv[at + 1])
            at += 2
        else:
            raise CommandError(b"ERR Syntax error in HELLO option '%b'" % argv[at])
    if login:
        _authenticate(session, argv, *login)
    if not session.login.authenticated:
        raise HelloWithoutLogin()
    session.set_name(name)
    session.node.users.close_outdated_http(session)
    session.resp = version
    return {
        b"server": b"redis",
        b"version": REDIS_VERSION.encode(),
        b"proto": version,
        b"id": session.id,
        b"mode": b"cluster" if session.node.in_cluster_mode else b"standalone",
        b"role": b"master",
        b"modules": [],
    }


@command(arity=2, flags=CONNECTION | FAST | LOADING | STALE, group="connection")
def select(session: ClientSession, argv: Argv) -> Reply:
    """Select the connection's database; cluster mode has only database 0."""
    if session.node.in_cluster_mode:
        try:
            database_number(argv, 1)
        except InvalidDatabase:
            raise SelectInCluster() from None
    session.select(argv)
    return OK


@command(arity=-1, flags=_ALWAYS | FAST | NO_AUTH | ALLOW_BUSY | DIVIDES, group="connection")
def quit(session: ClientSession, argv: Argv) -> Reply:  # noqa: A001
    """Declare QUIT; the connection closes itself once all replies are sent."""
    return OK


@command(arity=1, flags=_ALWAYS | FAST | NO_AUTH | ALLOW_BUSY | AFTER_REPLIES, group="connection")
def reset(session: ClientSession, argv: Argv) -> Reply:
    """Reset the connection to its initial state."""
    session.reset()
    return "RESET"


@command(arity=1, flags=_ALWAYS | FAST | ALLOW_BUSY, group="transactions")
def multi(session: ClientSession, argv: Argv) -> Reply:
    """Start a transaction: queue commands until EXEC."""
    session.multi.begin(session)
    return OK


@command(arity=1, flags=_ALWAYS | FAST | ALLOW_BUSY, group="transactions")
def discard(session: ClientSession, argv: Argv) -> Reply:
    """Discard the queued transaction."""
    if session.transaction is None:
        raise CommandError(b"ERR DISCARD without MULTI")
    session.multi.end(session)
    return OK


@command(
    arity=-2,
    flags=_ALWAYS | FAST | ALLOW_BUSY | KEY_ONLY | DIVIDES,
    group="transactions",
    keys=(1, -1, 1),
    access="RO",
)
def watch(session: ClientSession, argv: Argv) -> Reply:
    """Declare WATCH; the replica reads the keys' modification counters itself."""
    raise BadSyntax()


@command(arity=1, flags=_ALWAYS | FAST | ALLOW_BUSY, group="transactions")
def unwatch(session: ClientSession, argv: Argv) -> Reply:
    """Stop watching all keys."""
    session.multi.unwatch()
    return OK


def _wait_in_transaction(session: ClientSession, argv: Argv) -> Reply:
    """Return the current number of acknowledging replicas: WAIT does not block in a transaction."""
    _wait_arguments(argv)
    waits = session.node.replication_waits
    return 0 if waits.report_doubt(session) else waits.count_acks(session)[0]


@command(name="WAIT", arity=3, flags=CONNECTION | BLOCKING | AFTER_REPLIES, group="generic",
         categories=("-keyspace", "connection"),
         tips=("request_policy:all_shards", "response_policy:agg_min"),
         in_transaction=_wait_in_transaction)  # fmt: skip
def wait(session: ClientSession, argv: Argv) -> Reply:
    """Block until enough peers have this connection's writes on disk; return how many do."""
    wanted, timeout_ms = _wait_arguments(argv)
    return session.node.replication_waits.begin(session, wanted, timeout_ms)


def _wait_arguments(argv: Argv) -> tuple[int, int]:
    return parse_int64(argv[1]), parse_wait_ms(argv[2])
