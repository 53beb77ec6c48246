"""The ACL command: manages users and their permissions."""

import logging
import secrets
from collections.abc import Callable
from typing import Final

from respkv.base.config import ConfigError
from respkv.base.config.tokenizer import to_bytes
from respkv.base.errors import BadSubcommand, CommandError, WrongArity, quoted
from respkv.data.acl.commands import ORDERED, load_command
from respkv.data.acl.denial import COMMAND
from respkv.data.acl.file import parse_acl_file
from respkv.data.acl.other_versions import with_all_channels
from respkv.data.acl.selector import Selector, has_whitespace
from respkv.data.acl.user import DEFAULT
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.introspection.describe import find_called, list_reply
from respkv.data.commands.introspection.help import declare_help
from respkv.data.commands.table import (
    ACL_CATEGORIES,
    ADMIN,
    AFTER_REPLIES,
    CONNECTION,
    DIVIDES,
    INDEXED,
    INTERNAL,
    LOADING,
    NOSCRIPT,
    ON_ALL_NODES,
    STALE,
    command,
    container,
)
from respkv.data.wire.reply import OK, Reply, SetReply
from respkv.data.wire.run import Argv
from respkv.server.frontend.client_session import ClientSession
from respkv.server.node.acl.access_control import EMPTY_FILE
from respkv.server.node.acl.acl_log import REASONS, AclLogEntry
from respkv.server.node.acl.files import read_acl_file
from respkv.server.node.clients.internal_client import InternalClient
from respkv.server.node.host.config_file import write_atomically
from respkv.server.node.waiting import reasons

logger = logging.getLogger("respkv")

_ALWAYS: Final = CONNECTION | NOSCRIPT | LOADING | STALE
_ADMIN: Final = _ALWAYS | ADMIN
_NO_FILE: Final = (
    b"ERR This Redis instance is not configured to use an ACL file. You may want to specify users via "
    b"the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis "
    b"configuration file set) in order to store users in the Redis configuration."
)
_NO_CLUSTER: Final = (
    b"CLUSTERDOWN users belong to the cluster, and this node is in none yet: create the cluster "
    b"first, or start the nodes with aclfile"
)
_NOT_LOADED: Final = b"ERR %bWARNING: ACL errors detected, no change to the previously active ACL rules was performed"
_NOT_SAVED: Final = (
    b"ERR There was an error trying to save the ACLs. Please check the server logs for more "
    b"information"
)

container("ACL", group="server")


@command(name="ACL|CAT", arity=-2, flags=_ALWAYS, group="server")
def cat(session: ClientSession, argv: Argv) -> Reply:
    _check_length(argv, 3)
    if len(argv) == 2:
        return [category.encode() for category in ACL_CATEGORIES]
    name = argv[2].decode(errors="replace").lower()
    if name not in ACL_CATEGORIES:
        raise CommandError(b"ERR Unknown category '%b'" % quoted(argv[2]))
    return list_reply(name)


def _check_length(argv: Argv, longest: int) -> None:
    if len(argv) > longest:
        raise BadSubcommand(b"ACL", argv[1])


def _change(session: ClientSession, argv: Argv, finish: Callable[[], Reply]) -> Reply:
    """Commit an ACL change; reply with the result of `finish` once reachable nodes enforce it."""
    node = session.node
    if node.loading:
        raise CommandError(_NO_CLUSTER if node.readiness.is_new else node.readiness.loading_error)
    change = node.runtime.rng.below(1 << 30)

    def refresh_peers(has_ended: bool, then: Callable[[], None]) -> None:
        if node.coordinator is None:
            then()
        else:
            node.coordinator.sync_acl_to_peers(change, has_ended, then)

    def refresh_all(has_ended: bool, then: Callable[[], None]) -> None:
        node.call_soon(lambda: node.users.refresh(lambda: refresh_peers(has_ended, then)))

    def submit() -> None:
        if session.id in node.clients:  # otherwise the client's own user may be gone by now
            session.login.changes_users = True
            user = session.login.user_name
            node.change_users(argv, InternalClient(0, answered, session.close_unknown, user))

    def answered(done: Reply) -> None:
        if isinstance(done, CommandError):
            refresh_all(True, lambda: None)
            end(done)
        else:
            refresh_all(True, lambda: end(finish()))

    def end(reply: Reply) -> None:
        node.router.answer(session, reply)
        session.login.changes_users = False
        session.end_user_change(wait)

    wait = session.inbox.begin_wait(reasons.COMMAND)
    refresh_all(False, submit)  # nodes also learn which logins precede a password change
    return wait


def save_users(session: ClientSession, lines: list[bytes], write: Callable[[], Reply]) -> Reply:
    """Log the digest of `lines`, then have `write` save them to the node's file.

    Because of the logged digest, the next start does not mistake the file for an operator's edit.
    """
    digest = parse_acl_file(b"", b"\n".join(lines)).digest

    def finish() -> Reply:
        reply = write()
        if reply is OK:
            session.node.users.password_edit.note_saved()
            session.node.users.record_file(digest)
        return reply

    return _change(session, [b"RESPKV.SAVEUSERS", digest], finish)


@command(
    name="ACL|DELUSER", arity=-3, flags=_ADMIN | AFTER_REPLIES, group="server", tips=ON_ALL_NODES
)
def deluser(session: ClientSession, argv: Argv) -> Reply:
    names = dict.fromkeys(argv[2:])
    if DEFAULT in names:
        raise CommandError(b"ERR The 'default' user cannot be removed")
    known = [name for name in names if name in session.node.users.rules]
    return _change(session, [b"RESPKV.DELUSER", *names], lambda: len(known))


@command(
    name="ACL|SETUSER", arity=-3, flags=_ADMIN | AFTER_REPLIES, group="server", tips=ON_ALL_NODES
)
def setuser(session: ClientSession, argv: Argv) -> Reply:
    name = argv[2]
    if not name:  # the empty name denotes the unrestricted internal principal
        raise CommandError(b"ERR the username must not be empty")
    if has_whitespace(name):
        raise CommandError(b"ERR Usernames can't contain spaces or null characters")
    first, rules = b"", argv[3:]
    if session.node.config.grants_all_channels:
        first, rules = with_all_channels(rules)
    if name == DEFAULT:
        first = session.node.users.rules_of(name) or b""
    return _change(session, [b"RESPKV.SETUSER", name, first, *rules], lambda: OK)


@command(name="ACL|DRYRUN", arity=-4, flags=_ADMIN, group="server")
def dryrun(session: ClientSession, argv: Argv) -> Reply:
    user = session.node.users.find(argv[2])
    if user is None:
        raise CommandError(b"ERR User '%b' not found" % quoted(argv[2]))
    called = argv[3:]
    found = find_called(called)
    if found is None:
        raise CommandError(b"ERR Command '%b' not found" % quoted(called[0]))
    if not found.accepts(len(called)):
        raise WrongArity(found.display_name.encode())
    refusal = user.denial(found, called)
    if refusal is None and found.flags & INDEXED:
        refusal = session.node.search.denial(user, called)
    return OK if refusal is None else refusal.explanation(argv[2])


@command(
    name="RESPKV.DENIED", arity=-2, flags=CONNECTION | INTERNAL | LOADING | STALE, group="server"
)
def denied(session: ClientSession, argv: Argv) -> Reply:
    """RESPKV.DENIED "name ..." [key]: return those commands that this user may not run on the key.

    The dashboard disables its controls by it. ACL DRYRUN would tell about other users too.
    """
    _check_length(argv, 3)
    user, key = session.permissions, argv[2:]

    def is_denied(name: bytes) -> bool:
        called = [*name.split(b"|"), *key]
        found = find_called(called)
        if user is None or found is None:
            return False
        refusal = user.denial(found, called + [b"0"] * (abs(found.arity) - len(called)))
        return refusal is not None and (bool(key) or refusal.kind == COMMAND)

    return [name for name in argv[1].split() if is_denied(name)]


@command(name="ACL|GENPASS", arity=-2, flags=_ALWAYS, group="server")
def genpass(session: ClientSession, argv: Argv) -> Reply:
    _check_length(argv, 3)
    bits = parse_int64(argv[2]) if len(argv) == 3 else 256
    if not 0 < bits <= 4096:
        raise CommandError(
            b"ERR ACL GENPASS argument must be the number of bits for the output password, a positive "
            b"number up to 4096"
        )
    digits = (bits + 3) // 4
    return secrets.token_hex((digits + 1) // 2)[:digits].encode()


@command(name="ACL|GETUSER", arity=3, flags=_ADMIN, group="server")
def getuser(session: ClientSession, argv: Argv) -> Reply:
    user = session.node.users.find(argv[2])
    if user is None:
        return None
    return {
        b"flags": SetReply(user.flags()),
        b"passwords": list(user.passwords),
        **_rules(user.root),
        b"selectors": [_rules(selector) for selector in user.selectors],
    }


def _rules(selector: Selector) -> dict[bytes, Reply]:
    return {
        b"commands": selector.command_rules(),
        b"keys": selector.key_rules(),
        b"channels": selector.channel_rules(),
    }


@command(name="ACL|LIST", arity=2, flags=_ADMIN, group="server")
def acl_list(session: ClientSession, argv: Argv) -> Reply:
    users = session.node.users
    return list(users.lines(users.names()))


@command(name="ACL|LOAD", arity=2, flags=_ADMIN | AFTER_REPLIES, group="server")
def load(session: ClientSession, argv: Argv) -> Reply:
    config = session.node.config
    if not config["aclfile"]:
        raise CommandError(_NO_FILE)
    try:
        file = read_acl_file(config)
    except ConfigError as error:
        why = str(error).removeprefix(config.acl_path).partition("; name a file")[0]  # as in Redis
        message = f"ERR Error loading ACLs, opening file '{config['aclfile']}'{why}"
        raise CommandError(to_bytes(message)) from None
    if file.errors:
        raise CommandError(_NOT_LOADED % file.errors)
    users = session.node.users
    users.password_edit.keep_passwords(file, users.stored_default())

    def finish() -> Reply:
        if file.is_empty:
            logger.warning(EMPTY_FILE, config.acl_path)
        users.record_file(file.digest)
        return OK

    return _change(session, load_command(file, ORDERED, session.node.semantics_in_use()), finish)


@command(name="ACL|SAVE", arity=2, flags=_ADMIN | DIVIDES, group="server", tips=ON_ALL_NODES)
def save(session: ClientSession, argv: Argv) -> Reply:
    config, users = session.node.config, session.node.users
    if not config["aclfile"]:
        raise CommandError(_NO_FILE)
    lines = users.lines(users.names())

    def write() -> Reply:
        try:
            write_atomically(config.acl_path, b"\n".join([*lines, b""]))
        except OSError as error:
            logger.warning("ACL SAVE: %s: %s", config.acl_path, error.strerror)
            return CommandError(_NOT_SAVED)
        return OK

    return save_users(session, lines, write)


@command(name="ACL|LOG", arity=-2, flags=_ADMIN, group="server")
def log(session: ClientSession, argv: Argv) -> Reply:
    _check_length(argv, 3)
    users = session.node.users
    if len(argv) == 3 and argv[2].upper() == b"RESET":
        users.log.clear()
        return OK
    count = parse_int64(argv[2]) if len(argv) == 3 else 10
    now_ms = session.node.runtime.now_ms()
    return [_log_entry_reply(entry, now_ms) for entry in users.log.latest(count)]


def _log_entry_reply(entry: AclLogEntry, now_ms: int) -> Reply:
    return {
        b"count": entry.count,
        b"reason": REASONS[entry.kind],
        b"context": entry.context,
        b"object": entry.target,
        b"username": entry.user,
        b"age-seconds": max(0, now_ms - entry.time_ms) / 1000,
        b"client-info": entry.client,
        b"entry-id": entry.number,
        b"timestamp-created": entry.created_ms,
        b"timestamp-last-updated": entry.time_ms,
    }


@command(name="ACL|USERS", arity=2, flags=_ADMIN, group="server")
def users(session: ClientSession, argv: Argv) -> Reply:
    return list(session.node.users.names())


@command(name="ACL|WHOAMI", arity=2, flags=_ALWAYS, group="server")
def whoami(session: ClientSession, argv: Argv) -> Reply:
    return session.login.user_name


declare_help("ACL", group="server", flags=CONNECTION)
