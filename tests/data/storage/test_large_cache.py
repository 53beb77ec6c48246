"""What keeps the pauses and the restart of a large cache short, with the bounds scaled down."""

import tracemalloc
from random import Random

import pytest

from respkv.data.keyspace.cache.sharded_dict import ShardedDict
from tests.harness.simulated import SimulatedServer


@pytest.mark.slow
def test_no_run_of_insertions_resizes_much_of_a_sharded_dict(monkeypatch):
    monkeypatch.setattr("respkv.data.keyspace.cache.sharded_dict.FIRST_ITEMS_MAX", 100)
    keys, items, steps = list(range(50_000)), ShardedDict(), []
    for first in range(0, len(keys), 500):
        tracemalloc.start()
        for key in keys[first : first + 500]:
            items.add(key, key)
        steps.append(tracemalloc.get_traced_memory()[1])
        tracemalloc.stop()
    assert max(steps) < 500_000  # one dict allocates 2.6 MB


@pytest.mark.slow
def test_sharded_keys_and_fields_that_are_written_through_survive_a_kill(monkeypatch):
    monkeypatch.setattr("respkv.data.keyspace.cache.sharded_dict.FIRST_ITEMS_MAX", 5)
    monkeypatch.setattr("respkv.data.keyspace.cache.subtables.DIRTY_FIELDS_MAX", 5)
    rng, model, names = Random(1), {}, [b"%d" % at for at in range(300)]
    with SimulatedServer("--cache-memory", "1gb") as server:
        node = server.nodes[0]
        fixed = {b"f%d" % at: bytes(25_000) for at in range(200)}  # enough for pages
        node.redis().hset("hash", mapping=fixed)
        for step in range(6):
            pipeline = node.redis().pipeline(transaction=False)
            for name in rng.choices(names, k=200):
                if rng.random() < 0.3:
                    model.pop(name, None)
                    pipeline.delete(name).hdel("hash", name)
                else:
                    model[name] = rng.randbytes(4)
                    pipeline.set(name, model[name]).hset("hash", name, model[name])
            pipeline.execute()
            if step % 3 == 1:
                node.redis().save()
            elif step % 3 == 2:
                node.kill()
                server.start(node)
            client = node.redis()
            assert client.mget(names) == client.hmget("hash", names) == list(map(model.get, names))
            assert client.dbsize() - 1 == client.hlen("hash") - len(fixed) == len(model)
