"""/command and /upstash, on a standalone server and on a cluster."""

import json
import subprocess
from pathlib import Path

import pytest
import redis
import upstash_redis

from respkv.data.commands.table import BLOCKING, TABLE
from respkv.tools.http.backend.commands import _REFUSED
from tests.harness.http_server import HttpServer

pytestmark = pytest.mark.system

NODE_CLIENT = Path(__file__).parents[2] / "node_client"


def test_commands_are_routed_to_their_keys(http):
    def run(*argv):
        answer = http.post("/command", json=argv)
        return answer.json().get("result", answer.json().get("detail"))

    assert run("SET", "a", 1) == "OK"
    assert run("set", "b", {"base64": "/w=="}) == "OK"
    assert run("MGET", "a", "b", "c") == ["1", {"base64": "/w=="}, None]
    assert sorted(run("KEYS", "*")) == ["a", "b"]
    assert run("DBSIZE") == 2
    assert run("EXISTS", "a", "b", "c") == 2
    assert run("EVAL", "return {KEYS[1], 1}", 1, "c") == ["c", 1]
    assert run("EVAL", "return {redis.error_reply('ERR no')}", 0) == [{"error": "no"}]
    assert run("DEL", "a", "b", "c") == 2
    assert run("GET") == "ERR wrong number of arguments for 'get' command"
    assert run("RPUSH", "list", "x") == 1
    assert run("GET", "list").startswith("WRONGTYPE ")
    assert run("NOSUCH").startswith("ERR unknown command")


@pytest.mark.parametrize(
    ("argv", "says"),
    [
        (["SUBSCRIBE", "news"], "a persistent connection"),
        (["multi"], "/upstash/multi-exec"),
        (["BLPOP", "a", 0], "poll instead"),
        (["XREAD", "BLOCK", 0, "STREAMS", "a", "$"], "with BLOCK"),
        (["CLIENT", "REPLY", "OFF"], "share connections"),
        (["SUBSCRIBE news"], "just the command name"),
        ([], "as an array"),
        ({"SET": "a"}, "as an array"),
        (["SET", "a", None], "An argument must be"),
        (["SET", "a", "\ud800"], "surrogate"),
    ],
)
def test_unsupported_requests_are_refused_with_a_reason(http, argv, says):
    headers = {"Content-Type": "application/json"}
    refused = http.post("/command", content=json.dumps(argv), headers=headers)
    assert refused.status_code == 400
    assert says in refused.json()["detail"]


def test_every_blocking_command_is_refused():
    blocking = {name for name, command in TABLE.items() if command.flags & BLOCKING}
    assert {name.upper() for name in blocking} - _REFUSED.keys() == {b"XREAD", b"XREADGROUP"}


def test_upstash_for_python_runs_unchanged(http, served):
    with upstash_redis.Redis(f"{served.address}/upstash", "any", rest_retries=0) as client:
        assert client.set("{u}a", "bär", ex=100)
        assert client.get("{u}a") == "bär"
        assert client.mget("{u}a", "other") == ["bär", None]
        assert client.hset("hash", values={"a": "1", "b": "ü"}) == 2
        assert client.hgetall("hash") == {"a": "1", "b": "ü"}
        pipeline = client.pipeline()
        pipeline.set("n", 1)
        pipeline.incr("n")
        pipeline.dbsize()
        assert pipeline.exec() == [True, 2, 3]
        transaction = client.multi()
        transaction.incr("n")
        transaction.get("n")
        assert transaction.exec() == [3, "3"]
        assert sorted(client.keys("*")) == ["hash", "n", "{u}a"]
        with pytest.raises(upstash_redis.errors.UpstashError, match="wrong number of arguments"):
            client.execute(["GET"])


@pytest.mark.ecosystem
def test_upstash_for_node_runs_unchanged(http, served):
    mode = "cluster" if served.get("/node-info")["is_cluster"] else "standalone"
    command = ["node", str(NODE_CLIENT / "upstash.mjs"), f"{served.address}/upstash", mode]
    run = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert run.returncode == 0, run.stdout + run.stderr


def test_upstash_commands_in_the_path(http):
    token = {"Authorization": "Bearer any"}
    assert http.get("/upstash/set/a%2Fb/x%20y?EX=100", headers=token).json() == {"result": "OK"}
    assert http.get("/upstash/get/a%2Fb", headers=token).json() == {"result": "x y"}
    assert http.get("/upstash/ttl/a%2Fb", headers=token).json()["result"] > 0
    assert http.post("/upstash/set/body", headers=token, content=b"{}").json() == {"result": "OK"}
    assert http.get("/upstash/get/body", headers=token).json() == {"result": "{}"}
    refused = http.get("/upstash/flushall")  # no token, as when a browser follows a link
    assert refused.status_code == 401
    assert refused.json().keys() == {"error"}
    assert http.get("/upstash/nosuch", headers=token).status_code == 400


def test_a_transaction_returns_errors_alongside_results(http):
    replies = http.post(
        "/upstash/multi-exec", json=[["SET", "a", "x"], ["INCR", "a"], ["GET", "a"]]
    ).json()
    assert [*map(list, replies)] == [["result"], ["error"], ["result"]]
    refused = http.post("/upstash/multi-exec", json=[["SET", "a", "y"], ["GET"]])
    assert refused.status_code == 400
    assert http.get("/kv/a").json() == {"value": "x"}


def test_the_nodes_password_is_required(tmp_path, server):
    with redis.Redis(port=server.port) as client:
        client.config_set("requirepass", "secret")
        try:
            with HttpServer(server.port, "--password", "secret") as process:
                with process.client() as http:
                    assert http.get("/kv/a").status_code == 401
                    for user, status in ("any", 401), ("default", 404), ("", 404):
                        assert http.get("/kv/a", auth=(user, "secret")).status_code == status
                    response = http.post("/upstash", json=["PING"])
                    assert (response.status_code, "error" in response.json()) == (401, True)
                with upstash_redis.Redis(f"{process.address}/upstash", "secret") as upstash:
                    assert upstash.ping() == "PONG"
        finally:
            client.execute_command("AUTH", "secret")
            client.config_set("requirepass", "")


def test_a_document_is_read_patched_and_deleted_as_a_key(http):
    value = {"id": 2**63 - 1, "text": "1", "old": [1.5]}
    http.post("/command", json=["JSON.SET", "d", "$", json.dumps(value)]).raise_for_status()
    before = http.get("/kv/d")
    assert before.json() == {"type": "ReJSON-RL", "value": value}
    patch = {"json": {"value": {"old": None}}, "headers": {"If-Match": before.headers["ETag"]}}
    after = http.patch("/kv/d?ttl=100", **patch)
    assert after.json() == {"type": "ReJSON-RL", "value": {"id": 2**63 - 1, "text": "1"}}
    assert http.patch("/kv/d", **patch).status_code == 412
    calls = [["JSON.GET", "d", "$.text"], ["PERSIST", "d"], ["FT._LIST"]]
    replies = http.post("/upstash/pipeline", json=calls).json()
    assert [each["result"] for each in replies] == ['["1"]', 1, []]
    assert http.delete("/kv/d", headers={"If-Match": after.headers["ETag"]}).status_code == 204


def test_a_bloom_filter_is_described_and_deleted_as_a_key(http):
    http.post("/command", json="BF.INSERT f NONSCALING ITEMS a".split()).raise_for_status()
    before = http.get("/kv/f")
    assert before.json()["value"]["Number of items inserted"] == 1
    http.post("/command", json=["BF.ADD", "f", "b"]).raise_for_status()
    assert http.delete("/kv/f", headers={"If-Match": before.headers["ETag"]}).status_code == 412
    assert http.delete("/kv/f", headers={"If-Match": http.get("/kv/f").headers["ETag"]}).is_success
