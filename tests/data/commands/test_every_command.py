"""Valid and invalid generated calls of every data command.

Replies match those of a reference server, an error leaves the digest unchanged (`Ours.call` checks
this), and in the end three replicas and that server hold the same data.
"""

from itertools import pairwise
from typing import Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from respkv.base.clock import SeededRng
from respkv.base.steps import finish
from respkv.data.commands.table import BLOCKING, TABLE, Command
from respkv.data.keyspace.debug_digest import dataset_digest
from tests.data.commands.comparison import EXAMPLES, is_among, shared
from tests.data.commands.generated_calls import COMMANDS, CallGenerator
from tests.data.commands.reference import Argv, Ours, Reference, Server
from tests.harness.long_threshold import lowered_threshold

# These give deadlines that depend on timing
SOON: Final = frozenset(b"1 2 3 5 100 17 GT LT".split())
NEW_ENTRIES: Final = {b">", b"18446744073709551615-18446744073709551615"}  # alike to XREADGROUP
PERSIST_FIELDS: Final = b"""
for _, key in ipairs(redis.call('KEYS', '*')) do
    for _, field in ipairs(redis.call('TYPE', key).ok == 'hash' and redis.call('HKEYS', key) or {}) do
        redis.call('HPERSIST', key, 'FIELDS', 1, field)
    end
end
return 0"""


def is_deterministic(argv: Argv) -> bool:
    """Return whether the outcome in Redis depends on neither time nor hash order."""
    name, words = argv[0], {word.upper() for word in argv}
    if b"CLAIM" in words and NEW_ENTRIES & words:  # the reply has idle times
        return False
    if name == b"XIDMPRECORD":  # Redis soon forgets entries this old
        return b"2-0" not in words
    if name in (b"HSCAN", b"ZSCAN"):
        return argv[2:3] == [b"0"]
    if name in (b"MSETEX", b"INCREX"):  # small numbers are their usual arguments
        return not any(word in (b"EX", b"PX") and time in SOON for word, time in pairwise(argv))
    if name.endswith((b"EXPIRE", b"SETEX")) or {b"EX", b"PX", b"BLOCK", b"IDLE"} & words:
        return not SOON & words
    if name.startswith(b"SORT"):
        return not {b"m", b"ints"} & {*argv} and not {b"BY", b"ALPHA"} <= words
    return name not in (b"SCAN", b"SSCAN") and (name != b"XADD" or b"*" not in words)


def is_comparable(argv: Argv) -> bool:
    """Return whether a call is deterministic, and the references are not known to mishandle it."""
    if argv[0] == b"SISMEMBER" and len(argv) > 3:  # these two came with Valkey 9.2
        return False
    if argv[0].startswith((b"ZRANGE", b"ZREVRANGE")) and b"XX" in argv[4:]:
        return False
    if argv[0] == b"SET" and {b"IFNE", b"IFDEQ", b"IFDNE"} & {*argv}:
        # Redis accepts a second condition, and replies twice to GET with a malformed digest.
        is_malformed = b"IFNE" not in argv and not any(
            word.startswith(b"IFD") and len(digest) == 16 for word, digest in pairwise(argv)
        )
        if is_malformed or {b"NX", b"XX"} & {*argv}:
            return False
    return is_deterministic(argv)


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
        check(reference, generator.setup(), list(filter(is_comparable, calls)), resp)


@shared
@given(st.integers(0, 1 << 62), st.sampled_from([2, 3]), st.booleans())
def test_calls_of_any_command(
    reference: Reference, seed: int, resp: int, incrementally: bool
) -> None:
    generator = CallGenerator(SeededRng(seed))
    calls = [generator.generate_any() for _ in range(40)]
    chosen = [argv for argv in calls if is_comparable(argv) and b"ENCODING" not in argv]
    with lowered_threshold(incrementally):
        check(reference, generator.setup(), chosen, resp)


def check(reference: Server, setup: list[Argv], calls: list[Argv], resp: int) -> None:
    """Run the calls on the keys of `setup`, and compare replies and states.

    After a call in which the references differ their data may too, so the rest starts afresh.
    """
    remaining = list(reversed(calls))
    while remaining:
        reference.clear()
        ours, agreeing = Ours(), reference.servers
        assert [ours.call(argv) for argv in setup] == reference.call_all(setup)
        while remaining and agreeing == reference.servers:
            argv = remaining.pop()
            theirs = {each: redis_reply(each, argv, resp, TABLE.get(argv[0])) for each in agreeing}
            reply = ours.call(argv, resp)
            agreeing = [each for each in agreeing if is_among(argv, reply, [theirs[each]], resp)]
            assert agreeing, (argv, reply, *theirs.values())
        assert redis_digest(ours) in [reference_digest(each) for each in agreeing], argv
        ours.check_replicas()


def reference_digest(server: Server) -> bytes:
    """Return its DEBUG DIGEST, without the deadlines of fields, which only Redis would include."""
    server.call([b"SCAN", b"0", b"COUNT", b"1000"])  # removes expired keys
    assert server.call([b"EVAL", PERSIST_FIELDS, b"0"]) == b":0\r\n"
    return server.call([b"DEBUG", b"DIGEST"])


def redis_digest(ours: Ours) -> bytes:
    """Return the DEBUG DIGEST reply of a server with the same data as `ours`."""
    return b"+%b\r\n" % finish(dataset_digest([ours.keyspace], ours.keyspace.now_ms)).encode()
