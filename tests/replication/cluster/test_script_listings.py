"""In cluster mode, a script lists the keys of its hash tag with KEYS and SCAN."""

import pytest

from tests.replication.cluster.split.splits import split

CALL = "return redis.call(unpack(ARGV))"
SCAN_AND_DELETE = """
local cursor, deleted = '0', 0
repeat
    local page = redis.call('SCAN', cursor, 'COUNT', 3, 'match', KEYS[1] .. ':*')
    for _, key in ipairs(page[2]) do deleted = deleted + redis.call('DEL', key) end
    cursor = page[1]
until cursor == '0'
return deleted
"""
KEYS_AND_DELETE = "return redis.call('DEL', unpack(redis.call('KEYS', KEYS[1] .. ':*')))"


@pytest.mark.parametrize("script", [SCAN_AND_DELETE, KEYS_AND_DELETE], ids=["SCAN", "KEYS"])
@pytest.mark.parametrize("prefix", ["{pages}", "cache:{pages}"])
def test_a_script_deletes_the_keys_of_its_tag(cluster, script, prefix):
    node = cluster.leader_of(b"pages")
    node.pipeline("SET pages kept", *[f"SET {prefix}:{number} v" for number in range(10)])
    assert node.call("EVAL", script, "1", prefix) == 10
    assert node.call("KEYS", "*") == [b"pages"]


def test_other_patterns_get_an_error_that_names_the_rule(cluster):
    node = cluster.leader_of(b"a")
    for call in (
        *("KEYS *", "KEYS a*", "KEYS *{a}", "KEYS {a*}", "KEYS {b}*", "KEYS {}{a}*", "KEYS [{a}]"),
        *("SCAN 0", "SCAN 0 MATCH", "SCAN 0 MATCH {a}* MATCH *", "SCAN 0 TYPE MATCH {a}* x"),
    ):
        assert "begins with the hash tag" in str(node.call("EVAL", CALL, "1", "a", *call.split()))
    assert "its declared keys" in str(node.call("EVAL", CALL, "0", "KEYS", "{a}*"))
    assert node.call("EVAL_RO", CALL, "1", "a", "KEYS", "{a}*") == []


@pytest.mark.slow
def test_a_cursor_that_a_script_returns_misses_no_key_across_a_split(cluster):
    def page(cursor):
        scan = b"SCAN", cursor, b"MATCH", b"{a}*", b"COUNT", b"20"
        return cluster.at_leader(b"EVAL", CALL.encode(), b"1", b"a", *scan, key_at=3)

    keys = {b"{a}%d" % number for number in range(100)}
    node = cluster.leader_of(b"a")
    for key, other in zip(sorted(keys), cluster.keys_led_by(node, 100), strict=True):
        node.pipeline(["SET", key, "v"], ["SET", other, "v"])
    cursor, found = page(b"0")
    for _ in range(4):
        cursor, more = page(cursor)
        found += more
    split(cluster, 12)
    while cursor != b"0":
        cursor, more = page(cursor)
        found += more
    assert set(found) == keys
