"""Users as an `aclfile` declares them, or the `user` lines of a configuration."""

from hashlib import sha256
from typing import Final

from respkv.acl.selector import UNKNOWN, BadRule, has_blanks
from respkv.acl.user import DEFAULT, Unmatched, User, joined_selectors

_NO_USER: Final = b"%b should start with user keyword followed by the username. "


class Declared:
    """The users of one file. It must not be used if it has `errors`, which show no password."""

    def __init__(self) -> None:
        self.rules: dict[bytes, bytes] = {}  # by name, as ACL LIST shows them
        self.errors = b""  # in the words of Redis 7.0
        self._words: dict[bytes, list[bytes]] = {}

    @property
    def digest(self) -> bytes:
        """What tells it from other files; comments, blanks and the order of users do not count.

        It is of the words as they stand: `rules` may read otherwise in a release with more commands.
        """
        return sha256(repr(sorted(self._words.items())).encode()).hexdigest()[:16].encode()

    @property
    def is_empty(self) -> bool:
        """Whether the file has no `user` line."""
        return not self._words

    def add(self, where: bytes, number: int, words: list[bytes]) -> None:
        """Take the words of one line."""
        if len(words) < 2 or words[0] != b"user" or not words[1]:
            self.errors += _NO_USER % where
            return
        name = words[1]
        if has_blanks(name):  # it is not shown: with tabs it is the whole line
            self.errors += b"%b: username contains invalid characters. " % where
        elif name in self._words:
            self.errors += b"WARNING: Duplicate user '%b' found on line %d. " % (name, number)
        else:
            self._words[name] = words[2:]
            user = self._user(where, words[2:])
            # Such a line says nothing, and must not take the place of a requirepass.
            if not (name == DEFAULT and user.is_open and user.may_do_all):
                self.rules[name] = user.text()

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
                if bad.reason == UNKNOWN and not has_blanks(rule):
                    text = b"%b: Error in applying operation '%b': %b. "
                    self.errors += text % (where, rule, bad.reason)
                elif not has_failed:
                    self.errors += b"%b: %b. " % (where, bad.reason)
                    has_failed = True
        return user


def read_acl_text(name: bytes, text: bytes) -> Declared:
    """Return the users of an aclfile, in which only spaces separate words, and nothing quotes."""
    declared = Declared()
    for number, line in enumerate(text.split(b"\n"), 1):
        words = [word for word in line.strip(b" \t\r").split(b" ") if word]
        if words and not words[0].startswith(b"#"):
            declared.add(b"%b:%d" % (name, number), number, words)
    return declared
