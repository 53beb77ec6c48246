"""A blocking command across its attempts. RESPKV.ONCE cannot wrap it, so no server knows a repeat.

A closed connection proves nothing: the node may have popped an element, and died before it replied.
So a call that takes something is sent again only if every earlier attempt got an error reply. A
stopping node gives one, `STOP_NOTICE`, to the connections that have asked for it.
"""

from collections.abc import Sequence
from typing import Any, Final

from respkv.client.commands import block_option_at, streams_option_at, word
from respkv.client.real_time import real_seconds

ASK_FOR_STOP_NOTICE: Final = ("CLIENT", "CAPA", "stop-notice")
STOP_NOTICE: Final = "STOPPING the node is stopping, and no unanswered command has had an effect"
# What replaces a `$`: the ID from XREVRANGE with these arguments, or this ID for an empty stream
LAST_ENTRY: Final = (b"+", b"-", b"COUNT", b"1")
BEFORE_ALL_ENTRIES: Final = b"0-0"


class Timeout:
    """The timeout among the arguments of a blocking command. `respkv proxy` uses it too."""

    def __init__(self, args: Sequence[Any]) -> None:
        name = word(args[0])
        self._is_in_ms = name.startswith("XREAD")
        self._at = 1 if name.endswith("MPOP") else -1
        if self._is_in_ms:
            self._at = block_option_at(args) + 1
        try:
            text = word(args[self._at]).replace("_", "?").replace(" ", "?")  # Python accepts those
            self.seconds: float = int(text) / 1000 if self._is_in_ms else float(text)
        except IndexError, TypeError, ValueError, OverflowError:
            self.seconds = -1.0  # the server will reject it

    def seconds_left(self, waited_seconds: float) -> float | None:
        """Return how long the server may still keep the call waiting; None for no limit."""
        return max(self.seconds - waited_seconds, 0.001) if 0 < self.seconds < 1e9 else None

    def replaced(self, args: Sequence[Any], seconds: float) -> list[Any]:
        """Return the arguments with another timeout."""
        changed = list(args)
        changed[self._at] = b"%d" % round(seconds * 1000) if self._is_in_ms else b"%.3f" % seconds
        return changed


class BlockingCall:
    """What is known about one blocking command, and what to send for it next."""

    def __init__(self, args: Sequence[Any]) -> None:
        self._args = [*args[0].split(), *args[1:]]
        self._takes = word(self._args[0]) != "XREAD"
        self._timeout = Timeout(self._args)
        self._dollars: dict[int, Any] = {} if self._takes else dollar_ids(self._args)
        self._began = 0.0  # when it first awaited its reply
        self._open_attempts = 0  # sent, and neither answered nor refused
        self._probe_error = ""  # its code
        self.is_answered = False
        self.reply: Any = None

    @property
    def is_repeatable(self) -> bool:
        """Whether another attempt can neither take a second element nor skip an entry."""
        is_harmless = self.is_answered or not (self._takes or self._dollars)
        return is_harmless or not self._open_attempts

    def seconds_left(self) -> float | None:
        """Return how long the server may still keep the call waiting; None for no limit."""
        return self._timeout.seconds_left(real_seconds() - self._began if self._began else 0)

    def commands(self) -> list[tuple[Any, ...]]:
        """Return what to send: the call, behind a probe for each `$` of XREAD."""
        if self.is_answered:
            return [("PING",)]  # its pipeline is sent again, and this keeps its place
        args = self._args
        if self._began and (left := self.seconds_left()) is not None:
            args = self._timeout.replaced(args, left)
        probes = [("XREVRANGE", key, *LAST_ENTRY) for key in self._dollars.values()]
        return [*probes, tuple(args)]

    def probed_positions(self) -> list[int]:
        """Return the position of the `$` that each probe of `commands` is for."""
        return [] if self.is_answered else list(self._dollars)

    def set_end(self, position: int, entries: Any) -> None:
        """Replace a `$` by its stream's last ID, so that a later attempt skips no entry."""
        self._args[position] = entries[0][0] if entries else BEFORE_ALL_ENTRIES
        del self._dollars[position]

    def note_failed_probe(self, line: str) -> None:
        """Record a probe's error reply."""
        self._probe_error = line.partition(" ")[0]

    def note_sent(self) -> None:
        """Record an attempt, before its first byte leaves."""
        self._open_attempts += 1

    def note_waiting(self) -> None:
        """Start the timeout: the commands before this one have been answered."""
        self._began = self._began or real_seconds()

    def note_refusal(self, line: str) -> None:
        """Record an error reply. After another error than its probe's, XREAD may have waited."""
        if self._probe_error in ("", line.partition(" ")[0]):
            self._open_attempts -= 1
        self._probe_error = ""

    def note_reply(self, reply: Any) -> None:
        """Keep the first reply that the call gets."""
        if not self.is_answered:
            self.is_answered, self.reply = True, reply


def dollar_ids(args: list[Any]) -> dict[int, Any]:
    """Return the positions of XREAD's IDs that are `$`, with their keys."""
    first_key = streams_option_at(args) + 1
    count, is_odd = divmod(len(args) - first_key, 2)
    positions = () if is_odd else range(first_key + count, len(args))
    return {at: args[at - count] for at in positions if word(args[at]) == "$"}
