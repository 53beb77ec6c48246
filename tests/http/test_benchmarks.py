"""The benchmarks of HTTP, in a run of a second."""

import asyncio

import pytest

from bench.http_api.many_clients import offer
from bench.http_api.tabs import open_tabs
from tests.harness.http_server import HttpServer

pytestmark = pytest.mark.system


def test_each_request_of_many_connections_is_answered(http_of_one: HttpServer) -> None:
    for key in range(100):
        http_of_one.ask(f"/kv/key:{key}", "PUT", {"value": 1})
    with open_tabs(http_of_one.port, 2):
        seconds = asyncio.run(offer(http_of_one.port, 60, 200, 100))
    assert [len(each) for each in seconds.values()] == [50, 50]
