"""SLOWLOG, LATENCY, CLIENT LIST, HOTKEYS and the log, on the simulator."""

import contextlib
import re

import pytest

from respkv.tools.http.top.causes import slow_requests
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer


def as_map(reply: list) -> dict:
    return dict(zip(reply[::2], reply[1::2], strict=True))


def listed(client: InlineClient, name: str) -> dict[str, str]:
    line = next(each for each in client("CLIENT LIST").decode().split("\n") if f"={name} " in each)
    return dict(field.split("=") for field in line.split())


def test_forwarded_and_blocked_calls_are_logged_once_with_their_client() -> None:
    with SimulatedReplicatedCluster("--slowlog-log-slower-than", "0") as cluster:
        client = InlineClient(cluster.followers()[0])
        client("CLIENT SETNAME app")
        client.pipeline("EVAL return 0", "EVAL return 0", "GET a", "GET b")
        client.pipeline("MULTI", "INCR a", "EVAL return 0", "EXEC")
        client("BLPOP jobs 0.1")
        client.pipeline("EVAL return 0", "BRPOP jobs 0.1")
        names = [entry[3][0] for entry in client("SLOWLOG GET -1")[::-1] if entry[5] == b"app"]
        assert names == b"EVAL EVAL GET GET INCR EVAL BLPOP EVAL BRPOP".split()
        at_leader = {entry[3][0] for entry in cluster.leader().call("SLOWLOG", "GET", "-1")}
        assert at_leader.isdisjoint(names)


def test_a_write_that_waits_for_the_disk_is_seen_during_and_after_the_wait() -> None:
    with SimulatedServer("--latency-monitor-threshold", "200") as server:
        node = server.leader()
        app, admin = InlineClient(node), InlineClient(node)
        app("CLIENT SETNAME app")
        app("BLPOP jobs 0.5")
        node.hang_disk(0.4)
        server.spawn(lambda: app.pipeline("GET a", "SET a 1"))
        server.advance(0.2)
        assert listed(admin, "app")["wait"] == "commit"
        assert len(as_map(admin("RESPKV.TOP"))[b"requests"]) == 1
        server.advance(0.4)
        fields = listed(admin, "app")
        assert (fields["wait"], fields["tot-cmds"], fields["tot-net-out"]) == ("none", "4", "20")
        ((_, total_ms, argv, name, *_),) = as_map(admin("RESPKV.TOP"))[b"requests"]
        assert (total_ms // 100, argv, name) == (4, [b"SET", b"a", b"1"], b"app")
        assert [event[0] for event in admin("LATENCY LATEST")] == [b"aof-fsync-always"]


def test_a_wait_in_the_inbox_has_its_reason_and_shows_no_password() -> None:
    with SimulatedServer() as server:
        client = InlineClient(server.leader())
        client("CLIENT PAUSE 300")
        client("AUTH name secret")
        ((_, total_ms, argv, *_, waits),) = as_map(client("RESPKV.TOP"))[b"requests"]
        assert b"secret" not in argv
        assert dict(waits) == {b"client-pause": pytest.approx(total_ms, abs=2)}


def test_hotkeys_ranks_the_keys_that_a_user_may_read_until_its_time_is_over() -> None:
    with SimulatedServer() as server:
        client = InlineClient(server.leader())
        assert client.pipeline("HOTKEYS GET", "HOTKEYS STOP") == [None, None]
        assert client("INFO hotkeys") == b"# Hotkeys\r\n"
        client("HOTKEYS START METRICS 1 NET COUNT 2 DURATION 1")
        assert b"hotkeys-tracking-active:1\r\nhotkeys-cmd-cpu-time:0" in client("INFO")
        client.pipeline("SET a 1", "GET a", "GET c", "MULTI", "GET b", "GET b", "EXEC")
        assert "in progress" in client("HOTKEYS RESET")
        server.advance(1.2)
        client("GET a")
        fields = as_map(client("HOTKEYS GET")[0])
        assert (fields[b"tracking-active"], fields[b"selected-slots"]) == (0, [[0, 16383]])
        assert fields[b"by-net-bytes"] == [b"a", 59, b"b", 50]
        client("ACL SETUSER ada on nopass ~c +@all -@admin +hotkeys|get")
        assert client("ACL LIST")[0].endswith(b" +hotkeys|get")
        client("AUTH ada any")
        assert as_map(client("HOTKEYS GET")[0])[b"by-net-bytes"] == [b"c", 25]
        assert client("HOTKEYS RESET").startswith("NOPERM")


def test_hotkeys_selects_slots() -> None:
    with SimulatedCluster() as cluster:
        clients = [InlineClient(node) for node in cluster.nodes]
        replies = [client("HOTKEYS START METRICS 1 NET SLOTS 1 15495") for client in clients]
        assert replies.count("ERR slot 15495 not handled by this node") == 2
        client = clients[replies.index(b"OK")]
        client("GET a")
        fields = as_map(client("HOTKEYS GET")[0])
        assert (fields[b"selected-slots"], fields[b"by-net-bytes"]) == ([[15495]], [b"a", 25])


@pytest.mark.parametrize(
    ("option", "value", "sent"),
    [
        ("client-query-buffer-limit", "1mb", b"*1\r\n$2000000\r\n" + bytes(1_500_000)),
        ("proto-max-bulk-len", "1mb", b"*1\r\n$2000000\r\n"),
        ("timeout", "1", b"PING\r\n"),
        ("maxclients", "1", b""),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
def test_a_limit_that_closes_a_client_is_named_in_the_log(option, value, sent) -> None:
    with SimulatedServer() as server:
        node = server.leader()
        admin = node.raw_client()
        admin.call("CONFIG", "SET", option, value)
        connection = node.connect()
        with contextlib.suppress(OSError):
            connection.sendall(sent)
        server.advance(3)
        assert re.search(f"closed the client .* exceeded .*{option}", node.log_text())


@pytest.mark.parametrize(
    ("rules", "allowed"),
    [
        ("+@admin", "GET STOP"),
        ("+hotkeys -hotkeys|get", "STOP"),
        ("+@all -hotkeys", ""),
        ("+slowlog (+HOTKEYS|GET)", "GET"),
    ],
)
def test_rules_about_hotkeys_survive_a_later_change_of_the_user(rules, allowed) -> None:
    with SimulatedServer() as server:
        client = InlineClient(server.leader())
        client.pipeline(f"ACL SETUSER ada {rules}", "ACL SETUSER ada on +@connection")
        replies = {name: client(f"ACL DRYRUN ada HOTKEYS {name}") for name in ("GET", "STOP")}
        assert [name for name in replies if replies[name] == b"OK"] == allowed.split()


@pytest.mark.parametrize(
    ("rules", "shown"),
    [
        ("~*", ""),
        ("~* +client|list", "name"),
        ("~* +hotkeys", "key queue"),
        ("~* +monitor", "key queue value script"),
        ("~other +monitor +hotkeys", ""),
    ],
)
def test_the_report_has_only_what_the_user_could_read_otherwise(rules, shown) -> None:
    with SimulatedServer() as server:
        app, viewer = InlineClient(server.leader()), InlineClient(server.leader())
        viewer(f"ACL SETUSER ada on nopass +info +slowlog {rules}")
        viewer.pipeline("AUTH ada any", "RESPKV.TOP")
        app.pipeline("CLIENT SETNAME secret_name", "EVAL --secret_script 0")
        server.leader().hang_disk(0.1)
        app("SET secret_key secret_value")
        server.spawn(lambda: app("BLPOP secret_queue 0"))
        server.advance(0.1)
        assert set(re.findall(r"secret_(\w+)", str(viewer("RESPKV.TOP")))) == set(shown.split())


def slow_rows(cluster: SimulatedCluster) -> list[dict]:
    reports = [
        ({"id": str(node.port), "host": "", "port": node.port, "up": True,
          "leads": node is cluster.leader(), "clock_offset_ms": 0, "clock_error_ms": 0},
         as_map(node.call("RESPKV.TOP")))
        for node in cluster.nodes
    ]  # fmt: skip
    nodes = [node for node, _ in reports]
    return slow_requests({"nodes": nodes, "partitions": [{"followers": nodes[1:]}]}, reports)


@pytest.mark.parametrize("is_forwarded", [False, True])
def test_time_that_nothing_explains_is_called_other(is_forwarded) -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, followers = cluster.leader(), cluster.followers()
        for follower in followers:
            cluster.delay(follower, leader, 0.1)
        (followers[0] if is_forwarded else leader).call("SET", "a", "1")
        row = slow_rows(cluster)[0]
        assert (row["command"], row["cause"]) == (b"SET a 1", "other")
        assert row["waits_ms"]["other"] > 80


def test_the_worst_stalls_stay_among_the_first_rows() -> None:
    with SimulatedServer() as server:
        client = InlineClient(server.leader())

        def stall(name: str, milliseconds: int, times: int = 1) -> None:
            for _ in range(times):
                client(f"CLIENT PAUSE {milliseconds}")
                client(f"SET {name} 1")
                server.advance(0.15)

        stall("second", 900)
        server.advance(61)
        stall("worst", 1000)
        stall("many", 600, 20)  # of the same magnitude
        server.advance(61)
        for milliseconds in 20, 40, 80, 160:
            stall("recent", milliseconds, 16)
        keys = [row["command"].split()[1] for row in slow_rows(server)]
        assert keys[:4] == [b"recent", b"worst", b"recent", b"second"]
        client("SLOWLOG RESET")
        assert slow_rows(server) == []


def test_connections_are_grouped_by_host_and_name() -> None:
    with SimulatedServer() as server:
        names = ["mailer"] * 3 + [f"worker-{number}" for number in range(12)]
        clients = [InlineClient(server.leader()) for _ in names]
        for client, name in zip(clients, names, strict=True):
            client(f"CLIENT SETNAME {name}")
        groups = as_map(clients[0]("RESPKV.TOP"))[b"connections"]
        counts = {name: count for _, name, count, _ in groups}
        assert (counts[b"mailer"], len(counts)) == (3, 9)
        assert sum(counts.values()) == len(clients[0]("CLIENT LIST").splitlines())
        clients[0]("CONFIG SET maxclients 15")
        server.leader().connect()
        server.advance(0.1)
        assert "connections, 3 of them with name=mailer" in server.leader().log_text()


def test_the_largest_keys_are_named_to_those_who_may_list_and_read_them() -> None:
    with SimulatedServer() as server:
        client = InlineClient(server.leader())
        client.pipeline("SETRANGE own 9000 x", "SETRANGE private 8000 x", "SET small x")
        assert client("RESPKV.LARGEST") == [[0, b"own"], [0, b"private"]]
        client.pipeline("ACL SETUSER ada on nopass ~own +scan +acl", "AUTH ada any")
        assert client("RESPKV.LARGEST") == [[0, b"own"]]
        client("ACL SETUSER ada -scan")
        assert client("RESPKV.LARGEST").startswith("NOPERM")


def test_a_write_behind_a_full_round_has_waited_for_admission() -> None:
    with SimulatedServer() as server:
        node = server.leader()
        busy, app, admin = InlineClient(node), InlineClient(node), InlineClient(node)
        app("CLIENT SETNAME app")
        node.hang_disk(0.4)
        server.spawn(lambda: busy.pipeline(*["INCR busy"] * 40))
        server.advance(0.01)
        node.machine.node.admission.note_behind()
        server.spawn(lambda: app("SET a 1"))
        server.advance(0.05)
        assert listed(admin, "app")["wait"] == "admission"
        server.advance(0.5)
        requests = as_map(admin("RESPKV.TOP"))[b"requests"]
        ((_, total_ms, *_, waits),) = [each for each in requests if each[3] == b"app"]
        assert 300 < dict(waits)[b"admission"] <= total_ms


def spikes(client: InlineClient) -> dict[bytes, int]:
    return {event[0]: event[3] for event in client("LATENCY LATEST")}


@pytest.mark.parametrize("phase", [0, 0.05])
def test_a_stall_and_a_slow_checkpoint_are_latency_events(phase) -> None:
    with SimulatedServer("--latency-monitor-threshold", "1000") as server:
        node = server.leader()
        client = InlineClient(node)
        client.pipeline("SET a 1", "SAVE", "SET a 2")
        server.advance(1 + phase)
        assert spikes(client) == {}
        node.pause()
        server.advance(1.5)
        node.resume()
        server.advance(0.2)
        assert spikes(client) == {b"stall": pytest.approx(1475, abs=30)}
        node.hang_disk(2)
        client("SAVE")
        assert spikes(client)[b"checkpoint"] >= 2000
