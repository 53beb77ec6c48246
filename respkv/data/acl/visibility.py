"""Redacts other clients' commands in MONITOR, SLOWLOG and FUNCTION STATS according to the ACL."""

from typing import Final

from respkv.base.errors import CommandError
from respkv.data.acl.user import User
from respkv.data.commands.introspection.key_access import accesses
from respkv.data.commands.table import AS_USER, Argv, resolve
from respkv.data.wire.reply import Reply

REDACTED: Final = b"(redacted)"


def shown_to(user: User | None, argv: Argv, is_whole: bool = True) -> Argv:
    """Return a command, redacted to its name if its arguments may reveal unreadable data."""
    if user is None or len(argv) == 1 or _may_see(user, argv, is_whole):
        return argv
    return [argv[0], REDACTED]


def may_read(user: User | None, key: bytes) -> bool:
    """Return whether the user's key patterns allow reading a key."""
    return user is None or any(
        [each.all_keys or each.allows_key(key, "access") for each in (user.root, *user.selectors)]
    )


def may_call(user: User | None, *argv: bytes) -> bool:
    """Return whether the user may make this call."""
    return user is None or user.denial(resolve(list(argv)), list(argv)) is None


def _may_see(user: User, argv: Argv, is_whole: bool) -> bool:
    if argv[0].upper() in (b"PUBLISH", b"SPUBLISH"):
        return user.may_subscribe(argv[1], is_pattern=False)
    selectors = (user.root, *user.selectors)
    if any([selector.reads_all_keys() for selector in selectors]):
        return True
    try:
        command = resolve(argv)
    except CommandError:
        return False
    if command.flags & AS_USER or not is_whole:  # the keys cannot be determined
        return False
    return all(may_read(user, argv[at]) for at, _ in accesses(command, argv))


def stats_shown_to(user: User | None, stats: Reply) -> Reply:
    """Return the FUNCTION STATS reply with the running command redacted for this user."""
    if isinstance(stats, dict) and (running := stats[b"running_script"]):
        running[b"command"] = shown_to(user, running[b"command"])
    return stats
