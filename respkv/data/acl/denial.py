"""ACL denials and their NOPERM errors."""

from typing import Final, NamedTuple

# In order of precedence: if several selectors deny a call, the highest kind is reported.
COMMAND: Final = 1
KEY: Final = 2
CHANNEL: Final = 4
_NOUNS: Final = {KEY: b"key", CHANNEL: b"channel"}
_OLD_ERRORS: Final = {
    COMMAND: b"NOPERM this user has no permissions to run the '%b' command",
    KEY: b"NOPERM this user has no permissions to access one of the keys used as arguments",
    CHANNEL: b"NOPERM this user has no permissions to access one of the channels used as arguments",
}


class Denial(NamedTuple):
    """A denied command name, key or channel (`target`), with its position in the arguments."""

    kind: int
    position: int
    target: bytes

    def explanation(self, user: bytes) -> bytes:
        """Return the reply to ACL DRYRUN, which names the key or channel."""
        verb, noun = (
            (b"run", b"command") if self.kind == COMMAND else (b"access", _NOUNS[self.kind])
        )
        return b"User %b has no permissions to %b the '%b' %b" % (user, verb, self.target, noun)

    def reason(self, user: bytes) -> bytes:
        """Return the text of the error, without its prefix."""
        if self.kind == COMMAND:
            return self.explanation(user)
        return b"No permissions to access a " + _NOUNS[self.kind]

    def message(self, user: bytes) -> bytes:
        """Return the NOPERM error for the client."""
        return b"NOPERM " + self.reason(user)

    def old_message(self) -> bytes:
        """Return the error of an entry before `NOPERM_SEMANTICS`, which RESPKV.ONCE may store."""
        message = _OLD_ERRORS[self.kind]
        return message % self.target if self.kind == COMMAND else message
