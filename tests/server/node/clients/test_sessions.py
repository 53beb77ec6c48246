"""What scripts, pauses and options of one client mean for it and for the others."""

from hashlib import sha1

import redis

from respkv.data.commands.introspection.describe import commands
from respkv.data.commands.table import CONNECTION, NOSCRIPT
from respkv.testing.simulation.world import MILLISECOND
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.harness.wait import wait_until

CALL = "return redis.pcall(unpack(ARGV))"


def test_busy_is_timed_for_each_script_and_refuses_ping() -> None:
    with SimulatedReplicatedCluster("--busy-reply-threshold", "200") as cluster:
        node = cluster.leader()
        runner = node.raw_client()
        runner.send_all(*[["EVAL", "for i = 1, 50000 do end return 1", "0"]] * 60)
        cluster.advance(0.5)
        assert str(node.call("FUNCTION", "KILL")).startswith("BUSY")  # they are still running
        assert node.pipeline("PING", "GET k") == [b"PONG", None]
        assert runner.replies(60) == [1] * 60
        runner.send("EVAL", "while true do end", "0")
        cluster.advance(0.5)
        assert str(node.call("PING")).startswith("BUSY")
        node.call("SCRIPT", "KILL")
        runner.reply()
        assert node.call("PING") == b"PONG"


def test_a_write_pause_holds_exec_only_if_a_script_may_write() -> None:
    with SimulatedReplicatedCluster() as cluster:
        node = cluster.followers()[0]
        writer = node.raw_client()
        writer.pipeline("MULTI", ["EVAL", "return 1", "0"])
        node.call("CLIENT", "PAUSE", "9000000", "WRITE")
        writer.send("EXEC")
        read = ["EVAL", "#!lua flags=no-writes\nreturn 7", "0"]
        assert node.pipeline("MULTI", read, "EXEC")[2] == [7]
        assert node.blocked_clients() == 1


def test_quit_closes_with_the_last_reply() -> None:
    with SimulatedReplicatedCluster() as cluster:
        for node in cluster.nodes:
            connection = node.connect()
            connection.sendall(b"SET k 1\r\nQUIT\r\n")
            assert connection.recv(100) == b"+OK\r\n+OK\r\n"
            answered = cluster.world.now
            assert connection.recv(100) == b""
            assert cluster.world.now - answered <= 2 * MILLISECOND


def test_every_command_of_the_node_answers_a_script_or_refuses_it() -> None:
    with SimulatedCluster("--enable-debug-command", "yes") as cluster:
        node = cluster.leader_of(b"0")
        for top in commands():
            for each in top.subcommands.values() or [top]:
                if each.flags & (CONNECTION | NOSCRIPT) == CONNECTION and top.name != b"COMMAND":
                    argv = [*each.name.split(b"|"), *[b"0"] * 9][: abs(each.arity)]
                    assert "internal error" not in str(node.call("EVAL", CALL, "1", "0", *argv))
        assert node.call("EVAL", CALL, "0", "CLUSTER", "KEYSLOT", "a") == 15495
        assert "not allowed" in str(node.call("EVAL", CALL, "0", "DEBUG", "DIGEST"))
        node.call("DEBUG", "SET-DISABLE-DENY-SCRIPTS", "1")
        assert node.call("EVAL", CALL, "0", "DEBUG", "DIGEST") == b"0" * 40


def test_reads_under_no_touch_leave_the_idle_time() -> None:
    with SimulatedReplicatedCluster("--maxmemory-policy", "allkeys-lru") as cluster:
        client = cluster.leader().raw_client()
        client.pipeline("SET k 1", "CLIENT NO-TOUCH on")
        cluster.advance(2)
        assert client.pipeline("GET k", "MULTI", "GET k", "EXEC", "OBJECT IDLETIME k")[-1] == 2
        assert client.pipeline("TOUCH k", "OBJECT IDLETIME k") == [1, 0]


def test_filters_and_script_show_reach_the_other_nodes() -> None:
    with SimulatedReplicatedCluster() as cluster:
        here, there = [node.raw_client() for node in cluster.followers()]
        here.call("CLIENT", "SETNAME", "app")
        there.pipeline("CLIENT SETNAME app", ["EVAL", "return 1", "0"])
        assert here.call("SCRIPT", "SHOW", sha1(b"return 1").hexdigest()) == b"return 1"
        for filters, count in ("DB 0", 2), ("SKIPME yes", 1):
            assert here.pipeline(f"CLIENT LIST NAME app {filters}")[0].count(b"\n") == count
        assert here.call("CLIENT", "KILL", "NAME", "app") == 1


def test_clients_are_selected_by_age_and_idle_time(server: ServerProcess) -> None:
    with redis.Redis(port=server.port, client_name="old") as client:
        wait_until(lambda: client.execute_command("CLIENT", "LIST", "NAME", "old", "MAXAGE", 1))
        assert not client.execute_command("CLIENT", "LIST", "NAME", "old", "IDLE", 1)


def test_resp2_subscriber_can_redirect_tracking_to_itself() -> None:
    with SimulatedReplicatedCluster() as cluster, cluster.nodes[0].raw_client() as client:
        client.call(
            "CLIENT", "TRACKING", "ON", "BCAST", "REDIRECT", str(client.call("CLIENT", "ID"))
        )
        client.call("SUBSCRIBE", "__redis__:invalidate")
        cluster.nodes[1].call("SET", "k", "v")
        assert client.reply() == [b"message", b"__redis__:invalidate", [b"k"]]


def test_a_script_does_not_block_with_claim() -> None:
    read = "XREADGROUP GROUP g c CLAIM 1 BLOCK 0 STREAMS s >".split()
    with SimulatedReplicatedCluster() as cluster:
        call = ["EVAL", "return redis.call(unpack(ARGV))", "0", *read]
        assert cluster.nodes[0].pipeline("XGROUP CREATE s g 0 MKSTREAM", call) == [b"OK", None]


def test_only_the_leader_counts_the_keys_of_a_slot() -> None:
    with SimulatedCluster() as cluster:
        cluster.at_leader(b"SET", b"k", b"v")
        cluster.advance(1)
        slot = str(cluster.nodes[0].call("CLUSTER", "KEYSLOT", "k"))
        assert sum(node.call("CLUSTER", "COUNTKEYSINSLOT", slot) for node in cluster.nodes) == 1
