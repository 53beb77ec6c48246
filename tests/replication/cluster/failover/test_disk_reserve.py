"""Deleting data is a way out of a full disk, without a restart."""

from collections.abc import Iterator
from random import Random

import pytest

from respkv.testing.simulation import machine
from tests.harness.simulated import SimulatedNode, SimulatedReplicatedCluster

ROOM = 2_500_000
VALUE = b"v" * 16_000


@pytest.fixture
def cluster(monkeypatch) -> Iterator[SimulatedReplicatedCluster]:
    monkeypatch.setattr(machine, "SEGMENT_BYTES", 256 << 10)  # larger than a manifest
    with SimulatedReplicatedCluster("--snapshot-log-bytes", "512kb") as nodes:
        for node in nodes.nodes:
            node.machine.step_time = lambda: 500  # microseconds, to suit the small disks
        yield nodes


def leave_room(nodes: list[SimulatedNode], size: int) -> None:
    for node in nodes:
        node.machine.disk.capacity = node.machine.disk.used + size


def fill(cluster: SimulatedReplicatedCluster, count: int = 1_000) -> list[str]:
    """Write until the refusals last, and return the acknowledged keys."""
    keys: list[str] = []
    refusals = 0
    while len(keys) < count and refusals < 5:
        reply = cluster.nodes[0].call("SET", f"key:{len(keys)}", VALUE)
        if reply == b"OK":
            keys.append(f"key:{len(keys)}")
            refusals = 0
        else:
            assert str(reply).startswith("MISCONF No disk space")
            refusals += 1
        cluster.advance(1 if refusals else 0.03)
    return keys


def assert_recovers(cluster: SimulatedReplicatedCluster, kept: list[str]) -> None:
    for node in cluster.nodes:
        cluster._wait(lambda at=node: at.info("persistence")["aof_last_write_status"] == "ok")
    for node in cluster.nodes:
        cluster._wait(lambda at=node: at.call("SET", "after", VALUE) == b"OK")
        assert node.call("MGET", "after", *kept) == [VALUE] * (1 + len(kept))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("filler", "restarts"), [("data", False), ("data", True), ("another program", False)]
)
@pytest.mark.parametrize("command", ["DEL", "FLUSHALL"])
def test_deleting_through_a_follower_frees_all_disks(cluster, command, filler, restarts):
    if filler == "data":
        leave_room(cluster.nodes, ROOM)
        keys = fill(cluster)
        assert ROOM // 2 < len(keys) * len(VALUE) < ROOM
    else:
        keys = fill(cluster, 100)
        for node in cluster.nodes:
            node.call("SAVE")
        cluster.advance(2)
        leave_room(cluster.nodes, 2_000)
        cluster.advance(2)
    if restarts:
        for node in cluster.nodes:
            node.kill()
        cluster.start(*cluster.nodes)
    follower = cluster.followers()[0]
    if command == "DEL":
        assert follower.call("DEL", *keys[::2]) == len(keys[::2])
    else:
        assert follower.call("FLUSHALL") == b"OK"
    assert_recovers(cluster, keys[1::2] if command == "DEL" else [])


@pytest.mark.slow
def test_a_follower_with_a_smaller_disk_recovers_once_the_data_fits(cluster):
    leave_room([next(at for at in cluster.followers() if at is not cluster.nodes[0])], ROOM)
    keys = fill(cluster, 300)
    assert cluster.leader().call("DEL", *keys[30:]) == 270
    assert_recovers(cluster, keys[:30])


def cold_hashes(cluster: SimulatedReplicatedCluster, count: int) -> list[str]:
    """Return the keys of saved hashes of 16 KB, of which no node caches more than one."""
    keys = [f"hash:{number}" for number in range(count)]
    cluster.use_default_page_limits()
    for node in cluster.nodes:
        node.machine.config.set("cache-memory", "20000", "test")
    for key in keys:
        cluster.leader().call("HSET", key, "body", VALUE)
    cluster.advance(0.3)
    for node in cluster.nodes:
        assert node.call("SAVE") == b"OK"
    cluster.advance(2)
    return keys


@pytest.mark.slow
@pytest.mark.parametrize("form", ["transaction", "script", "pipeline"])
def test_small_updates_of_cold_hashes_do_not_fill_the_disk(cluster, form):
    keys = cold_hashes(cluster, 20)
    leave_room(cluster.nodes, 1_500_000)  # a third of what the updates append
    cluster.advance(0.3)
    updates = 15 * [("HINCRBY", key, "views", "1") for key in keys]
    script = (
        "for _ = 1, 15 do for n = 0, 19 do redis.call('HINCRBY', 'hash:' .. n, 'views', 1) end end"
    )
    requests = {"transaction": ["MULTI", *updates, "EXEC"], "script": [("EVAL", script, "0")]}
    cluster.leader().pipeline(*requests.get(form, updates))
    assert_recovers(cluster, [])
    for node in cluster.nodes:
        assert node.pipeline(*[("HGET", key, "views") for key in keys]) == [b"15"] * len(keys)


@pytest.mark.slow
def test_a_transaction_whose_values_do_not_fit_is_refused(cluster):
    keys = cold_hashes(cluster, 60)
    leave_room(cluster.nodes, 700_000)
    cluster.advance(0.3)
    updates = [("HINCRBY", key, "views", "1") for key in keys]
    refusal = cluster.leader().pipeline("MULTI", *updates, "EXEC")[-1]
    assert "EXECABORT" in str(refusal)
    assert "changed values are written whole" in str(refusal)
    assert cluster.leader().pipeline("MULTI", *updates[:5], "EXEC")[-1] == [1] * 5
    assert_recovers(cluster, [])


def test_the_padding_of_setrange_is_counted(cluster):
    leave_room(cluster.nodes, 700_000)
    cluster.advance(0.3)
    padding = [("SETRANGE", f"key:{number}", "100000", "x") for number in range(10)]
    assert "No disk space" in str(cluster.leader().pipeline("MULTI", *padding, "EXEC")[-1])


def test_strings_that_a_transaction_only_reads_are_not_counted(cluster):
    keys, leader = [f"key:{number}" for number in range(10)], cluster.leader()
    values = [Random(key).randbytes(100_000) for key in keys]
    leader.pipeline(*[("SET", *pair) for pair in zip(keys, values, strict=True)])
    leader.call("SAVE")
    leave_room(cluster.nodes, 700_000)
    cluster.advance(0.3)
    assert leader.pipeline("MULTI", ("MGET", *keys), "INCR n", "EXEC")[-1] == [values, 1]


@pytest.mark.slow
def test_deleting_is_a_way_out_after_a_script_has_written_more_than_fits(cluster):
    cold_hashes(cluster, 1)
    leave_room(cluster.nodes, 1_000_000)
    script = "for n = 0, 99 do redis.call('SETRANGE', 'key:' .. n, 16000, 'x') end"
    assert cluster.leader().call("EVAL", script, "0") is None
    cluster.advance(6)  # checkpoints fail meanwhile
    keys = [f"key:{number}" for number in range(100) if number % 5]
    assert cluster.leader().call("DEL", *keys) == len(keys)
    assert_recovers(cluster, [])
