"""A pipeline has no hole: all of it runs, or nothing runs behind its first passing refusal."""

import pytest

from respkv.replication.consensus.restrictions import STATE_LOST
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.harness.wait import wait_until
from tests.server.node.host.test_whole_or_refused import MODES, node_of
from tests.server.node.replicated.test_batches_with_scripts import ENDLESS, LOST, runs_script

pytestmark = pytest.mark.slow

APPEND = "for _ = 1, tonumber(ARGV[2]) do end return redis.call('RPUSH', KEYS[1], ARGV[1])"
SLOW_STEPS = 3_000_000
BUSY_SOON = "--busy-reply-threshold", "100"


def append(row, steps=0):
    return ["EVAL", APPEND, "1", "{a}rows", f"{row:0200}", str(steps)]


def push(row):
    return ["RPUSH", "{a}rows", f"{row:0200}"]


def rows_at(node):
    return [int(row) for row in node.call("LRANGE", "{a}rows", "0", "-1")]


def send_slowly(cluster, client, commands, chunk=50):
    """Send a pipeline in pieces, and read nothing meanwhile."""
    for start in range(0, len(commands), chunk):
        client.send_all(*commands[start : start + chunk])
        cluster.advance(0.05)


def assert_prefix(replies, rows):
    done = [reply for reply in replies if isinstance(reply, int)]
    assert replies[: len(done)] == done == list(range(1, len(done) + 1))
    assert rows == list(range(len(done)))


@pytest.mark.parametrize("mode", MODES)
def test_commands_wait_for_their_own_script_while_other_clients_get_busy(mode):
    with MODES[mode](*BUSY_SOON) as cluster:
        node = node_of(cluster, mode)
        client, other = node.raw_client(), node.raw_client()
        client.send("EVAL", ENDLESS, "1", "{a}")
        rounds = 12
        for row in range(rounds):
            client.send_all(push(2 * row), "LLEN {a}rows", "MULTI", append(2 * row + 1), "EXEC")
            if row % 3:  # in the same turn, and so in the same batch
                other.send_all("INCR {a}n", "GET {a}n")
                assert [str(reply)[:4] for reply in other.replies(2)] == ["BUSY"] * 2
            cluster.advance(0.05)
        (leader,) = [each for each in cluster.nodes if each.call("SCRIPT", "KILL") == b"OK"][:1]
        assert "killed" in str(client.reply())
        for row in range(rounds):
            length = 2 * row + 1
            assert client.replies(5) == [length, length, b"OK", b"QUEUED", [length + 1]]
        assert (rows_at(leader), leader.call("GET", "{a}n")) == (list(range(2 * rounds)), None)


@pytest.mark.parametrize("is_at_leader", [True, False])
def test_a_script_that_is_slower_than_a_late_write_refuses_nothing(is_at_leader):
    with SimulatedReplicatedCluster(*BUSY_SOON) as group:
        leader = group.leader()
        client = (leader if is_at_leader else group.followers()[0]).raw_client()
        client.send("EVAL", ENDLESS, "0")
        for row in range(8):
            client.send_all(push(row))
            group.advance(1)
        leader.call("SCRIPT", "KILL")
        assert client.replies(9)[1:] == list(range(1, 9))


def test_a_connection_can_kill_its_own_script():
    with MODES["standalone"](*BUSY_SOON) as server:
        client = server.leader().raw_client()
        client.send("EVAL", ENDLESS, "0")
        server.advance(0.5)
        client.send("SCRIPT", "KILL")
        assert "killed" in str(client.reply())
        assert client.reply() == b"OK"


@pytest.mark.parametrize("follower", [0, 1])  # one of them becomes the leader
def test_the_scripts_of_a_lost_leader_run_on_the_next(group, follower):
    leader, node = group.leader(), group.followers()[follower]
    commands = [append(row, SLOW_STEPS * (row == 20)) for row in range(200)]
    client = node.raw_client()
    send_slowly(group, client, commands[:100])
    assert runs_script(leader)
    leader.kill()
    client.send_all(*commands[100:])
    assert client.replies(200) == list(range(1, 201))
    assert rows_at(node) == list(range(200))


def test_nothing_runs_behind_a_script_that_has_lost_two_leaders():
    with SimulatedReplicatedCluster(count=5) as group:
        node = group.followers()[0]
        node.machine.node.replica.raft.restrict(STATE_LOST)
        client = node.raw_client()
        assert client.call(*push(0)) == 1
        send_slowly(group, client, [["EVAL", ENDLESS, "0"], *map(push, range(1, 100))], 20)
        for _ in range(2):
            wait_until(lambda: any(map(runs_script, group.running())))
            next(filter(runs_script, group.running())).kill()
        replies = [str(client.reply()) for _ in range(101)]
        assert LOST in replies[0]
        assert {reply[:8] for reply in replies[:100]} == {"TRYAGAIN"}
        assert (replies[100], rows_at(node)) == ("closed", [0])


def test_pipelined_scripts_at_a_follower_do_not_share_the_limit_of_one(group, monkeypatch):
    monkeypatch.setattr("respkv.replication.replica.core.executor.SCRIPT_BYTES_MAX", 6 << 20)
    node, subscriber = group.followers()[0], group.leader().raw_client()
    subscriber.call("SUBSCRIBE", "news")
    script = """
        redis.call('SET', 'large', ('x'):rep(1e6))
        redis.call('PUBLISH', 'news', ARGV[1])
        return redis.call('INCR', 'n')
    """
    commands = [["EVAL", script, "0", str(number)] for number in range(10)]
    replies = node.pipeline(*commands, "PUBLISH news 10", "GET n")
    assert replies == [*range(1, 11), 1, b"10"]
    assert [int(subscriber.reply()[2]) for _ in range(11)] == list(range(11))


def test_nothing_runs_behind_a_write_that_a_hung_disk_has_refused(group):
    node = group.followers()[0]
    client = node.raw_client()
    node.hang_disk(2)
    group.leader().call("SET", "other", "1")
    wait_until(lambda: str(node.call("GET", "other")).startswith("MASTERDOWN"))
    whole = b"".join(client._encode(push(row)) for row in range(20))
    client.send_bytes(whole[: len(whole) // 2 + 5])
    group.advance(3)
    replies = client.replies(10)
    assert str(replies[0]).startswith("MASTERDOWN")
    client.send_bytes(whole[len(whole) // 2 + 5 :])
    assert_prefix(replies + client.replies(10), rows_at(node))


def test_nothing_runs_behind_a_read_that_has_found_no_leader(group):
    node = group.followers()[0]
    client = node.raw_client()
    client.call(*push(0))
    group.cut(node)
    group.advance(3)
    client.send_bytes(b"LRANGE {a}rows 0 -1\r\nDEL {a}")
    assert str(client.reply()).startswith("MASTERDOWN")
    group.heal()
    client.send_bytes(b"rows\r\n")
    assert client.reply() != 1
    assert rows_at(node) == [0]
