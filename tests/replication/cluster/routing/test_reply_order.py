"""One connection across several partitions: reply order, routing errors and logged commands."""

import hiredis
import pytest

from tests.harness.simulated import SimulatedCluster


def test_tracking_invalidates_keys_of_every_partition(cluster: SimulatedCluster) -> None:
    node = cluster.nodes[0]
    with node.raw_client(resp=3) as client:
        assert client.call("CLIENT", "TRACKING", "ON") == b"OK"
        for key in cluster.keys_led_by(node, 3):
            assert client.call("GET", key) is None
            node.call("SET", key, "changed")
            assert client.reply() == [b"invalidate", [key]]


def test_replies_of_several_partitions_come_in_the_order_of_the_commands(
    cluster: SimulatedCluster,
) -> None:
    node = cluster.nodes[0]
    keys = cluster.keys_led_by(node, 12)
    foreign = cluster.key_led_by(cluster.nodes[1])
    commands: list[list[bytes]] = []
    expected: list[object] = []
    for number, key in enumerate(keys):
        commands += [[b"SET", key, b"%d" % number], [b"GET", key], [b"ECHO", key]]
        expected += [b"OK", b"%d" % number, key]
        commands += [[b"DBSIZE"], [b"GET", foreign], [b"INCR", keys[0]]]
        expected += [number + 1, "moved", number + 1]
    replies = ["moved" if isinstance(r, Exception) else r for r in node.pipeline(*commands)]
    assert replies == expected


def test_a_command_without_keys_that_reads_none_is_answered_anywhere(
    cluster: SimulatedCluster,
) -> None:
    for node in cluster.nodes:
        assert node.call("OBJECT", "HELP")[0].startswith(b"OBJECT")


def test_a_client_may_disconnect_during_a_fan_out(
    cluster: SimulatedCluster,
) -> None:
    node = cluster.nodes[0]
    for _ in range(20):
        with node.raw_client() as connection:
            connection.send_all(*["DBSIZE"] * 10, "KEYS *")
    assert node.call("PING") == b"PONG"


def test_a_pattern_that_is_too_long_is_refused(cluster: SimulatedCluster) -> None:
    node, pattern = cluster.nodes[0], b"x" * 70_000
    scan = [b"SCAN", b"0", b"MATCH", pattern]
    *refused, pong = node.pipeline([b"KEYS", pattern], scan, [b"PING"])
    assert [str(error) for error in refused] == ["ERR pattern is longer than 65536 bytes"] * 2
    assert pong == b"PONG"


def test_a_cursor_is_read_as_redis_reads_it(cluster: SimulatedCluster) -> None:
    wrong = [b"9" * 5_000, b"%d" % (1 << 64), b"x", b"1 ", b""]
    replies = cluster.nodes[0].pipeline(*[[b"SCAN", cursor] for cursor in [*wrong, b"0", b"+0"]])
    assert [str(error) for error in replies[:5]] == ["ERR invalid cursor"] * 5
    assert replies[5] == replies[6]


@pytest.mark.slow
def test_scan_with_a_huge_count_visits_one_partition_per_call(cluster: SimulatedCluster) -> None:
    node = cluster.nodes[0]
    few = cluster.keys_led_by(node, 12, "few")
    tag = b"{%b}" % few[0]
    many = [tag + b"%d" % number for number in range(21_000)]
    assert node.call("MSET", *[part for key in many for part in (key, b"v")]) == b"OK"
    for key in few:
        assert node.call("SET", key, "v") == b"OK"
    found: list[bytes] = []
    cursors = [b"0"]
    while len(cursors) == 1 or cursors[-1] != b"0":
        cursor, some = node.call("SCAN", cursors[-1], "COUNT", "100000")
        cursors.append(cursor)
        found += some
    assert sorted(found) == sorted([*many, *few])
    assert len(cursors) <= 17  # one partition per call


def test_commands_for_all_slots_are_refused_inside_a_transaction(cluster: SimulatedCluster) -> None:
    """EXEC runs on one partition, so a FLUSHALL in it would miss the other partitions."""
    node = cluster.nodes[0]
    key = cluster.key_led_by(node)
    replies = node.pipeline([b"MULTI"], [b"SET", key, b"v"], [b"FLUSHALL"], [b"EXEC"])
    assert replies[:2] == [b"OK", b"QUEUED"]
    assert "not allowed inside a transaction" in str(replies[2])
    assert str(replies[3]).startswith("EXECABORT ")


def test_watch_of_another_slot_is_noticed_also_when_it_is_pipelined(
    cluster: SimulatedCluster,
) -> None:
    """WATCH's key versions arrive after EXEC here; the transaction must not run without them."""
    node = cluster.nodes[0]
    one, two = cluster.keys_led_by(node, 2)
    replies = node.pipeline(
        [b"WATCH", one], [b"MULTI"], [b"SET", two, b"unwatched"], [b"EXEC"], [b"GET", two]
    )
    assert str(replies[3]).startswith("CROSSSLOT ")
    assert replies[4] is None


def test_crossslot_and_moved_errors_match_redis(cluster: SimulatedCluster) -> None:
    one, two = cluster.nodes[:2]
    foreign = cluster.key_led_by(two)
    slot = one.call("CLUSTER", "KEYSLOT", foreign)
    assert str(one.call("GET", foreign)) == f"MOVED {slot} 127.0.0.1:{two.port}"
    text = "CROSSSLOT Keys in request don't hash to the same slot"
    assert str(one.call("MGET", "a", "b")) == text
    assert [str(reply) for reply in one.pipeline([b"MULTI"], [b"MGET", b"a", b"b"], [b"EXEC"])][
        1:
    ] == [text, "EXECABORT Transaction discarded because of previous errors."]


@pytest.mark.parametrize(
    "line",
    [
        "GEORADIUS {a}p 1 1 1 km STORE {a}x STORE other",
        "GEORADIUSBYMEMBER {a}p here 1 km STOREDIST {a}x STOREDIST other",
        "XREADGROUP COUNT 1 GROUP g streams STREAMS {streams}s other > >",
        "SORT {by}l STORE by STORE other",
    ],
)
def test_a_repeated_keyword_hides_no_key_of_another_slot(cluster: SimulatedCluster, line) -> None:
    assert str(cluster.nodes[0].call(*line.split())).startswith("CROSSSLOT ")


def test_info_counts_the_keys_of_led_partitions(cluster: SimulatedCluster) -> None:
    for node in cluster.nodes:
        for key in cluster.keys_led_by(node, 3):
            assert node.call("SET", key, "v", "EX", "1000") == b"OK"
        info = node.call("INFO").decode()
        assert "db0:keys=3,expires=3," in info
        assert "partitions:6\r\n" in info
        assert "term:0\r\n" not in info


def test_a_partly_redirected_pipeline_logs_only_the_local_commands(
    cluster: SimulatedCluster,
) -> None:
    """Otherwise followers, and the leader after a restart, would apply redirected writes."""
    node, other = cluster.nodes[:2]
    own = cluster.key_led_by(node, "own")
    foreign = cluster.key_led_by(other, "own")
    tagged = [b"{%b}:%d" % (own, number) for number in range(2)]
    replies = node.pipeline(*[[b"SET", key, b"v"] for key in [*tagged, foreign]])
    assert replies[:2] == [b"OK", b"OK"]
    assert isinstance(replies[2], hiredis.ReplyError)
    assert str(replies[2]).startswith("MOVED ")
    node.kill()
    cluster.wait_ready()
    assert sorted(key for left in cluster.running() for key in left.call("KEYS", "*")) == tagged
