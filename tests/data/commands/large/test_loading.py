"""Large collections are loaded and exported in small steps, and with little extra memory."""

import tracemalloc
from random import Random

import pytest

from respkv.base.errors import InvariantViolation
from respkv.base.steps import finish
from respkv.data.keyspace.database import NO_DATABASES
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.checkpoints import opening_checkpoint
from respkv.data.keyspace.snapshots.chunk_format import Digest, Reader
from respkv.data.keyspace.snapshots.large_dumps import hashed_pieces
from respkv.data.keyspace.snapshots.state import (
    dump_state,
    load_state,
    load_state_incrementally,
    state_digest,
)
from respkv.data.keyspace.strings.digests import StringHasher
from respkv.data.keyspace.types.zset import zset_of
from tests.data.commands.large.test_checkpoints import keyspace, save  # noqa: F401
from tests.data.keyspace.test_shared_strings import MIB, run

COUNT = 17_000  # just enough for pages
NAMES = [b"%06d" % number for number in range(COUNT)]


def pairs(value_of):
    return [each for name in NAMES for each in (name, value_of(name))]


def stream():
    yield from ([b"XADD", b"k", b"*", b"f", name * 60] for name in NAMES[:12_000])
    yield [b"XADD", b"k", b"IDMP", b"producer", b"message", b"*", b"f", b"v"]
    yield b"XGROUP CREATE k g 0".split()
    yield b"XREADGROUP GROUP g c COUNT 5000 STREAMS k >".split()


COMMANDS = {
    "list": lambda: [[b"RPUSH", b"k", *NAMES]],
    "list of jobs": lambda: [[b"RPUSH", b"k", *[name * 170 for name in NAMES[:12_000]]]],
    "list of plus signs": lambda: [[b"RPUSH", b"k", *[b"+" * (n % 40) for n in range(COUNT)]]],
    "shared items": lambda: [
        [b"RPUSH", b"k", *[b"a" * 100, b"b" * 70_000] * 30, *NAMES, b"c" * 5 * MIB, b"d" * 90]
    ],
    "set": lambda: [[b"SADD", b"k", *NAMES]],
    "hash": lambda: [[b"HSET", b"k", *pairs(lambda name: name * 3), b"long", b"v" * 513]],
    "deadlines": lambda: [
        [b"HSET", b"k", *pairs(bytes), b"lasting", b"v"],
        [b"HEXPIRE", b"k", b"900", b"FIELDS", b"%d" % COUNT, *NAMES],
        [b"HEXPIRE", b"k", b"800", b"FIELDS", b"1", NAMES[-1]],
    ],
    "zset": lambda: [[b"ZADD", b"k", *pairs(lambda name: name[::-1])]],
    "stream": stream,
    "Bloom filter": lambda: [
        b"BF.RESERVE k 0.01 4000000".split(),
        [b"BF.MADD", b"k", *NAMES[:200]],
    ],
    "document": lambda: [[b"JSON.SET", b"k", b"$", b'"%b"' % (b"x" * 5 * MIB)]],
}


@pytest.mark.parametrize("name", COMMANDS)
@pytest.mark.slow
def test_pieces_give_the_same_state_and_digest_as_a_whole_dump(keyspace, name):  # noqa: F811
    run(keyspace, [b"SET", b"before", b"v" * 600], *COMMANDS[name](), [b"SET", b"z", b"v" * 600])
    value, digest = keyspace.lookup(b"k"), state_digest(keyspace)

    whole = b"head" + value.dump(StringHasher())
    size, pieces = hashed_pieces(b"head", value, StringHasher())
    assert (size, b"".join(pieces)) == (len(whole), whole)

    chunks = list(dump_state(keyspace))
    assert max(len(chunk) for chunk in chunks if chunk[:1] != b"T") < MIB
    assert b"+C" in [chunk[:2] for chunk in chunks]
    joined = list(
        filter(None, map(Reader(NO_DATABASES).join, chunks))
    )  # as earlier releases write them
    for snapshot in chunks, joined:
        loaded = load_state(snapshot)
        assert loaded.lookup(b"k").dump() == value.dump()
        assert state_digest(loaded) == digest
    save(keyspace, lambda: None)


def test_digest_of_a_chunk_does_not_depend_on_its_pieces():
    whole, cut = Digest(), Digest()
    whole.add(b"Cab")
    for chunk in b"#3\n", b"=C", b"=ab":
        cut.add(chunk)
    assert whole.value() == cut.value()


def extra_memory(work):
    tracemalloc.start()
    try:
        _result = work()
        kept, peak = tracemalloc.get_traced_memory()
        return peak - kept
    finally:
        tracemalloc.stop()


@pytest.mark.slow
def test_backlog_is_loaded_and_exported_without_a_second_copy(keyspace):  # noqa: F811
    run(keyspace, [b"RPUSH", b"k", *[name * 400 for name in NAMES]])  # 41 MB
    save(keyspace, lambda: None)
    chunks = list(dump_state(keyspace))
    for work in (
        lambda: finish(opening_checkpoint(keyspace.backing.another(), "saved")),
        lambda: load_state(chunks),
        lambda: sum(map(len, dump_state(keyspace))),
        lambda: state_digest(keyspace),
    ):
        assert extra_memory(work) < keyspace.used_bytes() // 4
    steps = list(load_state_incrementally(chunks))
    assert max(steps) < 2 * MIB
    assert sum(steps) == pytest.approx(sum(map(len, chunks)), rel=0.01)


@pytest.mark.parametrize("scores", ["random", "equal", "ascending", "descending", "few"])
def test_sorted_set_that_is_sorted_in_parts_has_the_right_order(scores):
    random, count = Random(1), 40_000
    score_of = {
        "random": lambda _: random.random(),
        "equal": lambda _: 0.0,
        "ascending": float,
        "descending": lambda at: -1.0 - at,
        "few": lambda _: random.choice([float("-inf"), 1.0, float("inf")]),
    }[scores]
    members = [b"%d" % number for number in random.sample(range(count), count)]
    entries = [(score_of(at), member) for at, member in enumerate(members)]
    source = run(Keyspace(), [b"SET", b"first", b"v"])
    source.databases[0].load(b"k", zset_of(members, [score for score, _ in entries]))

    zset = load_state(dump_state(source)).lookup(b"k")

    entries.sort()
    assert zset.order.slice(0, count) == entries
    for rank in range(0, count, 97):
        assert zset.rank(entries[rank][1]) == rank


def test_snapshot_that_ends_inside_a_container_is_refused():
    chunks = list(dump_state(run(Keyspace(), [b"RPUSH", b"k", *NAMES])))
    with pytest.raises(InvariantViolation, match="ends too early"):
        load_state(chunks[:-1])
