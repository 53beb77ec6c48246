"""The ACL user behind a logged command, so that permissions can be checked at its log position.

A node checks permissions when a command arrives. They are checked again at apply time only if the
ACL has changed in between. In a payload, RESPKV.AUTHOR applies to all following commands, like
SELECT. Access to the change feed is checked only at apply time, when it is known to be on.

Without a version, RESPKV.AUTHOR only names the user, for `respkv backup log`. That form is in
entries of effects, which the leader alone has checked.

The commands of a *conditional* principal were checked against an ACL that no leader had confirmed.
They are refused if the ACL has changed at all; see `node/acl/conditional.py`.
"""

from typing import Final

from respkv.base.errors import NOT_RUN, CommandError, copy_of
from respkv.base.script_sha import sha_of
from respkv.base.semantics import NOPERM_SEMANTICS
from respkv.data.acl.feed_access import check_feed_access
from respkv.data.acl.sort_patterns import sort_denial
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.common.import_guard import write_refusal
from respkv.data.commands.table import AS_USER, INTERNAL, TABLE, Argv, Handler, resolve_logged
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.positions.requests import unwrapped
from respkv.data.scripts.as_user import AsUser, permissions_in
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import encode_command

PRINCIPAL_COMMAND: Final = b"RESPKV.AUTHOR"
NEVER_RECHECKED: Final = 1 << 48  # an ACL version that is never reached, so no recheck happens
NOT_CURRENT: Final = b"TRYAGAIN no leader has confirmed this user's permissions; " + NOT_RUN
_CONDITIONAL: Final = b"="  # precedes the version
_BY_NAME: Final = {b"EVAL": b"EVALSHA", b"EVAL_RO": b"EVALSHA_RO"}


class Principal:
    """A user name, and the ACL version under which the user's commands were authorized."""

    def __init__(self, name: bytes, version: int, is_conditional: bool = False) -> None:
        self.name = name
        self.version = version
        self.is_conditional = is_conditional
        self._encoded = b""
        self._encoded_name = b""

    def equals(self, other: Principal) -> bool:
        """Return whether both are logged alike."""
        return (
            self.version == other.version
            and self.is_conditional == other.is_conditional
            and self.name == other.name
        )

    def fails_condition(self, keyspace: Keyspace) -> bool:
        """Return whether all commands of this principal are refused."""
        return self.is_conditional and self.version < keyspace.users.version

    def words(self) -> Argv:
        """Return the arguments that `read_principal` decodes."""
        return [self.name, b"%b%d" % (_CONDITIONAL if self.is_conditional else b"", self.version)]

    def encode(self) -> bytes:
        """Return the RESPKV.AUTHOR command that attributes the following commands to this user."""
        if not self._encoded:
            self._encoded = encode_command([PRINCIPAL_COMMAND, *self.words()])
        return self._encoded

    def encode_name(self) -> bytes:
        """Like `encode`, for commands that no replica checks again."""
        if not self._encoded_name:
            self._encoded_name = encode_command([PRINCIPAL_COMMAND, self.name])
        return self._encoded_name

    def refusal(self, keyspace: Keyspace, argv: Argv) -> CommandError | None:
        """Return the error if the current ACL, the change feed or an import forbids a command."""
        return self._refusal(keyspace, unwrapped(argv))

    def _refusal(self, keyspace: Keyspace, argv: Argv) -> CommandError | None:
        if self.fails_condition(keyspace) and not resolve_logged(argv).flags & INTERNAL:
            return CommandError(NOT_CURRENT)
        if keyspace.watches_writes and (refused := write_refusal(keyspace, argv)):
            return refused
        if keyspace.has_feed and keyspace.feed.name in argv:
            try:
                reader = permissions_in(keyspace, self.name)
                check_feed_access(keyspace.feed, reader, resolve_logged(argv), argv)
            except CommandError as error:
                return error.without_frames()
        if self.version >= keyspace.users.version:
            return None
        command = resolve_logged(argv)
        if command.flags & INTERNAL:
            return None
        try:
            user = permissions_in(keyspace, self.name)
        except CommandError as error:
            return error.without_frames()
        if user is None:
            return None
        refusal = user.denial(command, argv)
        if refusal is None:
            sorting = sort_denial(user, command, argv)
            return CommandError(sorting) if sorting else None
        # The client may have sent EVALSHA, which is logged as EVAL
        by_name = _BY_NAME.get(command.name)
        if by_name and user.denial(TABLE[by_name], [by_name, sha_of(argv[1]), *argv[2:]]) is None:
            return None
        if keyspace.context.semantics < NOPERM_SEMANTICS:
            return CommandError(refusal.old_message())
        return CommandError(refusal.message(self.name))

    def checking(self, handler: Handler) -> Handler:
        """Wrap a handler so that it rechecks permissions, including those of a script's calls."""
        return lambda keyspace, argv: self._check_and_run(handler, keyspace, argv)

    def _check_and_run(self, handler: Handler, keyspace: Keyspace, argv: Argv) -> Reply:
        call = unwrapped(argv)
        refusal = self._refusal(keyspace, call)
        if refusal is not None:
            raise copy_of(refusal)
        is_outdated = self.version < keyspace.users.version
        if is_outdated and resolve_logged(call).flags & AS_USER:
            return AsUser(self.name, handler)(keyspace, argv)
        return handler(keyspace, argv)


# The principal of a node's internal commands, and of the logged effects of scripts.
NODE: Final = Principal(b"", NEVER_RECHECKED)


def on_behalf_of(name: bytes) -> Principal:
    """Return the principal of a node's command that serves a user's call, which it has checked."""
    return Principal(name, NEVER_RECHECKED)


def read_principal(words: Argv) -> Principal:
    """Decode the result of `Principal.words`."""
    if words[1].startswith(_CONDITIONAL):
        return Principal(words[0], parse_int64(words[1][1:]), True)
    return Principal(words[0], parse_int64(words[1]))
