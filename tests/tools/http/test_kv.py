"""/kv from a client's view, on a standalone server and on a cluster."""

import json
import threading
from typing import Any
from urllib.parse import quote, quote_from_bytes

import httpx
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from respkv.tools.http.codec.values import merged, stored_form, value_member
from tests.harness.http_server import value_of
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system

RAW = {"Accept": "application/octet-stream"}
ANY_JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False)
    | st.text() | st.sampled_from(["5", "null", "{}", ' "', "NaN", "\ud800", "-", "1e999"]),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
    max_leaves=8,
)  # fmt: skip


def command(http: httpx.Client, *argv: Any) -> Any:
    return http.post("/command", json=argv).json()["result"]


def test_a_key_is_stored_read_replaced_and_removed(http):
    created = http.put("/kv/users/7", json={"value": {"name": "Ada"}})
    assert (created.status_code, created.json()) == (201, {"key": "users/7", "created": True})
    read = http.get("/kv/users/7")
    assert value_of(read) == {"name": "Ada"}
    assert read.headers["ETag"] == created.headers["ETag"]
    assert http.put("/kv/users/7", json={"value": 1}).status_code == 200
    assert http.head("/kv/users/7").status_code == 200
    assert http.delete("/kv/users/7").status_code == 204
    for method in ("GET", "HEAD", "DELETE"):
        assert http.request(method, "/kv/users/7").status_code == 404


def test_post_creates_and_never_replaces(http):
    assert http.post("/kv/a", json={"value": 1}).status_code == 201
    again = http.post("/kv/a", json={"value": 2})
    assert again.status_code == 409
    assert again.headers["Content-Type"] == "application/problem+json"
    assert "PUT replaces it" in again.json()["detail"]
    assert value_of(http.get("/kv/a")) == 1


def test_a_generated_key_is_returned_with_its_location(http):
    created = http.post("/kv", json={"value": "x"})
    assert created.status_code == 201
    assert created.headers["Location"] == f"/kv/{created.json()['key']}"
    assert value_of(http.get(created.headers["Location"])) == "x"


def test_patch_merges_and_keeps_the_time_to_live(http):
    assert http.patch("/kv/a", json={"value": {}}).status_code == 404
    http.put(
        "/kv/a", params={"ttl": 100}, json={"value": {"name": "Ada", "tags": [1], "x": {"y": 1}}}
    )
    patched = http.patch("/kv/a", json={"value": {"tags": None, "age": 36, "x": {"z": 2}}})
    assert value_of(patched) == {"name": "Ada", "age": 36, "x": {"y": 1, "z": 2}}
    assert value_of(http.get("/kv/a", headers={"If-Match": patched.headers["ETag"]}))
    assert 0 < command(http, "TTL", "a") <= 100
    command(http, "RPUSH", "list", "1")
    refused = http.patch("/kv/list", json={"value": {}})
    assert refused.status_code == 409
    assert "holds a list" in refused.json()["detail"]


def test_merging_as_in_the_examples_of_rfc_7396():
    for target, patch, result in (
        ('{"a":"b"}', '{"a":"c"}', '{"a":"c"}'),
        ('{"a":"b"}', '{"b":"c"}', '{"a":"b","b":"c"}'),
        ('{"a":"b"}', '{"a":null}', "{}"),
        ('{"a":"b","b":"c"}', '{"a":null}', '{"b":"c"}'),
        ('{"a":["b"]}', '{"a":"c"}', '{"a":"c"}'),
        ('{"a":"c"}', '{"a":["b"]}', '{"a":["b"]}'),
        ('{"a":{"b":"c"}}', '{"a":{"b":"d","c":null}}', '{"a":{"b":"d"}}'),
        ('{"a":[{"b":"c"}]}', '{"a":[1]}', '{"a":[1]}'),
        ('["a","b"]', '["c","d"]', '["c","d"]'),
        ('{"a":"b"}', '["c"]', '["c"]'),
        ('{"a":"foo"}', "null", "null"),
        ('{"a":"foo"}', '"bar"', '"bar"'),
        ('{"e":null}', '{"a":1}', '{"e":null,"a":1}'),
        ("[1,2]", '{"a":"b","c":null}', '{"a":"b"}'),
        ("{}", '{"a":{"bb":{"ccc":null}}}', '{"a":{"bb":{}}}'),
    ):
        assert merged(json.loads(target), json.loads(patch)) == json.loads(result)


def test_a_key_with_a_time_to_live_expires(http):
    assert http.put("/kv/a", params={"ttl": 0.05}, json={"value": 1}).status_code == 201
    wait_until(lambda: http.get("/kv/a").status_code == 404)
    assert http.put("/kv/a", params={"ttl": 100}, json={"value": 1}).status_code == 201
    assert 0 < command(http, "TTL", "a") <= 100
    http.put("/kv/a", json={"value": 1})
    assert command(http, "TTL", "a") == -1
    for wrong in ("0", "-1", "x", "", "1e3", "0.0001"):
        refused = http.put("/kv/a", params={"ttl": wrong}, json={"value": 1})
        assert (refused.status_code, refused.json()["detail"][:4]) == (400, "ttl:")


@pytest.mark.parametrize(
    "key",
    [
        b"a/b//c", b"with space", "Zoë/漢字 🙂".encode(), b"%41", b"a?b#c&d=e", b"\xff\x00\n\r", b"\n",
        b"", b"/", b"..", b"*", b"'\"<script>", b"+", b":batch", b"x" * 3000,
    ],
)  # fmt: skip
def test_any_bytes_are_a_key(http, key):
    path = "/kv/" + quote_from_bytes(key, safe="").replace("..", "%2E%2E")
    request = http.build_request("PUT", "/", json={"value": "v"})
    request.url = request.url.copy_with(raw_path=path.encode())
    created = http.send(request)
    assert created.status_code == 201, created.text
    listed = http.get("/kv", params={"values": 1}).json()["items"]
    assert [(item["key"], item["value"]) for item in listed] == [(created.json()["key"], "v")]
    batch = http.post("/kv:batch", json=[{"get": created.json()["key"]}]).json()
    assert batch[0]["value"] == "v"
    assert http.post("/command", json=["EXISTS", created.json()["key"]]).json() == {"result": 1}


def test_bytes_are_stored_and_read_as_they_are(http):
    data = bytes(range(256)) * 100
    for headers in (
        {"Content-Type": "application/octet-stream"},
        {"Content-Type": "image/png"},
        {},
    ):
        assert http.put("/kv/blob", content=data, headers=headers).status_code in (200, 201)
        read = http.get("/kv/blob", headers=RAW)
        assert read.content == data
        assert read.headers["Content-Type"] == "application/octet-stream"
        assert read.headers["X-Content-Type-Options"] == "nosniff"
    assert http.get("/kv/blob").json().keys() == {"base64"}
    http.put("/kv/copy", json=http.get("/kv/blob").json())
    assert http.get("/kv/copy", headers=RAW).content == data


def test_values_are_compatible_with_redis_clients(http):
    for stored, value in (("hello", "hello"), ("42", 42), ('{"a": 1}', {"a": 1}), ("007", "007")):
        command(http, "SET", "a", stored)
        assert value_of(http.get("/kv/a")) == value
        assert http.get("/kv/a", headers={"Accept": "text/plain"}).text == stored
    http.put("/kv/a", json={"value": "hello"})
    assert command(http, "GET", "a") == "hello"


@given(ANY_JSON)
def test_json_round_trips(value):
    assert json.loads(b"{%b}" % value_member(stored_form(value))) == {"value": value}


@settings(max_examples=30, deadline=None, suppress_health_check=list(HealthCheck))
@given(st.text(), ANY_JSON)
def test_any_text_key_holds_any_json(http, key, value):
    try:
        path = f"/kv/k{quote(key, safe='')}"
    except UnicodeEncodeError:
        return
    sent = json.dumps({"value": value}).encode()
    created = http.put(path, content=sent, headers={"Content-Type": "application/json"})
    assert created.status_code in (200, 201), created.text
    assert value_of(http.get(path)) == value


def test_other_types_are_readable(http):
    command(http, "HSET", "hash", "name", "Ada", "age", "36")
    command(http, "RPUSH", "list", "a", "5", {"base64": "/w=="})
    command(http, "SADD", "set", "a")
    command(http, "ZADD", "zset", 1, "a", 2.5, "b", "inf", "c")
    command(http, "XADD", "stream", "1-1", "a", "1")
    command(http, "HSET", "odd", {"base64": "/w=="}, "1")
    for key, kind, value in (
        ("hash", "hash", {"name": "Ada", "age": "36"}),
        ("list", "list", ["a", "5", {"base64": "/w=="}]),
        ("set", "set", ["a"]),
        (
            "zset",
            "zset",
            [
                {"member": "a", "score": 1},
                {"member": "b", "score": 2.5},
                {"member": "c", "score": "inf"},
            ],
        ),
        ("stream", "stream", [{"id": "1-1", "fields": {"a": "1"}}]),
        ("odd", "hash", [[{"base64": "/w=="}, "1"]]),
    ):
        read = http.get(f"/kv/{key}")
        assert read.json() == {"type": kind, "value": value}
        tag = {"If-Match": read.headers["ETag"]}
        assert http.get(f"/kv/{key}", headers=tag).status_code == 200
        assert http.put(f"/kv/{key}", json={"value": 1}, headers=tag).status_code == 200
        assert http.put(f"/kv/{key}", json={"value": 1}, headers=tag).status_code == 412


def test_conditions_on_a_key(http):
    def status(method: str, **headers: str) -> int:
        body = {"json": {"value": 1}} if method == "PUT" else {}
        names = {name.replace("_", "-"): value for name, value in headers.items()}
        return http.request(method, "/kv/a", headers=names, **body).status_code

    assert status("PUT", If_Match="*") == 412
    assert status("DELETE", If_Match="*") == 404
    assert status("PUT", If_None_Match="*") == 201
    assert status("PUT", If_None_Match="*") == 412
    tag = http.get("/kv/a").headers["ETag"]
    assert status("GET", If_None_Match=tag) == 304
    assert status("GET", If_None_Match=f"W/{tag}") == 304
    assert status("GET", If_None_Match='"other"') == 200
    assert status("GET", If_Match='"other"') == 412
    assert status("PUT", If_Match=f"W/{tag}") == 412
    assert status("PUT", If_Match=f'"other", {tag}') == 200
    assert status("PUT", If_Match="-") == 412
    assert status("GET", If_Match=tag.strip('"')) == 200
    assert status("DELETE", If_Match='"other"') == 412
    assert status("DELETE", If_Match=tag) == 204


def test_conditional_writes_lose_no_update(http, served):
    """Each writer retries its increment until it succeeds; a lost update would lower the sum."""
    http.put("/kv/count", json={"value": 0})
    writers, rounds = 4, 10
    refused = []

    def add() -> None:
        with served.client() as client:
            for _ in range(rounds):
                while True:
                    read = client.get("/kv/count")
                    written = client.put(
                        "/kv/count",
                        json={"value": value_of(read) + 1},
                        headers={"If-Match": read.headers["ETag"]},
                    )
                    if written.status_code == 200:
                        break
                    assert written.status_code == 412, written.text
                    refused.append(written)

    threads = [threading.Thread(target=add) for _ in range(writers)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert value_of(http.get("/kv/count")) == writers * rounds


def test_concurrent_patches_are_all_applied(http, served):
    http.put("/kv/a", json={"value": {}})

    def patch(name: str) -> None:
        with served.client() as client:
            assert client.patch("/kv/a", json={"value": {name: 1}}).status_code == 200

    threads = [threading.Thread(target=patch, args=(str(number),)) for number in range(12)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert value_of(http.get("/kv/a")) == {str(number): 1 for number in range(12)}


@pytest.mark.parametrize(
    ("status", "says", "request_"),
    [
        (400, "not valid JSON", {"content": b"{", "headers": {"Content-Type": "application/json"}}),
        (
            400,
            "not valid JSON",
            {"content": b'{"value":NaN}', "headers": {"Content-Type": "application/json"}},
        ),
        (
            400,
            "not valid UTF-8",
            {"content": b"\xff", "headers": {"Content-Type": "application/json"}},
        ),
        (
            400,
            "nested",
            {"content": b"[" * 100_000, "headers": {"Content-Type": "application/json"}},
        ),
        (400, '{"value": ...}', {"json": {"name": "Ada"}}),
        (400, '{"value": ...}', {"json": [1]}),
        (400, "base64", {"json": {"base64": "?"}}),
        (400, "Unknown parameter 'tll'", {"json": {"value": 1}, "params": {"tll": "5"}}),
        (413, "32 MiB", {"content": b"x" * (33 << 20)}),
        (400, "The body is empty", {}),
        (415, "Forms are refused", {"data": {"a": "b"}}),
        (415, "Content-Encoding", {"content": b"x", "headers": {"Content-Encoding": "gzip"}}),
    ],
)
def test_bad_requests_get_an_explanation(http, status, says, request_):
    refused = http.put("/kv/a", **request_)
    assert refused.status_code == status, refused.text
    assert refused.headers["Content-Type"] == "application/problem+json"
    assert says in refused.json()["detail"]
    assert http.get("/kv/a").status_code == 404


def pages(http: httpx.Client, **options: Any) -> list[dict[str, Any]]:
    items: list[dict[str, Any]] = []
    cursor: dict[str, str] = {}
    while True:
        page = http.get("/kv", params={**options, **cursor}).json()
        assert len(page["items"]) <= options.get("limit", 100)
        items += page["items"]
        if page["cursor"] is None:
            return items
        cursor = {"cursor": page["cursor"]}


def test_keys_are_listed_in_pages(http):
    keys = {f"key:{number}" for number in range(230)} | {"*[a", "*[b", "**"}
    http.post("/kv:batch", json=[{"put": key, "value": key} for key in keys])
    for limit in (7, 100, 1000):
        assert sorted(item["key"] for item in pages(http, limit=limit)) == sorted(keys)
    assert {item["key"] for item in pages(http, prefix="*[")} == {"*[a", "*[b"}
    assert {item["key"] for item in pages(http, match="key:?", limit=3)} == {
        f"key:{number}" for number in range(10)
    }
    both = pages(http, prefix="key:1", match="*5", values=1)
    assert {item["value"] for item in both} == {
        key for key in keys if key[:5] == "key:1" and key[-1] == "5"
    }
    for wrong in (
        {"limit": 0},
        {"limit": 1001},
        {"cursor": "x"},
        {"cursor": "99-1"},
        {"values": 2},
    ):
        assert http.get("/kv", params=wrong).status_code == 400


def test_a_listing_omits_large_values_and_shortens_its_pages(http):
    http.post("/command", json=["SETRANGE", "large", 2_000_000, "x"])
    for number in range(17):
        http.post("/command", json=["SET", number, "x" * 1_000_000])
    assert http.get("/kv?values=1").json()["cursor"] is not None
    items = {item["key"]: item for item in pages(http, values=1)}
    large = items.pop("large")
    assert (large["omitted"], "value" in large) == ("too_large", False)
    assert [len(item["value"]) for item in items.values()] == [1_000_000] * 17


def test_a_batch_runs_many_operations(http):
    done = http.post(
        "/kv:batch",
        json=[
            {"put": "a", "value": {"n": 1}, "ttl": 100},
            {"create": "a", "value": 2},
            {"patch": "a", "value": {"m": 2}},
            {"get": "a"},
            {"delete": "a", "if_match": "other"},
            {"delete": "a"},
            {"get": "a"},
            {"create": "b", "base64": "/w=="},
        ],
    ).json()
    assert [each["status"] for each in done] == [201, 409, 200, 200, 412, 204, 404, 201]
    assert done[3]["value"] == {"n": 1, "m": 2}
    refused = http.post("/kv:batch", json=[{"put": "c", "value": 1}, {"put": "d"}])
    assert refused.status_code == 400
    assert refused.json()["detail"].startswith("Operation 1: ")
    assert http.get("/kv/c").status_code == 404
