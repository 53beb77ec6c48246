"""Parses users from an `aclfile`, or from the `user` directives of a configuration file."""

import re
from hashlib import sha256
from string import hexdigits
from typing import Final

from respkv.base.config.unsupported_directives import ROLES_UNSUPPORTED
from respkv.data.acl.other_versions import with_all_channels, without_foreign_commands
from respkv.data.acl.selector import SYNTAX, UNKNOWN, BadRule, has_whitespace
from respkv.data.acl.user import DEFAULT, Unmatched, User, joined_selectors

_TAB_BEFORE_RULE: Final = re.compile(
    rb"(?i)\t([-+~%&#<>!(]|all|reset|(on|off|no\w+)\b|\S*sanitize|$)"
)
_UNICODE_SPACE: Final = re.compile(r"[^\S\x00-\x7f]")
_NOT_UTF8: Final = b"%b:%d: invalid UTF-8 in a password; save the file as UTF-8. "
_NO_USER: Final = b"%b should start with user keyword followed by the username. "
_NO_ROLES: Final = ROLES_UNSUPPORTED.encode()


class AclFile:
    """The users of one file; unusable if it has `errors`, which never reveal a password."""

    def __init__(self, grants_all_channels: bool = False) -> None:
        self._grants_all_channels = grants_all_channels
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

    def add(self, where: bytes, number: int, words: list[bytes]) -> None:
        """Parse the words of one line."""
        if words[0] == b"role":
            self.errors += b"%b: %b. " % (where, _NO_ROLES)
            return
        if len(words) < 2 or words[0] != b"user" or not words[1]:
            self.errors += _NO_USER % where
            return
        name = words[1]
        if has_whitespace(name):  # not echoed: it may be the entire line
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
        if self._grants_all_channels:
            first, rules = with_all_channels(rules)
            user.apply(first)
        has_failed = follows_password = False
        for rule in rules:
            try:
                user.apply(without_foreign_commands(rule))
            except BadRule as bad:
                if bad.reason == UNKNOWN and not (has_whitespace(rule) or follows_password):
                    message = b"%b: Error in applying operation '%b': %b. "
                    self.errors += message % (where, rule, bad.reason)
                elif not has_failed:
                    why = _explained(bad.reason, rule, words, follows_password)
                    self.errors += b"%b: %b. " % (where, why)
                    has_failed = True
            else:
                follows_password = rule[:1] in (b">", b"<")
        return user


def _explained(reason: bytes, rule: bytes, words: list[bytes], follows_password: bool) -> bytes:
    """Describe an invalid rule by its place on the line, since it may be a part of a password."""
    if rule[:1] == b"#" and rule[1:].strip(hexdigits.encode()):
        return reason + b". A comment after the rules needs a space after its #"
    if reason not in (SYNTAX, UNKNOWN):
        return reason
    if rule.lower().startswith(b"role="):
        return _NO_ROLES
    if rule[:1] == b"(" or rule not in words:
        return reason + b". A selector in parentheses has an invalid rule"
    place = b"%b. Word %d of the line is not a valid rule" % (reason, words.index(rule) + 3)
    if follows_password:
        return place + b". If it is a part of the password, write # and the password's SHA-256"
    return place + b". A password begins with >, a key pattern with ~, and a command with + or -"


def parse_acl_file(name: bytes, content: bytes, grants_all_channels: bool = False) -> AclFile:
    """Parse an aclfile; spaces and tabs separate words, and there is no quoting."""
    declared = AclFile(grants_all_channels)
    for number, line in enumerate(content.split(b"\n"), 1):
        words = _words_of(line)
        if words and not words[0].startswith(b"#"):
            errors = declared.errors
            declared.add(b"%b:%d" % (name, number), number, words)
            if declared.errors != errors and _UNICODE_SPACE.search(line.decode(errors="replace")):
                declared.errors += b"The line has Unicode spaces, which do not separate words. "
            if any(map(_has_undecodable_password, words[2:])):
                declared.errors += _NOT_UTF8 % (name, number)
    return declared


def _has_undecodable_password(rule: bytes) -> bool:
    """Names and patterns may be any bytes, because ACL SAVE writes them so. It hashes passwords."""
    return rule[:1] in (b">", b"<") and rule.decode(errors="ignore").encode() != rule


def _words_of(line: bytes) -> list[bytes]:
    """Return the words of a line, up to a # that stands alone among the rules."""
    words: list[bytes] = []
    for word in line.strip(b" \t\r").split(b" "):
        # As in Redis, a password may contain tabs, unless what follows one looks like a rule.
        is_password = word[:1] in (b">", b"<") and not _TAB_BEFORE_RULE.search(word)
        words += [word] if is_password else filter(None, word.split(b"\t"))
    return words[: words.index(b"#", 2)] if b"#" in words[2:] else words
