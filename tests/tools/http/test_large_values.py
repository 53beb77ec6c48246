"""Large values over HTTP behave like small ones, and do not delay other requests."""

import json
import threading
from typing import Any

import httpx
import pytest
import redis

from tests.harness.http_server import HttpServer, value_of
from tests.harness.process import ServerProcess

pytestmark = pytest.mark.system

ROWS = [{"id": number, "name": f"Ada {number}", "tags": ["a", None]} for number in range(150_000)]
FIELDS = {f"field {number}": str(number) for number in range(150_000)}


def _store(client: redis.Redis[bytes]) -> None:
    client.flushall()
    client.set("rows", json.dumps(ROWS))
    names = list(FIELDS)
    for first in range(0, len(names), 20_000):
        client.hset("fields", mapping={name: FIELDS[name] for name in names[first:][:20_000]})


def _served_during_read(process: HttpServer, key: str, value: Any) -> int:
    """Read a large value, and return the number of other requests that were answered meanwhile."""
    answers: list[httpx.Response] = []

    def read() -> None:
        with process.client() as http:
            answers.append(http.get(f"/kv/{key}"))

    reader = threading.Thread(target=read)
    served = 0
    with process.client() as http:
        reader.start()
        while reader.is_alive():
            assert http.get("/kv/nothing").status_code == 404
            served += reader.is_alive()
    assert value_of(answers[0]) == value
    return served


@pytest.mark.parametrize(("key", "value"), [("rows", ROWS), ("fields", FIELDS)])
def test_other_requests_are_served_while_a_large_value_is_encoded(
    shared_server: ServerProcess, http_standalone: HttpServer, key: str, value: Any
) -> None:
    """`python -m bench --only http-large` measures how long they wait."""
    with redis.Redis(port=shared_server.port) as client:
        _store(client)
    assert any(_served_during_read(http_standalone, key, value) >= 3 for _ in range(3))


def test_large_json_is_stored_changed_and_refused_as_small_json_is(http: httpx.Client) -> None:
    value = {"text": "é" * 1_000_000, "n": 1}
    created = http.put("/kv/a", json={"value": value})
    assert created.status_code == 201
    read = http.get("/kv/a")
    assert (value_of(read), read.headers["ETag"]) == (value, created.headers["ETag"])
    assert value_of(http.patch("/kv/a", json={"value": {"n": 2}})) == {**value, "n": 2}
    for path in ("/command", "/upstash"):
        assert json.loads(http.post(path, json=["GET", "a"]).json()["result"])["n"] == 2
    refused = http.put("/kv/a", json={"values": value})
    assert (refused.status_code, refused.json()["detail"][:4]) == (400, "Send")
