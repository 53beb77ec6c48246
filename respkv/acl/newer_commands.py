"""ACL rules and the commands that release 0.2.0 lacks.

Stored rules are normalized: `+@hash -@write` may be stored as `+@hash -hset -hdel ...`. Read
literally, that would let a read-only user call HSETEX after an upgrade. In stored rules, a category
therefore grants a newer command only if the user may call most of the older commands that have the
same categories. Where that is not what the user was given, the stored rules name the command.
"""

import re
from functools import cache
from typing import Final

from respkv.commands.common.released import RELEASED_NAMES
from respkv.commands.introspection.describe import commands

_COMMAND_RULE: Final = re.compile(rb"(?:^|\s)\(?[+-]([^\s)]+)")


@cache
def _older_peers() -> dict[bytes, set[bytes]]:
    """Map each newer command to the older commands that have the same categories."""
    declared = [part for one in commands() for part in (one, *one.subcommands.values())]
    older = [each for each in declared if each.name in RELEASED_NAMES]
    return {
        command.name: {each.name for each in older if each.categories == command.categories}
        for command in declared
        if command.name not in RELEASED_NAMES
    }


def granted_only_by_name(allowed: set[bytes]) -> set[bytes]:
    """Return the newer commands that no stored category grants to a user with these commands."""
    return {
        name
        for name, peers in _older_peers().items()
        if peers and 2 * len(peers & allowed) <= len(peers)
    }


def without_newer_commands(rules: bytes) -> bytes:
    """Return normalized rules in a form that release 0.2.0 can parse."""
    return _COMMAND_RULE.sub(lambda rule: b"" if _is_newer(rule[1]) else rule[0], rules)


def name_newer_commands(rules: list[bytes]) -> bool:
    """Return whether any of the rules names a newer command."""
    not_passwords = [rule for rule in rules if not rule.startswith((b">", b"<"))]
    return any(map(_is_newer, _COMMAND_RULE.findall(b" ".join(not_passwords))))


def _is_newer(name: bytes) -> bool:
    name = name.upper()
    return name in _older_peers() or name.partition(b"|")[0] in _older_peers()
