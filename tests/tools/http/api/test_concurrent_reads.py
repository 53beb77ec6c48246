"""Requests that share a round trip to the node still get their own replies and permissions."""

import asyncio

import httpx
import pytest

from respkv.tools.http.app import create_app
from tests.harness.client import InlineClient

pytestmark = pytest.mark.system


@pytest.fixture
def node(server):
    with InlineClient(server) as client:
        yield client


def test_concurrent_reads_share_one_connection_for_each_user(server, node):
    node.call("MSET", "a1", "1", "a2", "2", "b", "3")
    node.call("RPUSH", "a-list", "x")
    node.call("ACL", "SETUSER", "only-a", "on", ">secret", "~a*", "+@read")
    limited = ("only-a", "secret")
    cases = 10 * [
        (limited, "a1", 200, 1),
        (limited, "b", 403, None),
        (None, "b", 200, 3),
        (limited, "absent", 404, None),
        (limited, "a2", 200, 2),
    ]

    async def check(http, auth, key, status, value):
        response = await http.get(f"/kv/{key}", auth=auth)
        assert (response.status_code, response.json().get("value")) == (status, value)

    async def run():
        app = create_app("127.0.0.1", server.port)
        client = httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://localhost")
        async with app.router.lifespan_context(app), client as http:
            await check(http, *cases[0])
            others = [(None, "a-list", 200, ["x"]), (("only-a", "wrong"), "a1", 401, None)]
            await asyncio.gather(*[check(http, *case) for case in others + cases])
            assert node.call("CLIENT", "LIST").count(b" user=only-a ") == 1

    try:
        asyncio.run(run())
    finally:
        node.call("ACL", "DELUSER", "only-a")


def test_the_writes_of_a_batch_share_a_connection_and_keep_their_own_results(server, node):
    node.call("ACL", "SETUSER", "batcher", "on", ">secret", "~batch:*", "+@all")
    operations, statuses = [], []
    for number in range(40):
        key = f"batch:{number}"
        operations += [{"put": key, "value": 1}, {"create": key, "value": 2}, {"delete": key}]
        operations += [{"put": f"other:{number}", "value": 1}, {"delete": key}]
        statuses += [201, 409, 204, 403, 404]

    async def run():
        app = create_app("127.0.0.1", server.port)
        client = httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://localhost")
        async with app.router.lifespan_context(app), client as http:
            await http.get("/kv/batch:0", auth=("batcher", "secret"))
            response = await http.post("/kv:batch", json=operations, auth=("batcher", "secret"))
            assert [each["status"] for each in response.json()] == statuses
            assert node.call("CLIENT", "LIST").count(b" user=batcher ") == 1

    try:
        asyncio.run(run())
    finally:
        node.call("ACL", "DELUSER", "batcher")
