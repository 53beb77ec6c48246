"""A one-second smoke test of the HTTP benchmarks."""

import asyncio

import pytest

from bench.http_api.many_clients import offer
from bench.http_api.tabs import open_tabs
from tests.harness.http_server import HttpServer

pytestmark = pytest.mark.system


def test_every_request_over_many_connections_succeeds(http_standalone: HttpServer) -> None:
    for key in range(100):
        http_standalone.ask(f"/kv/key:{key}", "PUT", {"value": 1})
    with open_tabs(http_standalone.port, 2):
        seconds = asyncio.run(offer(http_standalone.port, 60, 200, 100))
    assert [len(each) for each in seconds.values()] == [50, 50]
