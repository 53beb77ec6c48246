"""The longest incremental step of each long command, in CPU time of this process.

    python -m bench.micro.steps [elements] [part of a command's name]

Runs the commands of bench/micro/stalls.py in process, so that other load on the machine does not
affect the results. The columns are the handler itself, then the longest step of three phases:
building and encoding the reply, freeing a half-built reply after its client disconnects, and lazy
freeing of the values that a write has removed.
"""

import gc
import sys
import time
from collections.abc import Callable

from bench.micro.stalls import huge_commands, setup_commands
from respkv.commands.table import resolve
from respkv.errors import CommandError
from respkv.keyspace.keyspace import Keyspace
from respkv.node.process import FREE_ITEMS_PER_TURN
from respkv.wire.streamed_reply import StreamedReply, encode_or_begin

Argv = list[bytes]


def fill(size: int, argv: Argv) -> Keyspace:
    """Return a keyspace with the keys that `argv` needs."""
    keyspace = Keyspace()
    keyspace.begin_entry(1, 1, 1)
    keyspace.context.applying = True
    for setup in setup_commands(size, argv):
        resolve(setup).handler(keyspace, setup)
    return keyspace


def next_part(reply: StreamedReply) -> bytes | None:
    """Run one step of the reply, as a connection does."""
    try:
        return reply.next_part()
    except CommandError as error:
        reply.end_with(error.with_traceback(None))
        return b""


def measure(size: int, label: bytes, argv: Argv) -> None:
    """Run a command to completion, then again with its reply abandoned halfway."""
    keyspace = fill(size, argv)
    handler = resolve(argv).handler
    begun = time.thread_time()
    reply = encode_or_begin(handler(keyspace, argv.copy()), 2)
    handled = time.thread_time() - begun
    steps = [0.0]
    abandoned = [0.0]
    if isinstance(reply, StreamedReply):
        steps = durations(lambda: next_part(reply) is not None)
        half = encode_or_begin(handler(keyspace, argv.copy()), 2)
        assert isinstance(half, StreamedReply)
        for _ in range(len(steps) // 2):
            next_part(half)
        giving_up = half.discard()
        abandoned = durations(lambda: next(giving_up, None) is not None)
    freed = durations(lambda: keyspace.free_some(FREE_ITEMS_PER_TURN))
    figures = [handled, max(steps), max(abandoned), max(freed)]
    shown_figures = "".join([f"{figure * 1e3:9.1f}" for figure in figures])
    print(f"{label.decode():40}{shown_figures}{len(steps):9}", flush=True)


def durations(step: Callable[[], bool]) -> list[float]:
    """Call `step` until it returns False; return the duration of each call."""
    found: list[float] = []
    has_more = True
    while has_more:
        begun = time.thread_time()
        has_more = step()
        found.append(time.thread_time() - begun)
    return found


def main() -> None:
    """Print a line for each command."""
    size = int(sys.argv[1]) if len(sys.argv) > 1 else 1_000_000
    chosen = sys.argv[2].encode() if len(sys.argv) > 2 else b""
    gc.disable()
    print(f"{size} elements, ms of CPU")
    print(f"{'':40}  handler     step abandoned   freed    steps")
    for label, argv in huge_commands(size):
        if chosen in label and argv != [b"PING"]:
            measure(size, label, argv)


if __name__ == "__main__":
    main()
