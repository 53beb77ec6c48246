"""Pub/sub in cluster mode: messages reach all nodes, and shard channels follow their slot."""

import asyncio
import contextlib
import select
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis
import redis.asyncio

from tests.harness.client import Client
from tests.harness.cluster import Node
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.simulated import SimulatedCluster
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until


@contextlib.contextmanager
def listening(node: Node, *words: bytes | str, resp: int = 2) -> Iterator[Client]:
    """Yield a connection that has run `words`, if any, and read the reply."""
    with node.raw_client(resp) as listener:
        if words:
            listener.call(*words)
        yield listener


# --- PUBLISH -------------------------------------------------------------------------------------


def test_publish_reaches_every_node_and_counts_local_subscribers(
    cluster: SimulatedCluster,
) -> None:
    with contextlib.ExitStack() as stack:
        listeners = [
            stack.enter_context(listening(node, "SUBSCRIBE", "news")) for node in cluster.nodes
        ]
        patterns = stack.enter_context(listening(cluster.nodes[2], "PSUBSCRIBE", "n*"))
        for sender in cluster.nodes:
            assert sender.call("PUBLISH", "news", f"of {sender.port}") == 1 + (
                sender is cluster.nodes[2]
            )
            text = b"of %d" % sender.port
            for listener in listeners:
                assert listener.reply() == [b"message", b"news", text]
            assert patterns.reply() == [b"pmessage", b"n*", b"news", text]


def test_a_message_from_a_script_is_delivered_once_on_every_node(cluster: SimulatedCluster) -> None:
    script = "redis.call('PUBLISH', 'news', ARGV[1]); return redis.call('PUBLISH', 'news', 'more')"
    with contextlib.ExitStack() as stack:
        listeners = [
            stack.enter_context(listening(node, "SUBSCRIBE", "news")) for node in cluster.nodes
        ]
        for number, keys in enumerate((["0"], ["1", "key"])):
            sender = cluster.leader_of(b"key")
            assert sender.call("EVAL", script, *keys, f"number {number}") == 1
            for listener in listeners:
                assert listener.reply() == [b"message", b"news", b"number %d" % number]
                assert listener.reply() == [b"message", b"news", b"more"]
        for listener in listeners:
            assert listener.call("UNSUBSCRIBE") == [b"unsubscribe", b"news", 0]  # and nothing else


@pytest.mark.slow
def test_a_subscriber_can_read_the_writes_that_preceded_a_message(
    cluster: SimulatedCluster,
) -> None:
    """The writer pipelines SET and PUBLISH to one node; the subscriber is on another."""
    writer_node, listener_node = cluster.nodes[0], cluster.nodes[1]
    keys = cluster.keys_led_by(writer_node, 3)
    with (
        writer_node.redis() as writer,
        listening(listener_node, "SUBSCRIBE", "changes") as listener,
        writer_node.redis() as reader,
    ):
        for number in range(100):
            with writer.pipeline(transaction=False) as pipeline:
                for key in keys:
                    pipeline.set(key, number)
                pipeline.publish("changes", number)
                if number % 3 == 0:
                    pipeline.execute_command("MULTI")
                    pipeline.set(keys[0], number)
                    pipeline.publish("changes", number)
                    pipeline.execute_command("EXEC")
                pipeline.execute()
            for _ in range(1 + (number % 3 == 0)):
                _, _, published = listener.reply()
                assert [int(reader.get(key)) for key in keys] == [number] * 3
                assert int(published) == number


@pytest.mark.slow
def test_a_transaction_without_keys_publishes_after_earlier_commands(
    cluster: SimulatedCluster,
) -> None:
    key = cluster.key_led_by(cluster.nodes[0])
    with (
        listening(cluster.nodes[1], "SUBSCRIBE", "t") as listener,
        listening(cluster.nodes[0]) as sender,
    ):
        for number in range(30):
            sender.send("SET", key, str(number))
            sender.send("MULTI")
            sender.send("PUBLISH", "t", str(number))
            sender.send("EXEC")
            assert listener.reply() == [b"message", b"t", b"%d" % number]
            assert int(cluster.nodes[0].call("GET", key)) == number
            assert [sender.reply() for _ in range(4)] == [b"OK", b"OK", b"QUEUED", [0]]


def test_a_client_that_disconnects_before_exec_is_not_subscribed() -> None:
    """The client disconnects while EXEC waits for a quorum."""
    with SimulatedCluster() as cluster:
        leader, *others = cluster.nodes
        key = cluster.key_led_by(leader)
        with listening(leader) as leaving:
            number = leaving.call("CLIENT", "ID")
            for node in others:
                node.pause()
            for words in (("MULTI",), ("SET", key, "done"), ("SUBSCRIBE", "left"), ("EXEC",)):
                leaving.send(*words)
            for _ in range(3):
                leaving.reply()
            leaving.socket.reset()  # a half-closed connection would still be served
            wait_until(lambda: b"id=%d " % number not in leader.call("CLIENT", "LIST"))
        cluster.resume(*others)
        assert cluster.leader_of(key).call("GET", key) == b"done"
        assert leader.call("PUBSUB", "NUMSUB", "left") == [b"left", 0]


# --- shard channels ------------------------------------------------------------------------------


@pytest.mark.parametrize("resp", [2, 3])
def test_shard_channels_are_served_by_the_replicas_of_their_slot(
    cluster: SimulatedCluster, resp: int
) -> None:
    leader, other = cluster.nodes[0], cluster.nodes[1]
    channel = cluster.key_led_by(leader, "channel")
    with listening(leader, resp=resp) as listener, listening(other) as remote:
        assert listener.call("SSUBSCRIBE", channel) == [b"ssubscribe", channel, 1]
        assert remote.call("SSUBSCRIBE", channel) == [b"ssubscribe", channel, 1]
        assert leader.call("SPUBLISH", channel, "hello") == 1
        assert listener.reply() == remote.reply() == [b"smessage", channel, b"hello"]
        assert remote.call("SUNSUBSCRIBE", channel) == [b"sunsubscribe", channel, 0]
        assert str(other.call("SPUBLISH", channel, "x")).startswith("MOVED ")
        several = cluster.keys_led_by(leader, 2, "channel")
        assert str(listener.call("SSUBSCRIBE", *several)).startswith("CROSSSLOT ")
        assert listener.call("SUNSUBSCRIBE") == [b"sunsubscribe", channel, 0]
        assert remote.call("SUNSUBSCRIBE") == [b"sunsubscribe", None, 0]
        assert leader.call("SPUBLISH", channel, "x") == 0


@pytest.mark.recent_redis_py
def test_a_transaction_on_a_slot_publishes_to_its_shard_channel(cluster: SimulatedCluster) -> None:
    leader, other = cluster.nodes[0], cluster.nodes[1]
    key = cluster.key_led_by(leader)
    channel = b"channel:{%b}" % key
    with (
        listening(leader, "SSUBSCRIBE", channel) as listener,
        leader.redis() as client,
    ):
        with client.pipeline() as pipeline:
            pipeline.set(key, "told")
            pipeline.execute_command("SPUBLISH", channel, "look")
            assert pipeline.execute() == [True, 1]
        assert listener.reply() == [b"smessage", channel, b"look"]
        with client.pipeline() as pipeline:
            pipeline.set(key, "x")
            pipeline.execute_command("SPUBLISH", cluster.key_led_by(leader, "elsewhere"), "x")
            with pytest.raises(redis.exceptions.ResponseError, match="same slot"):
                pipeline.execute()
    with other.redis() as client, client.pipeline() as pipeline:
        pipeline.execute_command("SPUBLISH", channel, "x")
        with pytest.raises(redis.exceptions.MovedError):
            pipeline.execute()


def test_a_script_publishes_to_shard_channels_of_its_slot(cluster: SimulatedCluster) -> None:
    leader = cluster.nodes[0]
    key = cluster.key_led_by(leader)
    channel = b"channel:{%b}" % key
    script = "return redis.call('SPUBLISH', ARGV[1], 'look')"
    with listening(leader, "SSUBSCRIBE", channel) as listener:
        assert leader.call("EVAL", script, "1", key, channel) == 1
        assert listener.reply() == [b"smessage", channel, b"look"]
        for keys in (["1", key], ["0"]):
            refusal = leader.call("EVAL", script, *keys, cluster.key_led_by(leader, "elsewhere"))
            assert "non local key" in str(refusal)
        assert listener.call("SUNSUBSCRIBE") == [b"sunsubscribe", channel, 0]  # and nothing else


def test_a_shard_subscriber_that_has_missed_a_message_is_disconnected(
    cluster: SimulatedCluster,
) -> None:
    leader, follower, _ = cluster.nodes
    channel = cluster.key_led_by(leader)
    with listening(follower, "SSUBSCRIBE", channel) as listener:
        cluster.cut(follower)
        assert leader.call("SPUBLISH", channel, "lost") == 0
        cluster.advance(0.01)
        cluster.heal(settle=False)
        assert listener.replies(1) == ["closed"]


# --- redis-py ------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.recent_redis_py
def test_redis_py_cluster_listens_to_channels_and_shard_channels(
    cluster: SimulatedCluster, protocol: int
) -> None:
    client: Any = cluster.nodes[0].redis_cluster(protocol=protocol)
    channels = [cluster.key_led_by(node, "shard").decode() for node in cluster.nodes]
    with contextlib.closing(client), contextlib.closing(client.pubsub()) as listener:
        listener.subscribe("news")
        wait_until(lambda: listener.get_message(timeout=1))
        for node in cluster.nodes:
            node.call("PUBLISH", "news", "hello")
            received = listener.get_message(timeout=WAIT_TIMEOUT_SECONDS)
            assert (received["type"], received["data"]) == ("message", b"hello")
        for channel in channels:
            listener.ssubscribe(channel)
        confirmed: list[bytes] = []

        def next_confirmed() -> bool:
            received = listener.get_sharded_message(timeout=0.1)
            if received is not None:
                assert received["type"] == "ssubscribe"
                confirmed.append(received["channel"].decode())
            return len(confirmed) == 3

        wait_until(next_confirmed)
        assert sorted(confirmed) == sorted(channels)
        for channel in channels:
            assert client.spublish(channel, f"to {channel}") == 1
            message: list[Any] = []

            def next_message(found: list[Any] = message) -> bool:
                received = listener.get_sharded_message(timeout=0.1)
                found.extend([received] if received is not None else [])
                return bool(found)

            wait_until(next_message)
            assert message[0]["data"] == f"to {channel}".encode()


# --- real processes -------------------------------------------------------------------------------


def queued_bytes(sender: LocalNode, receiver: LocalNode) -> int:
    node_id = receiver.call("CLUSTER", "MYID")
    found = sender.call("CLUSTER", "LINKS")
    links = [dict(zip(words[::2], words[1::2], strict=True)) for words in found]
    return sum(int(link[b"send-buffer-used"]) for link in links if link[b"node"] == node_id)


def is_readable(client: Client) -> bool:
    return bool(select.select([client.socket], [], [], 0)[0])


@pytest.mark.system
def test_messages_of_one_sender_keep_their_order_whatever_their_size(
    local_cluster: LocalCluster,
) -> None:
    """A large message travels in chunks, and many small ones in one frame."""
    sizes = [10, 3_000_000, 0, 262_144, 262_143, *[1] * 2_000, 1_000_000, 5]
    with listening(local_cluster.nodes[1], "SUBSCRIBE", "sizes") as listener:
        with (
            redis.Redis(port=local_cluster.nodes[0].port) as sender,
            sender.pipeline(transaction=False) as pipeline,
        ):
            for number, size in enumerate(sizes):
                pipeline.publish("sizes", b"%d:" % number + b"x" * size)
            assert pipeline.execute() == [0] * len(sizes)
        for number, size in enumerate(sizes):
            _, _, message = listener.reply()
            head, _, rest = message.partition(b":")
            assert (int(head), len(rest)) == (number, size)


@pytest.mark.system
def test_messages_beyond_the_peer_queue_limit_are_dropped_and_counted(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, "--cluster-peer-queue-bytes", "1mb") as local_cluster:
        sender, paused = local_cluster.nodes[0], local_cluster.nodes[2]
        dropped = int(sender.info("respkv")["publications_dropped"])
        stalled = paused.raw_client()
        stalled.call("SUBSCRIBE", "news:none")
        paused.pause()
        with redis.Redis(port=sender.port) as client:
            wait_until(
                lambda: (
                    client.publish("flood", b"x" * 1_000_000) == 0
                    and int(sender.info("respkv")["publications_dropped"]) > dropped
                )
            )
        # Replication continues, and the healthy node receives every message.
        assert sender.call("SET", local_cluster.key_led_by(sender), "v") == b"OK"
        wait_until(
            lambda: queued_bytes(sender, local_cluster.nodes[1]) == 0
        )  # the flood went there too
        with listening(local_cluster.nodes[1], "SUBSCRIBE", "news") as listener:
            sender.call("PUBLISH", "news", "still here")
            assert listener.reply() == [b"message", b"news", b"still here"]
        local_cluster.resume(paused)
        assert stalled.reply() == "closed"
        stalled.close()

        def is_received() -> bool:
            with listening(paused, "SUBSCRIBE", "later") as listener:
                sender.call("PUBLISH", "later", "again")
                return bool(listener.reply() == [b"message", b"later", b"again"])

        wait_until(is_received)
        assert int(paused.info("respkv")["publications_received"]) > 0
        assert local_cluster.errors_logged() == []


@pytest.mark.system
def test_clients_that_resubscribe_after_a_kill_receive_messages(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        killed, other, sender = local_cluster.nodes
        channel = local_cluster.key_led_by(killed, "shard")
        with (
            listening(killed, "SUBSCRIBE", "news") as lost,
            listening(killed, "SSUBSCRIBE", channel) as lost_shard,
            listening(other, "SUBSCRIBE", "news") as listener,
        ):
            sender.call("PUBLISH", "news", "before")
            assert lost.reply() == listener.reply() == [b"message", b"news", b"before"]
            killed.kill()
            assert lost.reply() == lost_shard.reply() == "closed"
            sender.call("PUBLISH", "news", "while it is gone")
            assert listener.reply() == [b"message", b"news", b"while it is gone"]
            leader = killed
            with contextlib.ExitStack() as stack:
                moved: list[Client] = []

                def resubscribed() -> bool:
                    nonlocal leader
                    leader = local_cluster.leader_of(channel)
                    if leader is killed:
                        return False
                    moved.append(stack.enter_context(listening(leader)))
                    return moved[-1].call("SSUBSCRIBE", channel) == [b"ssubscribe", channel, 1]

                wait_until(resubscribed)
                assert leader.call("SPUBLISH", channel, "anew") == 1
                assert moved[-1].reply() == [b"smessage", channel, b"anew"]
            local_cluster.start(killed)
            with listening(killed, "SUBSCRIBE", "news") as back:
                received = int(killed.info("respkv")["publications_received"])
                wait_until(
                    lambda: (
                        sender.call("PUBLISH", "news", "it is back") == 0
                        and int(killed.info("respkv")["publications_received"]) > received
                    )
                )
                assert back.reply() == [b"message", b"news", b"it is back"]
        assert local_cluster.errors_logged() == []


@pytest.mark.system
async def test_redis_py_asyncio_receives_messages_from_other_nodes(
    local_cluster: LocalCluster,
) -> None:
    async with (
        redis.asyncio.Redis(port=local_cluster.nodes[0].port) as here,
        redis.asyncio.Redis(port=local_cluster.nodes[1].port) as there,
        here.pubsub(ignore_subscribe_messages=True) as listener,
    ):
        await listener.subscribe("news")
        await listener.get_message(timeout=WAIT_TIMEOUT_SECONDS)
        assert await there.publish("news", "hello") == 0
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            while (received := await listener.get_message(timeout=1)) is None:
                pass
        assert received["data"] == b"hello"
