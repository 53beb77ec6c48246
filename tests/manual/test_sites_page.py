"""Runs the drill of docs/sites.md on two nodes with TLS that are 80 ms apart."""

import json
import re
import shlex
import shutil
import subprocess
import sys
from contextlib import closing, suppress

import pytest
import redis
from redis.cluster import ClusterNode
from redis.sentinel import Sentinel

from tests.harness.certificates import Authority
from tests.harness.fault_proxy import FaultProxy
from tests.harness.ports import listening_port
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.manual.test_cluster_examples import examples_in, pattern_of
from tests.replication.cluster.tls import TlsCluster

pytestmark = pytest.mark.system


class Sites:
    def __init__(self, directory, proxy, is_sharded):
        self.authority = Authority(directory)
        self.cluster = TlsCluster(directory / "nodes", self.authority, count=2, proxy=proxy)
        self.east, self.west = self.cluster.nodes
        self.is_sharded = is_sharded
        self.sentinel_ports = [listening_port(), listening_port()]
        for node, zone, port in zip(
            self.cluster.nodes, ("east", "west"), self.sentinel_ports, strict=True
        ):
            node.default_timeout = True
            node.options += ("--cluster-zone", zone)
            if is_sharded:
                node.options += ("--cluster-replication-factor", "2", "--cluster-partitions", "4")
            else:
                node.options += ("--cluster-enabled", "no", "--sentinel-port", str(port))
        own = self.cluster.client
        self.tls = {
            "ssl": True, "ssl_ca_certs": self.authority.cert, "ssl_certfile": own.cert,
            "ssl_keyfile": own.key, "socket_timeout": 5,
        }  # fmt: skip

    def client(self):
        if self.is_sharded:
            nodes = [ClusterNode("127.0.0.1", port) for port in self.cluster.tls_ports.values()]
            return redis.RedisCluster(startup_nodes=nodes, **self.tls)
        addresses = [("127.0.0.1", port) for port in self.sentinel_ports]
        return Sentinel(addresses, sentinel_kwargs=self.tls).master_for("mymaster", **self.tls)

    def run(self, command):
        """Run a command of the page over TLS."""
        for host, node in (("10.0.0.1", self.east), ("10.0.0.2", self.west)):
            port = self.cluster.tls_ports[node.port]
            command = command.replace(f"{host}:6379", f"127.0.0.1:{port}")
            command = command.replace(
                f"--host {host}", f"--port {port} {shlex.join(self.cluster.files)}"
            )
            command = command.replace(f"-h {host}", f"-p {port} {shlex.join(self.cluster.files)}")
        return subprocess.run(
            [sys.executable, "-m", *shlex.split(command)], stdin=subprocess.DEVNULL,
            capture_output=True, text=True, timeout=2 * WAIT_TIMEOUT_SECONDS,
        )  # fmt: skip

    def follow(self, heading):
        (example,) = examples_in("sites.md", heading)
        command, *shown = example.splitlines()
        done = self.run(command)
        assert done.returncode == 0, done
        for line in shown:
            assert line == "..." or re.search(pattern_of(line), done.stdout), done.stdout


def count_through_errors(client, key):
    with suppress(redis.RedisError, redis.exceptions.RedisClusterException):
        return int(client.get(key))


@pytest.mark.parametrize("is_sharded", [False, True], ids=["sentinel", "cluster"])
def test_the_drill(tmp_path, is_sharded):
    with closing(FaultProxy(2)) as proxy:
        proxy.delay_seconds = 0.04
        sites = Sites(tmp_path, proxy, is_sharded)
        east, west = sites.east, sites.west
        for node in (east, west):
            node.launch()
        try:
            drill(sites, east, west)
        finally:
            sites.cluster.__exit__()


def drill(sites, east, west):
    def has_no_problems():
        return sites.run("respkv cluster check --host 10.0.0.2").returncode == 0

    def leads_nothing(node):
        return "role=leader" not in node.call("INFO", "partitions").decode()

    wait_until(has_no_problems, lambda: str(sites.run("respkv cluster check --host 10.0.0.2")))
    sites.follow("Surviving the loss of a site")
    sites.follow("Choose the leading site")
    wait_until(lambda: leads_nothing(west))
    client, keys = sites.client(), [f"count{number}" for number in range(8)]
    for key in keys * 2:
        client.incr(key)
    refused = sites.run("respkv cluster takeover --yes --host 10.0.0.2")
    assert (refused.returncode, "no quorum is lost" in refused.stderr) == (1, True)

    east.kill()
    wait_until(lambda: west.info("respkv")["unreachable_nodes"])
    plan = json.loads(sites.run("respkv cluster takeover --dry-run --json --host 10.0.0.2").stdout)
    assert (plan["done"], plan["doubts"], plan["lost"][0]["zone"]) == (False, [], "east")
    unconfirmed = sites.run("respkv cluster takeover --host 10.0.0.2")
    assert (unconfirmed.returncode, "--yes" in unconfirmed.stderr) == (1, True)
    sites.follow("Take over")
    wait_until(lambda: [count_through_errors(client, key) for key in keys] == [2] * len(keys))
    assert [client.incr(key) for key in keys] == [3] * len(keys)
    wait_until(lambda: "alarm_leader_zones" in west.info("respkv"))
    sites.follow("Leader zones after a takeover")
    wait_until(lambda: "alarm_leader_zones" not in west.info("respkv"))

    for _ in range(2):
        east.launch()
        assert east.process.wait(WAIT_TIMEOUT_SECONDS) == 0
        assert "so this node serves nothing" in east.log_text().splitlines()[-1]
    listed = sites.run(f"respkv backup log --from-dir {east.directory} --command INCRBY")
    assert listed.stdout.count("count0") == 2, listed
    option = f"--cluster-join 127.0.0.1:{sites.cluster.tls_ports[west.port]}"
    assert option in east.log_text().splitlines()[-1]
    east.options += tuple(option.split())
    shutil.move(east.directory, f"{east.directory}.old")
    east.directory.mkdir()
    east.launch()
    wait_until(lambda: json.loads(west.call("RESPKV.MEMBERS"))["waiting"])
    sites.follow("Failback")
    wait_until(has_no_problems)
    assert leads_nothing(east)
    sites.follow("Choose the leading site")
    wait_until(lambda: leads_nothing(west) and has_no_problems())
    wait_until(lambda: [count_through_errors(client, key) for key in keys] == [3] * len(keys))
