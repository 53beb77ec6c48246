"""Valid and invalid generated calls of every data command.

Replies match redis-server's, an error leaves the digest unchanged (`Ours.call` checks this), and in
the end three replicas and redis-server hold the same data.
"""

from itertools import pairwise
from typing import Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from respkv.clock import SeededRng
from respkv.commands.table import BLOCKING, TABLE, Command
from respkv.keyspace.debug_digest import dataset_digest
from respkv.steps import finish
from tests.commands.comparison import EXAMPLES, comparable, shared
from tests.commands.generated_calls import COMMANDS, CallGenerator
from tests.commands.reference import Argv, Ours, Reference, Server
from tests.harness.long_threshold import lowered_threshold

# These give deadlines that depend on timing
SOON: Final = frozenset(b"1 2 3 5 100 17 GT LT".split())


def is_deterministic(argv: Argv) -> bool:
    """Return whether the outcome in Redis depends on neither time nor hash order."""
    name, words = argv[0], {word.upper() for word in argv}
    if {b"CLAIM", b"0", b">"} <= words:  # the reply has idle times
        return False
    if name in (b"MSETEX", b"INCREX"):  # small numbers are their usual arguments
        return not any(word in (b"EX", b"PX") and time in SOON for word, time in pairwise(argv))
    if name.endswith((b"EXPIRE", b"SETEX")) or {b"EX", b"PX", b"BLOCK", b"IDLE"} & words:
        return not SOON & words
    if name.startswith(b"SORT"):
        return not {b"m", b"ints"} & {*argv} and not {b"BY", b"ALPHA"} <= words
    return name not in (b"SCAN", b"SSCAN") and (name != b"XADD" or b"*" not in words)


def _asks_for_encoding(argv: Argv) -> bool:
    """Return whether the call asks for an encoding, which test_encodings.py covers."""
    return b"ENCODING" in argv


def redis_reply(server: Server, argv: Argv, resp: int, command: Command | None) -> bytes:
    """Return the reply of Redis; a blocking command runs in a transaction, so it cannot block."""
    if command is None or not command.flags & BLOCKING:
        return server.call(argv, resp)
    server.call([b"MULTI"], resp)
    queued = server.call(argv, resp)
    reply = server.call([b"EXEC"], resp)
    return reply.removeprefix(b"*1\r\n") if queued.startswith(b"+") else queued


@pytest.mark.parametrize("command", COMMANDS, ids=lambda command: command.name.decode())
@settings(parent=shared, max_examples=max(10, EXAMPLES // 4))
@given(st.integers(0, 1 << 62), st.sampled_from([2, 3]))
def test_calls_of_a_command(reference: Reference, command: Command, seed: int, resp: int) -> None:
    generator = CallGenerator(SeededRng(seed))
    calls = [generator.generate(command) for _ in range(12)]
    with lowered_threshold(seed % 2 == 1):
        check(
            reference, generator.setup(), [argv for argv in calls if is_deterministic(argv)], resp
        )


@shared
@given(st.integers(0, 1 << 62), st.sampled_from([2, 3]), st.booleans())
def test_calls_of_any_command(
    reference: Reference, seed: int, resp: int, incrementally: bool
) -> None:
    generator = CallGenerator(SeededRng(seed))
    calls = [generator.generate_any() for _ in range(40)]
    deterministic = [
        argv for argv in calls if is_deterministic(argv) and not _asks_for_encoding(argv)
    ]
    with lowered_threshold(incrementally):
        check(reference, generator.setup(), deterministic, resp)


def check(reference: Reference, setup: list[Argv], calls: list[Argv], resp: int) -> None:
    """Run the calls on the keys of `setup`, and compare replies and states."""
    reference.clear()
    ours = Ours()
    for argv in setup:
        assert ours.call(argv) == reference.call(argv)
    for argv in calls:
        command = TABLE.get(argv[0])
        expected, reply = redis_reply(reference, argv, resp, command), ours.call(argv, resp)
        assert comparable(argv, reply, resp) == comparable(argv, expected, resp), argv
    reference.call([b"SCAN", b"0", b"COUNT", b"1000"])  # removes expired keys
    assert redis_digest(ours) == reference.call([b"DEBUG", b"DIGEST"])
    ours.check_replicas()


def redis_digest(ours: Ours) -> bytes:
    """Return the DEBUG DIGEST reply of a server with the same data as `ours`."""
    return b"+%b\r\n" % finish(dataset_digest([ours.keyspace], ours.keyspace.now_ms)).encode()
