"""Formats a client's description for CLIENT LIST and ACL LOG."""

from respkv.base.errors import CommandError
from respkv.server.node.clients.memory import total_bytes
from respkv.server.node.clients.session import Session
from respkv.server.node.waiting.inbox import DISPATCHING
from respkv.server.pubsub.broker import KINDS


def checked_name(name: bytes, subject: bytes = b"Client names") -> bytes:
    """Validate a name that CLIENT LIST will print, and return it.

    Raises:
        CommandError: the name contains spaces or unprintable bytes.
    """
    if any(byte < 0x21 or byte > 0x7E for byte in name):
        raise CommandError(
            b"ERR %b cannot contain spaces, newlines or special characters." % subject
        )
    return name


def describe(client: Session, now: float) -> str:
    """Return a client's line of CLIENT LIST."""
    transaction = client.transaction
    tracking = client.tracking
    queued = len(transaction.commands) if transaction else -1
    redirect = -1 if tracking is None else tracking.redirect
    is_in_command = client.inbox.state == DISPATCHING or client.blocked is not None
    return (
        f"id={client.id} addr={client.peer} laddr={client.socket.local} fd={client.socket.fd()} "
        f"name={client.name.decode()} age={max(0, int(now - client.activity.created))} "
        f"idle={max(0, int(now - client.activity.last_input))} flags={flags_of(client)} "
        f"db={client.db} {_subscribed(client)} multi={queued} watch={client.watch_count()} "
        f"qbuf={client.inbox.unparsed_bytes()} qbuf-free=0 "
        f"argv-mem={client.request_bytes()} multi-mem={client.transaction_bytes()} "
        f"rbs=0 rbp=0 obl=0 oll=0 omem={client.output_bytes()} tot-mem={total_bytes(client)} events=r "
        f"cmd={client.last_command or 'NULL'} user={client.login.user_name.decode(errors='replace')} "
        f"redir={redirect} resp={client.resp} "
        f"lib-name={client.library.name.decode()} lib-ver={client.library.version.decode()} "
        f"tot-net-in={client.activity.input_bytes} tot-net-out={client.sent_bytes()} "
        f"tot-cmds={max(0, client.activity.commands - is_in_command)} "
        f"capa={client.library.capabilities} wait={_wait_of(client)}"
    )


def _wait_of(client: Session) -> str:
    wait = client.inbox.wait
    if wait is not None and wait.is_pending:
        return wait.reason.name
    if client.awaited_message or client.awaited_report:
        return "messages"
    if client.output_bytes():
        return "slow-reader"
    return "commit" if client.inbox.timer.is_running and not client.is_answered else "none"


def _subscribed(client: Session) -> str:
    own = client.subscriptions
    if own is None:
        return "sub=0 psub=0 ssub=0"
    sub, psub, ssub = [len(own.names[kind]) for kind in KINDS]
    return f"sub={sub} psub={psub} ssub={ssub}"


def flags_of(client: Session) -> str:
    """Return the letters of a client's flags."""
    tracking = client.tracking
    flags = "O" if client.monitors else ""
    if client.subscriptions is not None:
        flags += "P"
    if client.transaction:
        flags += "x"
    if client.is_reported_blocked:
        flags += "b"
    if tracking is not None:
        flags += "t" + ("R" if tracking.broken_redirect else "") + ("B" if tracking.bcast else "")
    if client.socket.is_unix:
        flags += "U"
    if client.reads_followers:
        flags += "r"
    if client.no_evict:
        flags += "e"
    if client.no_touch:
        flags += "T"
    return flags or "N"
