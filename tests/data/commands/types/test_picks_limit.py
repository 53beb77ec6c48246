"""The limit of random picks with repetition, which Redis lacks."""

from collections.abc import Iterator

import pytest

from respkv.base.semantics import PICKS_SEMANTICS
from tests.harness.simulated import SimulatedNode, SimulatedReplicatedCluster
from tests.server.node.frontend.placements import placed

CALL = "return redis.call(unpack(ARGV))"


@pytest.fixture(params=["standalone", "follower"])
def node(request: pytest.FixtureRequest) -> Iterator[SimulatedNode]:
    options = "--maxmemory", "100mb", "--refuse-huge-commands", "yes"
    with placed(request.param, *options) as place:
        yield place.node


def test_only_an_existing_value_has_a_limit_of_picks(node: SimulatedNode) -> None:
    node.pipeline("SADD s a", "HSET h a 1", "ZADD z 1 a", "SET string v")
    for key, call in (
        ("s", "SRANDMEMBER {} -200000"),
        ("h", "HRANDFIELD {} -200000 WITHVALUES"),
        ("z", "ZRANDMEMBER {} -4611686018427387903 WITHSCORES"),
    ):
        missing = call.format("none")
        script = ["EVAL", CALL, "0", *missing.split()]
        assert node.pipeline(missing, script) == [[], []]
        assert node.pipeline("MULTI", "DEL other", missing, script, "EXEC")[-1] == [0, [], []]
        assert node.pipeline("MULTI", "DEL other", missing, "EXEC")[-1] == [0, []]
        assert "WRONGTYPE" in str(node.pipeline(call.format("string")))
        assert "at most 100000" in str(node.pipeline(call.format(key)))


def test_before_the_upgrade_the_key_is_not_looked_at() -> None:
    """In a logged transaction, a lookup removes an expired key, and release 0.9.0 makes none."""
    with SimulatedReplicatedCluster() as cluster:
        for each in cluster.nodes:
            each.machine.member.view.semantics = PICKS_SEMANTICS - 1
        cluster.advance(0.2)
        replies = cluster.leader().pipeline("MULTI", "DEL k", "SRANDMEMBER none -200000", "EXEC")
        assert "at most 100000" in str(replies[-1])
