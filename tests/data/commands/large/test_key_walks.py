"""Commands on all keys run in steps, and reply with the keys of one instant."""

import random
from pathlib import Path

import pytest

from respkv.base.clock import SeededRng
from respkv.base.entry import COMMANDS, Entry
from respkv.base.errors import TryAgain
from respkv.base.steps import Steps, complete, finish
from respkv.data.keyspace import key_walk
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.cache.cache import CacheBudget
from respkv.data.keyspace.context import WRITING
from respkv.data.keyspace.key_walk import KeyWalk
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.storage.volume import FileSet, Volume
from respkv.data.wire.run import encode_command
from respkv.replication.replica.execution.replay import apply_entry
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.harness.client import Client
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.harness.wait import wait_until

KEYS = [b"%02d" % number for number in range(40)]


def stored_keyspace() -> Keyspace:
    volume = Volume(FaultyDisk(SeededRng(1)), "data")
    volume.buffer_bytes = 1
    keyspace = Keyspace(2, Backing(FileSet(volume, 0), CacheBudget(2_000)))
    keyspace.context.enter(WRITING)
    for key in KEYS:
        keyspace.set(key, b"value")
        keyspace.trim_cache()
    return keyspace


def listing(walk: KeyWalk, found: list[bytes]) -> Steps[list[bytes]]:
    while walk.has_more():
        found += yield from walk.step()
    return sorted(found)


@pytest.mark.slow
def test_later_writes_do_not_change_the_list(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_walk, "STEP_KEYS", 3)
    for seed in range(200):
        keyspace, rng = stored_keyspace(), random.Random(seed)
        for key in KEYS[: seed % 5]:
            keyspace.set_deadline(key, 1)
        found: list[bytes] = []
        deleting = rng.random()
        for _ in listing(KeyWalk(keyspace, 0, expired_before_ms=2), found):
            for _ in range(rng.randrange(10)):
                key = b"%02d" % rng.randrange(60)
                if rng.random() < deleting:
                    keyspace.delete(key)
                else:
                    keyspace.set(key, b"new", keeps_deadline=True)
            keyspace.trim_cache()
        assert sorted(found) == KEYS[seed % 5 :], seed


def test_a_flushed_database_and_its_files_last_as_long_as_the_walk() -> None:
    keyspace = stored_keyspace()
    store, steps = keyspace.backing.store, listing(KeyWalk(keyspace, 0), [])
    assert store is not None
    keyspace.flush(0)
    keyspace.free_some(10_000)
    for file in list(store.records.files.values()):
        store.records.retire(file)
    complete(store.file_set.deleting())
    assert finish(steps) == KEYS
    keyspace.free_some(10_000)
    complete(store.file_set.deleting())
    assert (keyspace.local.lazy_free.pending(), store.volume.fs.names("data")) == (0, [])


def test_a_replaced_keyspace_is_not_read() -> None:
    keyspace = stored_keyspace()
    steps = listing(KeyWalk(keyspace, 0), [])
    Keyspace(2, keyspace.backing.another()).inherit_from(keyspace)
    with pytest.raises(TryAgain):
        finish(steps)


@pytest.mark.slow
def test_many_keys_that_are_not_cached(tmp_path: Path) -> None:
    options = "--cache-memory", "100kb", "--enable-debug-command", "yes"
    keys = [b"key:%d" % number for number in range(21_000)]
    with ServerProcess(tmp_path / "data", *options) as server, Client(server.port) as client:
        assert client.pipeline("DEBUG POPULATE 21000", "KEYS *")[1] == keys
        assert client.call("SCAN", "0", "COUNT", "20500") == [b"500", keys[:499:-1]]
        assert client.pipeline("MULTI", "KEYS *:7", "DEL key:7", "EXEC")[-1] == [[b"key:7"], 1]
        digest = client.pipeline("DEBUG DIGEST", "SET key:0 later")[0]
        client.call("SET", "key:0", "value:0")
        assert client.pipeline("MULTI", "DEBUG DIGEST", "DEL key:8", "EXEC")[-1] == [digest, 1]

        script = (
            "for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('PEXPIRE', key, 1) end"
        )
        client.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", ["EVAL", script, "0"])
        wait_until(lambda: client.call("RANDOMKEY") is None)
        client.call("SET", "live", "1")
        assert client.call("RANDOMKEY") == b"live"

        client.call("CONFIG", "SET", "refuse-huge-commands", "yes")
        assert "EXECABORT" in str(client.pipeline("MULTI", "KEYS *", "DEL live", "EXEC")[-1])


def test_a_long_entry_keeps_the_cache_within_its_limit() -> None:
    writes = [[b"SET", b"%d" % number, b"value"] for number in range(500)]
    for commands in writes, [[b"MULTI"], *writes, [b"EXEC"]]:
        keyspace = stored_keyspace()
        payload = b"".join(map(encode_command, commands))
        apply_entry(keyspace, Entry(term=1, index=1, time_ms=1, kind=COMMANDS, payload=payload))
        assert keyspace.size() >= len(writes)
        assert keyspace.backing.budget.used_bytes < 2 * keyspace.backing.budget.limit_bytes


def test_a_follower_populates_in_several_entries() -> None:
    with SimulatedReplicatedCluster("--enable-debug-command", "yes") as group:
        follower = group.followers()[0]
        replies = follower.pipeline("SET k:4 old", "DEBUG POPULATE 5 k 1000000", "GET k:4")
        assert replies[-1] == b"old"
        assert [node.call("DBSIZE") for node in group.nodes] == [5] * 3
