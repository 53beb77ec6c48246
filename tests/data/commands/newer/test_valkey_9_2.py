"""The options that came with Valkey 9.2. The expected replies follow its documentation and source."""

from collections.abc import Iterator

import pytest

from respkv.base.semantics import VALKEY_9_2_SEMANTICS
from tests.harness.simulated import SimulatedNode, SimulatedReplicatedCluster, SimulatedServer
from tests.server.node.frontend.placements import placed

CALL = "return redis.call(unpack(ARGV))"
RANGES = [
    "ZRANGE {} 5 6",
    "ZRANGE {} 9 5 BYSCORE REV LIMIT 0 1",
    "ZREVRANGE {} 5 6 WITHSCORES",
    "ZRANGEBYSCORE {} 5 6",
    "ZREVRANGEBYSCORE {} 6 5",
    "ZRANGEBYLEX {} [x [y",
    "ZREVRANGEBYLEX {} [y [x",
]


@pytest.fixture(params=["standalone", "follower"])
def node(request: pytest.FixtureRequest) -> Iterator[SimulatedNode]:
    with placed(request.param) as place:
        yield place.node


def test_xx_distinguishes_a_missing_key_from_an_empty_result(node: SimulatedNode) -> None:
    node.pipeline("SADD s a", "ZADD z 1 a")
    members = "SISMEMBER s a XX", "SISMEMBER s b xx", "SISMEMBER none a XX", "SISMEMBER none a"
    assert node.pipeline(*members) == [1, 0, -1, 0]
    for line in RANGES:
        present, missing = line.format("z"), line.format("none")
        assert node.pipeline(f"{present} XX", f"{missing} xx", missing) == [[], None, []], line
    assert node.pipeline("ZRANGE z 0 -1 XX WITHSCORES") == [[b"a", b"1"]]
    for line in ("SISMEMBER z a XX", "ZRANGE s 0 1 XX"):
        assert "WRONGTYPE" in str(node.pipeline(line))
    for line in ("SISMEMBER s a NX", "SISMEMBER s a XX XX", "ZRANGESTORE d z 0 1 XX"):
        assert "syntax error" in str(node.pipeline(line))


def test_move_replaces_the_value_and_the_expiry_time(node: SimulatedNode) -> None:
    node.pipeline("SET a new", "SET b new EX 100")
    node.pipeline("SELECT 1", "RPUSH a old", "EXPIRE a 9", "SET b old", "SET c kept")
    moves = "MOVE a 1", "MOVE a 1 REPLACE", "MOVE b 1 replace", "MOVE c 1 REPLACE", "DBSIZE"
    assert node.pipeline(*moves) == [0, 1, 1, 0, 0]
    moved = node.pipeline("SELECT 1", "MGET a b c", "TTL a", "TTL b")
    assert moved[1:] == [[b"new", b"new", b"kept"], -1, 100]
    for line in ("MOVE a 1 NX", "MOVE a 1 REPLACE REPLACE", "MOVE a x y"):
        assert "syntax error" in str(node.pipeline(line))


def test_move_with_replace_reaches_watchers_and_blocked_clients(node: SimulatedNode) -> None:
    node.pipeline("RPUSH k job", "SELECT 1", "XGROUP CREATE k g $ MKSTREAM")
    with node.raw_client() as watcher, node.raw_client() as reader:
        watcher.pipeline("SELECT 1", "WATCH k")
        reader.pipeline("SELECT 1")
        reader.send_all("XREADGROUP GROUP g c BLOCK 0 STREAMS k >")
        assert node.pipeline("GET other", "MOVE k 1 REPLACE") == [None, 1]
        assert "WRONGTYPE" in str(reader.reply())
        assert watcher.pipeline("MULTI", "LPOP k", "EXEC")[-1] is None


def test_move_with_replace_is_in_the_change_feed() -> None:
    with SimulatedServer() as server:
        node = server.nodes[0]
        node.pipeline("SET k new", "SELECT 1", "SET k old")
        node.pipeline("RESPKV.FEED ON __feed__ 100", "MOVE k 1 REPLACE")
        events = node.call("XRANGE", "__feed__", "-", "+")
        moves = [fields for _, fields in events if b"k" in fields]
        assert [(b"move_from" in each, b"move_to" in each) for each in moves] == [(1, 0), (0, 1)]


def test_the_options_wait_for_the_upgrade() -> None:
    lines = ["SISMEMBER s a XX", *[line.format("z") + " XX" for line in RANGES], "MOVE k 1 REPLACE"]
    forms = [
        calls
        for line in lines
        for calls in ([line], ["MULTI", line, "EXEC"], [["EVAL", CALL, "0", *line.split()]])
    ]
    forms.append(["MULTI", "SET k v", "EXEC NX k"])
    with SimulatedReplicatedCluster() as cluster:
        for each in cluster.nodes:
            each.machine.member.view.semantics = VALKEY_9_2_SEMANTICS - 1
        cluster.advance(0.2)
        node = cluster.followers()[0]
        assert node.pipeline("MULTI", "SISMEMBER s a", "MOVE k 1", "EXEC")[-1] == [0, 0]
        for calls in forms:
            assert "run `respkv cluster upgrade`" in str(node.pipeline(*calls)), calls
        for each in cluster.nodes:
            each.machine.member.gossip.version_gate.learn(VALKEY_9_2_SEMANTICS)
        for calls in forms:
            assert "Error" not in str(node.pipeline(*calls)), calls
        assert node.call("GET", "k") == b"v"
