"""Fixtures that dramatiq's tests need, and that its source package omits.

`dramatiq_suite` copies this module next to the tests as `common`. The server's port is in
REDIS_PORT.
"""

import contextlib
import os
from collections.abc import Iterator
from typing import Any

import pytest
import redis
from dramatiq import Broker, Worker, set_broker
from dramatiq.brokers.redis import RedisBroker
from dramatiq.brokers.stub import StubBroker
from dramatiq.rate_limits import RateLimiterBackend
from dramatiq.rate_limits.backends import RedisBackend as LimiterBackend
from dramatiq.results import ResultBackend
from dramatiq.results.backends import RedisBackend

PORT = int(os.environ["REDIS_PORT"])


@contextlib.contextmanager
def worker(*arguments: Any, **options: Any) -> Iterator[Worker]:
    """Run a worker until the end of the block."""
    running = Worker(*arguments, **options)
    running.start()
    try:
        yield running
    finally:
        running.stop()


def _current(broker: Broker) -> Iterator[Any]:
    broker.emit_after("process_boot")
    set_broker(broker)
    yield broker
    broker.flush_all()
    broker.close()


@pytest.fixture(autouse=True)
def _empty_server() -> None:
    with redis.Redis(port=PORT) as client:
        client.flushall()


@pytest.fixture
def redis_broker() -> Iterator[RedisBroker]:
    yield from _current(RedisBroker(port=PORT))


@pytest.fixture
def stub_broker() -> Iterator[StubBroker]:
    yield from _current(StubBroker())


@pytest.fixture
def redis_worker(redis_broker: RedisBroker) -> Iterator[Worker]:
    with worker(redis_broker, worker_timeout=100, worker_threads=8) as running:
        yield running


@pytest.fixture
def stub_worker(stub_broker: StubBroker) -> Iterator[Worker]:
    with worker(stub_broker, worker_timeout=100, worker_threads=32) as running:
        yield running


@pytest.fixture
def redis_result_backend() -> ResultBackend:
    return RedisBackend(port=PORT)


@pytest.fixture
def result_backend(redis_result_backend: ResultBackend) -> ResultBackend:
    return redis_result_backend


@pytest.fixture
def rate_limiter_backend() -> RateLimiterBackend:
    return LimiterBackend(port=PORT)
