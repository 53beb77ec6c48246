"""The `size` of `@command`: what a call takes beyond its request.

Pacing, backpressure, the checks of memory and disk space, and `refuse-huge-commands` derive from
it, in `commands/estimates.py`. The functions of a rule may raise the errors of the command.
"""

from collections.abc import Callable
from typing import Final

from respkv.data.commands.sizes.values import NOTHING, Size, Sizes
from respkv.data.wire.run import Argv

Keys = list[bytes]
Select = Callable[[Sizes, Keys, Argv], Size]

# The flags of a rule.
MEASURED: Final = 1  # `reply` is absent or only a bound, so pacing measures the earlier replies
STREAMED: Final = 2  # a large reply is read from a view while it is sent
STEPPED: Final = 4  # a large reply is encoded in steps
SHARED: Final = 8  # the reply is a cached string itself, so `copies` does not apply to it
KEEPS_IDS: Final = 16  # a STREAMED reply keeps the ID of each entry
COUNTED: Final = 32  # one element is never refused, so that a backlog can always be drained
ADDS_UP: Final = 64  # in a long transaction, `words_min` does not apply
MULTIPLIES: Final = 128  # it can make much of a small key
CREATES: Final = 256  # it may create far more data than its arguments hold, so it waits for room

NEVER: Final = 1 << 30  # as `words_min`

# What the error for a call that does not fit advises.
LOWER_COUNT: Final = b"Take fewer elements at a time with a count"
SMALLER_RANGE: Final = b"Ask for fewer elements at a time"
SCAN_INSTEAD: Final = b"Read the elements with HSCAN, SSCAN or ZSCAN"
SMALLER_KEYS: Final = b"Use fewer or smaller keys"


class Work:
    """What one call takes beside its reply, in bytes."""

    def __init__(self, working_bytes: int = 0, kept_bytes: int = 0) -> None:
        self.working_bytes = working_bytes  # of memory, which is free when the call ends
        self.kept_bytes = kept_bytes  # of memory, which is not
        self.advice = b""  # instead of the rule's
        self.key: bytes | None = None  # that gets `result`
        self.result = NOTHING
        self.replaces = True  # the result of an earlier call for that key is then free
        self.cost_bytes = 0  # that it processes, for backpressure
        self.disk_bytes = 0
        self.reserved_bytes = 0  # of `kept_bytes`, which only later calls make resident

    def storing(self, key: bytes, result: Size) -> Work:
        """Add that the call creates this value."""
        self.key, self.result = key, result
        self.cost_bytes, self.disk_bytes = result.indexed_bytes(), result.total_bytes
        return self


class SizeRule:
    """The size of a command's calls.

    Args:
        reply: selects the elements that a call returns.
        advice: for a call that does not fit into memory.
        words_min: a shorter call is never refused for its reply.
        copies: of that selection, which a call holds while it runs.
        work: what a call builds or stores.
        elements: how many a call handles without yielding, for `refuse-huge-commands`.
        variant: returns the rule of one call, if options change what the command does.
    """

    def __init__(
        self,
        reply: Select | None = None,
        advice: bytes = SMALLER_KEYS,
        flags: int = 0,
        *,
        words_min: int = 0,
        copies: int = 0,
        work: Callable[[Sizes, Keys, Argv], Work] | None = None,
        elements: Callable[[Sizes, Keys, Argv], int] | None = None,
        variant: Callable[[Argv], SizeRule] | None = None,
    ) -> None:
        self.reply: Select | None = reply
        self.advice = advice
        self.flags = flags
        self.words_min = NEVER if reply is None else words_min
        self.copies = copies
        self.work: Callable[[Sizes, Keys, Argv], Work] | None = work
        self.elements: Callable[[Sizes, Keys, Argv], int] | None = elements
        self.variant: Callable[[Argv], SizeRule] | None = variant

    def of(self, argv: Argv) -> SizeRule:
        """Return the rule of one call."""
        return self if self.variant is None else self.variant(argv)

    def counts_reply(self, words: int, is_one_of_many: bool) -> bool:
        """Return whether the reply of a call with so many words counts against the memory limit."""
        return words >= self.words_min or (is_one_of_many and self.flags & ADDS_UP != 0)


# The request bounds the reply and the result, and any other work is done in parts.
LITTLE: Final = SizeRule()
# Likewise, but nothing predicts the reply.
UNPREDICTABLE: Final = SizeRule(flags=MEASURED)
