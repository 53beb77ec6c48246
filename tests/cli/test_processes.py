"""`respkv server --processes N`: the options of each node, the directories, and the service."""

import json
import os
import signal
import socket
import subprocess
import sys
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from redis import Redis, RedisError, ResponseError
from redis.cluster import RedisCluster

from respkv.base.config import Config, ConfigError
from respkv.cli.processes.directories import NodeDirectories
from respkv.cli.processes.node_options import configure_node
from respkv.cli.server import parse_arguments
from respkv.data.log.damage import ForeignDirectory
from respkv.data.log.filesystem import RealFileSystem
from respkv.server.member.multiraft.cluster_file import Membership
from tests.harness.dev_cluster import environment, free_ports, is_alive, respkv
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.replication.cluster.membership.topologies import topology_of

CLUSTER = "--cluster-enabled yes --processes"


def node_config(line: str, number: int, zone: str = "") -> Config:
    config = parse_arguments(f"{CLUSTER} {line}".split())
    configure_node(config, number, zone, number == 1)
    return config


def test_each_node_gets_its_own_ports_directory_and_share_of_memory() -> None:
    line = (
        "4 --port 7000 --tls-port 7100 --http-port 8080 --cluster-announce-port 9000 --dir /data "
        "--client-listener 7200 outside:7300 --maxmemory 4gb --unixsocket /s --aclfile users"
    )
    expected = {
        "port": "7002", "tls-port": "7102", "http-port": "8082", "cluster-announce-port": "9002",
        "cluster-port": "0", "client-listener": "7202 outside:7302", "dir": "/data/process-3",
        "maxmemory": str(1 << 30), "unixsocket": "", "aclfile": "/data/users",
    }  # fmt: skip
    third = node_config(line, 3)
    assert {name: third.text(name) for name in expected} == expected
    assert node_config(line, 1)["unixsocket"] == "/s"


@pytest.mark.parametrize(
    ("line", "peers", "replicas"),
    [
        ("2", "127.0.0.1:6379,127.0.0.1:6380", 1),
        ("2 --cluster-replication-factor 3", "127.0.0.1:6379,127.0.0.1:6380", 3),
        ("2 --bind * --cluster-announce-ip a", "a:6379,a:6380", 1),
        ("2 --bind ::1 --tls-cluster yes --tls-port 7000", "[::1]:7000,[::1]:7001", 1),
        ("2 --cluster-peers a:1,b:7", "a:1,a:2,b:7,b:8", 3),
        ("2 --cluster-peers a:1,a:2,b:7", "a:1,a:2,b:7", 3),
        ("2 --cluster-join a:1", "", 3),
    ],
)
def test_cluster_peers_names_each_host_or_each_node(line: str, peers: str, replicas: int) -> None:
    config = node_config(line, 2)
    assert (config.text("cluster-peers"), config["cluster-replication-factor"]) == (peers, replicas)


def test_the_zone_is_the_host_and_stays_when_its_address_changes() -> None:
    assert node_config("2 --bind 10.0.0.1", 2)["cluster-zone"] == "10.0.0.1"
    assert node_config("2 --bind * --cluster-join a:1", 2)["cluster-zone"] == socket.gethostname()
    assert node_config("2 --bind 10.0.0.1", 2, zone="10.0.0.9")["cluster-zone"] == "10.0.0.9"
    assert node_config("2 --cluster-zone rack", 2)["cluster-zone"] == "rack"


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("--processes 2", "in standalone mode .* add --cluster-enabled yes"),
        ("--processes 2 --cluster-peers a:1", "in replicated mode"),
        (f"{CLUSTER} 4 --tls-port 6380", "ports 6379 to 6382 for port, .* another --tls-port"),
        (f"{CLUSTER} 4 --port 55534", "65534 to 65537 for cluster-port"),
        (f"{CLUSTER} 4 --port 0", "set --bind and --port"),
        (f"{CLUSTER} 4 --bind *", "set --cluster-announce-ip"),
        (f"{CLUSTER} 4 --cluster-peers a:1,a:3", "list only the first port of each host"),
        (f"{CLUSTER} 4 --min-replicas-to-write 1", "set cluster-replication-factor"),
    ],
)
def test_unsuitable_options_are_refused_with_the_next_step(line: str, advice: str) -> None:
    with pytest.raises(ConfigError, match=advice):
        parse_arguments(line.split())


def test_the_directory_of_a_single_node_is_refused(tmp_path: Path) -> None:
    Membership(RealFileSystem(), str(tmp_path))
    with pytest.raises(ForeignDirectory, match="with another --dir"):
        NodeDirectories(str(tmp_path)).check(2)


def test_fewer_processes_are_accepted_once_the_others_were_removed(tmp_path: Path) -> None:
    topology, nodes = topology_of(2, replicas=1), []
    for number in (1, 2):
        (tmp_path / f"process-{number}").mkdir()
        nodes.append(Membership(RealFileSystem(), str(tmp_path / f"process-{number}")))
        topology.members[number].member.node_id = nodes[-1].node_id
    nodes[0].persist_topology(topology.encode())  # node 2 has not learned that it is a member
    with pytest.raises(ForeignDirectory, match=f"respkv cluster remove {nodes[1].node_id}"):
        NodeDirectories(str(tmp_path)).check(1)
    topology.remove(2, is_lost=True)
    nodes[0].persist_topology(topology.encode())
    NodeDirectories(str(tmp_path)).check(1)
    assert NodeDirectories(str(tmp_path)).removed == {2}


class Service:
    """A server with several processes, which logs JSON to a file."""

    def __init__(self, directory: Path) -> None:
        self.data, self.pidfile, self._log = (
            directory / "data",
            directory / "pid",
            directory / "log",
        )
        self.port = free_ports(4)
        self.process: subprocess.Popen[bytes]
        self.systemd = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.systemd.bind("")  # an abstract address that the kernel chooses
        self.systemd.settimeout(WAIT_TIMEOUT_SECONDS)

    def launch(self, count: int) -> None:
        self._log.write_text("")
        self.process = subprocess.Popen(
            [
                sys.executable, "-m", "respkv", "server", *CLUSTER.split(), str(count), "--json",
                "--port", str(self.port), "--dir", self.data, "--logfile", self._log,
                "--pidfile", self.pidfile, "--supervised", "systemd",
            ],
            env={**environment(), "NOTIFY_SOCKET": "@" + self.systemd.getsockname()[1:].decode()},
        )  # fmt: skip

    def start(self, count: int) -> list[int]:
        """Start the server, wait for its notification of systemd, and return the nodes' pids."""
        self.launch(count)
        while self.systemd.recv(100) != b"READY=1":
            pass
        pids: list[int] = self.wait_for_line("all nodes have started")["pids"]
        return pids

    def wait_for_line(self, text: str) -> dict[str, Any]:
        wait_until(lambda: text in self._log.read_text(), self._log.read_text)
        lines = self._log.read_text().splitlines()
        return dict(json.loads(next(line for line in lines if text in line)))

    def wait_until_serving(self, count: int) -> None:
        def is_serving(port: int) -> bool:
            try:
                with Redis(port=port, retry=None) as client:
                    return bool(client.ping() and client.cluster("INFO")["cluster_state"] == "ok")
            except RedisError:
                return False

        ports = range(self.port, self.port + count)
        wait_until(lambda: all(map(is_serving, ports)), self._log.read_text)

    def exit_status(self) -> int:
        return self.process.wait(WAIT_TIMEOUT_SECONDS)


@pytest.fixture
def service(tmp_path: Path) -> Iterator[Service]:
    service = Service(tmp_path)
    with service.systemd:
        yield service
    service.process.kill()
    service.process.wait()


@pytest.mark.system
def test_the_nodes_run_as_one_service_and_keep_their_data(service: Service) -> None:
    keys = {f"key:{number}": b"%d" % number for number in range(20)}
    pids = service.start(2)
    assert int(service.pidfile.read_text()) == service.process.pid
    assert service.wait_for_line("does not survive the loss of host")["process"] == 1
    service.wait_until_serving(2)
    with RedisCluster("127.0.0.1", service.port) as client:
        client.mset_nonatomic(keys)
    with Redis(port=service.port) as first, pytest.raises(ResponseError, match="share one config"):
        first.config_rewrite()

    os.kill(pids[1], signal.SIGKILL)
    service.wait_for_line("process 2 was killed by signal 9; restarting it")
    service.wait_until_serving(2)
    with RedisCluster("127.0.0.1", service.port) as client:
        assert client.mget_nonatomic(list(keys)) == list(keys.values())
    service.process.send_signal(signal.SIGHUP)
    service.wait_for_line('"process": 2, "message": "received SIGHUP')
    service.process.terminate()
    assert service.exit_status() == 0
    service.wait_for_line('"process": 2, "message": "stopped: everything is synced')
    assert not service.pidfile.exists()

    service.launch(1)
    assert service.exit_status() == 1
    assert "Start with --processes 2" in service.wait_for_line("would ignore the data")["message"]
    alone = respkv("server", "--port", str(service.port), "--dir", str(service.data))
    assert (alone.returncode, "--processes 2" in alone.stderr) == (1, True)

    pids = service.start(4)
    for number in (3, 4):
        service.wait_for_line(f'"process": {number}, "message": "this node, ')  # waits to be added
    service.wait_until_serving(2)
    new = [f"127.0.0.1:{service.port + offset}" for offset in (2, 3)]
    added = respkv("cluster", "add", *new, "--no-wait", "--port", str(service.port))
    assert (added.stderr, added.stdout.count("committed: add")) == ("", 2)
    service.process.kill()
    wait_until(lambda: not any(map(is_alive, pids)))


@pytest.mark.system
def test_a_service_that_was_taken_over_exits_with_0_at_each_start(service: Service) -> None:
    fields = json.dumps({"removed": True, "successor": "other"}).encode()
    for number in (1, 2):
        directory = service.data / f"process-{number}"
        directory.mkdir(parents=True)
        Membership(RealFileSystem(), str(directory))
        (directory / "rollback-guard").write_bytes(b"%08x %b\n" % (zlib.crc32(fields), fields))
    service.launch(2)
    assert service.exit_status() == 0
    service.wait_for_line("another site has taken over")


@pytest.mark.system
def test_the_service_stops_if_a_node_cannot_start(service: Service) -> None:
    with socket.create_server(("127.0.0.1", service.port + 1)):
        service.launch(2)
        assert service.exit_status() == 1
    assert service.wait_for_line(f"{service.port + 1}: ")["process"] == 2
    service.wait_for_line("process 2 cannot start")
