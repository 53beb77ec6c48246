"""ACL denials and their NOPERM errors."""

from typing import Final, NamedTuple

# In order of precedence: if several selectors deny a call, the highest kind is reported.
COMMAND: Final = 1
KEY: Final = 2
CHANNEL: Final = 4
_ERRORS: Final = {
    COMMAND: b"NOPERM this user has no permissions to run the '%b' command",
    KEY: b"NOPERM this user has no permissions to access one of the keys used as arguments",
    CHANNEL: b"NOPERM this user has no permissions to access one of the channels used as arguments",
}


class Denial(NamedTuple):
    """A denied command name, key or channel (`target`), with its position in the arguments."""

    kind: int
    position: int
    target: bytes

    def message(self) -> bytes:
        """Return the NOPERM error for the client."""
        message = _ERRORS[self.kind]
        return message % self.target if self.kind == COMMAND else message
