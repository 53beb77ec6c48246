"""Internal commands that change the ACL: the leader evaluates rules and logs the result."""

from typing import Final

from respkv.base.errors import CommandError, quoted
from respkv.data.acl.file import AclFile
from respkv.data.acl.newer_commands import named_semantics, without_newer_commands
from respkv.data.acl.selector import BadRule
from respkv.data.acl.user import DEFAULT, Unmatched, User, digest_of, joined_selectors, user_of
from respkv.data.commands.common.effects import run_logged
from respkv.data.commands.table import HOST_DEPENDENT, INTERNAL, WRITE, Argv, command
from respkv.data.keyspace.cluster_wide.users import Users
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
    """Apply rules to a user; argv[2] holds the initial rules if the user is not stored yet.

    For `default`, only an edited `requirepass` sends none: it changes stored rules or nothing.
    """
    name, users = argv[1], keyspace.users
    is_edit = name == DEFAULT and not argv[2]
    if is_edit and name not in users.rules:
        return OK
    user = User(users.rules.get(name, argv[2]))
    had = [] if is_edit else list(user.passwords)
    apply_rules(user, argv[3:])
    semantics = keyspace.context.semantics
    # The sender has checked this, but it may have learned of the upgrade before this leader.
    if semantics < max(named_semantics([users.rules.get(name, b""), *argv[3:]])):
        raise CommandError(NAMES_NEWER_COMMAND)
    items = [name + b" " + without_newer_commands(user.describe(), semantics)]
    if name == DEFAULT and (removed := _removed(users, had, user)) != users.removed:
        items.append(users.history(removed))
    return _change(keyspace, PUT, items)


def _removed(users: Users, had: list[bytes], default: User) -> list[bytes]:
    """Return the digests of all removed passwords, once `default` has lost those that it `had`."""
    kept = set(map(digest_of, default.passwords))
    digests = dict.fromkeys([*users.removed, *map(digest_of, had)])
    return [each for each in digests if each not in kept]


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
    reason, digest, users = argv[1], argv[2], keyspace.users
    if reason != ORDERED and users.is_known_file(digest, reason == EDITED):
        return OK
    had = user_of(users.rules.get(DEFAULT, b"")).passwords if reason == ORDERED else []
    declared = dict(item.partition(b" ")[::2] for item in argv[3:])
    removed = _removed(users, had, user_of(declared.get(DEFAULT, b"")))
    return _change(keyspace, ALL, [*argv[3:], users.history(removed, digest, is_loaded=True)])


@command(name="RESPKV.SAVEUSERS", arity=2, flags=_FLAGS, group="internal")
def save_users(keyspace: Keyspace, argv: Argv) -> str:
    """Record the digest of a file about to be saved, so that startup does not see an edit."""
    return _change(keyspace, PUT, [keyspace.users.history(keyspace.users.removed, argv[1])])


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
