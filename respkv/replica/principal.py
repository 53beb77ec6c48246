"""Whose a command is, so that it can be checked against the users at its place in the log.

A node checks a command when it arrives. The command is checked again only if the users have changed
on its way. In a payload, RESPKV.AUTHOR holds for all commands behind it, as SELECT does.
"""

from typing import Final

from respkv.acl.sort_patterns import sort_refusal
from respkv.commands.table import INTERNAL, SCRIPT, TABLE, Argv, Handler, resolve_logged
from respkv.errors import CommandError
from respkv.keyspace.keyspace import Keyspace
from respkv.scripts.as_user import AsUser, rights_in
from respkv.scripts.shebang import sha_of
from respkv.wire.reply import Reply
from respkv.wire.run import encode_command

AUTHOR: Final = b"RESPKV.AUTHOR"
FOR_GOOD: Final = 1 << 48  # a version that the users never reach
_BY_NAME: Final = {b"EVAL": b"EVALSHA", b"EVAL_RO": b"EVALSHA_RO"}


class Author:
    """A user's name, and the version of the users that has allowed its commands."""

    def __init__(self, name: bytes, version: int) -> None:
        self.name = name
        self.version = version
        self._encoded = b""

    def words(self) -> Argv:
        """Return what `read_author` takes."""
        return [self.name, b"%d" % self.version]

    def encode(self) -> bytes:
        """Return the command that says in a payload that this author's commands follow."""
        if not self._encoded:
            self._encoded = encode_command([AUTHOR, *self.words()])
        return self._encoded

    def refusal(self, keyspace: Keyspace, argv: Argv) -> CommandError | None:
        """Return why a command is no longer allowed; None if it still is."""
        if self.version >= keyspace.users.version:
            return None
        command = resolve_logged(argv)
        if command.flags & INTERNAL:
            return None
        try:
            user = rights_in(keyspace, self.name)
        except CommandError as error:
            return error.with_traceback(None)
        if user is None:
            return None
        refusal = user.refusal(command, argv)
        if refusal is None:
            sorting = sort_refusal(user, command, argv)
            return CommandError(sorting) if sorting else None
        by_name = _BY_NAME.get(command.name)  # the node has turned EVALSHA into EVAL
        if by_name and user.refusal(TABLE[by_name], [by_name, sha_of(argv[1]), *argv[2:]]) is None:
            return None
        return CommandError(refusal.text())

    def checking(self, handler: Handler) -> Handler:
        """Return a handler that runs only what is still allowed, also inside a script."""

        def run(keyspace: Keyspace, argv: Argv) -> Reply:
            refusal = self.refusal(keyspace, argv)
            if refusal is not None:
                raise refusal
            if resolve_logged(argv).flags & SCRIPT:
                return AsUser(self.name, handler)(keyspace, argv)
            return handler(keyspace, argv)

        return run


# The author of what nodes send themselves, and of what scripts have called.
NODE: Final = Author(b"", FOR_GOOD)


def read_author(words: Argv) -> Author:
    """Return the author that `Author.words` has described."""
    return Author(words[0], int(words[1]))
