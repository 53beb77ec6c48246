"""CLIENT: naming, muting, pausing connections (as in Redis 7.0)."""

import time
from typing import Final

from respkv.commands.arguments import int64_or_none
from respkv.commands.common.blocking import parse_timeout_ms
from respkv.commands.introspection.help import declare_help
from respkv.commands.table import ADMIN, CONNECTION, LOADING, NOSCRIPT, STALE, command, container
from respkv.errors import BadSubcommand, BadSyntax, CommandError, NotAnInteger
from respkv.node.commands.client_unblock import Unblocking
from respkv.node.commands.connection import checked_name
from respkv.node.frontend.connection import Connection
from respkv.node.frontend.dispatch import LATER
from respkv.wire.reply import OK, Reply
from respkv.wire.run import Argv

_ALWAYS: Final = CONNECTION | NOSCRIPT | LOADING | STALE

container("CLIENT", flags=CONNECTION, group="connection")


@command(name="CLIENT|ID", arity=2, flags=_ALWAYS, group="connection")
def client_id(session: Connection, argv: Argv) -> Reply:
    """The number this connection was given."""
    return session.id


@command(name="CLIENT|SETNAME", arity=3, flags=_ALWAYS, group="connection")
def client_setname(session: Connection, argv: Argv) -> Reply:
    """Name this connection, for CLIENT LIST."""
    session.name = checked_name(argv[2])
    session.node.users.close_outdated_http(session)
    return OK


@command(name="CLIENT|GETNAME", arity=2, flags=_ALWAYS, group="connection")
def client_getname(session: Connection, argv: Argv) -> Reply:
    """The name CLIENT SETNAME gave."""
    return session.name or None


@command(name="CLIENT|SETINFO", arity=4, flags=_ALWAYS, group="connection")
def client_setinfo(session: Connection, argv: Argv) -> Reply:
    """Library name and version (of Redis 7.2, since today's clients send it)."""
    attribute = argv[2].lower()
    if attribute == b"lib-name":
        session.library = checked_name(argv[3], b"lib-name")
    elif attribute == b"lib-ver":
        session.library_version = checked_name(argv[3], b"lib-ver")
    else:
        raise CommandError(b"ERR Unrecognized option '%b'" % argv[2])
    return OK


def _reply_in_transaction(session: Connection, argv: Argv) -> Reply:
    """Do nothing: a transaction has only one reply."""
    return OK


@command(name="CLIENT|REPLY", arity=3, flags=_ALWAYS, group="connection",
         in_transaction=_reply_in_transaction)  # fmt: skip
def client_reply(session: Connection, argv: Argv) -> Reply:
    """Mute this connection, or only its next reply."""
    mode = argv[2].upper()
    if mode == b"ON":
        session.muted = False
        session.mute_next = 0
    elif mode == b"OFF":
        session.muted = True
    elif mode == b"SKIP":
        session.mute_next = 0 if session.muted else 2  # this reply, and the next
    else:
        raise BadSyntax()
    return OK


@command(name="CLIENT|NO-EVICT", arity=3, flags=_ALWAYS | ADMIN, group="connection")
def client_no_evict(session: Connection, argv: Argv) -> Reply:
    """Clients are never evicted here; CLIENT LIST shows the flag."""
    session.no_evict = _on_off(argv[2])
    return OK


@command(name="CLIENT|NO-TOUCH", arity=3, flags=_ALWAYS, group="connection")
def client_no_touch(session: Connection, argv: Argv) -> Reply:
    """Accept the option; it has no effect here."""
    _on_off(argv[2])
    return OK


def _on_off(text: bytes) -> bool:
    if text.upper() not in (b"ON", b"OFF"):
        raise BadSyntax()
    return text.upper() == b"ON"


@command(name="CLIENT|PAUSE", arity=-3, flags=_ALWAYS | ADMIN, group="connection")
def client_pause(session: Connection, argv: Argv) -> Reply:
    """Let commands, or those that write, wait for some milliseconds."""
    if len(argv) > 4:
        raise _wrong_call(argv[1])
    mode = argv[3].upper() if len(argv) == 4 else b"ALL"
    if mode not in (b"ALL", b"WRITE"):
        raise CommandError(b"ERR CLIENT PAUSE mode must be WRITE or ALL")
    wait_ms = parse_timeout_ms(argv[2])
    session.node.pause.begin(time.time_ns() // 1_000_000 + wait_ms, mode == b"ALL")
    return OK


@command(name="CLIENT|UNPAUSE", arity=2, flags=_ALWAYS | ADMIN, group="connection")
def client_unpause(session: Connection, argv: Argv) -> Reply:
    """End a CLIENT PAUSE WRITE (ALL keeps this command waiting as well)."""
    session.node.call_soon(session.node.pause.end)
    return OK


def _unblock_in_transaction(session: Connection, argv: Argv) -> Reply:
    """Do the same in a transaction, which cannot wait for the outcome: 1 if it is open."""
    unblocking = _unblocking(session, argv)
    outcome = 0 if unblocking is None else unblocking.outcome()
    if unblocking is None or outcome is not None:
        return outcome
    unblocking.see_to_it(lambda _: None)
    return 1


@command(name="CLIENT|UNBLOCK", arity=-3, flags=_ALWAYS | ADMIN, group="connection",
         in_transaction=_unblock_in_transaction)  # fmt: skip
def client_unblock(session: Connection, argv: Argv) -> Reply:
    """End a client's wait for a key as if its time were up, or with an error."""
    unblocking = _unblocking(session, argv)
    outcome = None if unblocking is None else unblocking.outcome()
    if unblocking is None or outcome is not None:
        return outcome or 0
    unblocking.answer_later()
    return LATER


def _unblocking(session: Connection, argv: Argv) -> Unblocking | None:
    if len(argv) > 4:
        raise _wrong_call(argv[1])
    if len(argv) == 4 and argv[3].upper() not in (b"TIMEOUT", b"ERROR"):
        raise CommandError(b"ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
    number = int64_or_none(argv[2])
    if number is None:
        raise NotAnInteger()
    reason = argv[3].upper() if len(argv) == 4 else b"TIMEOUT"
    client = session.node.clients.get(number)
    return None if client is None else Unblocking(session, client, reason)


def _wrong_call(subcommand: bytes) -> CommandError:
    return BadSubcommand(b"CLIENT", subcommand)


declare_help("CLIENT", flags=CONNECTION, group="connection")
