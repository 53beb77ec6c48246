"""Pub/sub through unmodified libraries: kombu's fanout, and redis-py's resubscription."""

import contextlib
import threading
import time
from pathlib import Path
from typing import Any

import kombu
import pytest
import redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry

from tests.harness.local_cluster import LocalCluster
from tests.harness.process import ServerProcess

pytestmark = pytest.mark.ecosystem

SECONDS = 60


def test_kombu_fanout_reaches_every_consumer(server: ServerProcess) -> None:
    """Celery's remote control uses fanout to reach every worker."""
    received: dict[str, list[Any]] = {"one": [], "other": []}
    exchange = kombu.Exchange("orders", "fanout")
    url = f"redis://127.0.0.1:{server.port}/0"
    with kombu.Connection(url) as connection, contextlib.ExitStack() as stack:
        for name, messages in received.items():
            queue = kombu.Queue(f"orders.{name}", exchange, exclusive=True)
            channel = stack.enter_context(connection.channel())
            consumer = kombu.Consumer(channel, [queue], no_ack=True)
            consumer.register_callback(lambda body, _, found=messages: found.append(body))
            stack.enter_context(consumer)
        deadline = time.monotonic() + SECONDS
        with connection.Producer(exchange=exchange) as producer:
            while not all(received.values()):  # a channel subscribes on its first poll
                producer.publish({"do": "rest"})
                with contextlib.suppress(TimeoutError):
                    connection.drain_events(timeout=0.1)
                assert time.monotonic() < deadline
    assert [messages[0] for messages in received.values()] == [{"do": "rest"}] * 2


def test_redis_py_subscriber_reconnects_after_its_node_restarts(tmp_path: Path) -> None:
    """The listener thread reconnects and resubscribes; messages sent in between are lost."""
    with LocalCluster(tmp_path) as local_cluster:
        doomed, sender, _ = local_cluster.nodes
        retry = Retry(ConstantBackoff(0.05), 20 * SECONDS)
        received: list[bytes] = []
        news = threading.Event()

        def on_message(message: dict[str, Any]) -> None:
            received.append(message["data"])
            news.set()

        def publish(text: str) -> None:
            """Publish until the message is received, since delivery is at most once."""
            deadline = time.monotonic() + SECONDS
            while text.encode() not in received:
                sender.call("PUBLISH", "news", text)
                news.wait(0.1)
                news.clear()
                assert time.monotonic() < deadline

        client = redis.Redis(port=doomed.port, retry=retry, socket_timeout=SECONDS)
        with contextlib.closing(client), contextlib.closing(client.pubsub()) as listener:
            listener.subscribe(news=on_message)
            thread = listener.run_in_thread(sleep_time=0.1)
            try:
                publish("before")
                doomed.kill()
                local_cluster.start(doomed)
                publish("after")
            finally:
                thread.stop()
                thread.join(SECONDS)
        assert local_cluster.errors_logged() == []
