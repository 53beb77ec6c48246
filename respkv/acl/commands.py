"""Changes of users: only the leader works them out, and the log has what has become of each user."""

from typing import Final

from respkv.acl.file import Declared
from respkv.acl.selector import BadRule
from respkv.acl.user import Unmatched, User, joined_selectors
from respkv.commands.common.effects import run_logged
from respkv.commands.table import COMPUTED, INTERNAL, WRITE, Argv, command
from respkv.errors import CommandError, quoted
from respkv.keyspace.cluster_wide.versioned import ALL, DROP, PUT
from respkv.keyspace.keyspace import Keyspace
from respkv.wire.reply import OK

SEMANTICS: Final = 4  # older releases know no users
NEED_UPGRADE: Final = (
    b"ERR nodes of the release before know no users: run 'respkv cluster upgrade' once all nodes have "
    b"this one"
)
# Why a file is to be loaded: ACL LOAD, a start with another file than the node had, any other start.
ORDERED: Final = b"ORDERED"
EDITED: Final = b"EDITED"
STARTED: Final = b"STARTED"
_FLAGS: Final = WRITE | INTERNAL | COMPUTED


def _change(keyspace: Keyspace, action: bytes, items: list[bytes]) -> str:
    if keyspace.semantics < SEMANTICS:
        raise CommandError(NEED_UPGRADE)
    if items:
        version = b"%d" % (keyspace.users.version + 1)
        run_logged(keyspace, [b"RESPKV.USERS", version, action, *items])
    return OK


@command(name="RESPKV.SETUSER", arity=-3, flags=_FLAGS, group="internal")
def set_user(keyspace: Keyspace, argv: Argv) -> str:
    """Apply rules to a user; argv[2] has those that hold until somebody changes the user."""
    name = argv[1]
    user = User(keyspace.users.rules.get(name, argv[2]))
    apply_rules(user, argv[3:])
    return _change(keyspace, PUT, [name + b" " + user.text()])


@command(name="RESPKV.DELUSER", arity=-2, flags=_FLAGS, group="internal")
def delete_users(keyspace: Keyspace, argv: Argv) -> str:
    """Delete users, as far as there are any."""
    return _change(keyspace, DROP, [name for name in argv[1:] if name in keyspace.users.rules])


def loading(file: Declared, why: bytes) -> Argv:
    """Return the command that loads a file."""
    items = [name + b" " + rules for name, rules in file.rules.items()]
    return [b"RESPKV.LOADUSERS", why, file.digest, *items]


@command(name="RESPKV.LOADUSERS", arity=-3, flags=_FLAGS, group="internal")
def load_users(keyspace: Keyspace, argv: Argv) -> str:
    """Replace all users by those of a file; see `loading`."""
    why, digest = argv[1:3]
    if why != ORDERED and keyspace.users.has_had(digest, why == EDITED):
        return OK
    return _change(keyspace, ALL, [*argv[3:], keyspace.users.files_with(digest, is_loaded=True)])


@command(name="RESPKV.SAVEUSERS", arity=2, flags=_FLAGS, group="internal")
def save_users(keyspace: Keyspace, argv: Argv) -> str:
    """Note the digest of a file that is about to be written, so that no start takes it for an edit."""
    return _change(keyspace, PUT, [keyspace.users.files_with(argv[1], is_loaded=False)])


def apply_rules(user: User, rules: list[bytes]) -> None:
    """Apply the rules of one ACL SETUSER.

    Raises:
        CommandError: one of them is none.
    """
    rule = b""
    try:
        for rule in joined_selectors(rules):
            user.apply(rule)
    except BadRule as bad:
        text = b"ERR Error in ACL SETUSER modifier '%b': %b"
        raise CommandError(text % (quoted(rule), bad.reason)) from None
    except Unmatched as open_one:
        text = b"ERR Unmatched parenthesis in acl selector starting at '%b'."
        raise CommandError(text % quoted(open_one.begins)) from None
