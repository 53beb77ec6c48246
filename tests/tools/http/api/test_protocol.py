"""HEAD, preconditions, header limits and malformed requests."""

import socket

import pytest

from tests.harness.http_server import value_of
from tests.harness.wait import WAIT_TIMEOUT_SECONDS

pytestmark = pytest.mark.system

DATE = "Sat, 01 Jan 2000 00:00:00 GMT"
JSON = {"Content-Type": "application/json"}


@pytest.fixture
def admin(locked):
    locked.headers["Authorization"] = "Bearer admin:secret"
    locked.put("/kv/a", json={"value": 1})
    return locked


def test_head_works_wherever_get_does(admin):
    routes = admin.get("/openapi.json").json()["paths"]
    paths = [path for path, methods in routes.items() if "get" in methods and "{" not in path]
    for path in (*paths, "/", "/docs", "/kv/a", "/upstash/get/a", "/upstash/subscribe/a"):
        head = admin.head(path)
        with admin.stream("GET", path) as get:  # on the same connection, so HEAD has ended
            assert head.status_code == get.status_code, path
            assert head.headers["Content-Type"] == get.headers["Content-Type"]
    assert admin.put("/status").headers["Allow"] == "GET, HEAD"


def test_no_write_ignores_a_precondition(admin):
    tag = admin.get("/kv/a").headers["ETag"]
    for headers in (
        [("If-Match", f'{tag[:-1]}0"')],
        [("If-None-Match", "*")],
        [("If-None-Match", '"0"'), ("If-None-Match", tag)],
        *([(name, DATE)] for name in ("If-Unmodified-Since", "If-Modified-Since", "If-Range")),
    ):
        for method, path, body in (
            *((method, "/kv/a", {"value": 2}) for method in ("PUT", "POST", "PATCH", "DELETE")),
            ("POST", "/kv", {"value": 2}),
            ("POST", "/kv:batch", [{"delete": "a"}]),
            ("POST", "/command", ["DEL", "a"]),
            ("POST", "/upstash/del/a", None),
        ):
            refused = admin.request(method, path, json=body, headers=headers)
            assert refused.status_code == 412, (method, path, headers)
    assert admin.post("/kv/new", json={"value": 2}, headers={"If-Match": "*"}).status_code == 412
    assert value_of(admin.get("/kv/a")) == 1


def test_reads_honour_preconditions(admin):
    for path in ("/kv", "/", "/health/live", "/events"):
        assert admin.get(path, headers={"If-Match": '"0"'}).status_code == 412
        assert admin.get(path, headers={"If-None-Match": "*"}).status_code == 304
    assert admin.get("/", headers={"If-Match": admin.get("/").headers["ETag"]}).status_code == 200


@pytest.mark.parametrize(
    ("status", "rest"),
    [
        (200, b"X: %b\r\nContent-Length: 1\r\n\r\n1" % (b"a" * 60_000)),
        (431, b"X: %b\r\n\r\n" % (b"a" * 70_000)),
        (431, b"X: %b" % (b"a" * 1_000_000)),
        (431, b"X: a\r\n" * 20_000),
        (200, b"Content-Length: %b1\r\n\r\n1" % (b"0" * 5000)),
        (400, b"Content-Range: bytes 0-0/5\r\nContent-Length: 1\r\n\r\n2"),
        (400, b"Connection: Upgrade\r\nUpgrade: h2c\r\nContent-Length: 1\r\n\r\n2"),
    ],
    ids=["long", "too long", "endless", "too many", "zeros", "partial", "upgrade"],
)
def test_unusual_headers(admin, locked_port, status, rest):
    with socket.create_connection(("127.0.0.1", locked_port), WAIT_TIMEOUT_SECONDS) as link:
        link.sendall(b"PUT /kv/a HTTP/1.1\r\nAuthorization: Bearer admin:secret\r\n")
        link.sendall(b"Host: localhost\r\nContent-Type: text/plain\r\n" + rest)
        assert int(link.recv(4096).split()[1]) == status
    assert value_of(admin.get("/kv/a")) == 1


def test_malformed_input_is_never_a_server_error(admin):
    values = [
        b"1e400",
        b'"\\ud83d"',
        b'{"\\ud83d":1}',
        b"null",
        b"9" * 5000,
        b'"\xff"',
        b'"\\u0000"',
    ]
    values += [b'{"a":' * depth + b"1" + b"}" * depth for depth in (500, 970, 5000)]
    for method, path, body in (
        ("PATCH", "/kv/a", b'{"value":%b}'),
        ("POST", "/kv:batch", b'[{"put":"a","value":1,"ttl":%b}]'),
        ("POST", "/kv:batch", b'[{"get":"a",%b:1}]'),
        ("POST", "/kv:batch", b'[{"delete":"a","if_match":%b}]'),
        ("POST", "/upstash/pipeline", b'[["EVAL","return",%b],["SCRIPT"],["EVAL"],["SCAN"]]'),
        ("POST", "/command", b"[%b]"),
        ("POST", "/session", b'{"user":%b,"password":""}'),
        ("POST", "/cluster/nodes", b'{"id":%b}'),
        ("PUT", "/cluster/copies", b'{"copies":%b}'),
    ):
        for value in values:
            status = admin.request(method, path, content=body % value, headers=JSON).status_code
            assert status < 500, (body, value)
    nested = "local t = {} for i = 1, 700 do t = {t} end return t"
    assert admin.post("/command", json=["EVAL", nested, 0]).status_code < 500
    for path in ("/upstash/", "/upstash%2Fping", "/static-offline-docs/%00", "/kv?match=[%ff"):
        assert admin.get(path).status_code < 500, path
    assert admin.get("/status/", headers={"Host": "["}).status_code < 500
    assert admin.get("/kv", headers={"Authorization": b"Basic \xe4"}).status_code == 401
