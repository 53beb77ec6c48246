"""SCAN returns a key that is replaced during the scan, because no client can see it absent."""

from contextlib import ExitStack
from itertools import cycle

import pytest

from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer

KEYS = [f"{{t}}{number}" for number in range(24)]
SCRIPT = "redis.call('DEL', KEYS[1]) redis.call('RPUSH', KEYS[1], 'v')"
REPLACEMENTS = [
    "MULTI; UNLINK @; HSET @ f v; EXEC",
    "DEL @; SET @ v EX 1000",
    f'EVAL "{SCRIPT}" 1 @',
    "MULTI; RENAME @ {t}away; RENAME {t}away @; EXEC",
    "SET {t}new v; RENAME {t}new @",
    "MULTI; DEL @ {t}0; SET {t}other v; SADD {t}0 m; SADD @ m; DEL {t}other; EXEC",
    "COPY {t}set @ REPLACE",
    "SUNIONSTORE @ {t}set",
    "ZUNIONSTORE @ 1 {t}set",
    "SORT {t}set ALPHA STORE @",
    "MULTI; DEL @; RPUSH @ v; LPOP @; RPUSH @ v; EXEC",
]
WITH_DATABASES = [
    "MULTI; MOVE @ 1; SELECT 1; MOVE @ 0; SELECT 0; EXEC",
    "MULTI; FLUSHDB; SADD {t}set m; MSET "
    + " ".join([f"{key} v" for key in KEYS[::-1]])
    + "; EXEC",
]


def run(client, lines):
    replies = client.pipeline(*lines.split("; "))
    assert not any(isinstance(reply, str) for reply in replies), replies


def missed_by_a_scan(readers, replace):
    """Replace a key that is still ahead after each page; return the keys that no page had."""
    missing, cursor = list(KEYS), b"0"
    turns = cycle(readers)
    while True:
        cursor, found = next(turns)(f"SCAN {cursor.decode()} COUNT 4")
        missing = [key for key in missing if key.encode() not in found]
        if cursor == b"0":
            return missing
        replace(missing[len(missing) // 2] if missing else KEYS[1])


@pytest.mark.parametrize("kind", [SimulatedServer, SimulatedReplicatedCluster, SimulatedCluster])
def test_a_key_that_is_replaced_is_returned(kind):
    with kind() as cluster, ExitStack() as stack:
        is_sharded = kind is SimulatedCluster
        nodes = [cluster.leader_of(b"t")] if is_sharded else cluster.nodes
        clients = [stack.enter_context(InlineClient(node)) for node in nodes]
        writers = cycle(clients)
        run(clients[0], "; ".join([f"SET {key} v" for key in KEYS]) + "; SADD {t}set m")
        for lines in REPLACEMENTS + ([] if is_sharded else WITH_DATABASES):

            def replace(key, lines=lines):
                run(next(writers), lines.replace("@", key))

            assert missed_by_a_scan(clients, replace) == [], lines

        def restore(key):
            client = next(writers)
            assert client.call("RESTORE", key, "0", client(f"DUMP {key}"), "REPLACE") == b"OK"

        assert missed_by_a_scan(clients, restore) == []


def test_a_scan_goes_on_after_all_nodes_have_restarted():
    with SimulatedReplicatedCluster() as cluster:
        cluster.leader().pipeline(*[f"SET {key} v" for key in KEYS])
        cursor, found = cluster.leader().call("SCAN", "0", "COUNT", "12")
        cluster.followers()[0].pipeline("MULTI", f"DEL {KEYS[0]}", f"SET {KEYS[0]} v", "EXEC")
        for node in cluster.nodes:
            node.kill()
        cluster.start(*cluster.nodes)
        for node in cluster.nodes:
            _, rest = node.call("SCAN", cursor, "COUNT", "100")
            assert sorted(found + rest) == sorted(key.encode() for key in KEYS)


def test_a_script_that_deletes_each_page_sees_each_key_once():
    source = """
        local cursor, count = '0', 0
        repeat
          local page = redis.call('SCAN', cursor, 'COUNT', 5)
          cursor, count = page[1], count + #page[2]
          if page[2][1] then redis.call('DEL', page[2][#page[2]]) end
        until cursor == '0'
        return count
    """
    with SimulatedServer() as server:
        server.leader().pipeline(*[f"SET {key} v" for key in KEYS])
        assert server.leader().call("EVAL", source, "0") == len(KEYS)


def test_a_small_set_is_one_page():
    members = [b"member%d" % number for number in range(128)]
    with SimulatedServer() as server:
        server.leader().call("SADD", "set", *members)
        cursor, found = server.leader().call("SSCAN", "set", "0", "COUNT", "10")
        assert (cursor, sorted(found)) == (b"0", sorted(members))
