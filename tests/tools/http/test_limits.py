"""Requests beyond the concurrency limits get 429 until capacity is free again."""

import asyncio

import httpx
import pytest
from starlette.requests import Request
from starlette.responses import Response

from respkv.tools.http.middleware.limits import Limits
from respkv.tools.http.problems import Problem


async def test_requests_and_bodies_in_flight_are_bounded():
    release = asyncio.Event()
    reached: asyncio.Queue[None] = asyncio.Queue()

    async def app(scope, receive, send):
        try:
            await Request(scope, receive).body()
            reached.put_nowait(None)
            await release.wait()
            response = Response("done")
        except Problem as problem:
            response = problem.response()
        await response(scope, receive, send)

    transport = httpx.ASGITransport(Limits(app, requests_max=3, bodies_bytes_max=100))
    async with httpx.AsyncClient(transport=transport, base_url="http://127.0.0.1") as http:
        waiting = [asyncio.create_task(http.put("/kv/a", content=b"x" * 40)) for _ in range(2)]
        for _ in waiting:
            await reached.get()
        refused = await http.put("/kv/a", content=b"x" * 40)
        assert (refused.status_code, refused.headers["Retry-After"]) == (429, "1")
        waiting.append(asyncio.create_task(http.get("/kv/a")))
        await reached.get()
        assert (await http.get("/kv/a")).status_code == 429
        release.set()
        assert {(await each).status_code for each in waiting} == {200}
        assert (await http.put("/kv/a", content=b"x" * 40)).status_code == 200


async def test_a_silent_upload_gets_408_and_frees_its_share():
    async def app(scope, receive, send):
        await Response(await Request(scope, receive).body())(scope, receive, send)

    async def falls_silent():
        yield b"x" * 90
        await asyncio.Event().wait()

    transport = httpx.ASGITransport(Limits(app, bodies_bytes_max=100, silence_seconds=0.01))
    async with httpx.AsyncClient(transport=transport, base_url="http://127.0.0.1") as http:
        with pytest.raises(Problem) as refused:
            await http.put("/kv/a", content=falls_silent())
        assert refused.value.status == 408
        assert (await http.put("/kv/a", content=b"x" * 90)).status_code == 200
