"""Records a script's calls and replies, so that it can restart without repeating a command."""

from typing import Final

from respkv.base.errors import CommandError
from respkv.data.scripts.legacy.caller import Caller
from respkv.data.wire.reply import MapReply, Reply

KEPT_CALLS_MAX: Final = 1_000
KEPT_BYTES_MAX: Final = 1 << 20  # approximate limit for the recorded replies


class Outgrown(Exception):
    """The script needs a dedicated Lua state, and restarts there."""


class Calls:
    """The calls of one script run; `failure` is an abort that is not the script's own error."""

    def __init__(self, caller: Caller, seed: int) -> None:
        self.seed = seed  # for math.random
        self.semantics = caller.semantics
        self.failure: Exception | None = None
        self._caller = caller
        self._kept: list[Reply] = []
        self._kept_bytes = 0
        self._keeps = True
        self._next = 0

    def begin_again(self) -> None:
        """Replay the recorded replies to the restarted script, and stop recording."""
        self.failure = None
        self._keeps = False
        self._next = 0

    def call(self, argv: list[bytes]) -> Reply:
        """Run a command, or replay its recorded reply.

        Raises:
            CommandError: the error that the script receives.
            Outgrown: the replies exceed what can be recorded.
        """
        if self._next < len(self._kept):
            reply = self._kept[self._next]
            self._next += 1
            if isinstance(reply, CommandError):
                raise CommandError(reply.text)
            return reply
        if not self._keeps:
            return self._caller.call(argv)
        if len(self._kept) >= KEPT_CALLS_MAX or self._kept_bytes > KEPT_BYTES_MAX:
            raise Outgrown
        try:
            reply = self._caller.call(argv)
        except CommandError as error:
            self._keep(CommandError(error.text))  # a raised error has frames that refer to `self`
            raise
        self._keep(reply)
        return reply

    def _keep(self, reply: Reply) -> None:
        self._kept.append(reply)
        self._kept_bytes += _size(reply)
        self._next += 1


def _size(reply: Reply) -> int:
    if isinstance(reply, bytes):
        return len(reply)
    if isinstance(reply, (list, tuple)):
        return sum(map(_size, reply)) + 8 * len(reply)
    if isinstance(reply, MapReply):
        return _size(reply.keys) + _size(reply.values)
    items = getattr(reply, "items", None)
    if isinstance(items, list):
        return _size(items)
    if isinstance(reply, dict):
        return _size(list(reply.items()))
    return 8
