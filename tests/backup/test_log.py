"""`respkv backup log`: what it shows, and filters that could never match."""

import pytest

import respkv
from respkv.wire.run import encode_command
from tests.backup.tools import create, fail, logged_writes, restore_into, run, succeed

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
