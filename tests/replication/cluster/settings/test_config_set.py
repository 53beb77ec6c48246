"""CONFIG SET of a shared option holds on every node; the others stay on one node."""

from collections.abc import Iterator

import pytest

from respkv.base.config import Config, text_of
from respkv.base.config.options import OPTIONS, SHARED
from respkv.base.config.secrets import HIDDEN
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.harness.wait import wait_until
from tests.replication.cluster.settings.nodes import KINDS, call, restart, values


@pytest.fixture(params=KINDS)
def cluster(request: pytest.FixtureRequest) -> Iterator[SimulatedCluster]:
    with request.param() as cluster:
        yield cluster


def test_shared_options_are_mutable_and_reveal_no_secret() -> None:
    assert [name for name in SHARED if name in HIDDEN] == ["requirepass"]
    for option in map(OPTIONS.get, SHARED):
        assert option is not None
        assert option.mutable
        text = text_of(option.default_value())
        assert text_of(Config().parse([(option, text)])[option]) == text


def test_each_option_reaches_the_nodes_of_its_scope(cluster: SimulatedCluster) -> None:
    for number, node in enumerate(cluster.nodes, 1):
        assert call(node, f"CONFIG SET maxmemory {number}gb slowlog-max-len {number}") == b"OK"
        assert values(cluster, "maxmemory") == [str(number << 30)] * 3
        assert call(node, f"CONFIG SET lua-time-limit {number}000 loglevel warning") == b"OK"
        assert values(cluster, "busy-reply-threshold") == [f"{number}000"] * 3
        assert values(cluster, "loglevel") == ["warning"] * number + ["notice"] * (3 - number)
    first, second, _ = cluster.nodes
    assert first.call("CONFIG", "SET", "client-output-buffer-limit", "normal 9999 0 0") == b"OK"
    assert second.call("CONFIG", "SET", "client-output-buffer-limit", "pubsub 8888 0 0") == b"OK"
    (limits,) = set(values(cluster, "client-output-buffer-limit"))
    assert limits == "normal 9999 0 0 slave 268435456 67108864 60 pubsub 8888 0 0"
    assert "'timeout'" in call(first, "CONFIG SET maxmemory 5 cluster-hold-ms 5 timeout x")
    assert values(cluster, "maxmemory") == [str(3 << 30)] * 3
    assert values(cluster, "cluster-hold-ms") == ["1500"] * 3


def test_behaviour_follows_on_every_node_at_once() -> None:
    with SimulatedReplicatedCluster() as cluster:
        follower = cluster.followers()[0]
        listeners = [node.raw_client() for node in cluster.nodes]
        for listener in listeners:
            listener.call("SUBSCRIBE", "__keyevent@0__:evicted")
        assert call(follower, "SET old 1") == b"OK"
        assert call(follower, "CONFIG SET maxmemory 1 notify-keyspace-events Ee") == b"OK"
        assert all(call(node, "SET new 1").startswith("OOM") for node in cluster.nodes)
        assert call(follower, "CONFIG SET maxmemory-policy allkeys-lru") == b"OK"
        assert [listener.reply()[2] for listener in listeners] == [b"old"] * 3
        assert call(follower, "CONFIG SET maxmemory 0") == b"OK"
        assert [call(node, "SET new 1") for node in cluster.nodes] == [b"OK"] * 3


def test_exec_replies_once_every_node_has_the_option(cluster: SimulatedCluster) -> None:
    node = cluster.nodes[1]
    lines = "MULTI", "CONFIG SET timeout 70", "CONFIG GET timeout", "CONFIG SET timeout 80", "EXEC"
    assert node.pipeline(*lines)[-1] == [b"OK", [b"timeout", b"70"], b"OK"]
    assert values(cluster, "timeout") == ["80"] * 3
    key = cluster.key_led_by(node) if type(cluster) is SimulatedCluster else b"key"
    lines = (
        f"WATCH {key.decode()}",
        f"SET {key.decode()} 1",
        "MULTI",
        "CONFIG SET timeout 9",
        "EXEC",
    )
    assert node.pipeline(*lines)[-1] is None
    cluster.advance(0.5)
    assert values(cluster, "timeout") == ["80"] * 3


def test_exec_waits_for_both_its_option_and_its_message() -> None:
    with SimulatedReplicatedCluster() as cluster:
        lines = "PUBLISH a 1", "MULTI", "CONFIG SET timeout 70", "PUBLISH a 2", "EXEC"
        replies = cluster.followers()[0].pipeline(*lines, "PUBLISH a 3", "QUIT")
        assert replies == [0, b"OK", b"QUEUED", b"QUEUED", [b"OK", 0], 0, b"OK"]
        assert values(cluster, "timeout") == ["70"] * 3


def test_without_a_quorum_only_this_node_can_be_changed(cluster: SimulatedCluster) -> None:
    node = cluster.nodes[0]
    cluster.cut(node)
    refusal = call(node, "CONFIG SET loglevel debug maxmemory 1gb")
    assert refusal.startswith("TRYAGAIN")
    assert "RESPKV.CONFIG LOCAL" in refusal
    assert values(cluster, "loglevel") == ["notice"] * 3
    assert call(node, "CONFIG SET cluster-hold-ms 200") == b"OK"
    assert call(node, "RESPKV.CONFIG LOCAL maxmemory 2000000 timeout 50") == b"OK"
    assert values(cluster, "maxmemory") == ["2000000", "0", "0"]
    wait_until(lambda: call(cluster.nodes[1], "CONFIG SET maxmemory 3000000") == b"OK")
    cluster.heal()
    wait_until(lambda: values(cluster, "maxmemory") == ["3000000"] * 3)
    assert values(cluster, "timeout") == ["50", "0", "0"]


def test_a_long_script_makes_every_node_answer_busy() -> None:
    with SimulatedReplicatedCluster("--busy-reply-threshold", "100") as cluster:
        leader = cluster.leader()
        clients = [node.raw_client() for node in cluster.nodes]
        leader.raw_client().send("EVAL", "while true do end", "0")
        try:
            wait_until(lambda: str(call(leader, "GET key")).startswith("BUSY"))
            for client in clients:
                assert str(client.call("CONFIG", "SET", "timeout", "70")).startswith("BUSY")
        finally:
            assert call(leader, "SCRIPT KILL") == b"OK"
        assert values(cluster, "timeout") == ["0"] * 3


def test_exec_is_not_acknowledged_if_its_option_cannot_be_committed() -> None:
    with SimulatedReplicatedCluster() as cluster:
        node = cluster.followers()[0]
        with node.raw_client() as client:
            client.pipeline("READONLY", "MULTI", "CONFIG SET timeout 70")
            cluster.cut(node)
            assert client.call("EXEC") == "closed"
        assert "whose CONFIG SET inside MULTI failed" in node.log_text()
        assert values(cluster, "timeout") == ["0"] * 3


@pytest.mark.parametrize("error", ["MISCONF the disk is full", "TRYAGAIN nothing was changed"])
def test_a_refused_commit_undoes_the_options_of_the_node_too(error: str) -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader = cluster.leader()
        leader.machine.node.replica.refusals.refuse_writes(error.encode())
        assert call(leader, "CONFIG SET loglevel debug timeout 70") == error
        assert (
            values(cluster, "loglevel") + values(cluster, "timeout") == ["notice"] * 3 + ["0"] * 3
        )


def test_respkv_config_needs_the_permissions_of_config() -> None:
    with SimulatedReplicatedCluster() as cluster:
        node = cluster.nodes[0]
        assert call(node, "ACL SETUSER limited on >pw +@all -config|set") == b"OK"
        assert call(node, "RESPKV.CONFIG SHARED", "limited pw") == []
        for words in ("LOCAL timeout 1", "RESET timeout"):
            assert call(node, f"RESPKV.CONFIG {words}", "limited pw").startswith("NOPERM")
        assert "not an option that the nodes share" in call(node, "RESPKV.CONFIG RESET port")
        assert "expected" in call(node, "RESPKV.CONFIG RESET")


@pytest.mark.slow
def test_min_replicas_is_accepted_as_far_as_a_quorum_gives_it() -> None:
    with SimulatedReplicatedCluster() as cluster:
        node = cluster.followers()[0]
        assert call(node, "CONFIG SET min-slaves-to-write 1 min-replicas-max-lag 5") == b"OK"
        assert "must be at most 1" in call(node, "CONFIG SET min-replicas-to-write 2")
        assert values(cluster, "min-replicas-to-write") == ["1"] * 3
        assert "alarm_min_replicas" not in node.info()
        restart(node, min_replicas_to_write="2")
        wait_until(lambda: "must be at most 1" in node.info().get("alarm_min_replicas", ""))
