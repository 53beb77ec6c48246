"""Commands run at most once and in order, and values come back as they were sent."""

import hashlib

import pytest

from tests.tools.http.api.conftest import run
from tests.tools.http.test_kv import command

pytestmark = pytest.mark.system

JSON = {"Content-Type": "application/json"}
NUMBERS = b"[12345678901234567.89,1.10,-0,1E400,1e-400,%b]" % (b"9" * 5000)


def test_a_script_whose_error_reads_like_the_nodes_runs_once(http, served):
    script = "redis.call('INCR', KEYS[1]) return redis.error_reply(ARGV[1])"
    owner = served.get("/cluster/owner/n")["slot"], served.get("/node-info")["port"]
    for error in (
        "TRYAGAIN The leader of this slot is changing; the command was not executed",
        "MOVED {} 127.0.0.1:{}".format(*owner),
        *("MOVED x", "CLUSTERDOWN Hash slot not served", "LOADING x", "OOM x", "BUSY x"),
        *("NOAUTH x", "CROSSSLOT x", "ERR max number of clients reached"),
    ):
        argv = ["EVAL", script, 1, "n", error]
        refused = http.post("/command", json=argv)
        assert (refused.status_code, refused.json()["detail"]) == (400, error)
        for path in ("/upstash/pipeline", "/upstash/multi-exec"):
            assert http.post(path, json=[argv]).json() == [{"error": error}]
        assert command(http, "GETDEL", "n") == "3"


def test_a_pipeline_runs_in_order_across_keys(http):
    keys = [f"{{{number // 3}}}{number}" for number in range(30)]
    now = "local time = redis.call('TIME') return time[1] * 1e6 + time[2]"
    commands = [each for key in keys for each in (["SET", key, 1], ["EVAL", now, 1, key])]
    commands += [["DBSIZE"], ["DEL", *keys], ["GET", keys[0]]]
    results = [each["result"] for each in http.post("/upstash/pipeline", json=commands).json()]
    assert results[1:-3:2] == sorted(results[1:-3:2])
    assert results[-3:] == [30, 30, None]


@pytest.mark.parametrize("padding", [0, 600_000], ids=["inline", "in a worker"])
def test_numbers_keep_their_text_on_every_route(http_standalone, padding):
    value = b'{"n":%b,"half":"\\ud83d"}' % NUMBERS
    with http_standalone.client() as http:
        for method, path, body, stored in (
            ("PUT", "/kv/a", b'{"value":%b}' % value, value),
            ("PATCH", "/kv/a", b'{"value":{"m":2.50}}', value[:-1] + b',"m":2.50}'),
            ("POST", "/kv:batch", b'[{"put":"a","value":%b,"ttl":6e2}]' % value, value),
            ("POST", "/command", b'["SET","a",0.10]', b"0.10"),
            ("POST", "/upstash", b'["SET","a",%b]' % value, value),
            ("POST", "/upstash/pipeline", b'[["SET","a",1e3]]', b"1e3"),
        ):
            assert http.request(
                method, path, content=body + b" " * padding, headers=JSON
            ).is_success
            assert http.get("/kv/a").content == b'{"value":%b}' % stored


def test_a_command_with_many_arguments_arrives_whole(locked):
    items = [str(number) for number in range(45_000)]
    assert run(locked, "RPUSH", "many", *items) == len(items)
    assert run(locked, "LPOP", "many", len(items)) == items


@pytest.mark.parametrize("flags", ["{},no-writes", "no-writes,{}", "allow-oom,{},no-writes"])
def test_a_script_with_upstashs_flag_keeps_its_sha_and_its_other_flags(http, flags):
    def upstash(*argv):
        return http.post("/upstash", json=argv).json()

    alone = "#!lua flags=allow-key-locking\nreturn 1"
    assert upstash("EVAL", alone, 0) == {"result": 1}
    script = f"#!lua flags={flags.format('allow-key-locking')}\nreturn redis.call(ARGV[1], KEYS[1])"
    assert upstash("SCRIPT", "FLUSH") == {"result": "OK"}
    sha = hashlib.sha1(script.encode()).hexdigest()
    assert upstash("EVALSHA", sha, 1, "a", "EXISTS")["error"].startswith("NOSCRIPT ")
    assert upstash("SCRIPT", "LOAD", script) == {"result": sha}
    assert upstash("SCRIPT", "EXISTS", sha) == {"result": [1]}
    assert upstash("EVALSHA", sha, 1, "a", "EXISTS") == {"result": 0}
    assert "read-only" in upstash("EVALSHA", sha, 1, "a", "INCR")["error"]
