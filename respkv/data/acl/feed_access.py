"""Which calls may name the change feed while it is on.

Events are not filtered by user: a consumer group would then acknowledge events that nobody saw.
Instead, a reader must be allowed to read every key that the feed covers.
"""

from typing import Final

from respkv.base.errors import CommandError, ReservedForFeed
from respkv.data.acl.selector import READ
from respkv.data.acl.user import User
from respkv.data.commands.introspection.key_access import accesses
from respkv.data.commands.table import ADMIN, SCRIPT, WRITE, Argv, Command, resolve_subcommand
from respkv.data.keyspace.feed import Feed

DENIED: Final = (
    b"NOPERM the change feed has names of keys that this user may not read. It needs %R~*, or "
    b"%R~PREFIX* for each prefix of the feed"
)
_GROUP_WRITES: Final = frozenset(b"XREADGROUP XGROUP XACK XNACK XCLAIM XAUTOCLAIM".split())


def check_feed_access(feed: Feed, user: User | None, command: Command, argv: Argv) -> None:
    """Raise CommandError if a call would change the events, or show a name that the user may not see."""
    if command.subcommands:
        command = resolve_subcommand(command, argv)
    if command.flags & (SCRIPT | ADMIN):  # a script's calls are checked one by one
        return
    if not any([argv[at] == feed.name for at, _ in accesses(command, argv)]):
        return
    if command.flags & WRITE and command.name.partition(b"|")[0] not in _GROUP_WRITES:
        raise ReservedForFeed
    if user is not None and not all([_reads(user, each) for each in feed.prefixes or [b""]]):
        raise CommandError(DENIED)


def _reads(user: User, prefix: bytes) -> bool:
    """Return whether the user certainly may read all keys that start with `prefix`."""
    return any([each.allows_prefix(prefix, READ) for each in (user.root, *user.selectors)])
