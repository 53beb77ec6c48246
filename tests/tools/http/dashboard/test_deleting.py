"""Delete warns of every change since the value was shown, and of no other."""

import pytest
from playwright.sync_api import expect

from tests.harness.wait import wait_until
from tests.tools.http.dashboard.browser import box, button, confirm, open_key

pytestmark = pytest.mark.ecosystem

CHANGED = "it has changed since it was shown"
MANY = " ".join(map(str, range(250)))
CHANGES = {  # all but the last three keep the type and the size
    "string": ("SET k a", "SET k b"),
    "long string": ("SETRANGE k 300000 a", "SETRANGE k 200000 b"),
    "hash": ("HSET k f 1", "HSET k f 2"),
    "later page": (f"RPUSH k {MANY}", "LSET k 200 999"),
    "set": ("SADD k a b", "SADD k c; SREM k a"),
    "zset": ("ZADD k 1 m", "ZADD k 2 m"),
    "stream": ("XADD k * a 1", "XADD k MAXLEN 1 * a 1"),
    "group": ("XADD k * a 1", "XGROUP CREATE k workers 0"),
    "json": ("JSON.SET k $ [1]", "JSON.SET k $[0] 2"),
    "ttl": ("SET k a EX 1000", "PERSIST k"),
    "renewed": ("SET k a EX 1000", "EXPIRE k 1001"),
    "type": ("RPUSH k a 1", "DEL k; HSET k a 1"),
    "bloom": ("BF.ADD k a", "BF.ADD k b"),
    "hyperloglog": ("PFADD k a", "PFADD k b"),
}


def write(client, commands):
    for command in commands.split(";"):
        client.execute_command(*command.split())


@pytest.mark.parametrize("name", CHANGES)
def test_only_a_change_before_or_during_the_dialog_is_warned_of(data_page, stored, name):
    create, change = CHANGES[name]
    dialog = data_page.get_by_role("dialog")
    for moment in "never", "before", "during":
        write(stored, create)
        delete = button(open_key(data_page, "k"), "Delete")
        if moment == "before":
            write(stored, change)
        delete.click()
        if moment != "before":
            expect(dialog).not_to_contain_text("Warning")
        if moment == "during":
            write(stored, change)
            button(dialog, "Delete").click()
        if moment != "never":
            expect(dialog).to_contain_text(CHANGED)
        assert stored.exists("k")
        confirm(data_page, "Delete")
        expect(data_page.get_by_text("No key selected")).to_be_visible()
        assert not stored.exists("k")


def test_a_change_just_before_the_deletion_arrives_is_warned_of(data_page, stored):
    def change_first(route):
        stored.hincrby("k", "f")
        route.continue_()

    stored.hset("k", "f", 1)
    button(open_key(data_page, "k"), "Delete").click()
    data_page.route("**/kv:batch*", change_first)
    button(data_page.get_by_role("dialog"), "Delete").click()
    expect(data_page.get_by_role("dialog")).to_contain_text(CHANGED)
    confirm(data_page, "Cancel")
    expect(box(data_page, "Value of f")).to_have_value("2")


def test_a_key_that_keeps_changing_can_be_deleted(data_page, stored):
    stored.incr("k")
    delete = button(open_key(data_page, "k"), "Delete")
    stored.incr("k")
    delete.click()
    expect(data_page.get_by_role("dialog")).to_contain_text(CHANGED)
    stored.incr("k")
    confirm(data_page, "Delete")
    wait_until(lambda: not stored.exists("k"))


def test_a_value_that_is_too_large_to_compare_says_so(data_page, stored):
    stored.rpush("k", *[b"%d" % number + bytes(10_000) for number in range(500)])
    button(open_key(data_page, "k"), "Delete").click()
    expect(data_page.get_by_role("dialog")).to_contain_text("could not be compared")
    confirm(data_page, "Delete")
    wait_until(lambda: not stored.exists("k"))


@pytest.mark.parametrize(("key", "address"), [(b"", ""), (b"..", ".."), (b"\xff", "%5Cxff")])
def test_a_key_of_any_name_is_deleted_only_in_its_database(data_page, stored, key, address):
    stored.set(key, 1)
    stored.copy(key, key, destination_db=1)
    data_page.evaluate("(name) => { location.hash = `#data/${name}?db=1` }", address)
    button(data_page, "Delete").click()
    confirm(data_page, "Delete")
    expect(data_page.get_by_text("No key selected")).to_be_visible()
    assert [*stored.info("keyspace")] == ["db0"]
