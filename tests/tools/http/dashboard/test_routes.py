"""The routes behind the key browser and the Diagnose page."""

import base64
from collections import Counter

import pytest

from tests.harness.wait import wait_until

pytestmark = pytest.mark.system


def listing(http, query):
    """Return the groups with their counts, and the keys, of a whole scan."""
    groups, keys, cursor = Counter(), [], "0"
    while cursor:
        page = http.get(f"/browse?{query}&cursor={cursor}").json()
        groups.update({str(group["prefix"]): group["count"] for group in page["groups"]})
        keys += page["keys"]
        cursor = page["cursor"]
    return groups, keys


def test_a_prefix_is_literal_and_may_be_binary(http):
    binary = {"base64": base64.b64encode(b"\xff:1").decode()}
    for key in "a*:x:1", "a*:x:2", "a*:y", "ab:y", binary:
        http.post("/command", json=["SET", key, "value", "EX", 1000]).raise_for_status()
    # On a busy machine, a slow node looks unreachable for a moment, and its partitions are skipped.
    wait_until(lambda: listing(http, "prefix=a*:") == ({"a*:x:": 2}, ["a*:y"]))
    wait_until(lambda: listing(http, "prefix=%FF:") == ({}, [binary]))
    wait_until(lambda: listing(http, "match=*x:2") == ({}, ["a*:x:2"]))
    found, missing = http.post("/browse/details", json=[binary, "missing"]).json()
    assert (found["key"], found["type"], missing["type"]) == (binary, "string", "none")
    assert 0 < found["ttl_ms"] <= 1_000_000
    assert found["memory_bytes"] > len("value")


def test_details_have_the_etags_of_values_that_are_cheap_to_read(http):
    for argv in ["HSET", "small", "a", 1], ["SETRANGE", "large", 5_000_000, "x"]:
        http.post("/command", json=argv).raise_for_status()
    found = http.post("/browse/details?etags=true", json=["large", "small", "missing"]).json()
    etag = http.get("/kv/small").headers["ETag"].strip('"')
    assert [each["etag"] for each in found] == [None, etag, None]


def test_bad_input_is_refused(http):
    for path in "browse?cursor=x", "history?seconds=3601", "history?after=nan", "browse?other=1":
        assert http.get(path).status_code == 400, path
    for keys in [{}], [{"base64": "!"}], [1], ["key"] * 201:
        assert http.post("/browse/details", json=keys).status_code == 400, keys


def test_a_user_learns_which_commands_it_may_not_run(http):
    rules = ["on", ">pw", "%R~*", "~own:*", "+@read", "+set", "+eval"]
    http.post("/command", json=["ACL", "SETUSER", "editor", *rules]).raise_for_status()

    def denied(*key):
        argv = ["RESPKV.DENIED", "get SET eval del client|kill frob", *key]
        return http.post("/command", json=argv, auth=("editor", "pw")).json()["result"]

    try:
        assert denied() == denied("own:1") == ["del", "client|kill"]
        assert denied("other") == ["SET", "del", "client|kill"]
    finally:
        http.post("/command", json=["ACL", "DELUSER", "editor"])
