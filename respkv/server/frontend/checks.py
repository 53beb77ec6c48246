"""Predicts the dispatcher's checks: for its fast path, and for the gates."""

from typing import Final

from respkv.data.acl.without_quorum import allowed_without_quorum, changes_node, needs_current_acl
from respkv.data.commands.common.glob import matcher
from respkv.data.commands.table import ADMIN, CONNECTION, INDEXED, INTERNAL, NO_AUTH, WRITE, Command
from respkv.data.wire.run import Argv
from respkv.data.wire.streamed_reply import LONG_ITEMS
from respkv.server.node.acl.conditional import is_checked_by_replica, may_outlast_pause
from respkv.server.node.clients.login import CURRENT, UNKNOWN
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node

NEVER_FAST: Final = INTERNAL | NO_AUTH | ADMIN  # these have checks of their own
_NO_FAST_WRITE: Final = INDEXED | CONNECTION  # likewise: changes of indexes, and MIGRATE


def passes_checks(session: Session, node: Node, command: Command, argvs: list[Argv]) -> bool:
    """Return whether the checked path would certainly let every command of a run pass."""
    count = len(argvs[0])
    if (
        node.guarded
        or session.is_late
        or not session.login.authenticated
        or command.flags & NEVER_FAST
        or (command.flags & _NO_FAST_WRITE != 0 and command.flags & WRITE != 0)
        or command.subcommands
        or (
            command.since != 0
            and count != command.former_arity
            and command.needs_upgrade(count, node.semantics_in_use())
        )
        or not command.accepts(count)
        or (count > LONG_ITEMS and node.environment.refuses_huge)
        or (session.subscriptions is not None and session.resp == 2)
        or session.no_touch
    ):
        return False
    prepared = session.login.prepared
    if prepared is None:
        return True
    if session.login.acl_state == UNKNOWN and node.has_current_acl():
        session.login.acl_state = CURRENT
    if not all(prepared.surely_allows(command, argv) for argv in argvs):
        return False
    if session.login.acl_state == UNKNOWN:
        return _make_conditional(session, node, command, argvs)
    return session.login.acl_state == CURRENT and principal_suits(session, node, command, argvs)


def _make_conditional(session: Session, node: Node, command: Command, argvs: list[Argv]) -> bool:
    """Switch to the conditional principal; return False if the run needs a confirmed ACL."""
    if not (node.conditional.are_allowed() and is_checked_by_replica(session, command, argvs)):
        return False
    if (
        session.principal is session.login.next_principal
        and session.login.number <= node.users.logins_confirmed
    ):
        session.principal = session.login.conditional_principal
    return session.principal is session.login.conditional_principal


def principal_suits(session: Session, node: Node, command: Command, argvs: list[Argv]) -> bool:
    """Return False if a run must wait until the client's conditional commands are answered."""
    return not session.principal.is_conditional or (
        session.login.acl_state == CURRENT
        and session.principal is session.login.conditional_principal
        and node.conditional.are_allowed()
        and not may_outlast_pause(session, command, argvs)
    )


def needs_acl(session: Session, node: Node, command: Command, argv: Argv) -> bool:
    """Return whether a command on the checked path needs a current ACL."""
    return (
        session.permissions is not None
        or needs_current_acl(command, argv)
        or (node.users.acl_unverified and not allowed_without_quorum(command, argv))
        or (command.flags & CONNECTION != 0 and _is_privileged(session, node, command, argv))
    )


def _is_privileged(session: Session, node: Node, command: Command, argv: Argv) -> bool:
    """Return whether a command would give an outdated login of `default` data, a secret or control."""
    if not node.has_peers:  # it misses no change
        return False
    if command.name == b"CONFIG|GET":
        secrets = [name.encode() for name in node.config.visible_secrets()]
        return any([matcher(each.lower())(name) for name in secrets for each in argv[2:]])
    if not session.socket.is_local and changes_node(command, argv):
        return True
    return command.name in (b"DEBUG", b"MIGRATE")


def will_run(session: Session, node: Node, command: Command, argv: Argv) -> bool:
    """Return whether a logged-in client's valid connection command passes all checks."""
    if (
        session.is_late
        or session.is_resp2_subscriber
        or command.needs_upgrade(len(argv), node.semantics_in_use())
    ):
        return False
    if needs_acl(session, node, command, argv) and session.login.acl_state != CURRENT:
        return False
    return session.permissions is None or session.permissions.denial(command, argv) is None
