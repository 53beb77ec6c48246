"""A keyspace that is loaded from a dump has the same digest, which other nodes compare."""

import random

import pytest

from respkv.base.semantics import SEMANTICS
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.chunk_format import in_parts
from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest
from tests.data.keyspace.test_shared_strings import MIB, run

SIZES = {0: 5, 10: 200, 64: 50, 512: 50, 513: 1, 70_000: 0.3, MIB: 0.1, MIB + 1: 0.1}  # weights


def mixed_keyspace(seed: int) -> Keyspace:
    rng = random.Random(seed)
    keyspace = Keyspace()
    for db in (0, 3):
        lines = []
        for number in range(1_000):
            key = b"%d:%d" % (db, number)
            [size] = rng.choices(list(SIZES), list(SIZES.values()))
            value = rng.randbytes(size)
            choices = [
                [[b"SET", key, value]],
                [[b"SET", key, value, b"EX", b"100"], [b"APPEND", key, b"x"]],
                [[b"HSET", key, b"field", value]],
                [[b"RPUSH", key, value, b"second"]],
                [[b"ZADD", key, b"1", value]],
                [[b"XADD", key, b"1-1", b"field", value]],
                [[b"DEL", b"%d:%d" % (db, rng.randrange(number + 1))]],
                [[b"SETRANGE", key, b"%d" % (2 * MIB), b"x"]],
            ]
            lines += rng.choices(choices, [100, 10, 2, 2, 2, 2, 5, 0.3])[0]
        lines += [[b"SET", b"string", rng.randbytes(100)], [b"SADD", b"set", rng.randbytes(100)]]
        for name in (b"string", b"set"):
            lines += [[b"COPY", name, name + b"%d" % number] for number in range(20)]
        run(keyspace, *lines, [b"SWAPDB", b"0", b"%d" % (db + 1)])
    return keyspace


@pytest.mark.parametrize("semantics", [3, SEMANTICS])
@pytest.mark.parametrize("seed", range(3))
def test_long_and_shared_strings_do_not_change_the_digest(seed: int, semantics: int) -> None:
    keyspace = mixed_keyspace(seed)
    keyspace.context.semantics = semantics
    assert state_digest(load_state(dump_state(keyspace))) == state_digest(keyspace)


def test_chunks_that_are_cut_into_parts_do_not_change_the_digest() -> None:
    keyspace = run(Keyspace(), [b"SET", b"k", bytes(100_000)], [b"SADD", b"set", b"member"])
    parts = [part for chunk in dump_state(keyspace) for part in in_parts(chunk, 50_000)]
    assert state_digest(load_state(parts)) == state_digest(keyspace)
