"""`redeliver-keys`: a popped job returns to its list unless its client is known to have it."""

import re
from contextlib import suppress

import pytest

from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest
from tests.harness.client import Client
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer
from tests.harness.wait import wait_until

QUEUE = "queue:a"
RETURN_SECONDS = 4  # after the loss of a node, or a close that is near to one


@pytest.fixture
def cluster():
    with SimulatedReplicatedCluster() as cluster:
        cluster.advance(RETURN_SECONDS)  # at its start, a node finds its peers unreachable
        yield cluster


def items(node, key=QUEUE):
    return node.call("LRANGE", key, "0", "-1")


def worker_at(node, has_polled=False):
    worker = Client(node.connect(20))
    if has_polled:
        assert worker.call("BRPOP", "queue:empty", "0.01") is None
    return worker


def take(node, *jobs, key=QUEUE, has_polled=False):
    """Push the jobs, and return a silent client of the node that has popped the first."""
    worker = worker_at(node, has_polled)
    node.call("LPUSH", key, *jobs)
    assert worker.call("BRPOP", key, "0") == [key.encode(), jobs[0].encode()]
    return worker


def lose(cluster, node):
    """Kill a node, and return the leader once that has returned its jobs."""
    node.kill()
    cluster.advance(RETURN_SECONDS)
    return cluster.leader()


@pytest.mark.parametrize("is_leader", [False, True])
def test_a_lost_node_returns_its_jobs_to_their_ends_in_order(cluster, is_leader):
    node = cluster.leader() if is_leader else cluster.followers()[0]
    node.call("RPUSH", QUEUE, *"12345678")
    worker = worker_at(node)
    many = f"BLMPOP 0 2 queue:empty {QUEUE} LEFT COUNT 3"
    worker.pipeline(f"BRPOP {QUEUE} 0", f"BLPOP {QUEUE} 0", many, f"BRPOP {QUEUE} 0")
    assert items(node) == [b"5", b"6"]
    assert items(lose(cluster, node)) == [b"%d" % each for each in range(1, 9)]


@pytest.mark.parametrize("is_blocked", [False, True])
def test_only_the_matching_keys_of_a_call_are_redelivered(cluster, is_blocked):
    node, keys = cluster.followers()[0], ["permits", "celery", "rq:queue:a", "queues", "queue:a"]
    workers = [worker_at(node) for _ in keys]
    for key, worker in zip(keys, workers, strict=True):
        if not is_blocked:
            node.call("LPUSH", key, "job")
        worker.send("BRPOP", *keys, "0")
        if is_blocked:
            cluster.advance(0.05)
            node.call("LPUSH", key, "job")
        assert worker.reply() == [key.encode(), b"job"]
    leader = lose(cluster, node)
    assert [leader.call("LLEN", key) for key in keys] == [0, 1, 1, 0, 1]


def test_other_pops_are_never_redelivered(cluster):
    node = cluster.followers()[0]
    node.call("LPUSH", QUEUE, *"12345")
    worker = worker_at(node)
    worker.pipeline(
        f"RPOP {QUEUE}",
        f"LMPOP 1 {QUEUE} LEFT",
        "MULTI",
        f"BRPOP {QUEUE} 0",
        "EXEC",
        ["EVAL", "return redis.call('BRPOP', KEYS[1], 0)", "1", QUEUE],
        "BRPOP queue:empty 0.01",
    )
    worker.send_all("CLIENT REPLY SKIP", f"BRPOP {QUEUE} 0")
    cluster.advance(0.1)
    assert items(lose(cluster, node)) == []


@pytest.mark.parametrize("proof", ["command", "next pop", "close", "reset", "kill", "silence"])
def test_a_confirmed_job_does_not_return(cluster, proof):
    node = cluster.followers()[0]
    worker = take(node, "job", has_polled=True)
    if proof == "command":
        worker.call("PING")
    elif proof == "next pop":
        worker.send("BRPOP", "queue:empty", "0")
    elif proof == "close":
        worker.close()
    elif proof == "reset":
        worker.socket.reset()
    elif proof == "kill":
        node.call("CLIENT", "KILL", "TYPE", "normal")
    cluster.advance({"command": 0.3, "next pop": 0.02}.get(proof, 3.5))
    assert items(lose(cluster, node)) == []


@pytest.mark.slow
def test_a_confirmation_outlasts_a_time_without_a_leader(cluster):
    node = cluster.followers()[0]
    worker = take(node, "job")
    others = [each for each in cluster.nodes if each is not node]
    for each in others:
        each.kill()
    worker.send("PING")
    cluster.advance(6)
    for each in others:
        each.launch()
    cluster.advance(RETURN_SECONDS)
    assert items(node) == []


def test_a_job_returns_if_its_client_has_closed_before_the_reply(cluster):
    node = cluster.followers()[0]
    node.call("LPUSH", QUEUE, "job")
    worker = worker_at(node)
    worker.send("BRPOP", QUEUE, "0")
    worker.close()
    cluster.advance(0.5)
    assert items(node) == [b"job"]


@pytest.mark.parametrize("later", ["BRPOP permits 0", "BRPOP queue:empty 0"])
def test_a_close_confirms_a_job_although_its_pipeline_goes_on(cluster, later):
    node = cluster.followers()[0]
    node.call("LPUSH", QUEUE, "job")
    worker = worker_at(node)
    worker.send_all(f"BRPOP {QUEUE} 0", later)
    assert worker.reply()[1] == b"job"
    worker.close()
    cluster.advance(RETURN_SECONDS)
    assert items(node) == []


@pytest.mark.parametrize("seconds", [0.1, 1])
def test_a_close_confirms_a_job_during_and_after_an_idle_poll(seconds):
    with SimulatedServer() as server:
        node = server.nodes[0]
        node.call("LPUSH", QUEUE, "job")
        worker = worker_at(node)
        worker.send_all(f"BRPOP {QUEUE} 0", f"BRPOP {QUEUE} 0.5")
        server.advance(seconds)
        worker.close()
        server.advance(0.5)
        assert items(node) == []


def test_a_job_returns_if_the_close_of_a_pipeline_crosses_its_reply():
    with SimulatedServer() as server:
        node, received = server.nodes[0], []
        jobs = [b"%02d" % number for number in range(40)]
        for number, job in enumerate(jobs):
            node.call("LPUSH", QUEUE, job)
            worker = worker_at(node)
            worker.send_all(f"BLPOP {QUEUE} 0", "BRPOP permits 0")
            server.advance(number * 0.0001)
            worker.close()
            if (reply := worker.reply()) != "closed":
                received.append(reply[1])
            server.advance(0.01)
        server.advance(0.5)
        assert 0 < len(received) < len(jobs)
        assert sorted(received + items(node)) == jobs


@pytest.mark.parametrize("earlier", [[], [f"SET a {'-' * 100}", "SET a 1 GET"]])
def test_a_job_returns_if_its_client_has_left_a_frozen_node(cluster, earlier):
    node, leader = cluster.followers()[0], cluster.leader()
    worker = worker_at(node)
    worker.send_all(*earlier, f"BRPOP {QUEUE} 0")
    cluster.advance(0.1)
    node.pause()
    leader.call("LPUSH", QUEUE, "job")
    worker.close()
    cluster.advance(0.1)
    node.resume()
    cluster.advance(0.5)
    assert items(node) == [b"job"]


@pytest.mark.parametrize(
    ("has_polled", "failure_seconds", "left"),
    [(True, -1, [b"job"]), (True, 1, [b"job"]), (True, -5, []), (True, 5, []), (False, -1, [])],
)
def test_a_close_near_a_failure_returns_the_job_of_a_worker(
    cluster, has_polled, failure_seconds, left
):
    node, peer = cluster.followers()
    worker = take(node, "job", has_polled=has_polled)
    first, second = (peer.kill, worker.close) if failure_seconds < 0 else (worker.close, peer.kill)
    first()
    cluster.advance(abs(failure_seconds))
    second()
    cluster.advance(RETURN_SECONDS)
    assert items(node) == left


def test_a_close_at_a_frozen_leader_returns_the_job_although_its_term_goes_on(cluster):
    leader = cluster.leader()
    worker = take(leader, "job", has_polled=True)
    for node in cluster.nodes:
        node.pause()
    cluster.advance(1.2)
    worker.close()
    for node in cluster.nodes:
        node.resume()
    cluster.advance(RETURN_SECONDS)
    assert items(leader) == [b"job"]


@pytest.mark.parametrize("follower_seconds", [2, 4])
def test_a_slow_command_doubles_no_job_of_a_worker_that_exits(cluster, follower_seconds):
    leader, (quick, slow) = cluster.leader(), cluster.followers()
    workers = [take(node, "job", has_polled=True) for node in cluster.nodes]
    for node, seconds in (leader, 2), (quick, 2), (slow, follower_seconds):
        node.work(seconds)
    cluster.advance(2.05)
    for worker in workers:
        worker.close()
    cluster.advance(2 * RETURN_SECONDS)
    assert cluster.leader() is leader
    assert items(leader) == []


@pytest.mark.parametrize(("is_deposed", "left"), [(True, [b"job"]), (False, [])])
def test_a_close_after_a_slow_command_returns_the_job_if_that_ended_the_term(
    cluster, is_deposed, left
):
    leader = cluster.leader()
    worker = take(leader, "job", has_polled=True)
    for node in [leader] if is_deposed else cluster.nodes:
        node.work(2)
    cluster.advance(3)
    worker.close()
    cluster.advance(0.8)
    if not is_deposed:
        assert leader.call("SENTINEL", "FAILOVER", "mymaster") == b"OK"
    cluster.advance(RETURN_SECONDS)
    assert cluster.leader() is not leader
    assert items(leader) == left


@pytest.mark.parametrize("fault", ["freeze", "no leader"])
def test_silence_confirms_no_job_whose_copy_a_failure_holds_up(cluster, fault):
    node = cluster.leader()
    worker = take(node, "job", has_polled=True)
    cluster.advance(0.3)  # the silence has begun
    failed = cluster.nodes if fault == "freeze" else cluster.followers()
    for each in failed:
        each.pause()
    cluster.advance(5)
    for each in failed:
        each.resume()
    cluster.advance(0.5)
    worker.close()
    cluster.advance(RETURN_SECONDS)
    assert items(node) == [b"job"]


@pytest.mark.parametrize("gaps", [(0, 0), (0.02, 0.02), (0, 0.3), (0.3, 0), (3, 3)])
@pytest.mark.parametrize("is_leader_first", [False, True])
def test_a_stop_of_all_nodes_doubles_nothing(cluster, gaps, is_leader_first):
    nodes = [cluster.leader(), *cluster.followers()][:: 1 if is_leader_first else -1]
    workers = [take(node, "job", has_polled=True) for node in nodes * 2]
    workers[0].close()
    for node, gap in zip(nodes, (*gaps, 0), strict=True):
        node.machine.shut_down()
        cluster.advance(gap)
    wait_until(lambda: not cluster.running())
    cluster.start(*nodes)
    cluster.advance(RETURN_SECONDS)
    assert items(cluster.leader()) == []


@pytest.mark.parametrize(("gap", "is_leader_last"), [(0.28, False), (1, True)])
def test_no_job_is_handed_out_while_stops_end_the_quorum(cluster, gap, is_leader_last):
    first, second, last = [cluster.leader(), *cluster.followers()][:: -1 if is_leader_last else 1]
    worker = worker_at(last)
    first.call("LPUSH", QUEUE, *map(str, range(20)))
    received = []

    def work():
        while (reply := worker.call("BRPOP", QUEUE, "0")) != "closed":
            received.append(reply[1])
            cluster.advance(0.2)

    cluster.spawn(work)
    for node in first, second, last:
        cluster.advance(gap)
        node.machine.shut_down()
    wait_until(lambda: not cluster.running())
    cluster.start(*cluster.nodes)
    cluster.advance(RETURN_SECONDS)
    assert sorted(map(int, received + items(cluster.leader()))) == list(range(20))


def test_a_planned_failover_doubles_nothing(cluster):
    leader, follower = cluster.leader(), cluster.followers()[0]
    silent, leaving = take(leader, "1"), take(follower, "2", has_polled=True)
    assert leader.call("SENTINEL", "FAILOVER", "mymaster") == b"OK"
    cluster.advance(0.5)
    leaving.close()
    cluster.advance(RETURN_SECONDS)
    assert cluster.leader() is not leader
    assert items(leader) == []
    assert silent.call("PING") == b"PONG"


def stop(cluster, node):
    node.machine.shut_down()
    wait_until(lambda: not node.is_running)


def test_a_rolling_restart_doubles_nothing(cluster):
    for node, other in zip(cluster.nodes, cluster.nodes[-1:] + cluster.nodes, strict=False):
        take(node, "silent", has_polled=True)
        leaving = take(other, "leaving", has_polled=True)
        stop(cluster, node)
        leaving.close()
        cluster.start(node)
    cluster.advance(RETURN_SECONDS)
    assert items(cluster.leader()) == []


@pytest.mark.parametrize("stopped", [0, 1, 2])
def test_a_stop_lets_every_job_be_copied_that_was_handed_out(cluster, stopped):
    def work():
        while (reply := popping.call("BRPOP", QUEUE, "0")) not in (
            "closed",
            [QUEUE.encode(), b"end"],
        ):
            is_open = copying[0].call("PING") != "closed"  # as a pool checks its connections
            cluster.advance(0.02)
            if not is_open:
                copying[0] = worker_at(survivor)
            copying[0].call("SADD", "copied", reply[1])

    nodes = [cluster.leader(), *cluster.followers()]
    survivor = nodes[stopped - 1]
    popping, copying = worker_at(nodes[1]), [worker_at(nodes[stopped])]
    survivor.call("LPUSH", QUEUE, *map(str, range(40)), "end")
    cluster.spawn(work)
    cluster.advance(0.1)
    stop(cluster, nodes[stopped])
    cluster.advance(RETURN_SECONDS)
    jobs = survivor.call("SMEMBERS", "copied") + items(survivor)
    assert sorted(int(each) for each in jobs if each != b"end") == list(range(40))


@pytest.mark.slow
def test_the_removal_of_a_node_doubles_nothing():
    with SimulatedReplicatedCluster(count=4) as cluster:
        node, leader = cluster.followers()[0], cluster.leader()
        take(node, "job", has_polled=True)
        node.machine.may_exit = True
        leader.call("RESPKV.MEMBERS", "REMOVE", f"127.0.0.1:{node.port}")
        wait_until(lambda: not node.is_running)
        cluster.advance(RETURN_SECONDS)
        assert items(leader) == []


@pytest.mark.parametrize("pop", ["BRPOP permits 2", "BZPOPMIN ranks 0"])
@pytest.mark.parametrize("is_blocked", [False, True])
def test_a_stalled_link_loses_no_element_of_any_key(cluster, pop, is_blocked):
    node, leader = cluster.followers()[0], cluster.leader()
    push = "LPUSH permits job" if "permits" in pop else "ZADD ranks 1 job"
    worker, writer = worker_at(node), worker_at(node)
    if is_blocked:
        worker.send_all(pop)
        cluster.advance(0.1)
    for peer in cluster.nodes:
        if peer is not node:
            cluster.stall(peer, node, 6)
    leader.call(*push.split())
    writer.send("INCR", "counter")
    if not is_blocked:
        worker.send_all(pop)
    assert writer.reply() == "closed"
    assert worker.reply()[1] == b"job"
    assert leader.call("GET", "counter") == b"1"


def test_a_node_that_is_cut_off_closes_a_worker_and_its_job_returns(cluster):
    node, leader = cluster.followers()[0], cluster.leader()
    worker = worker_at(node)
    worker.send("BRPOP", QUEUE, "0")
    cluster.advance(0.1)
    cluster.cut(node)
    leader.call("LPUSH", QUEUE, "job")
    assert worker.reply() == "closed"
    cluster.advance(1)
    assert items(leader) == [b"job"]


def test_a_job_returns_if_its_client_has_left_and_is_then_abandoned(cluster):
    leader = cluster.leader()
    leader.call("LPUSH", QUEUE, "job")
    worker = worker_at(leader)
    number = worker.call("CLIENT", "ID")
    for follower in cluster.followers():
        cluster.delay(follower, leader, 0.1)
    worker.send_all(f"BLPOP {QUEUE} 1", "SET later 1")
    cluster.advance(0.06)
    worker.close()
    cluster.advance(0.05)  # the pop is answered, and the SET is not
    leader.machine.node.clients[number].close_unknown()  # as when the leader is lost
    cluster.advance(RETURN_SECONDS)
    assert items(leader) == [b"job"]


def test_the_loss_of_another_node_doubles_nothing(cluster):
    worker = take(cluster.followers()[0], "job", has_polled=True)
    assert items(lose(cluster, cluster.leader())) == []
    assert worker.call("PING") == b"PONG"


def test_a_node_that_restarts_at_once_returns_its_jobs(cluster):
    node = cluster.followers()[0]
    take(node, "job")
    node.kill()
    node.launch()
    cluster.advance(RETURN_SECONDS)
    assert items(node) == [b"job"]


def test_a_long_pipeline_keeps_only_its_last_jobs(cluster):
    node = cluster.followers()[0]
    node.call("LPUSH", QUEUE, *map(str, range(50)))
    worker_at(node).pipeline(*[f"BRPOP {QUEUE} 0"] * 50)
    cluster.advance(0.3)
    assert items(lose(cluster, node)) == [b"%d" % each for each in reversed(range(18, 50))]


@pytest.mark.system
def test_a_long_pipeline_loses_no_job_that_its_client_has_not_received(tmp_path):
    jobs = [b"%03d" % number + bytes(20_000) for number in range(999)]  # more than TCP buffers
    with ServerProcess(tmp_path / "data") as server, Client(server.port) as worker:
        with Client(server.port) as client:
            client.call("LPUSH", QUEUE, *jobs)
            worker.send_all(*[f"BRPOP {QUEUE} 0"] * len(jobs))
            server.wait(lambda: re.search(rb"omem=[3-9]\d{6}", client.call("CLIENT", "LIST")))
        server.kill()
        received = set()
        with suppress(ConnectionError):
            while isinstance(reply := worker.reply(), list):
                received.add(reply[1])
        server.start()
        with Client(server.port) as client:
            server.wait(lambda: b"redelivery_unconfirmed:0" in client.call("INFO", "stats"))
            assert len(received.union(items(client))) == len(jobs)


@pytest.mark.parametrize("is_leader", [False, True])
def test_jobs_that_scripts_push_are_redelivered(cluster, is_leader):
    node = cluster.leader() if is_leader else cluster.followers()[0]
    push = ["EVAL", "return redis.call('LPUSH', KEYS[1], 'job')", "1", QUEUE]
    worker, blocked = worker_at(node), worker_at(node)
    worker.pipeline(push, f"BRPOP {QUEUE} 0")
    blocked.send("BRPOP", QUEUE, "0")
    cluster.advance(0.05)
    node.call(*push)
    assert blocked.reply()[1] == b"job"
    assert items(lose(cluster, node)) == [b"job", b"job"]


@pytest.mark.parametrize(
    ("change", "check", "reply"),
    [
        ("FLUSHALL", "DBSIZE", 0),
        ("SWAPDB 0 3", f"LLEN {QUEUE}", 0),
        (f"DEL {QUEUE}", f"LRANGE {QUEUE} 0 -1", [b"1"]),
        (f"PEXPIRE {QUEUE} 1", f"TTL {QUEUE}", -2),
        (f"SET {QUEUE} text", f"GET {QUEUE}", b"text"),
        ("CONFIG SET maxmemory 1", f"LLEN {QUEUE}", 2),
    ],
)
def test_a_return_after_a_change(cluster, change, check, reply):
    node = cluster.followers()[0]
    take(node, "1", "2")
    node.call(*change.split())
    leader = lose(cluster, node)
    assert leader.call(*check.split()) == reply
    moved = leader.pipeline("SELECT 3", f"LRANGE {QUEUE} 0 -1")[1]
    assert moved == ([b"2", b"1"] if change.startswith("SWAPDB") else [])


@pytest.mark.parametrize(
    ("changes", "db", "key", "jobs"),
    [
        (f"RENAME {QUEUE} paused", 0, "paused", [b"2", b"1"]),
        (f"RENAMENX {QUEUE} a|MOVE a 3", 3, "a", [b"2", b"1"]),
        (f"EVAL return(redis.call('RENAME',KEYS[1],'b')) 1 {QUEUE}", 0, "b", [b"2", b"1"]),
        (f"RENAME {QUEUE} paused|RPOP paused", 0, "paused", [b"1"]),
        (f"SET {QUEUE} text KEEPTTL|RENAME {QUEUE} text|DEL text", 0, QUEUE, [b"1"]),
    ],
)
def test_a_job_follows_its_list_to_another_key(cluster, changes, db, key, jobs):
    node = cluster.followers()[0]
    take(node, "1", "2")
    node.pipeline(f"EXPIRE {QUEUE} 100", *changes.split("|"))
    replies = lose(cluster, node).pipeline(f"SELECT {db}", f"LRANGE {key} 0 -1", f"TTL {key}")
    assert replies[1] == jobs
    assert 90 < replies[2] < 100
    assert key == QUEUE or items(cluster.leader()) == []


@pytest.mark.parametrize(
    ("before", "after", "ttl"),
    [
        ("EXPIRE {} 100", "PING", range(90, 100)),
        ("EXPIRE {} 1", "PING", [-2]),
        ("EXPIRE {} 1", "EXPIRE {} 100", range(90, 100)),
        ("EXPIRE {} 1", "PERSIST {}", [-1]),
        ("PING", "EXPIRE {} 100", range(90, 100)),
    ],
)
@pytest.mark.parametrize("pop", ["BRPOP {} 0", "BLMPOP 0 1 {} RIGHT"])
def test_a_vanished_list_returns_with_its_last_expiry_time(cluster, before, after, ttl, pop):
    node = cluster.followers()[0]
    others = [] if after == "PING" else ["other"]
    node.pipeline(["LPUSH", QUEUE, "job", *others], before.format(QUEUE))
    worker_at(node).pipeline(pop.format(QUEUE))
    node.pipeline(after.format(QUEUE), f"RPOP {QUEUE}")
    keyspace = node.machine.node.replica.keyspace
    assert state_digest(load_state(dump_state(keyspace))) == state_digest(keyspace)
    leader = lose(cluster, node)
    assert leader.call("TTL", QUEUE) in ttl
    assert items(leader) == [b"job"] * (-2 not in ttl)


def test_a_return_leaves_the_expiry_time_of_a_new_list_alone(cluster):
    node = cluster.followers()[0]
    node.pipeline(f"LPUSH {QUEUE} job", f"EXPIRE {QUEUE} 1")
    worker_at(node).call("BRPOP", QUEUE, "0")
    node.call("LPUSH", QUEUE, "new")
    leader = lose(cluster, node)
    assert (items(leader), leader.call("TTL", QUEUE)) == ([b"new", b"job"], -1)


@pytest.mark.parametrize(("option", "left"), [(None, 1), ("celery* queue:*", 0)])
def test_the_default_covers_named_queues_of_celery_and_huey(cluster, option, left):
    node = cluster.followers()[0]
    if option:
        assert node.call("CONFIG", "SET", "redeliver-keys", option) == b"OK"
    keys = ["mail", "high\x06\x163", "huey.redis.app"]
    for key in keys:
        node.call("LPUSH", key, "job")
    for call in keys[:2], ["high", keys[1]], keys[2:]:
        assert worker_at(node).call("BRPOP", *call, "1")[1] == b"job"
    leader = lose(cluster, node)
    assert [leader.call("LLEN", key) for key in keys] == [left] * 3


def test_a_return_is_a_push_for_other_clients(cluster):
    node, other = cluster.followers()
    node.call("CONFIG", "SET", "notify-keyspace-events", "El")
    take(node, "job")
    subscriber, watcher, blocked = (worker_at(other) for _ in range(3))
    subscriber.call("SUBSCRIBE", "__keyevent@0__:rpush")
    watcher.call("WATCH", QUEUE)
    blocked.send("BRPOP", QUEUE, "0")
    node.kill()
    assert blocked.reply() == [QUEUE.encode(), b"job"]
    assert subscriber.reply()[2] == QUEUE.encode()
    assert watcher.pipeline("MULTI", "SET a 1", "EXEC")[2] is None


def test_a_return_waits_for_the_end_of_a_pause(cluster):
    node = cluster.followers()[0]
    take(node, "job")
    node.call("CLIENT", "PAUSE", "6000", "WRITE")
    leader = lose(cluster, node)
    assert items(leader) == []
    cluster.advance(3)
    assert items(leader) == [b"job"]


def test_the_option_is_shared_and_can_be_empty(cluster):
    node = cluster.followers()[0]
    assert "write jobs:*" in str(node.call("CONFIG", "SET", "redeliver-keys", "jobs:*:new"))
    assert cluster.leader().call("CONFIG", "SET", "redeliver-keys", "") == b"OK"
    cluster.advance(0.3)
    take(node, "job")
    assert cluster.leader().call("CONFIG", "SET", "redeliver-keys", "mail jobs:*") == b"OK"
    cluster.advance(0.3)
    keys = ["mail", "mails", "jobs:new"]
    for key in keys:
        take(node, "job", key=key)
    leader = lose(cluster, node)
    assert [leader.call("LLEN", key) for key in [QUEUE, *keys]] == [0, 1, 0, 1]


def test_a_steady_worker_costs_no_further_entry(cluster):
    def entries(key):
        node, before = cluster.followers()[0], replica.applied_index
        worker = worker_at(node)
        for _ in range(20):
            worker.send("BRPOP", key, "0")
            cluster.advance(0.02)
            node.call("LPUSH", key, "job")
            worker.reply()
        cluster.advance(0.02)
        return replica.applied_index - before

    replica = cluster.leader().machine.node.replica
    assert entries("other") == entries(QUEUE)


def test_a_standalone_server_returns_jobs_after_a_crash_and_not_after_a_stop():
    with SimulatedServer() as server:
        node = server.nodes[0]
        node.call("LPUSH", QUEUE, "job")
        for _ in range(2):
            assert worker_at(node).call("BRPOP", QUEUE, "2")[1] == b"job"
            node.kill()
            server.start(node)
        assert worker_at(node).call("BRPOP", QUEUE, "2")[1] == b"job"
        node.machine.shut_down()
        server.advance(1)
        server.start(node)
        server.advance(1)
        assert items(node) == []


@pytest.mark.slow
@pytest.mark.parametrize(("count", "size", "left"), [(30_000, 1, 30_000), (20, 1 << 20, 0)])
def test_a_long_pop_returns_unless_it_is_over_the_limit(count, size, left):
    with SimulatedServer() as server:
        node, jobs = server.nodes[0], [b"%0*d" % (size, number) for number in range(count)]
        node.call("RPUSH", QUEUE, *jobs)
        worker = worker_at(node)
        assert worker.call("BLMPOP", "0", "1", QUEUE, "RIGHT", "COUNT", str(count))[1] == jobs[::-1]
        node.kill()
        server.start(node)
        server.advance(1)
        assert items(node) == jobs[:left]


def test_a_snapshot_has_the_deliveries_and_what_blocked_calls_redeliver():
    with SimulatedServer() as server:
        node = server.nodes[0]
        take(node, "returned", key="queue:b")
        node.kill()
        server.start(node)
        take(node, "+" * 70_000)
        worker_at(node).send("BRPOP", "permits", QUEUE, "0")
        server.advance(0.3)
        keyspace = node.machine.node.replica.keyspace
        loaded = load_state(dump_state(keyspace))
        assert state_digest(loaded) == state_digest(keyspace)
        assert (loaded.deliveries.elements, loaded.deliveries.returned) == (1, 1)
        assert [call.mask for call in loaded.blocked.by_id.values()] == [b"01"]


def test_cluster_mode_redelivers_nothing():
    with SimulatedCluster() as cluster:
        node = cluster.leader_of(QUEUE.encode())
        take(node, "job")
        node.kill()
        cluster.advance(RETURN_SECONDS)
        assert items(cluster.leader_of(QUEUE.encode())) == []
