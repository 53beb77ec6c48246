"""A taskiq application with a list or stream broker, for a standalone server or a cluster."""

import os
from typing import Any

from taskiq import AsyncBroker, SimpleRetryMiddleware
from taskiq_redis import (
    ListQueueBroker,
    ListQueueClusterBroker,
    RedisAsyncClusterResultBackend,
    RedisAsyncResultBackend,
    RedisStreamBroker,
    RedisStreamClusterBroker,
)

# redis-py's default timeout of 5 s is shorter than the brokers' blocking calls.
NO_TIMEOUT: dict[str, Any] = {"socket_timeout": None}


def broker_of(kind: str, url: str) -> AsyncBroker:
    """Return a broker of that kind with its result backend and the application's tasks."""
    broker: Any
    if kind in ("list", "stream"):
        broker = {"list": ListQueueBroker, "stream": RedisStreamBroker}[kind](url, **NO_TIMEOUT)
        broker = broker.with_result_backend(RedisAsyncResultBackend(url))
    else:
        classes = {
            "cluster list": ListQueueClusterBroker,
            "cluster stream": RedisStreamClusterBroker,
        }
        broker = classes[kind](url, f"{{taskiq}} {kind}", **NO_TIMEOUT).with_result_backend(
            RedisAsyncClusterResultBackend(url)
        )
    broker.add_middlewares(SimpleRetryMiddleware(default_retry_count=5))
    broker.register_task(add, task_name="add")
    broker.register_task(third_time_lucky, task_name="third_time_lucky", retry_on_error=True)
    broker.register_task(fails, task_name="fails")
    return broker


def add(x: int, y: int) -> int:
    """Return the sum."""
    return x + y


attempts = 0


def third_time_lucky() -> int:
    """Succeed at the third attempt."""
    global attempts
    attempts += 1
    if attempts < 3:
        raise ValueError("not yet")
    return attempts


def fails() -> None:
    """Raise a ValueError."""
    raise ValueError("this task fails")


if "RESPKV_TEST_BROKER" in os.environ:  # the worker's process
    broker = broker_of(os.environ["RESPKV_TEST_BROKER"], os.environ["RESPKV_TEST_URL"])
