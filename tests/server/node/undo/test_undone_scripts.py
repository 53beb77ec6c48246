"""A script that reaches a limit has no effect, and the other clients only wait."""

import pytest

from respkv.replication.replica.core.keyspace_state import UNDOING
from tests.harness.simulated import SimulatedReplicatedCluster, SimulatedServer
from tests.harness.wait import wait_until
from tests.replication.cluster.split.splits import partitions_at, request_split, wait_for_split
from tests.replication.cluster.split.test_split import assert_filled, fill, one_partition
from tests.server.node.replicated.test_batches_with_scripts import send_together
from tests.server.node.undo.calls import JOBS, KEYS, MOVE, TOO_MANY, UNDONE, undo_count
from tests.simulation.model.saved_states import misplaced_files

pytestmark = pytest.mark.slow

CALLS = {
    "EVAL": [TOO_MANY],
    "twice": [TOO_MANY, TOO_MANY],
    "FCALL": [["FCALL", "move", *KEYS]],
    "once": [["RESPKV.ONCE", "id", "1", *TOO_MANY]],
    "transaction": ["MULTI", "RPUSH {a}queue first", TOO_MANY, "RPUSH {a}queue last", "EXEC"],
    "retried transaction": ["MULTI", "RPUSH {a}queue first", TOO_MANY, "RESPKV.ONCE id 1 EXEC"],
}
DELETE = "redis.call('DEL', KEYS[1])"
DOUBLE = "local s = 'x' while true do s = s .. s end"
OTHER_LIMITS = {
    "bytes": f"{DELETE} for _ = 1, 20 do redis.pcall('SET', KEYS[2], ('x'):rep(1e4)) end",
    "Lua's memory": f"{DELETE} {DOUBLE}",
    "pcall": f"{DELETE} pcall(function() {DOUBLE} end)",
    "a coroutine": f"{DELETE} pcall(coroutine.wrap(function() {DOUBLE} end))",
    "string.rep": f"{DELETE} pcall(string.rep, 'x', 1e9)",
    "a result": f"{DELETE} local s, t = ('x'):rep(6e6), {{}} for i = 1, 99 do t[i] = s end return t",
    "a message": "redis.call('PUBLISH', 'news', 'half') return ('x'):rep(1e9)",
}


def jobs_at(node):
    return node.pipeline("LRANGE {a}due 0 -1", "LRANGE {a}queue 0 -1")


@pytest.mark.parametrize("call", CALLS)
def test_only_the_call_with_the_script_fails(site, call):
    cluster, node = site
    library = f"#!lua name=jobs\nredis.register_function('move', function(KEYS) {MOVE} end)"
    assert node.call("FUNCTION", "LOAD", library) == b"jobs"
    consumer = node.raw_client()
    consumer.send("BRPOP", "{a}work", "0")
    count = ["EVAL", "return redis.call('INCR', KEYS[1])", "1", "{a}n"]
    before, scripted, after = send_together(
        cluster, node, [count, "LPUSH {a}work job"], CALLS[call], ["INCR {a}n"]
    )
    error = str(scripted.replies(len(CALLS[call]))[-1])
    assert "may not call more than 20 commands" in error
    assert UNDONE in error
    assert error.startswith("EXECABORT" if "transaction" in call else "ERR")
    assert (before.replies(2), after.reply()) == ([1, 1], 2)
    assert consumer.reply() == [b"{a}work", b"job"]
    assert jobs_at(node) == [JOBS, []]
    assert undo_count(cluster) == (2 if call == "twice" else 1)
    for each in cluster.nodes:
        each.kill()
    cluster.start(*cluster.nodes)
    wait_until(lambda: any(jobs_at(each) == [JOBS, []] for each in cluster.nodes), "no jobs")


@pytest.mark.parametrize("limit", OTHER_LIMITS)
def test_every_limit_undoes_the_script(limit, monkeypatch):
    monkeypatch.setattr("respkv.replication.replica.core.executor.SCRIPT_BYTES_MAX", 100_000)
    with SimulatedServer() as server:
        node, subscriber = server.leader(), server.leader().raw_client()
        node.call("RPUSH", "{a}due", *JOBS)
        subscriber.call("SUBSCRIBE", "news")
        assert UNDONE in str(node.call("EVAL", OTHER_LIMITS[limit], *KEYS))
        assert jobs_at(node) == [JOBS, []]
        node.call("PUBLISH", "news", "next")
        assert subscriber.reply() == [b"message", b"news", b"next"]


@pytest.mark.parametrize(
    "raising",
    [
        "error('not enough memory')",
        "error('not enough memory', 0)",
        "error(select(2, pcall(error, 'not enough memory')), 0)",
        "coroutine.wrap(function() error('not enough memory', 0) end)()",
        "error(select(2, coroutine.resume(coroutine.create(function() own() end))), 0)",
        "error(select(2, xpcall(own, function(text) return text end)), 0)",
        "string.gsub('a', '.', own)",
        "table.sort({1, 2}, own)",
    ],
)
def test_a_scripts_own_error_keeps_its_writes_whatever_it_says(raising):
    with SimulatedServer() as server:
        own = "local function own() error('not enough memory', 0) end"
        error = str(server.leader().call("EVAL", f"{own} redis.call('INCR', 'n') {raising}", "0"))
        assert "not enough memory script: " in error
        assert server.leader().call("GET", "n") == b"1"


def test_a_script_that_has_caught_its_own_error_is_still_undone_at_the_limit():
    with SimulatedServer() as server:
        script = f"pcall(error, 'not enough memory') redis.call('INCR', 'n') {DOUBLE}"
        assert UNDONE in str(server.leader().call("EVAL", script, "0"))


def test_an_undone_transaction_changes_neither_the_connection_nor_the_server(site):
    _, node = site
    client = node.raw_client()
    sha = client.call("SCRIPT", "LOAD", "return 1")
    changes = ["CLIENT SETNAME changed", "CONFIG SET slowlog-max-len 7", "SCRIPT FLUSH"]
    assert UNDONE in str(client.pipeline("MULTI", *changes, TOO_MANY, "EXEC")[-1])
    state = ["CLIENT GETNAME", "CONFIG GET slowlog-max-len", ["SCRIPT", "EXISTS", sha]]
    assert client.pipeline(*state) == [None, [b"slowlog-max-len", b"128"], [1]]
    fits = ["EVAL", "return redis.call('LLEN', KEYS[1])", "1", "{a}due"]
    assert client.pipeline("MULTI", *changes, fits, "EXEC")[-1] == [b"OK"] * 3 + [len(JOBS)]
    assert client.pipeline(*state) == [b"changed", [b"slowlog-max-len", b"7"], [0]]


def test_info_counts_the_committed_keys_during_an_undo():
    with SimulatedServer() as server:
        node, client = server.leader(), server.leader().raw_client()
        for number in range(100):
            node.call("SET", f"key:{number}", "x" * 1000, "EX", "1000")
        used = node.info("memory")["used_memory"]
        client.send("EVAL", "for i = 1, 30 do redis.call('SET', i, i) end", "0")
        wait_until(lambda: undo_count(server), "no undo")
        info = node.info("all")
        assert node.machine.node.replica.state.value == UNDOING
        assert info["db0"].startswith("keys=100,expires=100,")
        assert int(info["used_memory"]) >= int(used)
        assert UNDONE in str(client.reply())


def test_the_earlier_batches_of_the_wave_get_their_replies():
    with SimulatedReplicatedCluster() as group:
        leader, (one, other) = group.leader(), group.followers()
        leader.call("RPUSH", "{a}due", *JOBS)
        subscriber, consumer = other.raw_client(), leader.raw_client()
        subscriber.call("SUBSCRIBE", "news")
        consumer.send("BRPOP", "work", "0")
        clients = [node.raw_client() for node in (leader, one, other)]
        assert {client.call("PING") for client in clients} == {b"PONG"}
        script = (
            "redis.call('PUBLISH', 'news', ARGV[1]) return redis.call('RPUSH', 'work', ARGV[1])"
        )
        leader.pause()
        clients[0].send("EVAL", script, "0", "first")
        clients[1].send("EVAL", script, "0", "second")
        group.advance(0.02)
        clients[2].send(*TOO_MANY)
        group.advance(0.02)
        leader.resume()
        assert (clients[0].reply(), clients[1].reply()) == (1, 1)
        assert UNDONE in str(clients[2].reply())
        served = consumer.reply()[1]
        assert {served, *leader.call("LRANGE", "work", "0", "-1")} == {b"first", b"second"}
        assert {subscriber.reply()[2], subscriber.reply()[2]} == {b"first", b"second"}
        assert group.leader() is leader


def test_subscribers_caches_and_watchers_notice_nothing(site):
    cluster, node = site
    node.call("CONFIG", "SET", "notify-keyspace-events", "KA")
    subscriber, cache, watcher = node.raw_client(), node.raw_client(3), node.raw_client()
    subscriber.call("PSUBSCRIBE", "__keyspace@0__:*")
    node.call("SET", "{a}before", "1")
    cache.pipeline("CLIENT TRACKING ON", "LLEN {a}due")
    watcher.call("WATCH", "{a}due")
    assert UNDONE in str(node.call(*TOO_MANY))
    assert watcher.pipeline("MULTI", "SET {a}after 1", "EXEC")[-1] == [b"OK"]
    channels = [subscriber.reply()[2] for _ in range(2)]
    assert channels == [b"__keyspace@0__:{a}before", b"__keyspace@0__:{a}after"]
    assert cache.call("PING") == b"PONG"
    assert undo_count(cluster) == 1


def test_readers_see_neither_the_script_nor_an_earlier_state(site):
    cluster, node = site
    client, seen = node.raw_client(), set()
    for _ in range(200):
        client.call("INCR", "{a}n")
    client.send(*TOO_MANY)

    def read():
        with node.raw_client() as reader:
            for _ in range(100):
                seen.add(tuple(reader.pipeline("GET {a}n", "LLEN {a}due")))
                cluster.advance(0.003)

    reading = cluster.spawn(read)
    assert UNDONE in str(client.reply())
    reading.result()
    assert seen == {(b"200", len(JOBS))}


def test_a_long_reply_that_is_being_sent_arrives_whole():
    with SimulatedServer() as server:
        node, items = server.leader(), [b"%05d" % number * 400 for number in range(6_000)]
        node.call("RPUSH", "{a}due", *JOBS)
        for start in range(0, len(items), 500):
            node.call("RPUSH", "long", *items[start : start + 500])
        reader, scripted = send_together(server, node, ["PING"], ["PING"])
        assert (reader.reply(), scripted.reply()) == (b"PONG", b"PONG")
        reader.send("LPOP", "long", "6000")
        server.advance(0.01)
        assert UNDONE in str(scripted.call(*TOO_MANY))
        assert reader.reply() == items


def test_the_script_runs_again_as_soon_as_its_data_was_moved_in_portions(site):
    _, node = site
    node.call("RPUSH", "{a}due", *[b"x" * 100_000] * 15)
    assert UNDONE in str(node.call(*TOO_MANY))
    portion = "for _ = 1, 10 do redis.call('LMOVE', KEYS[1], KEYS[2], 'RIGHT', 'LEFT') end"
    for _ in range(3):
        assert node.call("EVAL", portion, *KEYS) is None
    assert node.call(*TOO_MANY) == 15
    assert node.call("LLEN", "{a}queue") == 45


def test_a_repeat_of_a_call_that_has_run_still_gets_its_reply():
    with SimulatedServer() as server:
        node, once = server.leader(), ["RESPKV.ONCE", "id", "1", *TOO_MANY]
        node.call("RPUSH", "{a}due", "job")
        assert node.call(*once) == 1
        node.call("RPUSH", "{a}due", *JOBS)
        assert UNDONE in str(node.call(*TOO_MANY))
        assert node.call(*once) == 1


def test_a_leader_that_is_killed_during_the_undo_loses_nothing():
    with SimulatedReplicatedCluster() as group:
        leader, node = group.leader(), group.followers()[0]
        node.call("RPUSH", "{a}due", *JOBS)
        client = node.raw_client()
        client.send(*TOO_MANY)
        while not undo_count(group):
            group.advance(0.002)
        leader.kill()
        assert "nothing was changed" in str(client.reply())
        assert jobs_at(node) == [JOBS, []]


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("phase", ["copying", "done"])
def test_a_split_keeps_its_keys(count, phase):
    with one_partition(count=count) as cluster:
        fill(cluster)
        leader = cluster.leader_of(b"{b}")
        leader.call("RPUSH", "{b}due", *JOBS)
        leader.raw_client().send("RESPKV.MEMBERS", "PARTITIONS", "2")
        while not leader.machine.member.splits.progress()[1]:
            cluster.advance(0.001)
        while phase == "done" and partitions_at(leader) == 1:
            cluster.advance(0.001)
        assert UNDONE in str(leader.call("EVAL", MOVE, "2", "{b}due", "{b}queue"))
        wait_for_split(cluster, 2)
        assert_filled(cluster, others=1)


@pytest.mark.parametrize("phase", ["copying", "done"])
def test_an_undo_that_is_given_up_leaves_no_file_of_the_split_that_it_replayed(phase):
    with one_partition() as cluster:
        fill(cluster)
        leader = cluster.leader_of(b"{b}")
        leader.call("RPUSH", "{b}due", *JOBS)
        machine = leader.machine
        machine.node.runtime.storage.volume.buffer_bytes = 1
        machine.node.mode.is_log_needed = lambda _: True  # delays its checkpoints
        leader.raw_client().send("RESPKV.MEMBERS", "PARTITIONS", "2")
        while not machine.member.splits.progress()[1]:
            cluster.advance(0.001)
        while phase == "done" and partitions_at(leader) == 1:
            cluster.advance(0.001)
        leader.raw_client().send("EVAL", MOVE, "2", "{b}due", "{b}queue")
        wait_until(lambda: machine.snapshot_managers[0].saved.pinned, "no rebuild")
        assert machine.groups[0].state.value == UNDOING
        machine.groups[0].give_up_proposals()
        del machine.node.mode.is_log_needed
        wait_for_split(cluster, 2)
        assert_filled(cluster, others=1)
        cluster.advance(5)
        assert misplaced_files(machine) == []


def test_the_unsaved_child_of_a_split_gets_its_keys_from_another_replica():
    with one_partition() as cluster:
        fill(cluster)
        leader = cluster.leader_of(b"{a}")
        leader.call("RPUSH", "{a}due", *JOBS)
        request_split(cluster, 2)
        while partitions_at(leader) == 1:
            cluster.advance(0.001)
        assert isinstance(leader.call(*TOO_MANY), Exception)
        wait_for_split(cluster, 2)
        assert_filled(cluster, others=1)
        assert cluster.at_leader(b"LRANGE", b"{a}due", b"0", b"-1") == JOBS


@pytest.mark.parametrize(("count", "down"), [(1, 0), (3, 1), (3, 0)])
def test_a_script_that_every_replica_of_an_unsaved_child_undoes_costs_no_key(count, down):
    with one_partition(count=count) as cluster:
        fill(cluster)
        leader = cluster.leader_of(b"{a}")
        leader.call("RPUSH", "{a}due", *JOBS)
        for node in [each for each in cluster.nodes if each is not leader][:down]:
            node.kill()
        for node in cluster.running():
            node.machine.node.mode.is_log_needed = lambda _: True  # delays its checkpoints
        request_split(cluster, 2)
        cluster.advance(3)
        assert leader.call("RPUSH", "{a}due", "last") == len(JOBS) + 1
        for _ in cluster.running():
            for node in cluster.running():
                node.raw_client().send(*TOO_MANY)
            cluster.advance(2)
        assert all("has reached a limit" in node.log_text() for node in cluster.running())
        for node in cluster.running():
            del node.machine.node.mode.is_log_needed
        cluster.advance(15)
        assert cluster.at_leader(b"LRANGE", b"{a}due", b"0", b"-1") == [*JOBS, b"last"]
        assert_filled(cluster, others=1)
