"""Nodes join and leave real clusters, whose clients go on meanwhile."""

import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import hiredis
import pytest
import redis

from tests.cluster.membership.test_bootstrap import wait_for_log
from tests.conftest import ServerProcess
from tests.harness.local_cluster import Trio, TrioProcess
from tests.harness.simulated import SimulatedCluster
from tests.harness.wait import PATIENCE_SECONDS, wait_until


def order(asked: ServerProcess, *words: str) -> "subprocess.CompletedProcess[str]":
    """Run `respkv cluster` against a running node."""
    command = [sys.executable, "-m", "respkv", "cluster", *words, "--port", str(asked.port)]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


def address(node: ServerProcess) -> str:
    return f"127.0.0.1:{node.port}"


@contextmanager
def writing(port: int) -> Iterator[list[int]]:
    """Count upwards meanwhile, by a cluster client; any error fails."""
    counted: list[int] = []
    ends = threading.Event()

    def count() -> None:
        with redis.RedisCluster("127.0.0.1", port) as client:
            while not ends.is_set():
                counted.append(sum(client.incr(f"counter {at}") for at in range(20)))

    thread = threading.Thread(target=count)
    thread.start()
    try:
        yield counted
        assert thread.is_alive()
    finally:
        ends.set()
        thread.join()


@pytest.mark.system
def test_a_node_joins_and_another_one_leaves_under_load(tmp_path: Path) -> None:
    with Trio(tmp_path) as trio:
        first, second, _ = trio.nodes
        newcomer = TrioProcess(tmp_path / "new", "--cluster-join", address(first))
        trio.nodes.append(newcomer)
        newcomer.launch()
        wait_for_log(newcomer, "respkv cluster add")
        with writing(second.port) as counted:
            added = order(second, "add", address(newcomer))
            assert added.returncode == 0, added.stderr
            assert order(second, "check").stdout.startswith("nothing is wrong: 4 nodes")
            removed = order(first, "remove", address(first))
            assert removed.returncode == 0, removed.stderr
            assert first.process.wait(30) == 0
            before = len(counted)
            wait_until(lambda: len(counted) > before + 2)
        trio.nodes.remove(first)
        trio.wait_ready()
        assert int(trio.at_leader(b"GET", b"counter 0")) >= len(counted)
        first.launch()
        assert first.process.wait(30) != 0
        assert "was replaced or removed" in first.log_text()
        assert trio.faults_logged() == []


@pytest.mark.system
def test_a_join_that_stands_still_names_the_node_that_is_down(tmp_path: Path) -> None:
    with Trio(tmp_path) as trio:
        first = trio.nodes[0]
        newcomer = TrioProcess(tmp_path / "new", "--cluster-join", address(first))
        trio.nodes.append(newcomer)
        newcomer.launch()
        wait_for_log(newcomer, "respkv cluster add")
        newcomer.kill()
        standing = order(first, "add", address(newcomer), "--timeout", "3")
        assert f"Not reached: {address(newcomer)}; respkv cluster check" in standing.stderr
        newcomer.launch()
        added = order(first, "add", address(newcomer))
        assert added.returncode == 0, added.stderr


@pytest.mark.system
def test_a_server_with_clients_becomes_the_first_of_three(tmp_path: Path) -> None:
    holding = ("--cluster-hold-ms", "60000")  # commands outlast a slow election
    options = (*holding, "--cluster-port", str(TrioProcess(tmp_path / "unused").bus_port))
    with ServerProcess(tmp_path / "one", *options) as one:
        client = redis.Redis(port=one.port, db=3, socket_timeout=PATIENCE_SECONDS)
        client.set("before", "kept")
        number = client.client_id()
        assert order(one, "grow").returncode == 0
        others = []
        try:
            for name in ("two", "three"):
                port = str(TrioProcess(tmp_path / "unused").bus_port)
                joining = ("--cluster-join", address(one), "--cluster-port", port)
                other = ServerProcess(tmp_path / name, *holding, *joining)
                others.append(other)
                other.launch()
                wait_until(lambda other=other: "cluster add" in other.log.read_text())
                added = order(one, "add", address(other))
                assert added.returncode == 0, added.stderr
                other.wait_ready()
            assert client.client_id() == number
            client.set("after", "kept")
            one.kill()
            with redis.Redis(
                port=others[0].port, db=3, socket_timeout=PATIENCE_SECONDS
            ) as other_client:
                assert other_client.mget("before", "after") == [b"kept"] * 2
            one.launch()
            one.wait_ready()
            assert client.mget("before", "after") == [b"kept"] * 2
        finally:
            client.close()
            for other in others:
                other.stop()


@pytest.mark.system
def test_who_may_not_join_is_told_why(tmp_path: Path) -> None:
    with Trio(tmp_path, "--cluster-secret", "right") as trio:
        first = trio.nodes[0]
        stranger = TrioProcess(tmp_path / "s", "--cluster-join", address(first))
        stranger.options = (*stranger.options, "--cluster-secret", "wrong")
        alone = ServerProcess(tmp_path / "a", "--cluster-join", address(first))
        alone.options = (*alone.options, "--cluster-secret", "right", "--cluster-port", "0")
        try:
            stranger.launch()
            alone.launch()
            wait_for_log(stranger, "its cluster-secret is another one")
            wait_until(lambda: "have cluster-enabled yes" in alone.log.read_text())
        finally:
            stranger.kill()
            alone.kill()
        nobody = order(first, "add", "127.0.0.1:1")
        assert nobody.returncode == 1
        assert "no node 127.0.0.1:1 waits to join" in nobody.stderr
        too_few = order(first, "remove", address(first))
        assert "there would be 2 nodes for 3 copies" in too_few.stderr
        assert trio.faults_logged() == []


@pytest.mark.system
def test_a_cluster_goes_on_without_a_node_that_is_lost_for_ever(tmp_path: Path) -> None:
    with Trio(tmp_path) as trio:
        first, second, lost = trio.nodes
        lost.kill()
        trio.wait_ready()
        refused = order(first, "copies", "2")
        assert "is not reached. Start it, or take it out" in refused.stderr
        trio.nodes.remove(lost)
        removed = order(first, "remove", address(lost))
        assert removed.returncode == 0, removed.stderr
        trio.wait_ready()
        for number in range(40):
            assert trio.at_leader(b"SET", b"key:%d" % number, b"v") == b"OK"
        assert "there are 2 nodes for 3 copies" in order(second, "check").stdout
        assert trio.faults_logged() == []


def test_an_order_that_makes_no_sense_changes_nothing(cluster: SimulatedCluster) -> None:
    for words in ("", "FROB", "ADD", "REMOVE a b", "COPIES x", "COPIES -1", "MOVE 0", "MOVE 99 x"):
        for node in cluster.nodes:
            reply = node.call("RESPKV.MEMBERS", *words.split(" "))
            assert isinstance(reply, hiredis.ReplyError), words
    cluster.wait_ready()
