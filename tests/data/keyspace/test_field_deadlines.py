"""Hashes with field deadlines agree with a plain model, however far the sweep lags behind."""

from random import Random
from typing import Any

import hiredis
import pytest

import respkv.data.commands  # noqa: F401  (declares the commands)
from respkv.base.errors import LogTimeBehind
from respkv.data.commands.table import WRITE, resolve_logged
from respkv.data.keyspace.context import READING, WRITING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest
from respkv.data.wire.reply import encode
from tests.harness.long_threshold import lowered_threshold

FOREVER = 1 << 62
Model = dict[bytes, dict[bytes, tuple[bytes, int]]]  # key -> field -> value, deadline


def call(keyspace: Keyspace, *words: bytes | str | int) -> Any:
    argv = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    command = resolve_logged(argv)
    keyspace.context.enter(WRITING if command.flags & WRITE else READING)
    reader = hiredis.Reader()
    reader.feed(encode(command.handler(keyspace, argv), 2))
    return reader.gets()


def with_ones(fields: list[bytes]) -> list[bytes]:
    return [word for field in fields for word in (field, b"1")]


def random_write(rng: Random, model: Model, size: int, now_ms: int) -> tuple[list[Any], object]:
    """Apply a random write to the model; return the command and its reply."""
    key, other = rng.sample(sorted(model), 2)
    hash_, deadline_ms = model[key], now_ms + rng.randrange(1, 40)
    fields = [b"f%d" % n for n in rng.sample(range(size), rng.choice([1, 2, size // 2]))]
    named = ["FIELDS", len(fields)]
    present = [field for field in fields if field in hash_]
    roll = rng.randrange(10) if hash_ else 0
    if roll < 3:
        hash_.update(dict.fromkeys(fields, (b"1", deadline_ms)))
        return ["HSETEX", key, "PXAT", deadline_ms, *named, *with_ones(fields)], 1
    if roll == 3:
        hash_.update(dict.fromkeys(fields, (b"1", FOREVER)))
        return ["HSET", key, *with_ones(fields)], len(fields) - len(present)
    if roll == 4:
        hash_.update({field: (hash_[field][0], deadline_ms) for field in present})
        replies = [1 if field in hash_ else -2 for field in fields]
        return ["HPEXPIREAT", key, deadline_ms, *named, *fields], replies
    if roll == 5:
        value, kept_ms = hash_.get(fields[0], (b"0", FOREVER))
        hash_[fields[0]] = b"%d" % (int(value) + 1), kept_ms
        return ["HINCRBY", key, fields[0], 1], int(value) + 1
    if roll == 6:
        return ["HGETDEL", key, *named, *fields], [hash_.pop(each, [None])[0] for each in fields]
    if roll == 7:
        model[other] = dict(hash_)
        return ["COPY", key, other, "REPLACE"], 1
    if roll == 8:
        model[key], model[other] = {}, hash_
        return ["RENAME", key, other], b"OK"
    return ["RESPKV.SWEEP", rng.randrange(1, 9)], 0


def check_reads(keyspace: Keyspace, key: bytes, model: Model) -> None:
    hash_ = model[key]
    assert set(call(keyspace, "KEYS", "*")) == {name for name in model if model[name]}
    assert call(keyspace, "HLEN", key) == len(hash_)
    pairs = call(keyspace, "HGETALL", key)
    assert sorted(zip(pairs[::2], pairs[1::2], strict=True)) == sorted(
        (field, value) for field, (value, _) in hash_.items()
    )
    assert [call(keyspace, name, key) for name in ("HKEYS", "HVALS")] == [pairs[::2], pairs[1::2]]
    assert set(call(keyspace, "HSCAN", key, 0, "COUNT", 999, "NOVALUES")[1]) == set(hash_)
    assert call(keyspace, "HRANDFIELD", key) in (hash_ or [None])
    assert len(set(call(keyspace, "HRANDFIELD", key, 5)) & set(hash_)) == min(5, len(hash_))
    value, deadline_ms = hash_.get(b"f0", (None, -2))
    assert call(keyspace, "HGET", key, "f0") == value
    expected = -1 if deadline_ms == FOREVER else deadline_ms
    assert call(keyspace, "HPEXPIRETIME", key, "FIELDS", 1, "f0") == [expected]


@pytest.mark.slow
@pytest.mark.parametrize("size", [4, 24, 200, 700])
def test_commands_agree_with_a_model_and_a_reloaded_replica(size: int) -> None:
    rng, now_ms = Random(size), 1
    keyspace, replica = Keyspace(), Keyspace()
    model: Model = {b"a": {}, b"b": {}, b"c": {}}
    for index in range(1, 250):
        now_ms += rng.randrange(8)
        for key, hash_ in model.items():
            model[key] = {field: entry for field, entry in hash_.items() if entry[1] >= now_ms}
        words, reply = random_write(rng, model, size, now_ms)
        for each in (keyspace, replica):
            each.begin_entry(1, index, now_ms)
            assert call(each, *words) == reply
        check_reads(keyspace, rng.choice(sorted(model)), model)
        if index % 25 == 0:
            with lowered_threshold(True):
                check_reads(keyspace, b"a", model)
            assert state_digest(replica) == state_digest(keyspace)
            replica = load_state(list(dump_state(replica)))
    keyspace.begin_entry(1, 250, now_ms + 100)
    call(keyspace, "RESPKV.SWEEP", 9_999)
    for key, hash_ in model.items():
        lasting = [entry for entry in hash_.values() if entry[1] == FOREVER]
        assert len(keyspace.databases[0].get(key) or b"") == len(lasting)
    call(keyspace, "DEL", *model)
    assert keyspace.used_bytes() == Keyspace().used_bytes()


def expiring(count: int) -> Keyspace:
    """Return a keyspace whose hash `h` has a lasting field, and `count` with the deadline 100."""
    keyspace = Keyspace()
    call(keyspace, "HSET", "h", "lasting", 1)
    fields = [b"f%d" % number for number in range(count)]
    call(keyspace, "HSETEX", "h", "PXAT", 100, "FIELDS", count, *with_ones(fields))
    return keyspace


def test_no_command_removes_a_large_backlog_at_once() -> None:
    keyspace = expiring(5_000)
    keyspace.begin_entry(1, 1, 101)
    assert call(keyspace, "HSETNX", "h", "f7", 2) == 1
    call(keyspace, "RESPKV.SWEEP", 500)
    assert keyspace.local.stats.expired_fields == 126


def test_a_field_expires_only_by_log_time() -> None:
    keyspace = expiring(1)
    keyspace.context.leader_ms = 100
    assert call(keyspace, "HLEN", "h") == 2
    keyspace.context.leader_ms = 101
    with pytest.raises(LogTimeBehind):
        call(keyspace, "HLEN", "h")


def test_sort_and_dump_skip_expired_fields() -> None:
    keyspace = expiring(100)
    call(keyspace, "RPUSH", "names", "h")
    call(keyspace, "HSET", "plain", "lasting", 1)
    keyspace.begin_entry(1, 1, 101)
    assert call(keyspace, "SORT_RO", "names", "ALPHA", "GET", "*->f0") == [None]
    assert call(keyspace, "DUMP", "h") == call(keyspace, "DUMP", "plain")


def test_fields_keep_their_ttl_when_the_clock_is_corrected() -> None:
    keyspace = expiring(1)
    call(keyspace, "RESPKV.CLOCK", 5_000)
    payload = call(keyspace, "DUMP", "h")
    assert (5_100).to_bytes(8, "little") in payload
    call(keyspace, "RESTORE", "restored", 0, payload)
    call(keyspace, "HSETEX", "new", "PXAT", 5_100, "FIELDS", 1, "f0", 1)
    for key in ("h", "restored", "new"):
        assert call(keyspace, "HPTTL", key, "FIELDS", 1, "f0") == [100]
        assert call(keyspace, "HPEXPIRETIME", key, "FIELDS", 1, "f0") == [5_100]
