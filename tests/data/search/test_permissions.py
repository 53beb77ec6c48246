"""No user finds or deletes a key that it may not access."""

import pytest

from respkv.data.acl.user import user_of
from tests.data.search.test_consistency import MANY, fill
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedReplicatedCluster

CREATE = "FT.CREATE idx PREFIX 2 doc: secret: SCHEMA n NUMERIC"
SEARCH = "FT.SEARCH idx * NOCONTENT"
CALL = '"return redis.pcall(unpack(ARGV))" 0'


@pytest.fixture
def group():
    with SimulatedReplicatedCluster() as group:
        assert InlineClient(group.leader()).pipeline(CREATE, "HSET secret:1 n 1") == [b"OK", 1]
        yield group


def set_rules(group, rules):
    assert InlineClient(group.leader())(f"ACL SETUSER ann reset on >pw {rules}") == b"OK"


def replies_on_every_path(client, line):
    seconds, microseconds = map(int, client("TIME"))
    return [
        client(line),
        client(f"RESPKV.ONCE me {seconds * 10**6 + microseconds} {line}"),
        client(f"EVAL {CALL} {line}"),
        client.pipeline("EVAL return 0", line)[-1],
        client.pipeline("MULTI", line, "EXEC")[-1][0],
        client.pipeline("MULTI", line, "DEL doc:none", "EXEC")[-1][0],
    ]


@pytest.mark.slow
def test_a_search_needs_all_prefixes(group):
    for rules, is_allowed in {
        "~doc:* ~secret:*": True,
        "~doc:* %R~s*": True,
        "~doc:* (%R~* +ft.search)": True,
        "~doc:*": False,
        "~doc:* ~secret:?": False,
        "~doc:* ~secret:1*": False,
        "~doc:* %W~secret:*": False,
        "~doc:* (~* +set)": False,
    }.items():
        set_rules(group, f"+@all {rules}")
        for node in (group.leader(), group.followers()[0]):
            for reply in replies_on_every_path(InlineClient(node, "ann pw"), SEARCH):
                assert reply == [1, b"secret:1"] if is_allowed else "NOPERM" in str(reply), rules


@pytest.mark.slow
def test_the_other_commands_need_them_too(group):
    set_rules(group, "+@all ~doc:*")
    client = InlineClient(group.followers()[0], "ann pw")
    for line in (
        "FT.INFO idx",
        "FT.DROPINDEX idx",
        "FT.CREATE all SCHEMA n TAG",
        "FT.AGGREGATE idx *",
        "FT.CURSOR READ idx 1",
        "FT.ALTER idx SCHEMA ADD m TAG",
    ):
        assert ["NOPERM" in str(each) for each in replies_on_every_path(client, line)] == [True] * 6
    assert client("FT.CREATE own PREFIX 1 doc: SCHEMA n TAG") == b"OK"


def test_a_denial_names_the_prefixes_and_is_logged(group):
    set_rules(group, "+@all ~doc:*")
    admin = InlineClient(group.leader())
    assert InlineClient(group.leader(), "ann pw")(SEARCH).endswith("needs %R~doc:* %R~secret:*")
    assert b"secret:*" in admin("ACL LOG")[0]
    assert b"'secret:*'" in admin(f"ACL DRYRUN ann {SEARCH}")
    set_rules(group, "+@all %R~doc:* %R~secret:*")
    assert admin(f"ACL DRYRUN ann {SEARCH}") == b"OK"
    assert b"'doc:*'" in admin("ACL DRYRUN ann FT.DROPINDEX idx DD")


@pytest.mark.slow
def test_dd_needs_write_access(group):
    set_rules(group, "+@all ~doc:* %R~*")
    fill(InlineClient(group.leader()))
    for node in (group.leader(), group.followers()[0]):
        replies = replies_on_every_path(InlineClient(node, "ann pw"), "FT.DROPINDEX idx DD")
        assert ["NOPERM" in str(each) for each in replies] == [True] * 6
    assert group.leader().call("DBSIZE") == MANY + 1


def test_a_revocation_applies_to_a_queued_search(group):
    set_rules(group, "+@all ~* &*")
    client = InlineClient(group.followers()[0], "ann pw")
    assert client.pipeline("MULTI", SEARCH) == [b"OK", b"QUEUED"]
    set_rules(group, "+@all ~doc:*")
    assert "NOPERM" in str(client("EXEC"))


def test_monitor_hides_the_queries_of_others(group):
    set_rules(group, "+@all ~doc:*")
    monitor = InlineClient(group.leader(), "ann pw")
    assert monitor("MONITOR") == b"OK"
    assert InlineClient(group.leader())(SEARCH)[0] == 1
    lines = iter(monitor.reply, None)
    assert next(line for line in lines if b"FT.SEARCH" in line).endswith(b'"(redacted)"')


def test_rules_that_an_earlier_release_stored_grant_no_new_kind_of_access():
    new = {b"FT.AGGREGATE", b"FT.CURSOR", b"FT.ALTER"}
    for stored, granted in {
        b"-@all +@write +@read": new,
        b"-@all +@write +@read -ft.create": new - {b"FT.ALTER"},
        b"+@all -ft.create -ft.dropindex -ft._list -respkv.indexes -ft.search -ft.info": set(),
        b"+@all -ft.create -ft.search +ft.aggregate": {b"FT.AGGREGATE"},
    }.items():
        user = user_of(stored)
        assert user.root.commands & new == user_of(user.describe()).root.commands & new == granted
