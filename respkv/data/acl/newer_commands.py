"""ACL rules and the commands that release 0.2.0 lacks.

Stored rules may be normalized: `+@hash -@write` as `+@hash -hset -hdel ...`. Read literally, that
would let a read-only user call HSETEX after an upgrade. In stored rules, a category therefore grants
a newer command only if the user may call most of the older commands that have the same categories.
Where that is not what the user was given, the stored rules name the command.
"""

import re
from functools import cache
from typing import Final

from respkv.base.module_list import MODULES
from respkv.base.semantics import NEWER_COMMANDS_SEMANTICS, SEARCH_SEMANTICS
from respkv.data.commands.common.released import RELEASED_NAMES
from respkv.data.commands.introspection.describe import commands
from respkv.data.commands.table import Command, lookup

_COMMAND_RULE: Final = re.compile(rb"(?:^|\s)\(?[+-]([^\s)]+)")
_NEWER_CATEGORIES: Final = {
    "search": SEARCH_SEMANTICS,
    **{group: module.since for group, module in MODULES.items()},
}
# Release 0.4.0 stores `-@search` as a list of its own commands. So each later search command
# is granted by a category only together with the older command that it extends.
_EXTENDED: Final = {
    b"FT.AGGREGATE": b"FT.SEARCH",
    b"FT.CURSOR": b"FT.SEARCH",
    b"FT.HYBRID": b"FT.SEARCH",
    b"FT.ALTER": b"FT.CREATE",
}
_ENCODED_HOTKEYS: Final = re.compile(rb"(?<!\S)\+quit\|([+-]hotkeys):(\w*)")


@cache
def _older_peers() -> dict[bytes, set[bytes]]:
    """Map each newer command to the older commands that have the same categories."""
    declared = [part for one in commands() for part in (one, *one.subcommands.values())]
    older = [each for each in declared if each.name in RELEASED_NAMES]
    return {
        command.name: {each.name for each in older if _is_peer(each, command)}
        for command in declared
        if command.name not in RELEASED_NAMES
    }


def _is_peer(older: Command, newer: Command) -> bool:
    if newer.group in _NEWER_CATEGORIES:
        return {*older.categories, newer.group}.issuperset(newer.categories)
    return older.categories == newer.categories


def granted_only_by_name(allowed: set[bytes]) -> set[bytes]:
    """Return the newer commands that no stored category grants to a user with these commands."""
    return {
        name
        for name, peers in _older_peers().items()
        if peers and 2 * len(peers & allowed) <= len(peers)
    } | {name for name, older in _EXTENDED.items() if older not in allowed}


def without_newer_commands(rules: bytes, semantics: int) -> bytes:
    """Return normalized rules in a form that a release with these semantics can parse."""
    return _COMMAND_RULE.sub(lambda rule: b"" if _since(rule[1]) > semantics else rule[0], rules)


def decode_hotkeys(rules: bytes) -> bytes:
    """Turn `+quit|-hotkeys:get`, as releases 0.7.0 and 0.8.0 stored it, into `-hotkeys|get`."""
    return _ENCODED_HOTKEYS.sub(lambda rule: b"|".join(filter(None, rule.groups())), rules)


def named_semantics(rules: list[bytes]) -> set[int]:
    """Return the semantics that introduced each command or category in the rules, and 0."""
    not_passwords = [rule for rule in rules if not rule.startswith((b">", b"<"))]
    return {0, *map(_since, _COMMAND_RULE.findall(b" ".join(not_passwords)))}


def _since(name: bytes) -> int:
    if name.startswith(b"@"):
        return _NEWER_CATEGORIES.get(name[1:].lower().decode(errors="replace"), 0)
    command = lookup(name.partition(b"|")[0])
    if command is None or _older_peers().keys().isdisjoint((name.upper(), command.name)):
        return 0
    return max(command.since, NEWER_COMMANDS_SEMANTICS)
