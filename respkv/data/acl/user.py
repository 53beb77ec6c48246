"""An ACL user: passwords and permissions."""

import hmac
from functools import cached_property, lru_cache
from hashlib import sha256
from typing import Final

from respkv.data.acl.denial import COMMAND, Denial
from respkv.data.acl.newer_commands import decode_hotkeys
from respkv.data.acl.prepared import PreparedPermissions
from respkv.data.acl.selector import SYNTAX, BadRule, Selector
from respkv.data.commands.table import Argv, Command

DEFAULT: Final = b"default"
NO_SUCH_PASSWORD: Final = b"The password you are trying to remove from the user does not exist"
BAD_HASH: Final = (
    b"The password hash must be exactly 64 characters and contain only lowercase hexadecimal "
    b"characters"
)
_HEXADECIMAL: Final = frozenset(b"0123456789abcdef")
_SANITIZING: Final = (b"skip-sanitize-payload", b"sanitize-payload")
_RESET: Final = (
    *(b"resetpass", b"resetkeys", b"resetchannels", b"off", b"sanitize-payload"),
    *(b"clearselectors", b"-@all"),
)


class User:
    """The user that results from applying stored `rules` to a new user without permissions."""

    def __init__(self, rules: bytes = b"") -> None:
        self.is_on = False
        self.without_password = False  # `nopass`: any password is accepted
        self.sanitizing = b"sanitize-payload"  # the last sanitize-payload rule; stored but ignored
        self.passwords: list[bytes] = []  # as SHA-256 in hexadecimal digits
        self.root = Selector()
        self.selectors: list[Selector] = []
        for rule in joined_selectors(rules.split()):
            self.apply(rule)
        for selector in (self.root, *self.selectors):
            selector.revoke_unintended()

    def apply(self, rule: bytes) -> None:
        """Apply one ACL rule.

        Raises:
            BadRule: the rule is invalid, or removes a password that the user does not have.
        """
        word = rule.lower()
        if word in (b"on", b"off"):
            self.is_on = word == b"on"
        elif word in _SANITIZING:
            self.sanitizing = word
        elif word in (b"nopass", b"resetpass"):
            self.without_password, self.passwords = word == b"nopass", []
        elif rule[:1] in (b">", b"#"):
            hashed = _hash_in(rule)
            self.without_password = False
            if hashed not in self.passwords:
                self.passwords.append(hashed)
        elif rule[:1] in (b"<", b"!"):
            hashed = _hash_in(rule)
            if hashed not in self.passwords:
                raise BadRule(NO_SUCH_PASSWORD)
            self.passwords.remove(hashed)
        elif rule[:1] == b"(" and rule[-1:] == b")":
            selector = Selector()
            for each in rule[1:-1].split():
                if each[-1:] == b")":  # when formatted, this would close the selector early
                    raise BadRule(SYNTAX)
                selector.apply(each)
            self.selectors.append(selector)
        elif word == b"clearselectors":
            self.selectors = []
        elif word == b"reset":
            for each in _RESET:
                self.apply(each)
        else:
            self.root.apply(rule)

    @property
    def is_open(self) -> bool:
        """Whether the user is enabled and needs no password."""
        return self.is_on and self.without_password

    def accepts(self, hashed: bytes) -> bool:
        """Return whether a password, given as its `hash_of`, authenticates this user."""
        known = any([hmac.compare_digest(each, hashed) for each in self.passwords])
        return self.is_on and (known or self.without_password)

    def denial(self, command: Command, argv: Argv) -> Denial | None:
        """Return the highest-precedence denial of this call, or None if any selector allows it."""
        highest = self.root.denial(command, argv)
        if highest is None:
            return None
        for selector in self.selectors:
            refusal = selector.denial(command, argv)
            if refusal is None:
                return None
            if refusal[:2] > highest[:2] and refusal.kind != COMMAND:
                highest = refusal
        return highest

    def reads_all_keys(self, command: Command) -> bool:
        """Return whether this command may read every key, as SORT's patterns require."""
        return any(
            [
                selector.reads_all_keys() and command.name in selector.commands
                for selector in (self.root, *self.selectors)
            ]
        )

    def may_subscribe(self, channel: bytes, is_pattern: bool) -> bool:
        """Return whether the user may be subscribed to a channel or a pattern."""
        return any(
            [
                selector.all_channels
                or (
                    channel in selector.channels if is_pattern else selector.allows_channel(channel)
                )
                for selector in (self.root, *self.selectors)
            ]
        )

    @cached_property
    def prepared(self) -> PreparedPermissions:
        """The permissions in the form that is fastest to check; no rule may be applied afterwards."""
        return PreparedPermissions([self.root, *self.selectors])

    @property
    def is_unrestricted(self) -> bool:
        """Whether all commands, keys and channels are allowed, so that checks can be skipped."""
        return self.prepared.is_unrestricted

    def flags(self) -> list[bytes]:
        """Return the user's flags: on or off, nopass, and the sanitize-payload setting."""
        flags = [b"on" if self.is_on else b"off"]
        if self.without_password:
            flags.append(b"nopass")
        return [*flags, self.sanitizing]

    def describe(self) -> bytes:
        """Return rules that recreate this user, as ACL LIST shows them."""
        return b" ".join(
            [
                *self.flags(),
                *[b"#" + each for each in self.passwords],
                self.root.describe(),
                *[b"(" + selector.describe() + b")" for selector in self.selectors],
            ]
        )


@lru_cache(maxsize=10_000)
def user_of(rules: bytes) -> User:
    """Return the cached user for stored rules; the caller must not modify it.

    Rules that this release cannot parse yield a user without permissions.
    """
    try:
        return User(rules)
    except BadRule, Unmatched:
        return User()


@lru_cache(maxsize=10_000)
def literal_rules(stored: bytes) -> bytes:
    """Return stored rules in a form that grants the same through ACL SETUSER or an ACL file."""
    try:
        return User(stored).describe()
    except BadRule, Unmatched:  # a later release has stored them
        return decode_hotkeys(stored)


def joined_selectors(words: list[bytes]) -> list[bytes]:
    """Return the rules with each parenthesized selector joined into one.

    Raises:
        Unmatched: a parenthesis is not closed.
    """
    rules: list[bytes] = []
    inside: list[bytes] = []
    for word in words:
        if inside or (word[:1] == b"(" and word[-1:] != b")"):
            inside.append(word)
            if word[-1:] == b")":
                rules.append(b" ".join(inside))
                inside = []
        else:
            rules.append(word)
    if inside:
        raise Unmatched(inside[0])
    return rules


class Unmatched(Exception):
    """A selector without a closing parenthesis; `begins` is its first word."""

    def __init__(self, begins: bytes) -> None:
        super().__init__(begins)
        self.begins = begins


def hash_of(password: bytes) -> bytes:
    """Return a password's SHA-256 in hexadecimal, as rules store it."""
    return sha256(password).hexdigest().encode()


def digest_of(hashed: bytes) -> bytes:
    """Return the start of a hash, which recognizes a password but cannot serve as one."""
    return hashed[:16]


def unrestricted_rules(logins: list[bytes]) -> bytes:
    """Return the rules of an enabled user with all permissions, and these rules for passwords."""
    return b" ".join([b"on", *logins, b"~* &* +@all"])


def _hash_in(rule: bytes) -> bytes:
    if rule[:1] in (b">", b"<"):
        return hash_of(rule[1:])
    if len(rule) != 65 or not _HEXADECIMAL.issuperset(rule[1:]):
        raise BadRule(BAD_HASH)
    return rule[1:]
