"""What a node offers a proxy besides seals: two capabilities, and RESPKV.PROBE QUORUM."""

import pytest

from respkv.base.semantics import SEMANTICS
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer

NOTICE, REMOTE, PROBE = "CLIENT CAPA kill-notice", "CLIENT CAPA remote", ("RESPKV.PROBE", "QUORUM")


def codes(replies):
    return [str(each).split()[0] if isinstance(each, Exception) else each for each in replies]


@pytest.mark.parametrize("wants_notice", [True, False])
@pytest.mark.parametrize(
    "cause", ["CLIENT KILL USER u", "ACL DELUSER u", "CONFIG SET timeout 1", "BLOCKED"]
)
def test_a_close_that_the_server_means_is_announced(cause, wants_notice):
    with SimulatedServer() as server:
        node = server.leader()
        node.pipeline("ACL SETUSER u on >p ~* +blpop")
        client = node.raw_client()
        client.pipeline(*[NOTICE] * wants_notice, "RESET", "AUTH u p")
        if cause == "BLOCKED":
            client.send_all("BLPOP l 0")
            server.advance(0.1)
            cause = "CLIENT KILL USER u"
        node.pipeline(cause)
        assert codes(client.replies(2)) == [*["KILLED"] * wants_notice, "closed"]


@pytest.mark.parametrize(
    ("last", "replies"),
    [
        ("CLIENT KILL USER u SKIPME no", [1, "KILLED"]),
        ("ACL DELUSER u", [1, "KILLED"]),
        ("POST", ["KILLED"]),
        ("QUIT", [b"OK"]),
    ],
)
def test_the_notice_follows_the_reply_that_has_caused_it(last, replies):
    with SimulatedServer() as server:
        server.leader().pipeline("ACL SETUSER u on >p +@all")
        client = server.leader().raw_client()
        client.pipeline(NOTICE, "AUTH u p")
        client.send_all(last, "PING")
        assert codes(client.replies(4)) == [*replies, "closed"]


def test_a_client_over_its_input_limit_gets_the_notice():
    with SimulatedServer("--client-query-buffer-limit", "1mb") as server:
        client = server.leader().raw_client()
        client.pipeline(NOTICE)
        client.send_bytes(b"*2\r\n$4\r\nECHO\r\n$3000000\r\n" + b"x" * 1_500_000)
        assert codes(client.replies(2)) == ["KILLED", "closed"]


def test_a_client_whose_reply_is_over_the_output_limit_gets_the_notice():
    with SimulatedServer("--client-output-buffer-limit", "normal 100kb 0 0") as server:
        node = server.leader()
        node.call("RPUSH", "l", *["x" * 50] * 30_000)
        client = node.raw_client()
        client.pipeline(NOTICE)
        client.send_all("LRANGE l 0 -1")
        assert codes(client.replies(2)) == ["KILLED", "closed"]


def test_only_these_capabilities_need_neither_a_login_nor_a_permission():
    with SimulatedServer("--requirepass", "s") as server:
        node = server.leader()
        node.pipeline("AUTH s", "ACL SETUSER u on >p")
        calls = NOTICE, "client capa REMOTE Kill-Notice", f"{REMOTE} redirect", "CLIENT ID"
        assert codes(node.pipeline(*calls)) == [b"OK", b"OK", "NOAUTH", "NOAUTH"]
        assert codes(node.pipeline("AUTH u p", *calls))[1:] == [b"OK", b"OK", "NOPERM", "NOPERM"]


def test_protected_mode_refuses_a_remote_client_at_once():
    with SimulatedServer("--protected-mode", "yes") as server:
        node = server.leader()
        assert codes(node.pipeline(REMOTE, "SET k v")) == ["DENIED", "closed"]
        assert node.call("GET", "k") is None


def test_a_remote_client_is_never_local_again():
    options = "--enable-debug-command", "local", "--enable-protected-configs", "local"
    with SimulatedServer("--requirepass", "s", *options) as server:
        node, calls = server.leader(), ("AUTH s", "DEBUG SLEEP 0", "CONFIG SET dbfilename a.rdb")
        assert node.pipeline(*calls) == [b"OK"] * 3
        assert codes(node.pipeline(REMOTE, "RESET", *calls))[2:] == [b"OK", "ERR", "ERR"]


def test_a_standalone_server_keeps_its_id_and_the_probe_writes_nothing():
    with SimulatedServer("--requirepass", "s") as server:
        node, disk = server.leader(), server.leader().machine.disk
        server.advance(2)
        operations = disk.operations
        semantics, mode, (own_id,), members, _ = node.call(*PROBE)
        assert (semantics, mode, members) == (SEMANTICS, b"standalone", [])
        assert disk.operations == operations
        node.kill()
        server.start(node)
        assert node.call(*PROBE)[2] == [own_id]
        assert codes(node.pipeline("RESPKV.PROBE other")) == ["ERR"]
    with SimulatedServer(seed=2) as other:
        assert other.leader().call(*PROBE)[2] != [own_id]


@pytest.mark.parametrize(
    ("kind", "mode"), [(SimulatedReplicatedCluster, b"replicated"), (SimulatedCluster, b"cluster")]
)
def test_the_probe_names_the_members_and_needs_a_quorum(kind, mode):
    with kind() as cluster:
        first, *others = [node.pipeline(PROBE, "PING") for node in cluster.nodes]
        assert others == [first, first]
        members = sorted(first[0][3])
        assert (first[0][:2], len(first[0][2]), first[1]) == ([SEMANTICS, mode], 1, b"PONG")
        assert members == [b"127.0.0.1:%d" % node.port for node in cluster.nodes]
        node = cluster.nodes[0]
        cluster.cut(node)
        cluster.advance(1)
        assert codes([node.call(*PROBE)])[0] in ("MASTERDOWN", "TRYAGAIN", "CLUSTERDOWN")


def test_a_grown_server_keeps_its_id_beside_that_of_its_cluster():
    with SimulatedServer() as server:
        node = server.leader()
        [own_id] = node.call(*PROBE)[2]
        assert not isinstance(node.call("RESPKV.GROW"), Exception)
        server.advance(2)
        _, mode, (_, kept_id), members, _ = node.call(*PROBE)
        assert (mode, kept_id, members) == (b"replicated", own_id, [b"127.0.0.1:%d" % node.port])


def test_monitor_and_the_slow_log_show_only_the_plain_commands():
    with SimulatedServer("--slowlog-log-slower-than", "0") as server:
        node = server.leader()
        monitor = node.raw_client()
        monitor.call("MONITOR")
        calls = "RPUSH l a", "BLPOP l 0", "BLPOP l 0.1", "GET k", "RESPKV.SEAL"
        node.pipeline(PROBE, *[f"RESPKV.ONCE c 1.{at} {call}" for at, call in enumerate(calls)])
        node.call("ECHO", "end")
        names = [b"RPUSH", b"BLPOP", b"BLPOP", b"GET", b"ECHO"]
        assert [line.split(b'"')[1] for line in monitor.replies(5)] == names
        slow = {entry[3][0] for entry in node.call("SLOWLOG", "GET", "-1")}
        assert slow - {b"MONITOR", b"INFO", b"ECHO"} == set(names[:-1])
