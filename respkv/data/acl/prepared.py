"""A user's permissions, prepared per command so that the usual check needs no parsing.

The check is conservative: it never allows a call that `User.denial` denies, and leaves unusual
calls to that method.
"""

from typing import Final

from respkv.data.acl.selector import CHANNEL_COMMANDS, READ, WRITE, Selector, needed_access
from respkv.data.commands.common.glob import Matcher, matcher
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.table import INTERNAL, Argv, Command

_READ_ANY_KEY: Final = (b"DEBUG", b"SORT", b"SORT_RO")  # whichever keys they declare
_GLOB_CHARACTERS: Final = frozenset(b"*?[\\")


class KeyPatterns:
    """The key patterns of one selector that grant all of the `needed` READ and WRITE bits."""

    def __init__(self, selector: Selector, needed: int) -> None:
        self._prefixes: list[bytes] = []
        self._matchers: list[Matcher] = []
        for pattern, allowed in selector.keys.items():
            if allowed & needed != needed:
                continue
            if pattern.endswith(b"*") and _GLOB_CHARACTERS.isdisjoint(pattern[:-1]):
                self._prefixes.append(pattern[:-1])
            else:
                self._matchers.append(matcher(pattern))

    def match(self, key: bytes) -> bool:
        """Return whether any of the patterns matches the key."""
        return any(key.startswith(prefix) for prefix in self._prefixes) or any(
            matches(key) for matches in self._matchers
        )


class KeyCheck:
    """One key specification of a command, and the patterns that its keys must match."""

    def __init__(self, spec: KeySpec, patterns: KeyPatterns) -> None:
        self._spec = spec
        self._range: tuple[int, int, int] = spec.keys
        self._is_range = spec.is_range() and not spec.finder and not spec.limit
        self._patterns = patterns

    def allows(self, argv: Argv) -> bool:
        """Return whether all keys that the specification locates in a call match a pattern."""
        if not self._is_range:
            return all(self._patterns.match(argv[position]) for position in self._spec.find(argv))
        at, last, step = self._range
        last = last + len(argv) if last < 0 else min(last, len(argv) - 1)
        while at <= last and self._patterns.match(argv[at]):
            at += step
        return at > last


class PreparedPermissions:
    """For each command that was checked so far, the key checks of each selector that allows it."""

    def __init__(self, selectors: list[Selector]) -> None:
        root = selectors[0]
        self.is_unrestricted = root.all_keys and root.all_channels and root.allows_all_commands()
        self._selectors = selectors
        self._by_name: dict[bytes, list[list[KeyCheck]]] = {}
        self._patterns: dict[tuple[Selector, int], KeyPatterns] = {}  # shared by all commands

    def surely_allows(self, command: Command, argv: Argv) -> bool:
        """Return True if the call is allowed; False if it is denied, or needs the full check."""
        alternatives = self._by_name.get(command.name)
        if alternatives is None:
            alternatives = self._by_name[command.name] = [
                [] if selector.all_keys else [self._check(selector, spec) for spec in command.specs]
                for selector in self._selectors
                if _depends_on_declared_keys_only(selector, command)
            ]
        for checks in alternatives:
            for check in checks:
                if not check.allows(argv):
                    break
            else:
                return True
        return False

    def _check(self, selector: Selector, spec: KeySpec) -> KeyCheck:
        needed = READ | WRITE if "variable_flags" in spec.access else needed_access(spec.access)
        if (selector, needed) not in self._patterns:
            self._patterns[selector, needed] = KeyPatterns(selector, needed)
        return KeyCheck(spec, self._patterns[selector, needed])


def _depends_on_declared_keys_only(selector: Selector, command: Command) -> bool:
    """Return whether the selector allows every call of the command whose declared keys it allows."""
    name = command.name
    return (
        name in selector.commands
        and not command.flags & INTERNAL
        and (selector.all_keys or name not in _READ_ANY_KEY)
        and (selector.all_channels or name not in CHANNEL_COMMANDS)
    )
