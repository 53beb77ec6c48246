"""Internal commands that change the ACL: the leader evaluates rules and logs the result."""

from typing import Final

from respkv.base.errors import CommandError, quoted
from respkv.data.acl.file import AclFile
from respkv.data.acl.newer_commands import named_semantics, without_newer_commands
from respkv.data.acl.selector import BadRule
from respkv.data.acl.user import Unmatched, User, joined_selectors
from respkv.data.commands.common.effects import run_logged
from respkv.data.commands.table import HOST_DEPENDENT, INTERNAL, WRITE, Argv, command
from respkv.data.keyspace.cluster_wide.versioned import ALL, DROP, PUT
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import OK

NAMES_NEWER_COMMAND: Final = (
    b"ERR an ACL rule names a command that the previous release does not know: upgrade all nodes, "
    b"then run `respkv cluster upgrade`"
)
# Reasons to load an ACL file: ACL LOAD, startup with a changed file, any other startup.
ORDERED: Final = b"ORDERED"
EDITED: Final = b"EDITED"
STARTED: Final = b"STARTED"
_FLAGS: Final = WRITE | INTERNAL | HOST_DEPENDENT


def upgrade_error(argv: Argv, semantics: int) -> bytes:
    """Return the error if one of these commands needs newer semantics; otherwise empty bytes."""
    if semantics < max(named_semantics(argv[2:])):
        return NAMES_NEWER_COMMAND
    return b""


def _change(keyspace: Keyspace, action: bytes, items: list[bytes]) -> str:
    if items:
        version = b"%d" % (keyspace.users.version + 1)
        run_logged(keyspace, [b"RESPKV.USERS", version, action, *items])
    return OK


@command(name="RESPKV.SETUSER", arity=-3, flags=_FLAGS, group="internal")
def set_user(keyspace: Keyspace, argv: Argv) -> str:
    """Apply rules to a user; argv[2] holds the initial rules if the user is not stored yet."""
    name = argv[1]
    user = User(keyspace.users.rules.get(name, argv[2]))
    apply_rules(user, argv[3:])
    semantics = keyspace.context.semantics
    # The sender has checked this, but it may have learned of the upgrade before this leader.
    if semantics < max(named_semantics([keyspace.users.rules.get(name, b""), *argv[3:]])):
        raise CommandError(NAMES_NEWER_COMMAND)
    rules = without_newer_commands(user.describe(), semantics)
    return _change(keyspace, PUT, [name + b" " + rules])


@command(name="RESPKV.DELUSER", arity=-2, flags=_FLAGS, group="internal")
def delete_users(keyspace: Keyspace, argv: Argv) -> str:
    """Delete the named users, ignoring those that do not exist."""
    return _change(keyspace, DROP, [name for name in argv[1:] if name in keyspace.users.rules])


def load_command(file: AclFile, reason: bytes, semantics: int) -> Argv:
    """Return the RESPKV.LOADUSERS command for an ACL file."""
    users = {name: without_newer_commands(rules, semantics) for name, rules in file.rules.items()}
    items = [name + b" " + rules for name, rules in users.items()]
    return [b"RESPKV.LOADUSERS", reason, file.digest, *items]


@command(name="RESPKV.LOADUSERS", arity=-3, flags=_FLAGS, group="internal")
def load_users(keyspace: Keyspace, argv: Argv) -> str:
    """Replace all users with those of an ACL file; see `load_command`."""
    reason, digest = argv[1:3]
    if reason != ORDERED and keyspace.users.is_known_file(digest, reason == EDITED):
        return OK
    return _change(keyspace, ALL, [*argv[3:], keyspace.users.files_with(digest, is_loaded=True)])


@command(name="RESPKV.SAVEUSERS", arity=2, flags=_FLAGS, group="internal")
def save_users(keyspace: Keyspace, argv: Argv) -> str:
    """Record the digest of a file about to be saved, so that startup does not see an edit."""
    return _change(keyspace, PUT, [keyspace.users.files_with(argv[1], is_loaded=False)])


def apply_rules(user: User, rules: list[bytes]) -> None:
    """Apply the rules of one ACL SETUSER.

    Raises:
        CommandError: a rule is invalid.
    """
    rule = b""
    try:
        for rule in joined_selectors(rules):
            user.apply(rule)
    except BadRule as bad:
        message = b"ERR Error in ACL SETUSER modifier '%b': %b"
        raise CommandError(message % (quoted(rule), bad.reason)) from None
    except Unmatched as unmatched:
        message = b"ERR Unmatched parenthesis in acl selector starting at '%b'."
        raise CommandError(message % quoted(unmatched.begins)) from None
