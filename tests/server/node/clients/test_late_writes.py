"""A write that has waited inside a node does not undo the writes that were acknowledged meanwhile."""

import pytest

from tests.harness.local_replicated import LocalReplicated
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer
from tests.harness.wait import wait_until

SCRIPT = "return redis.call('SET', KEYS[1], 'old')"
WRITES = {
    "plain": ["SET plain old"],
    "exec": ["MULTI", "SELECT 1", "SET other old", "SELECT 0", "SET exec old", "EXEC"],
    "watched": ["WATCH other", "MULTI", "SET watched old", "EXEC"],
    "deferred": ["GET other", "HELLO 2", "SET deferred old"],
    "script": [["EVAL", SCRIPT, "1", "script"]],
}


def is_refusal(reply):
    return str(reply).startswith("TRYAGAIN") and str(reply).endswith("nothing was changed")


def connect(node):
    client = node.raw_client()
    assert client.call("PING") == b"PONG"
    return client


def freeze_leader(group):
    node = group.leader()
    return node, node.pause, node.resume


def freeze_follower(group):
    node = group.followers()[0]
    return node, node.pause, node.resume


def cut_leader(group):
    node = group.leader()
    return node, lambda: group.cut(node), group.heal


def lose_forwards(group):
    node = group.followers()[0]
    return node, lambda: group.cut(node, inbound=False), group.heal


def delay_forwards(group):
    node, leader = group.followers()[0], group.leader()
    return node, lambda: group.delay(node, leader, 7), lambda: group.delay(node, leader, 0.001)


@pytest.mark.parametrize("closes", [True, False])
@pytest.mark.parametrize(
    "fault", [freeze_leader, freeze_follower, cut_leader, lose_forwards, delay_forwards]
)
def test_an_abandoned_write_does_not_come_back(fault, closes):
    with SimulatedReplicatedCluster() as group:
        node, begin, end = fault(group)
        other = next(each for each in group.nodes if each is not node)
        clients = {key: connect(node) for key in WRITES}
        begin()
        clients["new"] = node.raw_client()
        for key, client in clients.items():
            client.send_all(*WRITES.get(key, ["SET new old"]))
            group.advance(0.002)
        group.advance(1.1 if closes else 6)
        for client in clients.values() if closes else ():
            client.close()
        assert other.call("MSET", *[word for key in clients for word in (key, "new")]) == b"OK"
        end()
        group.advance(3)
        assert node.call("SET", "ready", "1") == b"OK"
        assert other.call("MGET", *clients) == [b"new"] * len(clients)
        # A node that is cut off cannot learn the outcome, and closes its clients.
        if not closes and fault in (freeze_leader, freeze_follower):
            for key, client in clients.items():
                assert is_refusal(client.replies(len(WRITES.get(key, "1")))[-1]), key


@pytest.mark.parametrize("running_seconds", [0, 0.002])
def test_two_freezes_in_a_row_count_as_one(running_seconds):
    with SimulatedReplicatedCluster() as group:
        node, begin, end = freeze_leader(group)
        other, client = next(each for each in group.nodes if each is not node), connect(node)
        begin()
        client.send("SET", "k", "old")
        group.advance(3.6)
        end()
        group.advance(running_seconds)
        begin()
        group.advance(4)
        assert other.call("SET", "k", "new") == b"OK"
        end()
        group.advance(3)
        assert other.call("GET", "k") == b"new"


@pytest.mark.parametrize("has_script", [False, True])
def test_a_late_batch_keeps_the_writes_of_the_clients_that_still_wait(has_script):
    with SimulatedReplicatedCluster("--late-write-ms", "250") as group:
        leader, node = group.leader(), group.followers()[0]
        gone, waiting, subscriber = connect(node), connect(node), connect(leader)
        subscriber.call("SUBSCRIBE", "news")
        group.delay(node, leader, 0.4)
        node.pause()  # so that both pipelines share a batch
        gone.send_all("SELECT 2", "INCR gone", "MULTI", "INCR gone", "EXEC")
        group.advance(0.002)
        last = ["EVAL", "return redis.call('INCR', 'n')", "0"] if has_script else "INCR n"
        waiting.send_all("SELECT 2", "MULTI", "INCR n", "PUBLISH news 1", "EXEC", last)
        group.advance(0.002)
        node.resume()
        group.advance(0.25)
        gone.close()
        assert waiting.replies(6)[-2:] == [[1, 1], 2]
        assert subscriber.reply() == [b"message", b"news", b"1"]
        for each in group.nodes:
            assert each.pipeline("SELECT 2", "MGET gone n")[1] == [None, b"2"]


def test_a_short_freeze_refuses_nothing_and_a_long_one_only_what_has_waited():
    with SimulatedReplicatedCluster() as group:
        node = group.followers()[0]
        client, idle = connect(node), connect(node)
        replies = []
        for seconds in 1, 6:
            node.pause()
            client.send("INCR", "n")
            group.advance(seconds)
            node.resume()
            replies.append(client.reply())
        assert replies[0] == 1
        assert is_refusal(replies[1])
        assert client.reply() == "closed"
        idle.send("INCR", "n")
        idle.close()
        group.advance(0.1)
        assert node.call("GET", "n") == b"2"


@pytest.mark.parametrize(
    ("limit_ms", "seconds", "runs"), [(1000, 0.8, 1), (300, 0.5, 0), (0, 3, 1)]
)
def test_an_option_sets_the_freeze_that_drops_a_closed_write(limit_ms, seconds, runs):
    with SimulatedReplicatedCluster("--late-write-ms", str(limit_ms)) as group:
        node = group.followers()[0]
        with connect(node) as client:
            node.pause()
            client.send("SET", "k", "v")
        group.advance(seconds)
        node.resume()
        group.advance(1)
        assert node.call("EXISTS", "k") == runs


def test_a_stall_of_a_node_that_has_led_throughout_makes_no_write_late():
    with SimulatedReplicatedCluster("--cluster-election-timeout-ms", "5000") as group:
        leader, clients = group.leader(), [connect(node) for node in group.nodes]
        group.advance(2)
        leader.pause()
        for client in clients:
            client.send_all("INCR n", "WATCH other", "MULTI", "INCR n", "EXEC")
            client.close()
        group.advance(3)
        leader.resume()
        group.advance(1)
        assert leader.call("GET", "n") == b"6"


@pytest.mark.slow
@pytest.mark.parametrize("fault", [freeze_leader, freeze_follower])
def test_nothing_runs_behind_a_late_write(fault):
    with SimulatedReplicatedCluster() as group:
        node, begin, end = fault(group)
        client = connect(node)
        begin()
        client.send_all("RPUSH list 1")
        group.advance(5.5)
        client.send_all("RPUSH list 2", "PUBLISH done 1")
        client.send_bytes(b"RPUSH li")
        group.advance(0.01)
        end()
        assert all(map(is_refusal, client.replies(3)))
        group.advance(10)
        client.send_bytes(b"st 3\r\n")
        assert is_refusal(client.reply())
        assert client.reply() == "closed"
        assert node.call("EXISTS", "list") == 0


def test_the_rest_of_a_pipeline_does_not_run_after_its_start_has_found_no_leader():
    with SimulatedReplicatedCluster() as group:
        node = group.followers()[0]
        client, single = connect(node), connect(node)
        group.cut(node)
        group.advance(3)
        client.send_bytes(b"RPUSH list 1\r\nRPUSH li")
        for reply in client.reply(), single.call("INCR", "n"):
            assert str(reply).startswith("MASTERDOWN")
        group.heal()
        client.send_bytes(b"st 2\r\n")
        assert is_refusal(client.reply())
        assert single.call("EXISTS", "list") == 0


def test_a_long_pipeline_that_advances_runs_after_its_client_has_closed():
    with SimulatedReplicatedCluster() as group:
        leader, node = group.leader(), group.followers()[0]
        group.delay(node, leader, 0.05)
        with connect(node) as client:
            client.send_all(*["WATCH other", "MULTI", "INCR n", "EXEC"] * 10)
        group.advance(2)
        assert leader.call("GET", "n") == b"10"


def test_a_planned_failover_keeps_the_writes_of_a_client_that_had_closed_before():
    with SimulatedReplicatedCluster() as group:
        leader = group.leader()
        client = connect(leader)
        leader.raw_client().send("SENTINEL", "FAILOVER", "mymaster")
        group.advance(0.02)
        client.send("INCR", "n")
        client.close()
        group.advance(2)
        assert group.leader() is not leader
        assert leader.call("GET", "n") == b"1"


def test_a_pause_drops_the_write_of_a_closed_client_and_refuses_no_other():
    with SimulatedReplicatedCluster() as group:
        node = group.leader()
        assert node.call("CLIENT", "PAUSE", "6000", "WRITE") == b"OK"
        waiting = connect(node)
        waiting.send("INCR", "n")
        group.advance(4)
        with connect(node) as gone:
            gone.send("INCR", "n")
            group.advance(0.5)
        assert waiting.reply() == 1
        assert node.call("INCR", "n") == 2


def test_a_call_that_ends_while_it_is_forwarded_again_pops_nothing():
    with SimulatedReplicatedCluster() as group:
        leader, node = group.leader(), group.followers()[0]
        gone, timed = connect(node), connect(node)
        gone.send_all("BLPOP gone 0")
        timed.send_all("BLPOP timed 2")
        group.advance(0.1)
        group.cut(node, inbound=False)
        group.advance(1.8)
        gone.close()
        group.advance(0.7)
        assert leader.pipeline("RPUSH gone job", "RPUSH timed job") == [1, 1]
        group.heal()
        assert timed.reply() is None
        assert node.call("EXISTS", "gone", "timed") == 2


def test_a_timeout_runs_before_a_frozen_node_has_learned_that_the_call_blocks():
    with SimulatedReplicatedCluster() as group:
        leader, node = group.leader(), group.followers()[0]
        client = connect(node)
        group.delay(leader, node, 0.05)
        client.send_all("BLPOP jobs 1")
        group.advance(0.02)
        node.pause()
        group.advance(2)
        assert leader.call("RPUSH", "jobs", "job") == 1
        node.resume()
        assert client.reply() is None


def test_a_write_behind_a_command_that_waits_for_peers_does_not_come_back():
    first = {"load": [["SCRIPT", "LOAD", SCRIPT]], "wait": ["SET other 1", "WAIT 1 10"]}
    with SimulatedReplicatedCluster() as group:
        leader, node = group.leader(), group.followers()[0]
        group.stall(leader, node, 1.4)
        for key, commands in first.items():
            with connect(node) as client:
                client.send_all(*commands, f"SET {key} old")
        group.advance(0.4)
        assert leader.call("MSET", "load", "new", "wait", "new") == b"OK"
        group.advance(2)
        assert leader.call("MGET", *first) == [b"new", b"new"]


def test_a_suspended_standalone_server_refuses_nothing():
    with SimulatedServer() as server:
        node = server.leader()
        waiting, gone = connect(node), connect(node)
        node.pause()
        waiting.send("INCR", "waiting")
        gone.send("INCR", "gone")
        gone.close()
        server.advance(60)
        node.resume()
        assert waiting.reply() == 1
        assert node.call("GET", "gone") == b"1"


@pytest.mark.parametrize("waits_in", ["socket", "link"])
def test_an_abandoned_flush_spares_later_writes_in_cluster_mode(waits_in):
    with SimulatedCluster("--cluster-partitions", "4", "--late-write-ms", "250") as cluster:
        node, other = cluster.nodes[:2]
        key = cluster.key_led_by(other)
        with connect(node) as client:
            node.pause() if waits_in == "socket" else cluster.delay(node, other, 0.45)
            client.send("FLUSHALL")
            cluster.advance(0.3)
        assert other.call("SET", key, "new") == b"OK"
        node.resume()
        cluster.advance(0.2)
        cluster.delay(node, other, 0.001)
        cluster.advance(1)
        assert cluster.at_leader(b"GET", key) == b"new"


@pytest.mark.system
def test_a_real_process_drops_what_closed_clients_have_left_in_its_sockets(tmp_path):
    with LocalReplicated(tmp_path) as group:
        node, others = group.leader(), group.followers()
        clients = {"small": connect(node), "large": connect(node), "long": connect(node)}
        node.pause()
        clients["unaccepted"] = node.raw_client()
        for key, client in clients.items():
            write = "SET", key, "old" * (10_000 if key in ("large", "long") else 1)
            client.send_all(*[write] * (40 if key == "long" else 1))  # more than the socket takes
            client.close()
        wait_until(lambda: any(each.leads() for each in others))
        assert others[0].call("BLPOP", "none", "1") is None  # longer than late-write-ms
        group.resume(node)
        wait_until(lambda: node.call("SET", "ready", "1") == b"OK")
        assert node.call("EXISTS", *clients) == 0


def test_a_follower_that_has_started_from_a_checkpoint_of_this_term_resends_a_lost_batch():
    with SimulatedReplicatedCluster() as group:
        node = group.followers()[0]
        assert node.call("INCR", "n") == 1
        node.call("BGSAVE")
        wait_until(lambda: node.info("respkv")["snapshot_index"] != "0")
        node.kill()
        group.start(node)
        client = connect(node)
        group.cut(node, inbound=False)
        client.send("INCR", "n")
        group.advance(0.05)
        group.heal()
        assert client.reply() == 2
