"""Runs scripts with the permissions of an ACL user."""

from respkv.base.errors import CommandError
from respkv.data.acl.user import DEFAULT, User, user_of
from respkv.data.commands.table import Argv, Handler
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import Reply


class AsUser:
    """Wraps a handler to run with the user's permissions as of the current log position."""

    def __init__(self, name: bytes, handler: Handler, client_id: int = 0) -> None:
        self.name = name
        self._client_id = client_id
        self.handler = handler

    def __call__(self, keyspace: Keyspace, argv: Argv) -> Reply:
        keyspace.context.user, keyspace.context.client_id = self.name, self._client_id
        try:
            return self.handler(keyspace, argv)
        finally:
            keyspace.context.user = b""


def permissions_in(keyspace: Keyspace, name: bytes) -> User | None:
    """Return a user's permissions as of the current log position; None if unrestricted.

    Raises:
        CommandError: the user has been deleted.
    """
    rules = keyspace.users.rules.get(name)
    if rules is None:
        if name in (b"", DEFAULT):
            return None
        raise CommandError(b"NOPERM the user that sent this command no longer exists")
    user = user_of(rules)
    return None if user.is_unrestricted else user
