"""A transaction or a script is refused before it has any effect, or it runs to its end."""

from functools import partial

import pytest

from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer
from tests.server.node.host.test_memory_admission import ITEMS, LIMITED, raw, run

OPTIONS = *LIMITED, "--cache-memory", "4mb", "--maxmemory-clients", "0"
ROWS = 2 * ITEMS  # two copies of them exceed the free memory
COUNT_ROWS = "return#redis.call('LRANGE',KEYS[1],0,-1)"
POP = "redis.call('LPOP',KEYS[2]);"
KEYS = "2 {a}rows {a}jobs"
MODES = {
    "standalone": SimulatedServer,
    "leader": SimulatedReplicatedCluster,
    "follower": SimulatedReplicatedCluster,
    "cluster": SimulatedCluster,
}


def node_of(cluster, mode):
    if mode == "cluster":
        return next(node for node in cluster.nodes if run(raw(node), "DEL {a}") == 0)
    return next(
        node for node in cluster.nodes if (node is cluster.leader()) != (mode == "follower")
    )


@pytest.fixture(params=MODES)
def filled(request):
    with MODES[request.param](*OPTIONS) as cluster:
        cluster.use_default_page_limits()
        node = node_of(cluster, request.param)
        client = raw(node)
        for start in range(0, len(ROWS), 10):
            client.rpush("{a}rows", *ROWS[start : start + 10])
        client.rpush("{a}jobs", *range(10))
        yield cluster, node, client


@pytest.mark.slow
def test_other_clients_scripts_do_not_halve_a_transaction(filled):
    cluster, node, client = filled

    def limit_rate(other):
        for _ in range(10):
            other.eval("return redis.call('INCR', KEYS[1])", 1, "{a}rate")

    def drain_later():
        client.incr("{a}rate")
        return run(client, "MULTI, LRANGE {a}rows 0 -1, DEL {a}rows, EXEC")

    drain = cluster.spawn(drain_later)
    for task in [cluster.spawn(partial(limit_rate, raw(node))) for _ in range(8)]:
        task.result()
    assert drain.result() == [ROWS, 1]


@pytest.mark.slow
@pytest.mark.parametrize("filled", ["standalone", "leader", "cluster"], indirect=True)
def test_a_script_in_a_leaders_transaction_does_not_raise_its_estimate(filled):
    _, _, client = filled
    assert run(client, "MULTI, LRANGE {a}rows 0 -1, EVAL return(1) 1 {a}, EXEC") == [ROWS, 1]
    assert run(client, "MULTI, LRANGE {a}rows 0 -1, DEL {a}rows, RESPKV.ONCE me 1 EXEC") == [
        ROWS,
        1,
    ]


@pytest.mark.slow
def test_a_script_runs_on_after_an_effect_and_in_a_transaction(filled):
    _, _, client = filled
    client.function_load(
        f"#!lua name=l\nredis.register_function('f', function(KEYS) {POP}{COUNT_ROWS} end)"
    )
    count = len(ROWS)
    for line, expected in (
        (f"EVAL {POP}{COUNT_ROWS} {KEYS}", count),
        (f"FCALL f {KEYS}", count),
        (f"RESPKV.ONCE me 1 FCALL f {KEYS}", count),
        (f"EVAL redis.call('PUBLISH','c','m');{COUNT_ROWS} {KEYS}", count),
        (f"MULTI, LPOP {{a}}jobs, EVAL {COUNT_ROWS} {KEYS}, EXEC", [b"3", count]),
        (f"MULTI, EVAL_RO {COUNT_ROWS} {KEYS}, LPOP {{a}}jobs, EXEC", [count, b"4"]),
        (f"MULTI, FCALL f {KEYS}, RESPKV.ONCE me 2 EXEC", [count]),
        (f"EVAL {POP}return(redis.call('LRANGE',KEYS[1],0,-1)) {KEYS}", ROWS),
    ):
        assert run(client, line) == expected, line


@pytest.mark.slow
def test_a_refusal_ends_the_script_and_is_not_stored(filled):
    _, _, client = filled
    for line in (
        f"EVAL redis.pcall('LRANGE',KEYS[1],0,-1);{POP} {KEYS}",
        f"EVAL return(redis.call('INCR','{{a}}n')) {KEYS}, EVAL {COUNT_ROWS} {KEYS}",
        f"RESPKV.ONCE me 1 EVAL pcall(redis.call,'LRANGE',KEYS[1],0,-1);{POP} {KEYS}",
    ):
        assert "raise that limit" in str(run(client, line)), line
        assert client.llen("{a}jobs") == 10
    client.ltrim("{a}rows", 0, 59)
    assert run(client, line) is None
    assert client.llen("{a}jobs") == 9


@pytest.mark.slow
def test_unions_and_geo_searches_do_not_stop_halfway():
    with SimulatedServer(*LIMITED) as server:
        server.use_default_page_limits()
        client = raw(server.nodes[0])
        for number, item in enumerate(4 * ITEMS):
            client.geoadd("z", (1, 1, b"%d%b" % (number, item)))
        store = "GEOSEARCHSTORE d z FROMLONLAT 1 1 BYRADIUS 1 km"
        assert "raise that limit" in str(run(client, f"MULTI, {store}, DEL z, EXEC"))
        script = "EVAL redis.call('INCR','n');redis.call(unpack(ARGV));return(1) 0"
        for call in ("ZUNION 2 z z", store):
            assert run(client, f"{script} {call}") == 1
        assert client.zcard("d") == 400


def test_exec_runs_whole_if_memory_fills_after_a_script_was_queued():
    with SimulatedServer() as server:
        client, other = raw(server.nodes[0]), raw(server.nodes[0])
        run(client, "RPUSH jobs a, MULTI, LPOP jobs, EVAL redis.call('SET','done',1) 0")
        other.config_set("maxmemory", 1)
        assert run(client, "EXEC") == [b"a", None]
        assert other.get("done") == b"1"
        assert "discarded" in str(run(client, "MULTI, EVAL redis.call('SET','more',1) 0, EXEC"))


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["leader", "follower"])
def test_pipelined_scripts_do_not_share_a_size_limit(mode):
    script = """
        for _ = 1, 7 do redis.call('SET', 'k', string.rep('x', 1e6)) end
        return redis.call('INCR', 'n')
        """
    with SimulatedReplicatedCluster() as cluster:
        pipeline = raw(node_of(cluster, mode)).pipeline(transaction=False)
        for _ in range(11):
            pipeline.eval(script, 0)
        assert pipeline.get("n").execute() == [*range(1, 12), b"11"]


@pytest.mark.slow
def test_forwarded_transactions_do_not_share_a_limit_for_their_replies():
    with SimulatedReplicatedCluster() as cluster:
        node, value = node_of(cluster, "follower"), bytes(1_000_000)
        raw(node).set("k", value)
        line = ", ".join([f"MULTI, MGET {'k ' * 35}, EVAL return(1) 0, EXEC"] * 2)
        for task in [cluster.spawn(partial(run, raw(node), line)) for _ in range(2)]:
            assert task.result() == [[value] * 35, 1]
