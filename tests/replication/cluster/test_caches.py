"""The script cache and the log cache are bounded; evicted items come from peers or disk."""

from hashlib import sha1

import pytest

from respkv.data.log.wal import CACHE_BYTES
from tests.harness.simulated import SimulatedNode, SimulatedReplicatedCluster
from tests.harness.wait import wait_until


def sha(script: str) -> str:
    return sha1(script.encode()).hexdigest()


def evaluate_many(node: SimulatedNode, numbers: range) -> None:
    assert node.pipeline(*[["EVAL", f"return {n}", "0"] for n in numbers]) == list(numbers)


def test_eval_scripts_are_evicted_least_recently_used_first_and_loaded_ones_never() -> None:
    with SimulatedReplicatedCluster() as cluster:
        node = cluster.leader()
        node.call("SCRIPT", "LOAD", "return -1")
        node.call("EVAL", "return -2", "0")
        node.call("SCRIPT", "LOAD", "return -2")
        evaluate_many(node, range(500))
        assert node.call("EVALSHA", sha("return 0"), "0") == 0
        evaluate_many(node, range(1, 2))
        evaluate_many(node, range(500, 502))
        names = [sha(f"return {n}") for n in range(-2, 5)]
        assert node.call("SCRIPT", "EXISTS", *names) == [1, 1, 1, 1, 0, 0, 1]
        assert str(node.call("EVALSHA", sha("return 2"), "0")).startswith("NOSCRIPT")
        assert node.info("memory")["number_of_cached_scripts"] == "502"
        assert node.info("stats")["evicted_scripts"] == "2"
        node.call("CONFIG", "RESETSTAT")
        assert node.info("stats")["evicted_scripts"] == "0"


def test_a_script_that_is_fetched_from_a_peer_is_pinned_only_if_it_is_pinned_there() -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        leader.call("SCRIPT", "LOAD", "return -1")
        leader.call("EVAL", "return -2", "0")
        follower.kill()
        cluster.start(follower)
        assert follower.call("EVALSHA", sha("return -1"), "0") == -1
        assert follower.call("EVALSHA", sha("return -2"), "0") == -2
        evaluate_many(follower, range(500))
        assert follower.info("memory")["number_of_cached_scripts"] == "501"
        assert follower.info("stats")["evicted_scripts"] == "1"


@pytest.mark.slow
@pytest.mark.parametrize(("count", "size"), [(300, 1), (10, 600_000)], ids=["tiny", "large"])
def test_a_lagging_follower_catches_up_from_the_leaders_disk(count: int, size: int) -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        follower.kill()
        with leader.raw_client() as client:
            for number in range(count):
                client.call("SET", "value", bytes(size))
                assert client.call("INCR", "counter") == number + 1
        assert int(leader.info("memory")["mem_log_cache"]) <= CACHE_BYTES
        cluster.start(follower)
        assert follower.call("GET", "counter") == b"%d" % count
        assert follower.machine.snapshot_managers[0].installed == 0  # no snapshot was needed


@pytest.mark.slow
def test_a_deposed_leader_rebuilds_its_state_from_disk_without_its_uncommitted_script() -> None:
    with SimulatedReplicatedCluster() as cluster:
        old, other = cluster.leader(), cluster.followers()[0]
        for _ in range(50):
            old.call("INCR", "counter")
        cluster.cut(old)
        with old.raw_client() as client:
            client.send("EVAL", "return redis.call('INCRBY', 'counter', 1000)", "0")
            cluster.advance(5)
        assert other.call("INCR", "counter") == 51
        cluster.heal()
        wait_until(lambda: old.call("GET", "counter") == b"51")
