"""Deadlines and their order agree with a plain dict while keys change their positions."""

from random import Random

import pytest

from respkv.data.keyspace.context import WRITING
from respkv.data.keyspace.expires import WINDOW_BITS
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest


def in_bucket_order(model: dict[bytes, int]) -> list[bytes]:
    return sorted(model, key=lambda key: model[key] >> WINDOW_BITS)


def earliest_keys(keyspace: Keyspace) -> list[bytes]:
    database = keyspace.databases[0]
    return list(map(database.key_at, database.deadlines.earliest(database.size())))


@pytest.mark.slow
def test_deadlines_follow_their_keys() -> None:
    rng = Random(20)
    keyspace = Keyspace()
    keyspace.context.enter(WRITING)
    present = {b"%d" % number for number in range(5_500)}
    names = sorted(present)
    for key in names:
        keyspace.set(key, b"v")
    model: dict[bytes, int] = {}  # in the order in which the deadlines were set
    now_ms = 0
    for index in range(1, 9_001):
        now_ms += 5_000 if index % 4_000 == 0 else rng.randrange(4)
        keyspace.begin_entry(1, index, now_ms)
        key, roll = rng.choice(names), rng.random()
        if model.get(key, now_ms) < now_ms:
            present.remove(key)
            del model[key]
        assert keyspace.contains(key) == (key in present)
        assert keyspace.deadline(key) == model.pop(key, None)
        if roll < 0.7:
            model[key] = now_ms + (1 << 63 if roll < 0.01 else rng.randrange(8_000))
            keyspace.store(0, key, b"v", model[key])
            present.add(key)
        elif roll < 0.8:
            keyspace.persist(key)
        else:
            keyspace.delete(key)
            present.discard(key)
        if index % 1_500 == 0:
            past = [key for key in model if model[key] >> WINDOW_BITS < now_ms >> WINDOW_BITS]
            past.reverse()  # a bucket is swept from its end
            swept = sorted(past, key=lambda key: model[key] >> WINDOW_BITS)[:300]
            assert keyspace.sweep(300) == len(swept)
            for key in swept:
                present.remove(key)
                del model[key]
            assert set(keyspace.databases[0].copy_keys()) == present
            assert earliest_keys(keyspace) == in_bucket_order(model)
    loaded = load_state(list(dump_state(keyspace)))
    assert earliest_keys(loaded) == in_bucket_order(model)
    assert state_digest(loaded) == state_digest(keyspace)


def test_just_expired_names_only_keys_of_the_current_window() -> None:
    keyspace = Keyspace()
    keyspace.set(b"permanent", b"v")
    for key, deadline_ms in (b"a", 10), (b"later", 900), (b"b", 20), (b"deleted", 30):
        keyspace.store(0, key, b"v", deadline_ms)
    keyspace.delete(b"deleted")  # leaves a stale link at the end of the bucket
    deadlines = keyspace.databases[0].deadlines
    assert deadlines.just_expired(100, 10) == [1, 3]
    assert deadlines.just_expired(100, 1) == [1]
