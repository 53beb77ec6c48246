"""Incidents on three real nodes: the top row of `respkv top` names each cause."""

import contextlib
import json
import os
import re
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis

import respkv
from tests.harness.local_replicated import LocalReplicated
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system

SLOW_DISK = """
#include <sys/syscall.h>
#include <unistd.h>
int fdatasync(int file) {
    if (!access(SWITCH, F_OK)) usleep(400000);
    return syscall(SYS_fdatasync, file);
}
"""
SLOW_SCRIPT = "local n = 0 for i = 1, 4e7 do n = n + i end return 1"
WITHOUT_EXTRA = """
import sys
sys.modules.update(fastapi=None, starlette=None, pydantic=None, uvicorn=None)
from respkv.cli import main
sys.exit(main())
"""


@pytest.fixture(scope="module")
def slow_disks(tmp_path_factory):
    """The file that makes all disks slow while it exists."""
    return tmp_path_factory.mktemp("disks") / "slow"


@pytest.fixture(scope="module")
def cluster(slow_disks):
    library = f"{slow_disks}.so"
    command = ["cc", "-shared", "-fPIC", f'-DSWITCH="{slow_disks}"', "-xc", "-", "-o", library]
    subprocess.run(command, input=SLOW_DISK, text=True, check=True)
    options = {"cluster_election_timeout_ms": 5000, "latency_monitor_threshold": 300}
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LD_PRELOAD", library)
        with respkv.Cluster(replicated=True, appendfsync="always", **options) as cluster:
            patch.undo()
            yield cluster


@pytest.fixture
def follower(cluster):
    for node in cluster.nodes:
        node.client().slowlog_reset()
    return next(node for node in cluster.nodes if node is not cluster.leader_of("any"))


def run_top(node, *options: str) -> str:
    command = [sys.executable, "-c", WITHOUT_EXTRA, "top", "--port", str(node.port)]
    return subprocess.check_output([*command, "--scan-seconds", "60", *options], text=True)


def top(node, *options: str) -> dict[str, list[dict]]:
    tables = json.loads(run_top(node, "--json", *options))["tables"]
    return {name: table["rows"] for name, table in tables.items()}


@contextlib.contextmanager
def repeating(*calls):
    """Make each call over and over, on a thread of its own."""
    done = threading.Event()

    def repeat(call):
        while not done.wait(0.05):
            call()

    with ThreadPoolExecutor(len(calls)) as threads:
        futures = [threads.submit(repeat, call) for call in calls]
        try:
            yield
        finally:
            done.set()
    for future in futures:
        future.result()


def test_the_status_names_the_leader(cluster, follower):
    command = [sys.executable, "-m", "respkv", "cluster", "status", "--port", str(follower.port)]
    leader = cluster.leader_of("any")
    assert f"\nleader 127.0.0.1:{leader.port}\n" in subprocess.check_output(command, text=True)


def test_a_slow_disk(follower, slow_disks):
    client = follower.client(client_name="shop", decode_responses=True)
    slow_disks.touch()
    for number in range(3):
        client.set("order", number)
    slow_disks.unlink()
    row = top(follower)["slow"][0]
    assert (row["cause"], row["command"][:9], row["client"][:4]) == ("disk", "SET order", "shop")
    assert sum(row["waits_ms"].values()) == row["total_ms"] >= 400
    events = {event[0] for event in client.execute_command("LATENCY", "LATEST")}
    assert {"aof-fsync-always", "commit"} <= events


def test_a_frozen_holder_of_a_lease(tmp_path):
    with LocalReplicated(tmp_path, "--read-consistency", "local") as nodes:
        leader, (holder, other) = nodes.leader(), nodes.followers()

        def delays_a_write():
            holder.call("GET", "flag")
            holder.process.send_signal(signal.SIGSTOP)
            try:
                other.call("SET", "order", "1")
            finally:
                holder.process.send_signal(signal.SIGCONT)
            return re.search(rb"lease_wait_peak_ms=\d{3}", leader.call("INFO", "respkv"))

        wait_until(delays_a_write)
        report = json.loads(run_top(leader, "--json"))
    address = f"127.0.0.1:{holder.port}"
    assert any(each["what"].startswith(f"{address} has delayed") for each in report["warnings"])
    waits = [row["waits_ms"] for row in report["tables"]["slow"]["rows"] if "SET" in row["command"]]
    assert any(each.get(f"holder {address}", 0) >= 50 for each in waits), waits


def test_a_hot_key_and_a_busy_client(cluster, follower):
    busy, quiet = follower.client(client_name="busy"), cluster.nodes[0].client(client_name="quiet")

    def read():
        pipeline = busy.pipeline(transaction=False)
        for number in range(200):
            pipeline.get("flag" if number % 4 else f"page:{number}")
        pipeline.execute()

    with repeating(read, lambda: quiet.get("other")):
        tables = top(cluster.nodes[0])
    assert tables["keys"][0]["key"] == "flag"
    assert tables["clients"][0]["name"] == "busy"
    assert tables["commands"][0]["command"] == "GET"


def test_a_slow_script(follower):
    culprit, victim = follower.client(client_name="report"), follower.client(client_name="shop")
    script = culprit.register_script(SLOW_SCRIPT)
    with repeating(script, lambda: victim.set("order", 1)):
        assert top(follower)["scripts"][0]["script"] == script.sha
    causes = {row["client"].split()[0]: row["cause"] for row in top(follower)["slow"][::-1]}
    assert (causes["report"], causes["shop"]) == ("execution", "script")
    entries = culprit.execute_command("SLOWLOG", "GET", -1)
    logged = sum(entry[2] for entry in entries if entry[5] == b"report" and entry[3][0] == b"EVAL")
    assert 0 < logged <= culprit.info("commandstats")["cmdstat_evalsha"]["usec"]


def test_a_growing_queue_in_database_3(follower):
    client = follower.client(db=3)
    follower.client().zadd("ranking", {str(number): number for number in range(5000)})
    client.xadd("events", {"a": 1})
    client.xgroup_create("events", "billing", 0)
    worker = client.connection_pool.make_connection()
    worker.send_command("BLPOP", "idle", 0)
    with repeating(lambda: client.rpush("mail", "job")):
        rows = top(follower)["queues"]
    worker.disconnect()
    assert (rows[0]["db"], rows[0]["key"], rows[0]["per_second"] > 0) == (3, "mail", True)
    queues = {row["key"]: row for row in rows}
    assert (queues["events"]["group"], queues["events"]["lag"]) == ("billing", 1)
    assert (queues["idle"]["blocked"], queues["ranking"]["length"]) == (1, 5000)


def test_a_table_says_that_it_omits_rows():
    with respkv.Server() as server:
        for number in range(12):
            server.client().rpush(f"jobs:{number}", "job")
        assert "Queues (10 of 12)" in run_top(server, "--once")


@pytest.mark.parametrize("service", [respkv.Server, respkv.Cluster])
def test_old_backlogs_are_found_before_the_scan_reaches_them(service):
    """One is paged, and the other has left the cache."""
    with service(cache_memory="1mb") as server:
        client = server.client()
        client.rpush("{old}paged", *range(20_000))
        client.rpush("{old}cold", *range(3_000))
        for step in range(40):
            client.mset({f"{{old}}{step}:{number}": "x" for number in range(1000)})
        node = getattr(server, "nodes", [server])[0]
        tables = top(node, "--scan-seconds", "2")
    assert [row["key"] for row in tables["queues"]] == ["{old}paged", "{old}cold"]
    assert [row["key"] for row in tables["largest"][:2]] == ["{old}paged", "{old}cold"]


def test_one_report_of_a_busy_server_has_an_old_backlog():
    with respkv.Server() as server:
        client = server.client()
        client.rpush("old", *range(3_000))
        client.mset(dict.fromkeys(range(5_000), "x"))
        with repeating(*[lambda: client.eval(SLOW_SCRIPT, 0)] * 2):
            tables = top(server, "--scan-seconds", "0")
    assert [row["key"] for row in tables["queues"]] == ["old"]


def test_errors_evictions_and_connections():
    with respkv.Server(maxmemory="1mb", maxmemory_policy="allkeys-lru", maxclients=100) as server:
        client, numbers = server.client(), iter(range(10**6))
        leaked = [server.client(client_name="mailer") for _ in range(80)]
        assert all(each.ping() for each in leaked)

        def harm():
            client.set(next(numbers), "x" * 300_000)
            with pytest.raises(redis.ResponseError):
                client.evalsha("0" * 40, 0)

        with repeating(harm):
            tables = top(server)
    assert {row["error"] for row in tables["errors"]} == {"NOSCRIPT", "evicted keys"}
    group, node = tables["connections"][0], tables["nodes"][0]
    assert (group["host"], group["name"], group["connections"]) == ("127.0.0.1", "mailer", 80)
    assert node["connection_share"] == node["connections"] / 100 > 0.8


def test_an_output_that_cannot_encode_a_key(server):
    with redis.Redis(port=server.port) as client:
        client.mset({"café:日本": 1, "long" * 50: 1})
    command = [sys.executable, "-m", "respkv", "top", "--port", str(server.port)]
    text = subprocess.check_output(command, env=os.environ | {"PYTHONIOENCODING": "latin-1"})
    assert b"caf\xe9:\\u65e5\\u672c" in text


def test_a_prefix_without_ttls(follower):
    pipeline = follower.client(db=1).pipeline(transaction=False).flushall()
    for number in range(300):
        pipeline.set(f"app:session:{number}", "x" * 500).set(f"app:page:{number}", "x", ex=9999)
    pipeline.execute()
    rows = [(row["prefix"], row["keys"], row["without_ttl"]) for row in top(follower)["prefixes"]]
    assert rows == [("app:session:", 300, 1), ("app:page:", 300, 0)]


def test_a_paused_node_is_named(cluster, follower):
    leader = cluster.leader_of("any")
    cluster.pause(follower)
    try:
        missing = json.loads(run_top(leader, "--json"))["missing_nodes"]
    finally:
        cluster.resume(follower)
    assert missing == {f"127.0.0.1:{follower.port}": "did not answer"}


def test_a_user_sees_only_its_keys_as_text_and_a_lost_node_is_named(cluster, follower):
    """The last test with this cluster."""
    leader = cluster.leader_of("any")
    client = leader.client(client_name="private")
    client.flushall()
    rules = "on >word ~own:* +@read +info +cluster|nodes +slowlog|get +hotkeys"
    client.execute_command("ACL", "SETUSER", "ada", *rules.split())
    client.config_set("slowlog-log-slower-than", 0)
    client.slowlog_reset()
    client.set(b"own:\x1b[2J\xc2\x9b\xff[/b]", 1)
    cluster.kill(follower)
    with repeating(lambda: client.rpush("private:list", 1)):
        text = run_top(leader, "--user", "ada", "--password", "word")
    assert r"own:\x1b[2J\u{9b}\xff[/b]" in text
    assert text.replace("\n", "").isprintable()
    assert "private" not in text
    assert f":{follower.port}  did not answer" in text
    assert "needs +client|list" in text


@pytest.mark.parametrize("service", [respkv.Server, respkv.Cluster])
def test_slices_and_scripts_count_in_the_other_modes(service):
    with service() as server:
        node = getattr(server, "nodes", [server])[0]
        server.client().rpush("jobs", 1, 2)
        client = node.client(client_name="report", decode_responses=True)
        client.eval(SLOW_SCRIPT, 0)
        client.config_set("slowlog-log-slower-than", 0)
        client.keys("*")
        tables = top(node)
        entries = client.execute_command("SLOWLOG", "GET", -1)
    names = [each[3][0] for each in entries if each[5] == "report"]
    assert (names.count("KEYS"), names.count("EVAL")) == (1, 1)
    assert not [each for each in entries if each[5].startswith("respkv-")]
    assert next(row for row in tables["slow"] if "EVAL" in row["command"])["cause"] == "execution"
    assert (tables["queues"][0]["length"], tables["largest"][0]["key"]) == (2, "jobs")
    assert all(row["disk_free_bytes"] and row["descriptors"] for row in tables["nodes"])


def test_all_slices_of_keys_count():
    with respkv.Server(enable_debug_command="yes", slowlog_log_slower_than=2000) as server:
        client = server.client()
        client.execute_command("DEBUG", "POPULATE", 60_000)
        client.keys("*:cart:*")
        (entry,) = [each for each in client.slowlog_get() if each["command"].startswith(b"KEYS")]
        assert client.info("commandstats")["cmdstat_keys"]["usec"] >= entry["duration"]


@pytest.mark.parametrize(
    "push", ["RENAME full jobs", "EVAL redis.call('RENAME',KEYS[1],KEYS[2]) 2 full jobs"]
)
def test_serving_a_blocked_call_counts_towards_that_call(push):
    with respkv.Server(slowlog_log_slower_than=1000) as server, ThreadPoolExecutor() as threads:
        client, worker = server.client(), server.client(client_name="worker")
        client.zadd("full", {str(number): number for number in range(10_000)})
        client.eval("return", 0)
        popped = threads.submit(worker.bzmpop, 0, 1, ["jobs"], min=True, count=4_000)
        wait_until(lambda: client.info("clients")["blocked_clients"])
        before = client.info("commandstats")
        client.execute_command(*push.split())
        popped.result()
        stats, name = client.info("commandstats"), f"cmdstat_{push.split()[0].lower()}"
        pushing = stats[name]["usec"] - before.get(name, {"usec": 0})["usec"]
        assert stats["cmdstat_bzmpop"]["calls"] == 1
        assert stats["cmdstat_bzmpop"]["usec"] > 2 * pushing
        assert b"worker" in [each[5] for each in client.execute_command("SLOWLOG", "GET")]


def test_expiry_and_eviction_are_latency_events():
    with respkv.Server(latency_monitor_threshold=1, maxmemory_policy="allkeys-lru") as server:
        client = server.client(decode_responses=True)
        fill = "for i = 1, 3000 do redis.call('SET', i, i, unpack(ARGV)) end"

        def events():
            return {event[0] for event in client.execute_command("LATENCY", "LATEST")}

        def events_after_removal(*expiry):
            client.config_set("maxmemory", 0)
            client.eval(fill, 0, *expiry)
            client.config_set("maxmemory", int(not expiry))
            wait_until(lambda: not client.dbsize())
            return events()

        wait_until(lambda: "expire-cycle" in events_after_removal("PX", 1))
        assert not {"eviction-cycle", "eviction-del"} & events()
        wait_until(lambda: {"eviction-cycle", "eviction-del"} <= events_after_removal())


def test_the_output_buffer_limit_is_named_in_the_log(server):
    with redis.Redis(port=server.port, retry=None) as client:
        client.config_set("client-output-buffer-limit", "normal 1mb 0 0")
        client.setrange("large", 40_000_000, "x")
        connection = client.connection_pool.make_connection()
        connection.send_command("GET", "large")
        wait_until(lambda: "the hard client-output-buffer-limit" in server.log_text())
        connection.disconnect()
