"""A scan returns whatever is there throughout, and ends, however its value or database changes."""

from random import Random

import pytest

from tests.harness.simulated import SimulatedReplicatedCluster, SimulatedServer

STABLE = [f"stable{number}" for number in range(300)]
KINDS = {
    "set": ("SSCAN", "SREM", lambda key, names: ["SADD", key, *names]),
    "hash": (
        "HSCAN",
        "HDEL",
        lambda key, names: ["HSET", key, *[w for n in names for w in (n, n)]],
    ),
    "zset": (
        "ZSCAN",
        "ZREM",
        lambda key, names: ["ZADD", key, *[w for n in names for w in ("1", n)]],
    ),
}


def renamed(add, remove, names):
    return [add("new", names), "RENAME new key"]


def rebuilt(add, remove, names):
    return [
        "MULTI",
        "DEL key",
        *[add("key", names[at : at + 50]) for at in range(0, 300, 50)],
        "EXEC",
    ]


def added_again(add, remove, names):
    return ["MULTI", [remove, "key", *names[:40]], add("key", names[:40]), "EXEC"]


def swapped(add, remove, names):
    return ["SELECT 1", "DEL key", add("key", names), "SELECT 0", "SWAPDB 0 1"]


def scan(nodes, command, between):
    """Return the names of each page. The nodes take turns."""
    cursor, pages = b"0", []
    while len(pages) < 100:
        cursor, page = nodes[len(pages) % len(nodes)].call(*command, cursor, "COUNT", "40")
        pages.append([name.decode() for name in page if name.startswith(b"stable")])
        if cursor == b"0":
            return pages
        assert int(cursor) < 1 << 31
        between(len(pages))
    raise AssertionError("the scan does not end")


@pytest.mark.parametrize("change", [renamed, rebuilt, added_again, swapped])
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("interval", [1, 5])
def test_no_element_is_missed(kind, change, interval):
    name, remove, add = KINDS[kind]
    random = Random(1)

    def change_it(pages):
        if pages % interval == 0:
            node.pipeline(*change(add, remove, random.sample(STABLE, len(STABLE))))

    with SimulatedServer("--hash-max-listpack-entries", "128") as server:
        node = server.leader()
        node.call(*add("key", STABLE))
        assert set().union(*scan([node], [name, "key"], change_it)) == set(STABLE)


@pytest.mark.parametrize("kind", KINDS)
def test_other_changes_repeat_nothing(kind):
    name, remove, add = KINDS[kind]

    def change_it(pages):
        node.pipeline(
            "MULTI", [remove, "key", f"new{pages - 1}"], add("key", [f"new{pages}"]), "EXEC"
        )

    with SimulatedServer("--hash-max-listpack-entries", "128") as server:
        node = server.leader()
        node.call(*add("key", STABLE))
        assert len(scan([node], [name, "key"], change_it)) == 8


@pytest.mark.slow
def test_a_cursor_is_valid_at_every_node_and_after_a_restart():
    def restart(pages):
        if pages == 3:
            cluster.nodes[0].call("SAVE")
            cluster.nodes[0].kill()
            cluster.start(cluster.nodes[0])

    with SimulatedReplicatedCluster() as cluster:
        cluster.leader().pipeline(["SADD", "new", *STABLE], "RENAME new key")
        assert len(scan(cluster.nodes, ["SSCAN", "key"], restart)) == 8


@pytest.mark.slow
@pytest.mark.parametrize("restarts", [False, True])
def test_no_key_is_missed_in_a_database_that_is_swapped_after_every_page(restarts):
    def fill():
        return [
            "MSET",
            *[word for key in random.sample(STABLE, len(STABLE)) for word in (key, "1")],
        ]

    def swap(pages):
        node.pipeline("SELECT 1", "FLUSHDB", fill(), "SELECT 0", "SWAPDB 0 1")
        if restarts and pages == 1:
            node.call("SAVE")
            node.kill()
            server.start(node)

    with SimulatedServer() as server:
        node, random = server.leader(), Random(1)
        node.call(*fill())
        assert set().union(*scan([node], ["SCAN"], swap)) == set(STABLE)
