"""Keys that share a modification counter do not abort each other's transactions."""

import pytest

from respkv.data.keyspace.watch.table import WATCHED_KEY_BYTES
from tests.data.watch.helpers import KEY, READ, SCRIPT, TWIN, WRITE, runs, write_often
from tests.harness.client import InlineClient
from tests.harness.simulated import (
    SimulatedCluster,
    SimulatedNode,
    SimulatedReplicatedCluster,
    SimulatedServer,
)
from tests.harness.wait import wait_until
from tests.replication.cluster.split.splits import split


@pytest.mark.usefixtures("short_ring")
def test_a_long_watch_notices_only_its_own_key(node: SimulatedNode) -> None:
    with InlineClient(node) as watcher, InlineClient(node) as other, InlineClient(node) as writer:
        for body in (WRITE, READ, SCRIPT):
            for key in (KEY, TWIN):
                assert watcher(f"WATCH {KEY}") == b"OK"
                assert writer.pipeline(f"SET {key} 1", f"DEL {key}") == [b"OK", 1]
                assert other(f"WATCH {KEY}") == b"OK"  # it must not vouch for the earlier WATCH
                assert watcher(f"WATCH {KEY}") == b"OK"  # nor must this one
                write_often(writer, TWIN)
                assert runs(watcher, body) == (key == TWIN), (body, key)
                assert runs(other, READ)


@pytest.mark.usefixtures("short_ring")
def test_a_key_stays_watched_when_another_client_stops_watching_it(node: SimulatedNode) -> None:
    with InlineClient(node) as watcher, InlineClient(node) as other:
        assert other(f"WATCH {KEY}") == watcher(f"WATCH {KEY}") == other("UNWATCH") == b"OK"
        write_often(other, TWIN)
        assert runs(watcher)


@pytest.mark.parametrize("at_leader", [True, False])
def test_a_write_in_flight_aborts_only_for_its_own_key(at_leader: bool) -> None:
    with SimulatedReplicatedCluster() as nodes:
        leader, followers = nodes.leader(), nodes.followers()
        for follower in followers:
            nodes.delay(leader, follower, 0.1)
        own = leader if at_leader else followers[0]
        with InlineClient(own) as watcher, InlineClient(leader) as writer:
            for body in (WRITE, SCRIPT):
                for key in (KEY, TWIN):
                    for write in (f"INCR {key}", SCRIPT.replace(f"{KEY}n", key)):
                        assert watcher(f"WATCH {KEY}") == b"OK"
                        writer.send_all(write)
                        nodes.advance(0.01)
                        assert runs(watcher, body) == (key == TWIN), (body, write)
                        writer.reply()


@pytest.mark.usefixtures("short_ring")
def test_a_long_watch_ends_during_a_wave() -> None:
    with SimulatedReplicatedCluster() as nodes:
        leader = nodes.leader()
        with InlineClient(leader) as watcher, InlineClient(leader) as writer:
            assert watcher(f"WATCH {KEY}") == b"OK"
            write_often(writer, TWIN)
            for follower in nodes.followers():
                nodes.delay(leader, follower, 0.1)
            writer.send_all(SCRIPT.replace(f"{KEY}n", TWIN))
            nodes.advance(0.01)
            assert runs(watcher)


def test_no_counter_is_taken_from_a_wave_that_is_discarded() -> None:
    with SimulatedReplicatedCluster("--cluster-hold-ms", "60000") as nodes:
        leader, other = nodes.leader(), nodes.followers()[0]
        with InlineClient(leader) as watcher, InlineClient(leader) as scripter:
            assert watcher(f"WATCH {KEY}") == b"OK"
            nodes.cut(leader)
            script = f"if not redis.call('GET', '{KEY}') then redis.call('INCR', '{TWIN}') end"
            scripter.send("EVAL", script, "0")
            nodes.advance(0.01)
            watcher.send_all("MULTI", f"SET {KEY} stale", "EXEC")
            nodes.advance(3)
            assert other.call("SET", KEY, "fresh") == b"OK"
            nodes.heal()
            watcher.replies(3)
            assert other.call("GET", KEY) == b"fresh"


@pytest.mark.usefixtures("short_ring")
@pytest.mark.parametrize("key", [KEY, TWIN])
def test_a_long_watch_outlasts_the_leader(key: str) -> None:
    with SimulatedReplicatedCluster() as nodes, InlineClient(nodes.followers()[0]) as watcher:
        leader = nodes.leader()
        assert watcher(f"WATCH {KEY}") == b"OK"
        with InlineClient(leader) as writer:
            assert writer(f"INCR {key}") == 1
            write_often(writer, TWIN)
        nodes.advance(0.2)
        leader.kill()
        assert runs(watcher) == (key == TWIN)


@pytest.mark.parametrize("key", [KEY, TWIN])
def test_a_watch_outlasts_the_keyspace(key: str) -> None:
    with (
        SimulatedServer("--enable-debug-command", "yes") as server,
        InlineClient(server.nodes[0]) as client,
    ):
        assert client(f"WATCH {KEY}") == client(f"SET {key} 1") == client("DEBUG RELOAD") == b"OK"
        assert runs(client) == (key == TWIN)


@pytest.mark.usefixtures("short_ring")
@pytest.mark.parametrize("key", [KEY, TWIN])
def test_a_long_watch_follows_its_key_through_splits(key: str) -> None:
    """The slot of the key stays with the parent at first, and then moves to a child."""
    with SimulatedCluster("--cluster-partitions", "1", count=1) as cluster:
        (node,) = cluster.nodes
        with InlineClient(node) as watcher, InlineClient(node) as writer:
            assert watcher(f"WATCH {KEY}") == b"OK"
            split(cluster, 4)
            assert writer(f"INCR {key}") == 1
            write_often(writer, TWIN)
            before = int(node.info("memory")["mem_watch"])
            assert runs(watcher, READ) == (key == TWIN)
            freed = before - int(node.info("memory")["mem_watch"])
            assert freed == WATCHED_KEY_BYTES * (key == TWIN)


@pytest.mark.slow
@pytest.mark.parametrize("singly", [0, 100], ids=["large", "small"])
def test_a_flush_or_swap_touches_the_keys_that_exist(
    singly: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("respkv.data.keyspace.keyspace.COUNTED_SINGLY", singly)
    touched = {
        "FLUSHDB": "a",
        "FLUSHALL": "a",
        "SWAPDB 0 1": "ab",
        "SWAPDB 1 0": "ab",
        "SWAPDB 1 2": "",
        "SWAPDB 0 0": "",
    }
    fill = "FLUSHALL", "SET a 1", "SET b 1", "MOVE b 1", "SET expired 1 PX 1"
    with SimulatedServer() as server, InlineClient(server.nodes[0]) as client:
        for line, keys in touched.items():
            for key in ("a", "b", "absent", "expired"):
                client.pipeline(*fill)
                server.advance(0.002)
                assert client(f"WATCH {key}") == client(line) == b"OK"
                assert runs(client) == (key not in list(keys)), (line, key)


@pytest.mark.parametrize("singly", [0, 100], ids=["large", "small"])
def test_a_flush_in_flight_spares_other_databases(
    singly: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("respkv.data.keyspace.keyspace.COUNTED_SINGLY", singly)
    with SimulatedReplicatedCluster() as nodes, InlineClient(nodes.followers()[0]) as client:
        for db in (0, 1):
            for line in ("SELECT 1", "SET k 1", "SELECT 0", "SET k 1", "WATCH k", f"SELECT {db}"):
                assert client(line) == b"OK"
            reply = client.pipeline("FLUSHDB", "MULTI", WRITE, "EXEC")[-1]
            assert (reply is None) == (db == 0)


def test_only_the_expiry_of_a_watched_key_or_field_aborts(node: SimulatedNode) -> None:
    expiring = "SET {} 1 PX 50", "HSETEX {} PX 50 FIELDS 1 f 1"
    with InlineClient(node) as client:
        for line in expiring:
            for key in (KEY, TWIN):
                client(line.format(key))
                assert client(f"WATCH {KEY}") == b"OK"
                wait_until(lambda key=key: client(f"EXISTS {key}") == 0)
                assert runs(client) == (key == TWIN), (line, key)


@pytest.mark.parametrize("key", [KEY, TWIN])
def test_only_the_eviction_of_a_watched_key_aborts(key: str) -> None:
    options = "--maxmemory-policy", "volatile-random"
    with SimulatedServer(*options) as server, InlineClient(server.nodes[0]) as client:
        assert client(f"SET {key} 1 EX 1000") == client(f"WATCH {KEY}") == b"OK"
        assert client("CONFIG SET maxmemory 1") == b"OK"
        wait_until(lambda: client(f"EXISTS {key}") == 0)
        assert client("CONFIG SET maxmemory 0") == b"OK"
        assert runs(client) == (key == TWIN)


def test_the_memory_of_a_watch_is_reported_and_freed_however_it_ends(node: SimulatedNode) -> None:
    def used() -> int:
        return int(node.info("memory")["mem_watch"])

    endings = [
        ["UNWATCH"],
        ["RESET"],
        ["MULTI", "DISCARD"],
        ["MULTI", READ, "EXEC"],
        ["MULTI", "NOSUCH", "EXEC"],
        ["QUIT"],
    ]
    before = used()
    for lines in endings:
        with InlineClient(node) as client:
            assert client(f"WATCH {KEY} {TWIN}") == client(f"WATCH {KEY}") == b"OK"
            assert used() == before + 2 * WATCHED_KEY_BYTES
            client.pipeline(*lines)
            wait_until(lambda: used() == before)
        with InlineClient(node) as client:  # the WATCH is still in flight when it ends
            client.pipeline(f"WATCH {KEY}", *lines)
            wait_until(lambda: used() == before)
    with InlineClient(node) as client:
        assert client(f"WATCH {KEY}") == b"OK"
    wait_until(lambda: used() == before)
    node.call("INCR", KEY)
    assert used() == before + 8  # a recent change


@pytest.mark.parametrize("body", [WRITE, READ, SCRIPT])
def test_pipelined_watches_notice_only_later_writes(node: SimulatedNode, body: str) -> None:
    watch, touch, exec_ = f"WATCH {KEY}", f"INCR {KEY}", ["MULTI", body, "EXEC"]
    cases = [
        ([touch, watch, f"GET {KEY}"], True),
        ([watch, touch], False),
        ([watch, f"INCR {TWIN}"], True),
        ([watch, touch, f"WATCH {TWIN}"], False),
        ([watch, touch, watch], False),
        ([watch, touch, "UNWATCH", watch], True),
        ([watch, "MULTI", touch, "EXEC", watch], True),
    ]
    with InlineClient(node) as client:
        for chosen in [cases, *[[case] for case in cases]]:
            commands = [touch, *[line for head, _ in chosen for line in (*head, *exec_)]]
            replies, at = client.pipeline(*commands), 0
            for head, is_run in chosen:
                at += len(head) + len(exec_)
                assert (replies[at] is not None) == is_run, head
        for line, is_run in (touch, False), (f"INCR {TWIN}", True):  # after an answered WATCH
            assert client.pipeline(watch)[0] == b"OK"
            assert (client.pipeline(line, f"WATCH {KEY}x", *exec_)[-1] is not None) == is_run


def test_pipelined_watches_share_an_entry_that_a_restart_replays() -> None:
    with SimulatedServer() as server:
        node = server.nodes[0]
        transaction = [f"WATCH {KEY}", f"GET {KEY}", "MULTI", f"INCR {KEY}", "EXEC"]
        aborted = [f"WATCH {KEY}", f"INCR {KEY}", "MULTI", f"DEL {KEY}", "EXEC"]
        with InlineClient(node) as client:
            before = node.machine.groups[0].applied_index
            assert client.pipeline(*transaction * 20)[4::5] == [[n] for n in range(1, 21)]
            assert node.machine.groups[0].applied_index == before + 1
            assert client.pipeline(*transaction, *aborted, *transaction)[4::5] == [[21], None, [23]]
        node.kill()
        node.launch()
        server.advance(2)
        with InlineClient(node) as client:
            assert client(f"GET {KEY}") == b"23"


def test_a_pipelined_watch_notices_another_client_in_its_batch() -> None:
    with SimulatedServer() as server:
        node = server.nodes[0]
        with InlineClient(node) as watcher, InlineClient(node) as writer:
            for key in KEY, TWIN:
                watcher.send_all(f"INCR {KEY}", f"WATCH {KEY}", f"GET {KEY}")
                writer.send_all(f"INCR {key}")
                watcher.send_all("MULTI", f"GET {KEY}", WRITE, "EXEC")
                _, _, seen, _, _, _, result = watcher.replies(7)
                writer.reply()
                assert result is None or result[0] == seen
                assert result is not None or key == KEY
