"""What a user may not do."""

from typing import Final, NamedTuple

# By weight: of several selectors' refusals, the heaviest is told.
COMMAND: Final = 1
KEY: Final = 2
CHANNEL: Final = 4
_TEXTS: Final = {
    COMMAND: b"NOPERM this user has no permissions to run the '%b' command",
    KEY: b"NOPERM this user has no permissions to access one of the keys used as arguments",
    CHANNEL: b"NOPERM this user has no permissions to access one of the channels used as arguments",
}


class Refusal(NamedTuple):
    """`thing` is refused: a command's name, or the key or channel at this place of its arguments."""

    kind: int
    position: int
    thing: bytes

    def text(self) -> bytes:
        """Return the error for a client whose command is refused."""
        text = _TEXTS[self.kind]
        return text % self.thing if self.kind == COMMAND else text
