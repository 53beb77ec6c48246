"""A stored reply is replicated state, so it must not depend on the form of a value."""

import pytest

from respkv.data.commands.generic.once import once
from respkv.data.commands.table import resolve
from respkv.data.keyspace.context import WRITING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import encode
from respkv.replication.replica.execution.transaction import TICKET_COMMAND, Transaction
from tests.data.commands.large.test_algebra import begin, fill, on_disk, sent
from tests.data.commands.reference import split
from tests.harness.long_threshold import lowered_threshold


def call(keyspace: Keyspace, *argv: bytes) -> None:
    keyspace.context.enter(WRITING)
    resolve([*argv]).handler(keyspace, [*argv])


def first_and_repeat(keyspace: Keyspace, line: str, semantics: int = 8) -> tuple[bytes, bytes]:
    keyspace.begin_entry(1, keyspace.context.index + 1, 1, semantics)
    transaction, argv = Transaction(), split(line)
    transaction.commands = [(resolve(argv).handler, argv, False)]
    transaction.ticket = [TICKET_COMMAND, b"c", b"%d" % keyspace.context.index, b"0"]
    return sent(transaction(keyspace, [])), sent(transaction(keyspace, []))


@pytest.mark.slow
def test_all_forms_store_the_same_replies():
    large = [b"%02d" % at * 125_000 for at in range(40)]
    found = []
    for keyspace in Keyspace(), on_disk(0, 8).keyspace, on_disk(0, 1_000).keyspace:
        call(keyspace, b"HSET", b"h", *large)
        call(keyspace, b"RPUSH", b"l", *[b"s"] * 70, *large)
        fill(keyspace, "a", range(150))
        fill(keyspace, "b", range(140, 290))
        keyspace.rearrange()
        with lowered_threshold(True, 100):
            for line in "SINTERCARD 2 a b", "ZINTER 2 a b", "HSCAN h 0 COUNT 50 MATCH no":
                first, repeat = first_and_repeat(keyspace, line)
                assert first == repeat
            for line in "SMEMBERS a", "SUNION a b", "HKEYS h", "LRANGE l 55 -1", "LRANGE l 70 75":
                first, repeat = first_and_repeat(keyspace, line)
                assert first[4:] == sent(begin(keyspace, line))
                assert repeat.startswith(b"*1\r\n-ONCEREPLY")
            reads = "LRANGE l 0 69", "LRANGE l 70 72", "LRANGE l 70 75", "LINDEX l 80", "SCARD a"
            for step, line in enumerate(reads):
                reply = once(keyspace, split(f"RESPKV.ONCE e 1.{step} {line}"))
                assert sent(reply) == sent(begin(keyspace, line))
            for _ in range(2):
                reply = once(keyspace, split("RESPKV.ONCE d 1 LPOP l 60"))
                assert encode(reply, 2) == encode([b"s"] * 60, 2)
        found.append(list(keyspace.requests.dump()))
    assert found[0] == found[1] == found[2]


@pytest.mark.parametrize(
    ("line", "is_kept"),
    [
        ("SINTERCARD 2 a b LIMIT 1", True),
        ("SDIFF wide wide", True),
        ("ZDIFF 2 wide wide", True),
        ("SINTERCARD 2 a b", False),
        ("SORT a BY nosort LIMIT 0 1", False),
    ],
)
def test_semantics_7_stores_what_its_release_did(line, is_kept):
    keyspace = Keyspace()
    fill(keyspace, "a", range(500))
    fill(keyspace, "b", range(500, 1_000))
    call(keyspace, b"SADD", b"wide", bytes(9 << 20))
    with lowered_threshold(True, 100):
        first, repeat = first_and_repeat(keyspace, line, 7)
    assert (first == repeat) == is_kept
