"""Backups, restores, changes of members and diagnosis, on real processes behind a proxy."""

import json
import shutil
import subprocess
import sys
from contextlib import ExitStack

import pytest

from tests.harness.client import Client
from tests.harness.local_cluster import LocalNode
from tests.harness.local_replicated import LocalReplicated
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.proxy_process import ProxyProcess
from tests.harness.wait import wait_until
from tests.proxy.test_process import tls_options
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import create, logged_writes, quiet_moment, restore_into, run, succeed
from tests.tools.backup.undoing import logged_in, undo

pytestmark = pytest.mark.system


def test_a_restored_deployment_at_the_same_addresses_is_adopted(tmp_path) -> None:
    with ExitStack() as stack:
        cluster = stack.enter_context(LocalReplicated(tmp_path))
        deployment = Deployment(*cluster.nodes)
        proxy = stack.enter_context(ProxyProcess(tmp_path, [deployment.port]))
        idle, worker = [stack.enter_context(Client(proxy.port)) for _ in range(2)]
        assert (idle.call("INCR", "n"), worker.call("PING")) == (1, b"PONG")
        create(tmp_path / "backup", deployment)
        for node in cluster.nodes:
            node.kill_group()
            shutil.rmtree(node.directory)
        worker.send("INCR", "n")
        cluster.start(*cluster.nodes)
        error, end = worker.replies(2)
        assert ("another deployment" in str(error), end, idle.reply()) == (True, "closed", "closed")
        restore_into(deployment, tmp_path / "backup")
        with Client(proxy.port) as client:
            assert client.call("INCR", "n") == 2


def test_the_tools_read_a_log_with_seals_and_blocked_tickets(tmp_path) -> None:
    url = tmp_path / "backup"
    with ExitStack() as stack:
        cluster = stack.enter_context(LocalReplicated(tmp_path))
        first, leader = cluster.followers()[0], cluster.leader()
        source = Deployment(leader)
        login = logged_in(source, "bad").login
        succeed("feed", "on", "--port", source.port)
        source.run("SET balance 10")
        proxy = stack.enter_context(ProxyProcess(tmp_path, [first.port]))
        worker, mover, bad = [stack.enter_context(Client(proxy.port)) for _ in range(3)]
        since = quiet_moment()
        assert bad.call("AUTH", *login) == b"OK"
        assert bad.pipeline("GET balance", "DECRBY balance 3") == [b"10", 7]
        worker.send_all("BLPOP celery 0")
        mover.send_all("INCR moves", "BLMOVE from to LEFT RIGHT 0")
        wait_until(lambda: first.blocked_clients() == 2)
        first.kill_group()  # both calls are sealed, and block again
        wait_until(lambda: sum(node.blocked_clients() for node in cluster.running()) == 2)
        source.run("RPUSH celery a b", "RPUSH from x y")
        assert (worker.reply(), mover.replies(2)) == ([b"celery", b"a"], [1, b"x"])
        assert bad.pipeline("MULTI", "SET wrong 1", "EXEC")[-1] == [b"OK"]
        worker.send_all("BLPOP never 0")
        wait_until(lambda: source.info("redelivery_unconfirmed") == "0")
        create(url, source)

        commands = [each["command"] for each in logged_writes(url)]
        assert ("RESPKV.SEAL" in commands, "RESPKV.ONCE" in commands) == (True, False)
        assert [commands.count(name) for name in ("DECRBY", "INCR", "RPUSH", "GET")] == [1, 1, 2, 0]
        assert [each["command"] for each in logged_writes(url, "--user", "bad")] == [
            "DECRBY",
            "SET",
        ]

        expected = [
            *("set balance", "incrby balance", "incrby moves", "rpush celery", "lpop celery"),
            *("rpush from", "rpush to", "lpop from", "set wrong"),
        ]
        words = "--from", "oldest", "--count", len(expected), "--port", source.port, "--json"
        events = map(json.loads, run("feed", "tail", *words).out.splitlines())
        assert [f"{each['event']} {each['key']}" for each in events] == expected

        with ServerProcess(tmp_path / "target") as server:
            restore_into(target := Deployment(server), url)
            assert target.state().keys == source.state().keys
            assert target.run("RPUSH never a", "LLEN never") == [1, 1]

        assert undo(source, url, since)["conflicts"] == []
        assert mover.pipeline("MGET balance wrong moves") == [[b"10", None, b"1"]]


def test_a_member_that_has_joined_is_reached_at_its_tls_port(tmp_path) -> None:
    of_nodes, of_proxy = tls_options(tmp_path)
    cluster = LocalReplicated(tmp_path, *of_nodes, count=1)
    (old,) = cluster.nodes
    join = "--cluster-enabled", "no", "--cluster-join", f"127.0.0.1:{old.port}", *of_nodes
    new = LocalNode(tmp_path / "new", *join)
    ports = {node: listening_port() for node in (old, new)}
    for node, port in ports.items():
        node.options += ("--tls-port", str(port))
    with ExitStack() as stack:
        stack.enter_context(cluster)
        proxy = stack.enter_context(ProxyProcess(tmp_path, [ports[old]], *of_proxy))
        client = stack.enter_context(Client(proxy.port))
        assert client.call("INCR", "n") == 1
        stack.callback(new.close)
        new.launch()
        new.wait(lambda: "respkv cluster add" in new.log_text())
        for count, (verb, node) in enumerate([("add", new), ("remove", old)], start=2):
            done = run("cluster", verb, f"127.0.0.1:{node.port}", "--yes", "--port", old.port)
            assert done.status == 0, done.err
            assert client.call("INCR", "n") == count
        old.kill()
        assert client.call("INCR", "n") == 4
        assert f"127.0.0.1:{ports[new]}" in proxy.get("/health")


def test_top_and_the_slow_log_show_the_clients_name_after_a_restart(tmp_path) -> None:
    with (
        ServerProcess(tmp_path / "data", "--slowlog-log-slower-than", "0") as server,
        ProxyProcess(tmp_path, [server.port]) as proxy,
        Client(proxy.port) as client,
    ):
        assert client.call("CLIENT", "SETNAME", "shop") == b"OK"
        server.kill_group()
        server.start()
        assert client.call("SET", "order", "1") == b"OK"
        entries = client.call("SLOWLOG", "GET", "-1")
        assert ([b"SET", b"order", b"1"], b"shop") in [(each[3], each[5]) for each in entries]
        command = sys.executable, "-m", "respkv", "top", "--json", "--port", str(server.port)
        tables = json.loads(subprocess.check_output(command))["tables"]
        assert "shop" in [row["name"] for row in tables["connections"]["rows"]]
        slow = [(row["command"][:9], row["client"][:4]) for row in tables["slow"]["rows"]]
        assert ("SET order", "shop") in slow
