"""The log and the counters, by which an operator sees what the proxy has hidden, and what not."""

import logging
from typing import Final

from respkv.proxy.frames import shown

logger = logging.getLogger("respkv")

PINS_LOGGED_MAX: Final = 1000  # clients choose the names
GIVE_UP_LINE_SECONDS: Final = 1.0  # between two lines


class Report:
    """Counts events since the start."""

    def __init__(self) -> None:
        self.connections = 0
        self.commands = 0
        self.moves = 0
        self.paused_seconds = 0.0
        self.lost_links = 0
        self.gaps = 0
        self.seals = 0
        self.pins = 0
        self.give_ups = 0
        self.pushed_back = 0
        self._logged_pins: set[tuple[str, str]] = set()
        self._give_up_logged_at = -GIVE_UP_LINE_SECONDS

    def note_move(self, old: str, new: str, cause: str, seconds: float) -> None:
        """Record that all clients have left a node."""
        self.moves += 1
        self.paused_seconds += seconds
        logger.warning("moved from %s to %s after a pause of %.2f s: %s", old, new, seconds, cause)

    def note_recovery(self, node: str, cause: str, seconds: float) -> None:
        """Record that the current node serves again."""
        self.paused_seconds += seconds
        logger.info("%s serves again after a pause of %.2f s (its cause: %s)", node, seconds, cause)

    def note_pin(self, library: bytes, command: bytes) -> None:
        """Record that a connection has lost its protection."""
        self.pins += 1
        pin = shown(library) or "an unnamed library", shown(command.replace(b"|", b" "))
        if pin not in self._logged_pins and len(self._logged_pins) < PINS_LOGGED_MAX:
            self._logged_pins.add(pin)
            logger.warning("%s has sent %s, so a failure will close that connection", *pin)

    def note_give_up(self, cause: bytes, now: float) -> None:
        """Record that a client has got errors, and was closed."""
        self.give_ups += 1
        if now - self._give_up_logged_at >= GIVE_UP_LINE_SECONDS:
            self._give_up_logged_at = now
            logger.warning("gave up on a client (%d so far): %s", self.give_ups, shown(cause))
