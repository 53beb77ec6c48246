"""Replicated mode: any node serves any client and any combination of keys."""

import threading
from collections.abc import Iterator

import pytest
import redis

from tests.harness.errors import error_of
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

ADD_BOTH = """
redis.call('INCRBY', KEYS[1], ARGV[1])
return {redis.call('GET', KEYS[1]), redis.call('INCRBY', KEYS[2], ARGV[1]), redis.status_reply('FINE')}
"""


@pytest.fixture
def server() -> Iterator[SimulatedReplicatedCluster]:
    with SimulatedReplicatedCluster("--databases", "4") as server:
        yield server


def test_a_write_at_one_node_is_visible_at_once_on_every_node(
    server: SimulatedReplicatedCluster,
) -> None:
    for number, writer in enumerate(server.clients):
        writer.set("key", number)
        assert [int(reader.get("key")) for reader in server.clients] == [number] * 3


def test_clients_see_a_standalone_server(server: SimulatedReplicatedCluster) -> None:
    for client in server.clients:
        assert client.info("server")["redis_mode"] == "standalone"
        assert client.info("cluster")["cluster_enabled"] == 0
        with pytest.raises(redis.ResponseError, match="cluster support disabled"):
            client.execute_command("CLUSTER", "NODES")
    roles = [client.execute_command("ROLE")[0] for client in server.clients]
    assert roles == [b"master"] * 3


def test_commands_span_slots_and_databases_at_every_node(
    server: SimulatedReplicatedCluster,
) -> None:
    for number, client in enumerate(server.clients, 1):
        with client.pipeline() as pipeline:
            pipeline.set("one", number).set("other", number).execute_command("SELECT", 3)
            pipeline.rpush("list", number).execute_command("SELECT", 0)
            pipeline.mget("one", "other")
            assert pipeline.execute()[-1] == [b"%d" % number] * 2
        assert client.eval(ADD_BOTH, 2, "one", "other", 5) == [
            b"%d" % (number + 5),
            number + 5,
            b"FINE",
        ]
        client.rename("one", "renamed")
        assert client.sunionstore("union", "no-set", "neither") == 0
    with server.nodes[0].redis(db=3) as third:
        assert third.lrange("list", 0, -1) == [b"1", b"2", b"3"]


def test_a_transaction_is_stopped_by_a_write_through_another_node(
    server: SimulatedReplicatedCluster,
) -> None:
    one, other, _ = server.clients
    for changes in (False, True):
        with one.pipeline() as pipeline:
            pipeline.watch("watched")
            if changes:
                other.set("watched", "changed")
            pipeline.multi()
            pipeline.set("watched", "mine")
            if changes:
                with pytest.raises(redis.WatchError):
                    pipeline.execute()
            else:
                assert pipeline.execute() == [True]
    assert one.get("watched") == b"changed"


@pytest.mark.slow
def test_a_blocked_call_is_served_by_a_push_at_another_node(
    server: SimulatedReplicatedCluster,
) -> None:
    for waits, pushes in ((0, 1), (1, 2), (2, 0)):
        waiting = server.spawn(lambda node=waits: server.clients[node].blpop("queue", 0))
        wait_until(server.nodes[waits].blocked_clients)
        server.clients[pushes].rpush("queue", "element")
        assert waiting.result() == (b"queue", b"element")


def test_messages_and_invalidations_cross_nodes(server: SimulatedReplicatedCluster) -> None:
    one, other, _ = server.clients
    with one.pubsub() as subscriber:
        subscriber.subscribe("channel")
        assert subscriber.get_message(timeout=WAIT_TIMEOUT_SECONDS)["type"] == "subscribe"
        other.publish("channel", "hello")
        assert subscriber.get_message(timeout=WAIT_TIMEOUT_SECONDS)["data"] == b"hello"


def test_wait_counts_the_other_nodes_that_have_the_write(
    server: SimulatedReplicatedCluster,
) -> None:
    for client in server.clients:
        client.set("key", "value")
        assert client.wait(2, 0) == 2


def test_a_follower_reads_its_local_replica_on_request() -> None:
    with SimulatedReplicatedCluster() as server:
        survivor = server.followers()[0]
        with survivor.redis(single_connection_client=True) as client:
            client.set("key", "value")
            client.execute_command("READONLY")
            assert client.get("key") == b"value"
            client.execute_command("READWRITE")
            assert client.get("key") == b"value"
            client.config_set("replica-reads", "yes")
        with survivor.redis() as client:
            assert client.get("key") == b"value"


@pytest.mark.slow
def test_clients_of_other_nodes_continue_when_the_leader_dies() -> None:
    with SimulatedReplicatedCluster() as server:
        clients = [node.redis(single_connection_client=True) for node in server.followers()]
        ids = [client.client_id() for client in clients]
        counts = [0, 0]
        blocked = server.followers()[0].redis()
        waiting = server.spawn(lambda: blocked.blpop("queue", 0))
        stopping = threading.Event()

        def count(number: int) -> None:
            while not stopping.is_set():
                clients[number].incr("counter")
                counts[number] += 1

        wait_until(lambda: clients[0].info("clients")["blocked_clients"])
        tasks = [server.spawn(lambda number=number: count(number)) for number in range(2)]
        wait_until(lambda: min(counts) > 20)
        server.leader().kill()
        before = list(counts)
        wait_until(lambda: min(counts) > max(before) + 20)
        stopping.set()
        for task in tasks:
            task.result()
        assert int(clients[0].get("counter")) == sum(counts)
        assert [client.client_id() for client in clients] == ids  # no client had to reconnect
        clients[1].rpush("queue", "element")
        assert waiting.result() == (b"queue", b"element")
        for client in clients:
            client.close()


def test_a_blocked_client_of_a_dead_node_pops_nothing() -> None:
    with SimulatedReplicatedCluster("--report-role", "actual") as server:
        leader = server.leader().redis()
        wait_until(lambda: leader.info("replication")["connected_slaves"] == 2)
        victim = server.followers()[0]
        waiting = server.spawn(lambda: error_of(lambda: victim.redis().blpop("q", 0)))
        wait_until(lambda: "blpop" in [each["cmd"] for each in leader.client_list()])
        wait_until(lambda: b"blocked_clients:1\r\n" in victim.call("INFO", "clients"))
        victim.kill()
        assert "closed" in waiting.result()
        wait_until(lambda: leader.info("replication")["connected_slaves"] == 1)
        leader.rpush("q", "element")
        assert leader.lpop("q") == b"element"
        leader.close()


def test_without_a_quorum_commands_wait_and_then_fail_with_the_reason() -> None:
    with SimulatedReplicatedCluster("--cluster-hold-ms", "300") as server:
        survivor = server.followers()[0]
        for node in server.nodes:
            if node is not survivor:
                node.kill()
        with survivor.redis() as client:
            # Commands that were in flight when the leader died have an unknown outcome.
            for call in (lambda: client.set("a", 1), lambda: client.get("a")):
                wait_until(lambda call=call: "cannot reach a majority" in error_of(call))


@pytest.mark.slow
def test_each_subscriber_receives_a_keyspace_notification_once(
    server: SimulatedReplicatedCluster,
) -> None:
    for client in server.clients:
        client.config_set("notify-keyspace-events", "KA")
    subscribers = [client.pubsub() for client in server.clients]
    for pubsub in subscribers:
        pubsub.subscribe("__keyspace@0__:notified")
        assert pubsub.get_message(timeout=WAIT_TIMEOUT_SECONDS)["type"] == "subscribe"
    server.clients[1].set("notified", 1)
    server.clients[2].delete("notified")
    for pubsub in subscribers:
        events = [pubsub.get_message(timeout=WAIT_TIMEOUT_SECONDS)["data"] for _ in range(2)]
        assert events == [b"set", b"del"]
        assert pubsub.get_message(timeout=0.05) is None
        pubsub.close()
    for client in server.clients:
        client.config_set("notify-keyspace-events", "")


@pytest.mark.slow
@pytest.mark.parametrize("count", range(1, 8))
def test_every_node_holds_a_replica_and_serves(count: int) -> None:
    with SimulatedReplicatedCluster(count=count) as server:
        assert [client.incr("n") for client in server.clients] == list(range(1, count + 1))
        minority = (count - 1) // 2
        for node in server.nodes[:minority]:
            node.kill()
        assert {client.get("n") for client in server.clients[minority:]} == {b"%d" % count}
