"""RESPKV.SEAL, blocking calls with tickets and their jobs, as a proxy sees them."""

import random
from collections.abc import Iterator
from typing import Any

import pytest

from respkv.base.semantics import SEAL_SEMANTICS
from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest
from tests.harness.client import Client
from tests.harness.simulated import SimulatedNode, SimulatedReplicatedCluster, SimulatedServer
from tests.harness.wait import wait_until

OPTIONS = "--redeliver-keys", "jobs"
JOB = [b"jobs", b"a"]


def codes(reply: Any) -> Any:
    """Replace each error with its code."""
    if isinstance(reply, list):
        return list(map(codes, reply))
    return str(reply).split()[0] if isinstance(reply, Exception) else reply


def run(node: SimulatedNode, *lines: str) -> Any:
    return codes(node.pipeline(*[line.replace("ONCE", "RESPKV.ONCE") for line in lines]))


def seal(node: SimulatedNode, ticket: str = "c 1") -> Any:
    return run(node, f"ONCE {ticket} RESPKV.SEAL")[0]


def blocked(node: SimulatedNode, *lines: str) -> Client:
    """Return a client whose last command, a ticket and a call, has blocked."""
    client, before = node.raw_client(), node.blocked_clients()
    client.send_all(*lines[:-1], f"RESPKV.ONCE {lines[-1]}")
    client.replies(len(lines) - 1)
    wait_until(lambda: node.blocked_clients() > before)
    return client


def jobs(node: SimulatedNode) -> Any:
    return node.call("LRANGE", "jobs", "0", "-1")


@pytest.fixture
def server() -> Iterator[SimulatedServer]:
    with SimulatedServer(*OPTIONS) as server:
        yield server
        keyspace = server.leader().machine.node.replica.keyspace
        loaded = load_state(dump_state(keyspace))
        assert state_digest(loaded) == state_digest(keyspace)
        assert loaded.requests.size == keyspace.requests.size


@pytest.fixture
def node(server: SimulatedServer) -> SimulatedNode:
    return server.leader()


@pytest.fixture
def cluster() -> Iterator[SimulatedReplicatedCluster]:
    with SimulatedReplicatedCluster(*OPTIONS) as cluster:
        yield cluster
        cluster.advance(0.5)
        running = cluster.running()
        assert len({state_digest(each.machine.node.replica.keyspace) for each in running}) == 1


def restart_from_checkpoint(cluster: SimulatedReplicatedCluster, node: SimulatedNode) -> None:
    """Restart a node from a checkpoint of its present state."""
    cluster.advance(0.5)
    assert node.call("BGREWRITEAOF").startswith(b"Background")
    wait_until(lambda: node.info("persistence")["aof_rewrite_in_progress"] == "0")
    node.kill()
    cluster.start(node)


# --- seals -----------------------------------------------------------------------------------


def test_a_seal_reports_the_steps_that_have_run_and_stops_the_others(cluster):
    first, second = cluster.followers()
    run(first, "ONCE c 1.0 INCR n", "ONCE c 1.1 GET n", "ONCE c 1.2 LPOP n")
    run(first, "MULTI", "INCR n", "GET n", "ONCE c 1.4 EXEC")
    outcome = [-1, 0, 1, 1, b"1", 2, "WRONGTYPE", 4, [2, b"2"]]
    assert seal(second) == seal(cluster.leader()) == outcome
    later = "ONCE c 1.3 INCR n", "ONCE c 1.5 EVAL return(1) 0", "ONCE c 1.6 BLPOP l 0"
    assert run(first, *later) == ["ONCESEALED"] * 3
    assert run(first, "MULTI", "INCR n", "ONCE c 1.7 EXEC")[-1] == "ONCESEALED"
    assert run(first, "ONCE c 1.0 INCR n", "ONCE c 2 INCR n") == [1, 3]
    assert (seal(second), seal(second, "c x")) == ("ONCESTALE", "ERR")


def test_a_seal_that_overtakes_its_request_survives_a_restart(server, node):
    assert seal(node) == [-1]
    node.kill()
    server.start(node)
    assert run(node, "ONCE c 1 INCR n", "GET n") == ["ONCESEALED", None]


def test_a_seal_needs_a_login_but_no_permission_and_sees_only_its_users_requests(node):
    run(node, "ONCE c 1 INCR n", "ACL SETUSER u on >p", "CONFIG SET maxmemory 1 requirepass s")
    assert seal(node) == "NOAUTH"
    assert run(node, "AUTH u p", "ONCE c 1 RESPKV.SEAL", "RESPKV.SEAL") == [b"OK", [-1], "ERR"]
    assert run(node, "AUTH s", "ONCE c 1 RESPKV.SEAL")[1] == [-1, 0, 1]


@pytest.mark.parametrize("clients", [1, 8])
def test_replies_above_the_limits_do_not_affect_the_other_steps(node, clients):
    node.call("SET", "large", "x" * 500_000)
    for client in range(clients):
        calls = ["GETEX large" if step % 6 else f"INCR n{client}" for step in range(24)]
        calls += [f"INCR n{client}"] * 100
        run(node, *[f"ONCE c{client} 1.{step} {call}" for step, call in enumerate(calls)])
    for client in range(clients):
        unknown, *steps = seal(node, f"c{client} 1")
        assert (unknown, steps[::2]) == (-1, list(range(124)))
        assert [each for each in steps[1::2] if isinstance(each, int)] == list(range(1, 105))
        assert steps[3] == "ONCEREPLY"
    assert run(node, "ONCE c0 1.1 GETEX large", "ONCE c0 1.200 INCR n") == [
        "ONCEREPLY",
        "ONCESEALED",
    ]


def test_many_requests_with_large_replies_keep_their_steps(node):
    node.call("SET", "large", "x" * 1_000_000)
    for client in range(60):
        calls = ["GETEX large", *[f"INCR n{client}"] * (80 if client < 2 else 1)]
        run(node, *[f"ONCE c{client} 1.{step} {call}" for step, call in enumerate(calls)])
    counts = [each for count in range(1, 81) for each in (count, count)]
    assert seal(node, "c0 1") == [-1, 0, "ONCEREPLY", *counts]
    assert seal(node, "c2 1") == [-1, 0, "ONCEREPLY", 1, 1]


def test_seals_and_blocking_calls_wait_for_the_upgrade(cluster):
    for each in cluster.nodes:
        each.machine.member.view.semantics = SEAL_SEMANTICS - 1
    node, calls = (
        cluster.followers()[0],
        ["RESPKV.ONCE c 1 BLPOP l 0.1", "RESPKV.ONCE c 1 RESPKV.SEAL"],
    )
    assert ["respkv cluster upgrade" in str(each) for each in node.pipeline(*calls)] == [True] * 2
    for each in cluster.nodes:
        each.machine.member.gossip.version_gate.learn(SEAL_SEMANTICS)
    assert node.pipeline(*calls) == [None, [-1]]


def test_the_log_has_a_simple_read_instead_of_its_reply(cluster):
    leader, (follower, other) = cluster.leader(), cluster.followers()
    value = b"x" * 20_000
    leader.pipeline(["SET", "k", value], ["HSET", "h", "f", value], ["RPUSH", "l", value])
    cluster.advance(0.5)
    link = cluster.limit(leader, other, 1 << 30)
    calls = "GET k", "mget k none", "HGET h f", "LRANGE l 0 -1", "LLEN k", "DEL k h l"
    replies = [value, [value, None], value, [value], "WRONGTYPE", 3]
    assert run(follower, *[f"ONCE c 1.{at} {call}" for at, call in enumerate(calls)]) == replies
    assert seal(other)[2::2] == replies
    assert link.bytes_queued < len(value)
    counts = [each.info("stats") for each in (follower, other)]
    assert [(each["keyspace_hits"], each["keyspace_misses"]) for each in counts] == [
        ("4", "1"),
        ("0", "0"),
    ]


# --- blocking calls --------------------------------------------------------------------------

CALLS = [  # each with the write that serves it
    ("BLPOP k 0", "RPUSH k a b"),
    ("brpop other k 30", "RPUSH k a b"),
    ("BLMOVE k to LEFT LEFT 30", "RPUSH k a b"),
    ("BLMPOP 0 1 k LEFT COUNT 1", "RPUSH k a b"),
    ("BZPOPMIN k 30", "ZADD k 1.5 a 2 b"),
    ("XREADGROUP GROUP g w COUNT 1 BLOCK 30000 STREAMS s >", "XADD s 1-1 f v"),
]


@pytest.mark.parametrize(("call", "write"), CALLS)
def test_a_blocked_call_keeps_its_ticket_under_a_new_leader(cluster, call, write):
    leader, (follower, other) = cluster.leader(), cluster.followers()
    run(leader, "XGROUP CREATE s g 0 MKSTREAM")
    client = blocked(follower, f"c 1.3 {call}")
    leader.kill()
    cluster.wait_ready()
    run(other, write)
    reply = client.reply()
    assert reply
    assert run(other, f"ONCE c 1.3 {call}") == [reply]
    assert seal(other) == [-1, 3, reply]


@pytest.mark.parametrize(("call", "write"), CALLS)
@pytest.mark.parametrize(
    ("ending", "error"), [("c 1 RESPKV.SEAL", "ONCESEALED"), ("c 2 BLPOP x 0.1", "ONCESTALE")]
)
def test_a_sealed_or_superseded_call_is_not_served(node, call, write, ending, error):
    run(node, "XGROUP CREATE s g 0 MKSTREAM")
    ended, waiting = blocked(node, f"c 1 {call}"), blocked(node, f"d 1 {call}")
    run(node, "SET logged 1", f"ONCE {ending}")
    run(node, write)
    assert codes(ended.reply()) == error
    assert seal(node, "d 1") == [-1, 0, waiting.reply()]


def test_a_timeout_stores_nothing_and_later_commands_wait_for_the_call(cluster):
    node = cluster.followers()[0]
    calls = "ONCE c 1.0 SET a 1", "ONCE c 1.1 BLPOP l 0.2", "ONCE c 1.2 RPUSH l a"
    assert run(node, *calls) == [b"OK", None, 1]
    assert seal(node) == [-1, 0, b"OK", 2, 1]


def test_idle_workers_of_a_standalone_server_cost_no_disk_operation(server, node):
    run(node, "XGROUP CREATE s g 0 MKSTREAM", "XGROUP CREATECONSUMER s g w")
    calls = "BRPOP jobs 1", "BLMOVE l to LEFT LEFT 1", "XREADGROUP GROUP g w BLOCK 1000 STREAMS s >"
    workers = [node.raw_client() for _ in range(50)]
    server.advance(2)
    operations = node.machine.disk.operations
    for sequence in (1, 2, 3):
        for at, worker in enumerate(workers):
            worker.send_all(f"RESPKV.ONCE w{at} {sequence} {calls[at % 3]}")
        assert [worker.reply() for worker in workers] == [None] * 50
    assert node.machine.disk.operations == operations
    worker = blocked(node, "c 1 BRPOP jobs 1")
    run(node, "RPUSH jobs a")
    assert worker.reply() == JOB
    assert seal(node) == [-1]
    assert run(node, "DEL jobs", "ONCE c 1 BRPOP jobs 1") == [1, "ONCESEALED"]


def test_a_stored_reply_does_not_depend_on_the_memory_limit():
    """Under a limit, a node answers all but the first few calls of a write in parts."""
    with SimulatedServer("--memory-limit", "8gb") as server:
        node, read = server.leader(), "w BLOCK 0 STREAMS s >"
        run(node, *[f"XGROUP CREATE s g{at} 0 MKSTREAM" for at in range(6)])
        readers = [blocked(node, f"c{at} 1 XREADGROUP GROUP g{at} {read}") for at in range(6)]
        node.pipeline("MULTI", *[["XADD", "s", "*", "f", "x" * 40_000]] * 6, "EXEC")
        assert seal(node, "c5 1") == [-1, 0, readers[-1].reply()]


def test_a_checkpoint_keeps_the_tickets_of_blocked_calls_and_of_jobs(cluster):
    leader, (follower, restarted) = cluster.leader(), cluster.followers()
    user = "u" * 300
    run(leader, f"ACL SETUSER {user} on >p ~* +@all", "RPUSH jobs a")
    login, name = f"AUTH {user} p", "c" * 128
    client = blocked(follower, login, f"{name} 1 BLPOP l 0")
    worker = follower.raw_client()
    assert worker.pipeline(login, "RESPKV.ONCE w 1 BLPOP jobs 0")[1] == JOB
    restart_from_checkpoint(cluster, restarted)
    run(leader, "RPUSH l a")
    assert client.reply() == [b"l", b"a"]
    assert run(restarted, login, f"ONCE {name} 1 RESPKV.SEAL")[1] == [-1, 0, [b"l", b"a"]]


# --- jobs ------------------------------------------------------------------------------------


def take_job_and_fail(cluster: SimulatedReplicatedCluster, blocks: bool) -> SimulatedNode:
    """Pop with the ticket `c 1` at a node that then dies; return another node."""
    leader, follower = cluster.leader(), cluster.followers()[0]
    if blocks:
        worker = blocked(follower, "c 1 BLPOP jobs 0")
    run(leader, "RPUSH jobs a b")
    if not blocks:
        worker = follower.raw_client()
        worker.send_all("RESPKV.ONCE c 1 BLPOP jobs 0")
    assert worker.reply() == JOB
    follower.kill()
    return leader


@pytest.mark.parametrize("blocks", [False, True])
def test_a_seal_returns_the_job_of_its_request(cluster, blocks):
    node = take_job_and_fail(cluster, blocks)
    assert seal(node, "other 1") == [-1]
    assert jobs(node) == [b"b"]
    assert seal(node) == seal(node) == [-1]
    assert jobs(node) == [b"a", b"b"]


def test_a_later_seal_confirms_a_job(cluster):
    node = take_job_and_fail(cluster, True)
    assert seal(node, "c 2") == [-1]
    cluster.advance(62)
    assert jobs(node) == [b"b"]


def test_without_a_seal_a_job_returns_after_a_minute_and_its_reply_is_erased(cluster):
    node = take_job_and_fail(cluster, True)
    cluster.advance(58)
    assert jobs(node) == [b"b"]
    cluster.advance(4)
    assert (jobs(node), seal(node)) == ([b"a", b"b"], [-1])


def test_a_seal_reports_a_job_that_is_confirmed_or_cannot_return(server, node):
    run(node, "RPUSH jobs a a")
    confirming, silent = node.raw_client(), node.raw_client()
    assert confirming.call("RESPKV.ONCE", "c", "1", "BLPOP", "jobs", "0") == JOB
    confirming.call("PING")
    server.advance(0.5)
    assert (seal(node), jobs(node)) == ([-1, 0, JOB], [b"a"])
    assert silent.call("RESPKV.ONCE", "d", "1", "BLPOP", "jobs", "0") == JOB
    run(node, "SET jobs text")
    assert seal(node, "d 1") == [-1, 0, JOB]


def test_a_close_does_not_confirm_a_job_that_is_too_large_to_store_before_its_seal(server, node):
    job = b"x" * 1_100_000
    node.call("RPUSH", "jobs", job)
    with node.raw_client() as worker:
        worker.call("RESPKV.ONCE", "c", "1", "BLPOP", "jobs", "0")
    server.advance(1)
    assert (seal(node), jobs(node)) == ([-1], [job])


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2])
def test_sealing_and_sending_the_rest_runs_each_step_once(seed):
    """A node dies at a random moment of each request, as it may under a proxy."""
    rng, taken = random.Random(seed), []
    with SimulatedReplicatedCluster(*OPTIONS, seed=seed) as cluster:
        for number in range(1, 9):
            calls = ["GET n", "INCR n", "EVAL return(redis.call('INCR','m')) 0"]
            calls += [f"RPUSH jobs {number}", "BLPOP jobs 5"]
            node, victim = rng.choice(cluster.nodes), rng.choice(cluster.nodes)
            client, ticket = node.raw_client(), f"c {2 * number}"
            client.send_all(*[f"RESPKV.ONCE {ticket}.{at} {each}" for at, each in enumerate(calls)])
            cluster.advance(rng.randrange(12) / 1000)
            victim.kill()
            cluster.wait_ready()
            other = rng.choice(cluster.running())
            unknown, *steps = seal(other, ticket)
            replies = steps[1::2]
            assert (unknown, steps[::2]) == (-1, list(range(len(replies))))
            rest = list(enumerate(calls))[len(replies) :]
            replies += run(other, *[f"ONCE c {2 * number + 1}.{at} {each}" for at, each in rest])
            assert int(replies[0] or 0) + 1 == replies[1] == replies[2] == number
            taken.append(int(replies[4][1]))
            cluster.start(victim)
        assert (taken, jobs(cluster.leader())) == (list(range(1, 9)), [])
