"""`respkv backup log`: what it shows, and filters that could never match."""

import re
import shutil

import pytest

import respkv
from respkv.data.wire.run import encode_command
from tests.harness.wait import wait_until
from tests.releases.contents import Archive
from tests.tools.backup.tools import (
    create,
    fail,
    logged_writes,
    quiet_moment,
    restore_into,
    run,
    succeed,
)
from tests.tools.backup.undoing import logged_in

pytestmark = pytest.mark.system


def test_subcommands_are_shown_and_patterns_add_up(source, url):
    source.run("XGROUP CREATE jobs workers 0 MKSTREAM", "XGROUP DESTROY jobs workers")
    source.run("ACL SETUSER reader on", "ACL DELUSER reader", "SET a 1", "SET b 1", "SET c 1")
    create(url, source)
    found = logged_writes(url, "--command", "xgroup", "--command", "acl")
    assert [(each["subcommand"], each["keys"]) for each in found] == [
        ("CREATE", ["jobs"]), ("DESTROY", ["jobs"]), ("SETUSER", []), ("DELUSER", []),
    ]  # fmt: skip
    found = logged_writes(url, "--match", "a", "--match", "c")
    assert [each["keys"] for each in found] == [["a"], ["c"]]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (("--command", "FLUSHAL"), "is not a command"),
        (("--command", "eval"), "logged as the commands that it called"),
        (("--command", "get"), "is not a write"),
        (("--since", "-1m", "--until", "-1h"), "swap them"),
        (("--key", "user:1"), "use --match"),
        (("--user", ""), "the name is empty"),
        (("--limit", "-1"), "or 0 for all"),
    ],
)
def test_a_filter_that_cannot_match_is_refused(url, options, message):
    assert message in fail("backup", "log", url, *options)


def test_a_missing_object_is_named_and_stops_a_prune(source, target, url):
    source.run("SET early 1")
    create(url, source)
    source.run("SET late 1")
    create(url, source)
    (url / "generation-00000002" / "log-0000000001").unlink()
    searched = run("backup", "log", url)
    assert (searched.status, "SET early" in searched.out) == (1, True)
    for arguments in (("log", url), ("list", url), ("prune", url, "--keep-last", 1)):
        assert "log-0000000001 is missing" in fail("backup", *arguments)
    assert "--generation 1" in fail("restore", url, "--port", target.port)
    assert succeed("restore", url, "--generation", 1, "--port", target.port)["keys"] == 1


def test_writes_are_listed_however_they_came_in(source, target, url, tmp_path):
    target.run("SET restored 1", db=2)
    create(tmp_path / "other", target)
    restore_into(source, tmp_path / "other")
    with respkv.connect(f"redis://127.0.0.1:{source.port}") as client:
        client.incr("once")
        client.pipeline(transaction=False).incr("piped-1").incr("piped-2").execute()
        client.pipeline().incr("queued").execute()
        client.eval("redis.call('INCR', KEYS[1])", 1, "scripted")
    create(url, source)
    listed = {(each["db"], key.encode()) for each in logged_writes(url) for key in each["keys"]}
    assert listed == source.all_keys()
    assert len(listed) == 6


def test_a_write_in_an_imported_batch_can_be_undone(source, target, url):
    batch = b"".join(encode_command(each.split()) for each in (b"SELECT 3", b"SET a 1", b"DEL a"))
    source.call("RESPKV.IMPORT", "APPLY", "any", "origin", "", "1", batch)
    source.call("RESPKV.IMPORT", "END", "any", "")
    create(url, source)
    stored, deleted = logged_writes(url, "--match", "a")
    assert (stored["command"], deleted["command"], deleted["db"]) == ("SET", "DEL", 3)
    restore_into(target, url, "--before", deleted["id"])
    assert target.run("GET a", db=3) == [b"1"]


def test_the_result_of_a_geo_search_is_listed_by_its_key(source, target, url):
    source.run("GEOADD places 1 1 home", "SET near 1", "GEORADIUS places 1 1 1 km STORE near")
    create(url, source)
    _, stored = logged_writes(url, "--match", "near")
    assert (stored["command"], stored["keys"]) == ("RESPKV.GEOSTORE", ["near"])
    restore_into(target, url, "--before", stored["id"])
    assert target.run("GET near") == [b"1"]


@pytest.mark.parametrize("mode", ["source", "replicated", "cluster"])
def test_every_write_names_its_user_through_every_node(request, url, mode):
    deployment = request.getfixturevalue(mode)
    library = "#!lua name=l\nredis.register_function('f', function(k) redis.call('INCR', k[1]) end)"
    script = "redis.call('SET', KEYS[1], 1); redis.call('DEL', KEYS[1])"
    users = [logged_in(deployment, f"user{port}") for port in deployment.ports]
    since, expected = quiet_moment(), []
    for port, user in zip(deployment.ports, users, strict=True):
        names = ["ACL", "FUNCTION", "FUNCTION", "INCR", "SET", "DEL", "JSON.SET", "JSON.SET"]
        user.call("ACL", "SETUSER", "other", port=port)
        user.call("FUNCTION", "LOAD", library, port=port)
        with user.connect(port if mode == "replicated" else user.router()("k")) as client:
            client.pipeline(("FCALL", "f", "1", "k"), ("EVAL", script, "1", "k"))
            client.pipeline(("JSON.SET", "k", "$", "[1]"), ("JSON.SET", "k", "$[?(@==1)]", "2"))
        user.call("FUNCTION", "FLUSH", port=port)
        user.call("FLUSHALL", port=port)
        user.call("CONFIG", "SET", "acllog-max-len", "128", port=port)
        names += ["FLUSHALL"] + ["CONFIG"] * (mode != "source")
        expected += [(f"user{port}", name) for name in names]
    create(url, deployment)
    found = logged_writes(url, "--since", since)
    assert sorted([(each["user"], each["command"]) for each in found]) == sorted(expected)
    own = logged_writes(url, "--user", users[-1].login[0], "--user", "nobody")
    assert len(own) == len(names)


def test_a_filter_by_user_counts_the_writes_that_name_none(tmp_path):
    shutil.unpack_archive(Archive("0.8.0", "standalone", is_backup=True).path, tmp_path)
    words = "backup", "log", tmp_path / "backup", "--limit", 0
    anonymous = [each for each in succeed(*words)["writes"] if each["user"] is None]
    assert succeed(*words, "--user", "nobody")["unjudged"] == len(anonymous) > 0
    assert f"Could not judge {len(anonymous)} write" in run(*words, "--user", "nobody").err


def test_values_show_a_keys_history_with_its_expiry(source, url):
    source.run(("SET", b"k\xff", b"\0\xfe", "PXAT", "4000000000000"), ("APPEND", b"k\xff", "a b"))
    source.run(("PERSIST", b"k\xff"), ("PEXPIRE", b"k\xff", "1"), "SET other 1 PX 1")
    wait_until(lambda: source.info("expired_keys") == "2")
    create(url, source)
    found = logged_writes(url, "--match", "k?", "--values")
    key, time = {"base64": "a/8="}, "2096-10-02T07:06:40.000Z"
    assert [(each["command"], each["arguments"], each["expires"]) for each in found[:3]] == [
        ("SET", [key, {"base64": "AP4="}, "PXAT", "4000000000000"], [time]),
        ("APPEND", [key, "a b"], [time]),
        ("PERSIST", [key], [None]),
    ]
    assert [(each["command"], each["keys"]) for each in found[3:]] == [
        ("PEXPIRE", [key]), ("EXPIRED", [key]),
    ]  # fmt: skip
    assert logged_writes(url, "--match", "k?", "--values", "--limit", 2) == found[3:]
    shown = run("backup", "log", url, "--values").out
    assert rf"APPEND 'k\xff' 'a b'  ('k\xff' expires {time})" in shown
    assert "a b" not in run("backup", "log", url).out + run("backup", "log", url, "--json").out


def test_passwords_are_never_shown(replicated, url):
    replicated.call("ACL", "SETUSER", "reader", "on", ">secret", ">second", "~a*")
    replicated.call("CONFIG", "SET", "requirepass", "secret", "acllog-max-len", "128")
    replicated.login = ("secret",)
    replicated.call("CONFIG", "SET", "requirepass", "")
    replicated.login = ()
    create(url, replicated)
    for form in ((), ("--json",)):
        shown = run("backup", "log", url, "--values", *form).out
        assert all(each in shown for each in ("reader on", "~a*", "acllog-max-len"))
        assert not re.search("secret|second|[0-9a-f]{16}", shown)
