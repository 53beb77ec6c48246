"""Keyspace notifications match a reference server, for every command that changes a key."""

from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
import redis

from tests.data.commands.reference import REDIS_8, Reference, split
from tests.harness.client import BytesClient
from tests.harness.local_cluster import LocalCluster
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.tiers.through_proxy import proxied

pytestmark = pytest.mark.system

COMMANDS = (Path(__file__).parent / "notified.txt").read_text().strip().splitlines()


@pytest.fixture(scope="module")
def sockets(
    tmp_path_factory: pytest.TempPathFactory, pytestconfig: pytest.Config, redis_programs: None
) -> Iterator[list[Path | int]]:
    """The Unix sockets of respkv, Valkey and Redis, or for respkv the port of its proxy."""
    directory, other = tmp_path_factory.mktemp("valkey"), tmp_path_factory.mktemp("redis")
    with (
        closing(Reference(directory)),
        closing(Reference(other, kind=REDIS_8)),
        ServerProcess(directory / "data", "--unixsocket", str(directory / "ours.sock")) as server,
        proxied(pytestconfig, directory, [server.port]) as port,
    ):
        yield [port or directory / "ours.sock", directory / "redis.sock", other / "redis.sock"]


def events(connect: Callable[[], BytesClient], classes: str) -> list[tuple[str, list[bytes]]]:
    """Return the notifications that a subscriber to everything receives for each command."""
    listener, sender = connect(), connect()
    assert (
        sender.call([b"CONFIG", b"SET", b"notify-keyspace-events", classes.encode()]) == b"+OK\r\n"
    )
    sender.call([b"FLUSHALL"])
    listener.call([b"PSUBSCRIBE", b"__key*__:*"])
    found = []
    for line in COMMANDS:
        sender.call(split(line))
        received = []
        listener.send([b"PING"])
        while b"pong" not in (message := listener.reply()):
            received.append(b" ".join(message.split(b"\r\n")[6:9:2]))
        found.append((line, received))
    sender.call([b"CONFIG", b"SET", b"notify-keyspace-events", b""])
    sender.close()
    listener.close()
    return found


@pytest.mark.parametrize("classes", ["KA", "EAn", "Kg$z", "Elsht", "A"])
def test_each_command_notifies_as_in_redis(sockets: list[Path | int], classes: str) -> None:
    found = [events(partial(BytesClient, path), classes) for path in sockets]
    assert [each for each in zip(*found, strict=True) if each[0] not in each[1:]] == []


def test_expiry_and_eviction_are_notified(server: ServerProcess) -> None:
    with (
        redis.Redis(port=server.port, decode_responses=True) as client,
        client.pubsub() as subscriber,
    ):
        client.config_set("notify-keyspace-events", "Exem")
        subscriber.psubscribe("__keyevent@0__:*")
        client.set("short", 1, px=1)
        received = []

        def has_received(event: str, key: str) -> bool:
            message = subscriber.get_message(timeout=0.1)
            if message is not None:
                received.append((message["channel"], message["data"]))
            return (f"__keyevent@0__:{event}", key) in received

        wait_until(lambda: has_received("expired", "short"))
        client.get("missing")
        wait_until(lambda: has_received("keymiss", "missing"))
        client.set("large", "x" * 100_000)
        client.config_set("maxmemory-policy", "allkeys-lru")
        client.config_set("maxmemory", 50_000)
        wait_until(lambda: has_received("evicted", "large"))
        client.config_set("maxmemory", 0)
        client.config_set("maxmemory-policy", "noeviction")
        client.config_set("notify-keyspace-events", "")


def test_the_new_key_class_can_be_combined_with_all(server: ServerProcess) -> None:
    """Valkey and Redis omit the `n` flag beside `A` when they show the option."""
    with redis.Redis(port=server.port, decode_responses=True) as client:
        client.config_set("notify-keyspace-events", "AKn")
        assert client.config_get("notify-*") == {"notify-keyspace-events": "AK"}
        with client.pubsub() as events:
            events.subscribe("__keyspace@0__:fresh")
            events.get_message(timeout=10)
            client.set("fresh", 1)
            assert events.get_message(timeout=10)["data"] == "new"
        client.config_set("notify-keyspace-events", "")


def test_in_a_cluster_only_the_leader_of_a_key_notifies(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, "--notify-keyspace-events", "KA") as local_cluster:
        key = local_cluster.key_led_by(local_cluster.nodes[1])
        subscribers = []
        for node in local_cluster.nodes:
            pubsub = redis.Redis(port=node.port).pubsub()
            pubsub.psubscribe("__keyspace@0__:*")
            subscribers.append(pubsub)
            pubsub.get_message(timeout=WAIT_TIMEOUT_SECONDS)
        assert local_cluster.at_leader(b"SET", key, b"v") == b"OK"
        assert local_cluster.at_leader(b"DEL", key) == 1
        for event in (b"set", b"del"):
            message = subscribers[1].get_message(timeout=WAIT_TIMEOUT_SECONDS)
            assert (message["channel"], message["data"]) == (b"__keyspace@0__:" + key, event)
        # A follower has applied both writes by the time it answers a read.
        for node, pubsub in zip(local_cluster.nodes, subscribers, strict=True):
            wait_until(lambda node=node: node.call("DBSIZE") == 0)
            assert pubsub.get_message(timeout=0.1) is None
