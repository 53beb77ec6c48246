"""Scripts of users with limited rights."""

from respkv.acl.user import DEFAULT, User, user_of
from respkv.commands.table import Argv, Handler
from respkv.errors import CommandError
from respkv.keyspace.keyspace import Keyspace
from respkv.wire.reply import Reply


class AsUser:
    """Runs what `handler` runs, with the rights that the user has at this place of the log."""

    def __init__(self, name: bytes, handler: Handler) -> None:
        self.name = name
        self._handler = handler

    def __call__(self, keyspace: Keyspace, argv: Argv) -> Reply:
        keyspace.user = self.name
        try:
            return self._handler(keyspace, argv)
        finally:
            keyspace.user = b""


def rights_in(keyspace: Keyspace, name: bytes) -> User | None:
    """Return a user's rights at this place of the log; None: it may call everything.

    Raises:
        CommandError: the user does not exist any more.
    """
    rules = keyspace.users.rules.get(name)
    if rules is None:
        if name in (b"", DEFAULT):
            return None
        raise CommandError(b"NOPERM the user who has sent this does not exist any more")
    user = user_of(rules)
    return None if user.may_do_all else user
