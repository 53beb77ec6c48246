"""The node addresses announced to a client depend on the listener that it connected to."""

import re
import socket
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from redis.cluster import RedisCluster

from respkv.data.wire.run import encode_command
from tests.harness.dev_cluster import respkv
from tests.harness.local_cluster import LocalCluster, replies_of
from tests.harness.ports import listening_port
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

pytestmark = pytest.mark.system

INSIDE, OUTSIDE = "127.0.0.1", "127.0.0.2"  # announced on the main port, and on the client-listener
Address = tuple[str, int]


class ListenerCluster(LocalCluster):
    """Three nodes, each with a client-listener on a port of its own."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory, "--bind", f"{INSIDE} {OUTSIDE}")
        self.inside = [(INSIDE, node.port) for node in self.nodes]
        self.outside = [(OUTSIDE, listening_port()) for _ in self.nodes]
        for node, (host, port) in zip(self.nodes, self.outside, strict=True):
            node.options += ("--client-listener", f"{port} {host}:{port}")


@pytest.fixture(scope="module")
def local_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ListenerCluster]:
    with ListenerCluster(tmp_path_factory.mktemp("local_cluster")) as three:
        yield three
        assert three.errors_logged() == []


def ask(at: Address, *lines: str) -> list[Any]:
    """Return the replies to some commands at one address."""
    with socket.create_connection(at, WAIT_TIMEOUT_SECONDS) as connection:
        connection.sendall(b"".join([encode_command(line.encode().split()) for line in lines]))
        return replies_of(connection, len(lines))


def addresses_in(text: object) -> set[Address]:
    return {(host, int(port)) for host, port in re.findall(r"(127[0-9.]+):(\d+)", str(text))}


def announced_at(at: Address) -> set[Address]:
    """Return the addresses of the nodes in CLUSTER NODES."""
    return addresses_in(ask(at, "CLUSTER NODES")[0])


@pytest.mark.parametrize("side", ["inside", "outside"])
def test_every_reply_names_the_addresses_of_the_clients_listener(
    local_cluster: ListenerCluster, side: str
) -> None:
    endpoints: list[Address] = getattr(local_cluster, side)
    for endpoint in endpoints:
        nodes, slots, shards = ask(endpoint, "CLUSTER NODES", "CLUSTER SLOTS", "CLUSTER SHARDS")
        assert addresses_in(nodes) == set(endpoints)
        assert {(row[2][0].decode(), row[2][1]) for row in slots} == set(endpoints)
        described = [dict(zip(*[iter(shard[3][0])] * 2, strict=True)) for shard in shards]
        assert {(node[b"ip"].decode(), node[b"port"]) for node in described} == set(endpoints)
        moved = ask(endpoint, *[f"GET key:{number}" for number in range(100)])
        assert addresses_in(moved) == set(endpoints) - {endpoint}


@pytest.mark.parametrize("side", ["inside", "outside"])
def test_a_cluster_client_reaches_every_node_from_its_side(
    local_cluster: ListenerCluster, side: str
) -> None:
    endpoints: list[Address] = getattr(local_cluster, side)
    for host, port in endpoints:
        with closing(RedisCluster(host=host, port=port)) as client:
            for number in range(50):
                assert client.set(f"key:{number}", number)
            assert [int(client.get(f"key:{number}")) for number in range(50)] == [*range(50)]
            assert {(node.host, node.port) for node in client.get_nodes()} == set(endpoints)


def test_the_tools_name_the_addresses_of_their_side(local_cluster: ListenerCluster) -> None:
    host, port = local_cluster.outside[0]
    shown = respkv("cluster", "nodes", "--host", host, "--port", str(port))
    assert addresses_in(shown.stdout) == set(local_cluster.outside)


def test_info_and_client_list_name_the_listener(local_cluster: ListenerCluster) -> None:
    host, port = local_cluster.outside[0]
    info, client = (reply.decode() for reply in ask((host, port), "INFO server", "CLIENT INFO"))
    bound = f"name=tcp,bind={INSIDE},bind={OUTSIDE}"
    assert f"listener0:{bound},port={local_cluster.nodes[0].port}\r\n" in info
    assert f"listener1:{bound},port={port},announced={host}:{port}\r\n" in info
    assert f" laddr={host}:{port} " in client


def test_a_node_without_a_listener_is_announced_by_its_main_address(
    local_cluster: ListenerCluster,
) -> None:
    """CONFIG SET removes and moves a listener; a restarted node remembers its peers' listeners."""
    one, two, three = local_cluster.nodes
    (host, port), other = local_cluster.outside[1], local_cluster.outside[0]
    assert two.call("CONFIG", "SET", "client-listener", "") == b"OK"
    wait_until(
        lambda: announced_at(other) == {other, local_cluster.inside[1], local_cluster.outside[2]}
    )
    assert f"{two.call('CLUSTER', 'MYID').decode()} has fewer client-listeners" in one.log_text()
    with pytest.raises(ConnectionRefusedError):
        ask((host, port), "PING")
    moved = (host, listening_port())
    assert two.call("CONFIG", "SET", "client-listener", f"{moved[1]} {host}:{moved[1]}") == b"OK"
    wait_until(lambda: announced_at(other) == {other, moved, local_cluster.outside[2]})
    assert announced_at(moved) == announced_at(other)
    three.kill()
    one.kill()
    one.start()
    assert announced_at(other) == {other, moved, local_cluster.outside[2]}
    local_cluster.start(three)
    assert two.call("CONFIG", "SET", "client-listener", f"{port} {host}:{port}") == b"OK"


def test_two_nodes_that_announce_one_address_are_named_in_the_log(
    local_cluster: ListenerCluster,
) -> None:
    one, two, _ = local_cluster.nodes
    host, port = local_cluster.outside[1]
    at_one = ":".join(map(str, local_cluster.outside[0]))
    assert two.call("CONFIG", "SET", "client-listener", f"{port} {at_one}") == b"OK"
    wait_until(lambda: f"announces {at_one} by client-listener, and so does" in one.log_text())
    assert two.call("CONFIG", "SET", "client-listener", f"{port} {host}:{port}") == b"OK"
    wait_until(lambda: announced_at(local_cluster.outside[0]) == set(local_cluster.outside))
