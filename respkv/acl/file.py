"""Parses users from an `aclfile`, or from the `user` directives of a configuration file."""

from hashlib import sha256
from typing import Final

from respkv.acl.newer_commands import name_newer_commands
from respkv.acl.selector import UNKNOWN, BadRule, has_whitespace
from respkv.acl.user import DEFAULT, Unmatched, User, joined_selectors

_NO_USER: Final = b"%b should start with user keyword followed by the username. "


class AclFile:
    """The users of one file; unusable if it has `errors`, which never reveal a password."""

    def __init__(self) -> None:
        self.rules: dict[bytes, bytes] = {}  # by name, as ACL LIST shows them
        self.errors = b""  # worded as in Redis 7.0
        self._words: dict[bytes, list[bytes]] = {}

    @property
    def digest(self) -> bytes:
        """A hash of the content that ignores comments, whitespace and the order of users.

        It covers the literal words, because `rules` may differ in a release with more commands.
        """
        return sha256(repr(sorted(self._words.items())).encode()).hexdigest()[:16].encode()

    @property
    def is_empty(self) -> bool:
        """Whether the file has no `user` line."""
        return not self._words

    @property
    def names_newer_commands(self) -> bool:
        """Whether a rule names a command that release 0.2.0 lacks."""
        return any(map(name_newer_commands, self._words.values()))

    def add(self, where: bytes, number: int, words: list[bytes]) -> None:
        """Parse the words of one line."""
        if len(words) < 2 or words[0] != b"user" or not words[1]:
            self.errors += _NO_USER % where
            return
        name = words[1]
        if has_whitespace(name):  # not echoed: with tabs, the name is the entire line
            self.errors += b"%b: username contains invalid characters. " % where
        elif name in self._words:
            self.errors += b"WARNING: Duplicate user '%b' found on line %d. " % (name, number)
        else:
            self._words[name] = words[2:]
            user = self._user(where, words[2:])
            # Such a line restates the defaults, and must not override `requirepass`.
            if not (name == DEFAULT and user.is_open and user.is_unrestricted):
                self.rules[name] = user.describe()

    def _user(self, where: bytes, words: list[bytes]) -> User:
        user = User()
        try:
            rules = joined_selectors(words)
        except Unmatched:
            self.errors += b"%b: Unmatched parenthesis in selector definition." % where
            return user
        has_failed = False
        for rule in rules:
            try:
                user.apply(rule)
            except BadRule as bad:
                if bad.reason == UNKNOWN and not has_whitespace(rule):
                    message = b"%b: Error in applying operation '%b': %b. "
                    self.errors += message % (where, rule, bad.reason)
                elif not has_failed:
                    self.errors += b"%b: %b. " % (where, bad.reason)
                    has_failed = True
        return user


def parse_acl_file(name: bytes, content: bytes) -> AclFile:
    """Parse an aclfile; only spaces separate words, and there is no quoting."""
    declared = AclFile()
    for number, line in enumerate(content.split(b"\n"), 1):
        words = [word for word in line.strip(b" \t\r").split(b" ") if word]
        if words and not words[0].startswith(b"#"):
            declared.add(b"%b:%d" % (name, number), number, words)
    return declared
