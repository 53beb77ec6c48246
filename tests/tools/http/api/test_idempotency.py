"""Idempotency-Key: a request whose reply is lost can be repeated."""

import uuid
from collections.abc import Iterator
from typing import Any

import httpx
import pytest

import respkv
from tests.client.lossy_proxy import LossyProxy
from tests.harness.http_server import HttpServer, value_of

Setup = tuple[httpx.Client, LossyProxy]


@pytest.fixture(scope="module")
def lossy() -> Iterator[Setup]:
    with respkv.Server() as server, LossyProxy() as proxy:
        proxy.target = server.port
        server.client().execute_command("ACL", "SETUSER", "ann", "on", ">p", "~n", "+incr")
        with HttpServer(proxy.port) as http, http.client() as client:
            yield client, proxy


@pytest.mark.parametrize(
    ("request_line", "body", "lost", "expected"),
    [
        ("POST /command", ["INCR", "k"], b"INCR", {"result": 2}),
        ("PUT /kv/k", {"value": 5}, b"EVAL", {"key": "k", "created": False}),
        ("POST /kv/new", {"value": 5}, b"\nNX\r", {"key": "new", "created": True}),
        ("PATCH /kv/k", {"value": {"a": 1}}, b"EVAL", {"value": {"a": 1}}),
        ("DELETE /kv/k", None, b"\nDEL\r", b""),
        ("POST /kv:batch", [{"delete": "k"}], b"\nDEL\r", [{"status": 204}]),
        ("POST /upstash/pipeline", [["INCR", "k"]] * 2, b"INCR", [{"result": 2}, {"result": 3}]),
        ("POST /upstash/multi-exec", [["INCR", "k"]], b"EXEC", [{"result": 2}]),
    ],
)
def test_a_repeat_gets_the_outcome_and_changes_nothing(
    lossy: Setup, request_line: str, body: Any, lost: bytes, expected: Any
) -> None:
    client, proxy = lossy
    method, path = request_line.split()
    headers = {"Idempotency-Key": str(uuid.uuid4())}
    client.put("/kv/k", json={"value": 1})
    proxy.lose(lost)
    assert "may or may not" in client.request(method, path, json=body, headers=headers).text
    client.put("/kv/k", json={"value": 100})
    for _ in range(2):
        response = client.request(method, path, json=body, headers=headers)
        assert (response.content and response.json()) == expected
    assert value_of(client.get("/kv/k")) == 100
    assert client.request(method, path, json=[], headers=headers).status_code == 422


def test_a_generated_key_is_created_once(lossy: Setup) -> None:
    client, proxy = lossy
    client.post("/command", json=["FLUSHALL"])
    proxy.lose(b"\nNX\r")
    for status in (504, 201, 201):
        response = client.post("/kv", json={"value": 1}, headers={"Idempotency-Key": "generated"})
        assert response.status_code == status
    assert value_of(client.get(response.headers["Location"])) == 1
    assert client.post("/command", json=["DBSIZE"]).json() == {"result": 1}


def test_each_user_has_its_own_keys(lossy: Setup) -> None:
    for count, login in [(1, {}), (2, {"Authorization": "Bearer ann:p"})] * 2:
        headers = {"Idempotency-Key": "shared", **login}
        response = lossy[0].post("/command", json=["INCR", "n"], headers=headers)
        assert response.json() == {"result": count}


def test_a_wrapped_exec_cannot_end_a_transaction_early(lossy: Setup) -> None:
    commands = [["INCR", "early"], ["RESPKV.ONCE", "c", "1", "EXEC"], ["INCR", "early"]]
    assert lossy[0].post("/upstash/multi-exec", json=commands).status_code == 400
    assert lossy[0].get("/kv/early").status_code == 404
