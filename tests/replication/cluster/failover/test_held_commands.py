"""Commands held while there is no leader are all answered in order, even if none is elected."""

from collections.abc import Iterator

import pytest

from respkv.replication.cluster.info_parser import parse_info_value
from tests.harness.simulated import SimulatedCluster, SimulatedNode
from tests.harness.wait import wait_until


@pytest.fixture
def cluster() -> Iterator[SimulatedCluster]:
    with SimulatedCluster("--cluster-hold-ms", "600") as three:
        yield three


def without_majority(cluster: SimulatedCluster) -> SimulatedNode:
    """Kill two nodes, and return the third once it has stepped down everywhere."""
    for node in cluster.nodes[:2]:
        node.kill()
    survivor = cluster.nodes[2]
    wait_until(lambda: b"cluster_slots_ok:0" in survivor.call("CLUSTER", "INFO"))
    return survivor


def test_a_pipeline_is_answered_in_full_when_no_leader_comes(cluster: SimulatedCluster) -> None:
    """The pipeline waits for cluster-hold-ms once, not once per command."""
    survivor = without_majority(cluster)
    commands: list[list[bytes]] = [[b"ECHO", b"first"]]
    for number in range(20):
        commands += [[b"SET", b"key:%d" % number, b"v"], [b"GET", b"key:%d" % number]]
    commands += [[b"MULTI"], [b"SET", b"a", b"v"], [b"EXEC"], [b"DBSIZE"], [b"WATCH", b"a"]]
    commands += [[b"ECHO", b"last"]]
    with survivor.raw_client() as connection:
        connection.send_all(*commands)
        replies = connection.replies(len(commands))
    assert (replies[0], replies[-1]) == (b"first", b"last")
    down = "CLUSTERDOWN Hash slot not served"
    aborted = "EXECABORT Transaction discarded because of previous errors."
    assert [str(reply) for reply in replies[1:41]] == [down] * 40
    assert [str(reply) for reply in replies[41:-1]] == [
        str(b"OK"), down, aborted, down, down,
    ]  # fmt: skip


def calls_and_rejections(node: SimulatedNode, command: str, repeats: int) -> tuple[int, int]:
    """Send a command several times in one pipeline, and return its statistics."""
    with node.raw_client() as connection:
        connection.send_all(*[command.encode().split()] * repeats)
        connection.replies(repeats)
    stats = parse_info_value(node.info("commandstats")[f"cmdstat_{command.split()[0].lower()}"])
    return int(stats["calls"]), int(stats["rejected_calls"])


@pytest.mark.slow
def test_a_held_command_is_counted_once(cluster: SimulatedCluster) -> None:
    assert calls_and_rejections(cluster.nodes[2], "FLUSHALL", 3) == (3, 0)
    survivor = without_majority(cluster)
    for command in ("GET k", "SET k v", "BLPOP k 1", "WATCH k", "DBSIZE", "EVAL return 1 k"):
        assert calls_and_rejections(survivor, command, 3) == (0, 3), command


def test_a_redirected_command_counts_only_as_rejected(cluster: SimulatedCluster) -> None:
    node, key = cluster.nodes[0], cluster.key_led_by(cluster.nodes[1]).decode()
    alone = [f"SPUBLISH {key} m", "SSUBSCRIBE a b", "SUNSUBSCRIBE a b"]
    alone.append(f"MIGRATE 127.0.0.1 {node.port} {key} 0 1")
    queued = [f"GET {key}", "MGET a b", "SAVE"]
    replies = node.pipeline(*alone, "MULTI", *queued, "EXEC")
    codes = [str(reply).split()[0] for reply in replies if reply != b"OK"]
    assert codes == ["MOVED", *["CROSSSLOT"] * 2, *["MOVED"] * 2, "CROSSSLOT", "ERR", "EXECABORT"]
    for command in alone + queued:
        stats = parse_info_value(node.info("commandstats")[f"cmdstat_{command.split()[0].lower()}"])
        counts = [int(stats[name]) for name in ("calls", "rejected_calls", "failed_calls", "usec")]
        assert counts == [0, 1, 0, 0], command


def test_held_commands_run_in_order_once_there_is_a_leader(cluster: SimulatedCluster) -> None:
    survivor = without_majority(cluster)
    assert survivor.call("CONFIG", "SET", "cluster-hold-ms", "60000") == b"OK"
    with survivor.raw_client() as connection:
        commands: list[list[bytes]] = []
        for number in range(10):
            commands += [[b"INCR", b"{tag}:%d" % (number % 2)], [b"ECHO", b"%d" % number]]
        connection.send_all(*commands)
        for node in cluster.nodes[:2]:
            node.launch()
        replies = connection.replies(20)
    assert replies[1::2] == [b"%d" % number for number in range(10)]
    ran = [reply for reply in replies[0::2] if isinstance(reply, int)]
    moved = [reply for reply in replies[0::2] if str(reply).startswith("MOVED ")]
    assert ran in ([], [1, 1, 2, 2, 3, 3, 4, 4, 5, 5])  # one leader has both keys
    assert len(ran) + len(moved) == 10
    cluster.wait_ready()


@pytest.mark.slow
def test_clients_that_disconnect_with_held_commands_are_freed(
    cluster: SimulatedCluster,
) -> None:
    survivor = without_majority(cluster)
    for number in range(30):
        with survivor.raw_client() as connection:
            connection.send_all([b"INCR", b"never:%d" % number], [b"DBSIZE"], [b"GET", b"key"])
    cluster.start(*cluster.nodes[:2])
    wait_until(lambda: survivor.info("clients")["connected_clients"] == "1")
    # The commands may have run, although no client received a reply.
    assert sum(node.call("DBSIZE") for node in cluster.nodes) <= 30


def test_a_write_at_a_leader_without_a_quorum_waits_for_cluster_hold_ms(
    cluster: SimulatedCluster,
) -> None:
    node, *others = cluster.nodes
    assert node.call("CONFIG", "SET", "cluster-hold-ms", "60000") == b"OK"
    key = cluster.key_led_by(node)
    with node.raw_client() as connection:
        for other in others:
            other.pause()
        connection.send_all([b"SET", key, b"v"])
        wait_until(lambda: b"cluster_slots_ok:0" in node.call("CLUSTER", "INFO"))
        cluster.advance(3)  # longer than the default cluster-hold-ms
        for other in others:
            other.resume()
        reply = connection.replies(1)[0]
    assert reply == b"OK" or str(reply).startswith("MOVED ")
    cluster.wait_ready()


def test_without_a_hold_time_the_outcome_of_a_write_is_unknown_at_once(
    cluster: SimulatedCluster,
) -> None:
    node, *others = cluster.nodes
    assert node.call("CONFIG", "SET", "cluster-hold-ms", "0") == b"OK"
    key = cluster.key_led_by(node)
    with node.raw_client() as connection:
        for other in others:
            other.pause()
        connection.send_all([b"SET", key, b"v"])
        assert connection.replies(1) == ["closed"]
        assert str(node.call("GET", key)) == "CLUSTERDOWN Hash slot not served"
        for other in others:
            other.resume()
    cluster.wait_ready()


def test_client_caching_applies_to_a_command_that_is_held(cluster: SimulatedCluster) -> None:
    survivor = cluster.nodes[2]
    key = cluster.key_led_by(survivor)
    for node in cluster.nodes[:2]:
        node.kill()
    survivor.call("SET", b"{%b}other" % key, "v")  # with the longest log, it will lead again
    without_majority(cluster).call("CONFIG", "SET", "cluster-hold-ms", "60000")
    with survivor.raw_client(3) as reader:
        reader.send_all("CLIENT TRACKING ON OPTIN", "CLIENT CACHING YES", [b"GET", key])
        assert reader.replies(2) == [b"OK", b"OK"]
        cluster.nodes[0].launch()
        assert reader.reply() is None
        assert survivor.call("SET", key, "new") == b"OK"
        assert reader.call("PING")[0] == b"invalidate"
