"""CONFIG SET and RESPKV.CONFIG: checks a change, and makes it on this node or on all nodes."""

import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple

from respkv.base.config import InvalidArgument, option_of, text_of
from respkv.base.config.option import Option
from respkv.base.config.options import PROTECTED
from respkv.base.config.tokenizer import to_bytes, to_text
from respkv.base.errors import BadSyntax, CommandError, quoted
from respkv.data.acl.user import DEFAULT
from respkv.data.keyspace.cluster_wide.settings import REMOVED
from respkv.data.wire.reply import OK, Reply
from respkv.data.wire.run import Argv
from respkv.server.frontend.client_session import ClientSession
from respkv.server.node.cluster_service import Coordinator, SettingsChange
from respkv.server.node.host.open_files import clients_possible
from respkv.server.node.host.option_warnings import warn_of_appendfsync, warn_of_empty_secret
from respkv.server.node.node import Node
from respkv.server.node.shared_settings import PASSWORD
from respkv.server.node.waiting import reasons

logger = logging.getLogger("respkv")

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
_NOTHING_SHARED: Final = b"ERR no option is shared in standalone mode, or before 'respkv cluster upgrade': use CONFIG SET"
_WOULD_OPEN: Final = (
    b"ERR node %b is configured without a password: configure one and restart that node, or "
    b"remove the password with CONFIG SET requirepass ''"
)


class _Change(NamedTuple):
    """One option and its new value. `name` is the name or alias that the client used."""

    name: str
    option: Option
    text: str


def set_options(session: ClientSession, words: Argv) -> Reply:
    """Change all of these options or none; reply once the reachable nodes have the shared ones."""
    node, changes = session.node, _parse(session, words)
    cluster = _cluster_for(node, changes)
    _check(node, changes)
    if cluster is None:
        return _set_here(session, changes)
    own = [change for change in changes if not change.option.is_shared]
    undo: list[_Change] = []

    def prepare() -> Argv:
        texts = _check(node, changes)  # again, because the users and the limits are current now
        before = _current(node, own)
        _set_here(session, own)
        undo.extend(before)
        return node.settings.set_command(texts)

    def refused() -> None:
        with suppress(CommandError):  # logged: another program has taken the old port meanwhile
            _set_here(session, undo)

    return _commit(session, cluster, prepare, refused, _password_in(changes))


def set_options_in_transaction(session: ClientSession, words: Argv) -> Reply:
    """Change options inside EXEC: on this node at once, and on the others before EXEC's reply.

    The reply is already computed when the commit fails, so the client is closed instead. A shared
    password changes only with the commit: undoing it could leave the node without one.
    """
    node, changes = session.node, _parse(session, words)
    cluster = _cluster_for(node, changes)
    texts = _check(node, changes)
    if cluster is None:
        return _set_here(session, changes)
    _set_here(session, [change for change in changes if change.name != PASSWORD])

    def prepare() -> Argv:
        _check_connected(session)
        return node.settings.set_command(texts)

    def done(reply: Reply) -> None:
        if reply is OK:
            session.output.end_hold(session)
            return
        reason = to_text(reply.text) if isinstance(reply, CommandError) else "unknown outcome"
        logger.warning("closed %s, whose CONFIG SET inside MULTI failed: %s", session.peer, reason)
        node.settings.apply([name for name in texts if name != PASSWORD])
        session.close_unknown()

    session.output.hold()
    user = session.login.user_name
    cluster.change_settings(SettingsChange(prepare, done, _password_in(changes), user))
    return OK


def set_local_options(session: ClientSession, words: Argv) -> Reply:
    """Change options on this node only, whatever their scope."""
    changes = _parse(session, words)
    _check(session.node, changes)
    return _set_here(session, changes)


def reset_options(session: ClientSession, words: Argv) -> Reply:
    """Return every node to its configured values of these shared options."""
    node, cluster = session.node, session.node.coordinator
    names = []
    for word in words:
        option = option_of(word.decode(errors="replace"))
        if option is None or not option.is_shared:
            raise CommandError(b"ERR '%b' is not an option that the nodes share" % quoted(word))
        names.append(option.name)
    if not node.has_peers:
        raise CommandError(_NOTHING_SHARED)
    if node.loading or cluster is None:
        raise CommandError(node.readiness.loading_error)

    def prepare() -> Argv:
        if PASSWORD in names and node.config.password_hash:
            without = cluster.members_without_password()
            if without:
                raise CommandError(_WOULD_OPEN % without[0].encode())
        return node.settings.reset_command(names)

    return _commit(session, cluster, prepare, lambda: None, "")


def shared_options(node: Node) -> Reply:
    """Return the options that have a shared value, and those values."""
    values = node.settings.state.values
    return {
        name: b"(redacted)" if name == PASSWORD.encode() and value else value
        for name, value in sorted(values.items())
        if name != REMOVED
    }


# --- checking ------------------------------------------------------------------------------------


def _parse(session: ClientSession, words: Argv) -> list[_Change]:
    """Return the changes that pairs of names and values ask for.

    Raises:
        CommandError: an option is unknown, is repeated, or cannot be changed.
    """
    if len(words) % 2:
        raise BadSyntax()
    changes: list[_Change] = []
    for name, value in zip(words[::2], words[1::2], strict=True):
        given = name.decode(errors="replace")
        option = option_of(given)
        if option is None:
            raise CommandError(
                b"ERR Unknown option or number of arguments for CONFIG SET - '%b'" % quoted(name)
            )
        if option.name in PROTECTED and not _may_change_protected(session):
            raise _not_set(given, "can't set protected config")
        if not option.mutable:
            raise _not_set(given, "can't set immutable config")
        if any([change.name == given.lower() for change in changes]):
            raise _not_set(given, "duplicate parameter")
        changes.append(_Change(given.lower(), option, to_text(value)))
    return changes


def _check(node: Node, changes: list[_Change]) -> dict[str, str]:
    """Return the complete new value of each shared option.

    Raises:
        CommandError: an option rejects its value.
    """
    names = {change.option.name: change.name for change in reversed(changes)}
    if PASSWORD in names and DEFAULT in node.users.rules:
        raise _not_set(PASSWORD, "the user default has its own ACL rules: use ACL SETUSER instead")
    try:
        values = node.config.parse([(change.option, change.text) for change in changes])
        if any([name.startswith("min-replicas-") for name in names]):
            voters = len(node.replica.raft.voters) if node.in_replicated_mode else 0
            node.config.check_replicas({each.name: value for each, value in values.items()}, voters)
    except InvalidArgument as error:
        raise _not_set(names.get(error.name, error.name), str(error)) from None
    return {option.name: text_of(value) for option, value in values.items() if option.is_shared}


def _may_change_protected(session: ClientSession) -> bool:
    allowed = session.node.config["enable-protected-configs"]
    return allowed == "yes" or (allowed == "local" and session.socket.is_local)


def _not_set(name: str, reason: str) -> CommandError:
    message = f"ERR CONFIG SET failed (possibly related to argument '{name}') - {reason}"
    return CommandError(to_bytes(message))


# --- on this node --------------------------------------------------------------------------------


def _set_here(session: ClientSession, changes: list[_Change]) -> Reply:
    """Apply checked changes to this node: all of them, or none.

    Raises:
        CommandError: this machine cannot provide what an option needs.
    """
    node, config = session.node, session.node.config
    names, old_hash = [change.name for change in changes], config.password_hash
    # Only these can fail, and only these can be undone: a shared password may be just a hash.
    own = [change for change in changes if not change.option.is_shared]
    before = [(change.option, change.text) for change in _current(node, own)]
    config.apply([(change.option, change.text) for change in own])
    possible = clients_possible(config) if "maxclients" in names else config["maxclients"]
    if possible < config["maxclients"]:
        config.apply(before)
        raise _not_set("maxclients", f"{_TOO_MANY_CLIENTS} {possible}")
    if own:
        _rebind(node, names, before)
    config.apply([(change.option, change.text) for change in changes if change.option.is_shared])
    config.set_at_run_time.update([change.option.name for change in changes])
    for warning in config.pop_warnings():
        logger.warning("CONFIG SET: %s", warning)
    if "appendfsync" in names:
        warn_of_appendfsync(config)
    if "bind" in names and node.has_peers:  # the peer port has moved too
        warn_of_empty_secret(config, node.users.requires_password)
    node.config_changed()
    if (
        "appendfsync" in names
        and config["appendfsync"] == "always"
        and not node.fsync_checks.is_synced()
    ):
        session.output.hold()  # the reply says that all acknowledged writes are on this disk
        node.fsync_checks.sync(lambda: session.output.end_hold(session))
    if PASSWORD in names:
        node.users.password_changed(old_hash)
    return OK


def _current(node: Node, changes: list[_Change]) -> list[_Change]:
    """Return the changes that would restore these options' current values."""
    return [each._replace(text=node.config.unredacted_text(each.option.name)) for each in changes]


def _rebind(node: Node, names: list[str], before: list[tuple[Option, str]]) -> None:
    """Rebind listeners and reload certificates for the changed options; roll back on failure.

    Raises:
        CommandError: an address cannot be bound, or the certificates cannot be loaded.
    """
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


# --- on all nodes --------------------------------------------------------------------------------


def _cluster_for(node: Node, changes: list[_Change]) -> Coordinator | None:
    """Return the cluster that must commit these changes; None if they concern only this node.

    Raises:
        CommandError: the node is still loading.
    """
    has_shared = any([change.option.is_shared for change in changes])
    if not has_shared or not node.has_peers or node.readiness.is_new:
        return None
    if node.loading or node.coordinator is None:
        raise CommandError(node.readiness.loading_error)
    return node.coordinator


def _password_in(changes: list[_Change]) -> str:
    return next((change.text for change in changes if change.name == PASSWORD), "")


def _check_connected(session: ClientSession) -> None:
    """Raise if the node has closed the client, perhaps because its login was outdated."""
    if session.id not in session.node.clients:
        raise CommandError(b"ERR the connection is closed")


def _commit(
    session: ClientSession,
    cluster: Coordinator,
    prepare: Callable[[], Argv],
    refused: Callable[[], None],
    password: str,
) -> Reply:
    """Commit the command that `prepare` returns, and answer the client later.

    `refused` is called if the change certainly had no effect.
    """
    node = session.node

    def prepare_if_connected() -> Argv:
        _check_connected(session)
        session.login.changes_users = True  # the new password must not close it before the reply
        return prepare()

    def done(reply: Reply) -> None:
        session.login.changes_users = False
        if reply is None:
            session.close_unknown()
            return
        # In cluster mode, TRYAGAIN may also follow the commit.
        if isinstance(reply, CommandError) and not (
            node.in_cluster_mode and reply.text.startswith(b"TRYAGAIN")
        ):
            refused()
        if session.id in node.clients:
            node.router.answer(session, reply)
            node.users.close_outdated_http(session)
            session.end_user_change(wait)

    wait = session.inbox.begin_wait(reasons.COMMAND)
    user = session.login.user_name
    cluster.change_settings(SettingsChange(prepare_if_connected, done, password, user))
    return wait
