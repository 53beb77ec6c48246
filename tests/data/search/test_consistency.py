"""A search reflects every acknowledged write, at any node, or returns an error."""

import pytest

from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.harness.wait import wait_until

CREATE = "FT.CREATE idx PREFIX 1 doc: SCHEMA color TAG n NUMERIC"
RED = "FT.SEARCH idx @color:{red} NOCONTENT"
COUNT = "FT.SEARCH idx * LIMIT 0 0"
MANY = 1_200  # more keys than a command indexes or deletes by itself


@pytest.fixture
def client(server):
    with InlineClient(server) as client:
        yield client


@pytest.fixture
def group():
    with SimulatedReplicatedCluster() as group:
        yield group


def fill(client, count=MANY):
    script = "for n = 1, ARGV[1] do redis.call('HSET', 'doc:' .. n, 'n', n) end"
    assert client.call("EVAL", script, "0", str(count)) is None


@pytest.mark.parametrize(
    ("commands", "found"),
    [
        (["HSET doc:a color blue"], []),
        (["HDEL doc:a color"], []),
        (["SET doc:a red"], []),
        (["RENAME doc:a doc:b"], [b"doc:b"]),
        (["RENAME doc:a other"], []),
        (["COPY doc:a doc:b"], [b"doc:a", b"doc:b"]),
        (["MOVE doc:a 1"], []),
        (["SWAPDB 0 1"], []),
        (["SWAPDB 0 1", "SELECT 1", "RENAME doc:a doc:b", "SWAPDB 0 1", "SELECT 0"], [b"doc:b"]),
        (["SELECT 1", "HSET doc:b color red", "FLUSHDB", "SELECT 0"], [b"doc:a"]),
        (["FLUSHDB", CREATE], []),
    ],
)
def test_every_kind_of_change_is_seen(client, commands, found):
    assert client.pipeline("HSET doc:a color red n 1", CREATE, RED)[1:] == [b"OK", [1, b"doc:a"]]
    assert client.pipeline(*commands, RED)[-1] == [len(found), *found]


def test_transactions_and_scripts_see_their_own_writes(group):
    client = InlineClient(group.followers()[0])
    replies = client.pipeline(
        "MULTI", CREATE, "HSET doc:a color red", RED, "DEL doc:a", RED, "EXEC"
    )
    assert replies[-1] == [b"OK", 1, [1, b"doc:a"], 1, [0]]
    script = "redis.call('HSET', 'doc:b', 'color', 'red') return redis.call(unpack(ARGV))"
    assert client(f'EVAL "{script}" 0 {RED}') == [1, b"doc:b"]
    assert client.pipeline("MULTI", RED, "EXEC")[-1] == [[1, b"doc:b"]]


def test_expired_keys_and_fields_are_not_found_before_the_sweep():
    with SimulatedReplicatedCluster("--enable-debug-command", "yes") as group:
        clients = [InlineClient(node) for node in group.nodes]
        assert [each("DEBUG SET-ACTIVE-EXPIRE 0") for each in clients] == [b"OK"] * 3
        writer = clients[0]
        writer.pipeline(CREATE, *[f"HSET doc:{name} color red n 1" for name in "abcd"])
        writer.pipeline("EXPIRE doc:a 1", "HEXPIRE doc:b 1 FIELDS 1 color", "EXPIRE doc:c 1")
        assert [each(RED)[0] for each in clients] == [4] * 3
        assert writer.pipeline("PERSIST doc:c", "HEXPIRE doc:d 1 FIELDS 1 n") == [1, [1]]
        group.advance(1.1)
        red = [b"color", b"red"]
        for each in clients:
            assert each(RED) == [2, b"doc:c", b"doc:d"]
            assert each("FT.SEARCH idx @color:{red}") == [
                2,
                b"doc:c",
                [*red, b"n", b"1"],
                b"doc:d",
                red,
            ]


@pytest.mark.slow
def test_a_search_waits_for_a_build_and_sees_the_writes_during_it(group):
    leader, (behind, other) = group.leader(), group.followers()
    writer, reader = InlineClient(leader), InlineClient(behind)
    fill(writer)
    group.delay(leader, behind, 0.05)  # it does not know the index when the search arrives
    replies = writer.pipeline(CREATE, "FT.INFO idx", "DEL doc:1", f"HSET doc:{MANY} color red")
    assert replies[1][replies[1].index(b"indexing") + 1] in (1, b"1")
    assert reader.pipeline(COUNT, RED) == [[MANY - 1], [1, b"doc:%d" % MANY]]
    assert InlineClient(other).pipeline("MULTI", COUNT, "EXEC")[-1] == [[MANY - 1]]


def test_a_search_that_cannot_wait_for_a_build_fails(client):
    fill(client)
    created, searched = client.pipeline("MULTI", CREATE, COUNT, "EXEC")[-1]
    assert created == b"OK"
    assert str(searched).startswith("TRYAGAIN this node is still indexing")
    assert client(COUNT) == [MANY]


def test_a_script_that_has_written_never_gets_tryagain(client):
    fill(client)
    script = f"EVAL \"redis.call('INCR', 'n') return redis.call(unpack(ARGV))\" 0 {COUNT}"
    _, searched, count = client.pipeline("MULTI", CREATE, script, "GET n", "EXEC")[-1]
    assert (str(searched)[:31], count) == ("ERR this node is still indexing", b"1")


@pytest.mark.slow
@pytest.mark.parametrize("next_command", [None, "ECHO a", "NOSUCH", "DBSIZE"])
def test_a_search_that_many_writes_overtake(group, next_command):
    leader, behind = group.leader(), group.followers()[0]
    reader = InlineClient(behind)
    assert reader.pipeline(CREATE, COUNT) == [b"OK", [0]]
    expected = next_command and reader(next_command)
    group.delay(leader, behind, 0.1)
    fill(InlineClient(leader), 3 * MANY)
    if next_command is None:
        assert reader(COUNT) == [3 * MANY]
    else:
        searched, reply = reader.pipeline(COUNT, next_command)
        assert (str(searched)[:8], reply) == ("TRYAGAIN", expected or 3 * MANY)


@pytest.mark.slow
def test_a_backlog_holds_only_the_writers_of_indexed_keys(group):
    node = group.leader()
    client = InlineClient(node)

    def pending():
        return int(node.info("search")["search_pending_keys"])

    assert client.pipeline(CREATE, COUNT) == [b"OK", [0]]
    fill(client)
    group.advance(0.15)
    assert (client("SET lock 1"), pending() > 100) == (b"OK", True)
    assert (client("HSET doc:new n 1"), pending() <= 1) == (1, True)


@pytest.mark.slow
def test_a_search_waits_while_many_documents_expire(group):
    group.use_default_page_limits()
    client = InlineClient(group.followers()[0])
    script = (
        "for n = 1, 3500 do redis.call('HSETEX', 'doc:' .. n, 'EX', 9, 'FIELDS', 1, 'n', n) end"
    )
    assert client.pipeline(["EVAL", script, "0"], CREATE, COUNT) == [None, b"OK", [3500]]
    group.advance(client("HPTTL doc:1 FIELDS 1 n")[0] / 1000)
    assert client(COUNT) == [0]


def test_definitions_survive_a_failover_and_restarts(group):
    leader, followers = group.leader(), group.followers()
    assert InlineClient(leader).pipeline(CREATE, "HSET doc:a color red") == [b"OK", 1]
    leader.kill()
    assert InlineClient(followers[0]).until_run(RED) == [1, b"doc:a"]
    assert followers[0].call("SAVE") == b"OK"  # the others replay their logs
    for node in followers:
        node.kill()
    group.start(*group.nodes)
    for node in group.nodes:
        assert InlineClient(node).until_run(RED) == [1, b"doc:a"]
        assert node.call("RESPKV.INDEXES") == [CREATE.encode().split()[1:]]


def test_a_node_that_is_cut_off_does_not_answer_from_its_index(group):
    leader = group.leader()
    client = InlineClient(leader)
    assert client.pipeline(CREATE, RED) == [b"OK", [0]]
    group.cut(leader)
    assert client(RED).startswith("MASTERDOWN")


@pytest.mark.slow
@pytest.mark.parametrize("is_large", [False, True])
def test_dd_deletes_the_documents_once(group, is_large):
    client = InlineClient(group.followers()[0])
    if is_large:
        fill(client)
    client.pipeline(CREATE, "HSET doc:a n bad", "SET doc:string 1", "HSET other n 1")
    drop = f"RESPKV.ONCE me {int(client('TIME')[0]) * 10**6} FT.DROPINDEX idx DD"
    assert client.pipeline(drop, "FT._LIST") == [b"OK", []]
    assert sorted(client("KEYS *")) == [b"doc:string", b"other"]
    fill(client)
    assert client.pipeline(CREATE, drop, COUNT) == [b"OK", b"OK", [MANY]]
    assert client.pipeline("FT.DROPINDEX idx", "DBSIZE") == [b"OK", MANY + 2]
    assert client("FT.DROPINDEX idx DD").startswith("Unknown index name")


@pytest.mark.slow
def test_indexes_count_toward_maxmemory(group):
    node = group.leader()
    client = InlineClient(node)
    fill(client)
    before = int(node.info("memory")["used_memory"])
    assert client.pipeline(CREATE, COUNT) == [b"OK", [MANY]]
    size = int(node.info("search")["search_used_memory_indexes"])
    assert int(node.info("memory")["used_memory"]) - before == size > 20 * MANY
    assert client(f"CONFIG SET maxmemory {before + size // 2}") == b"OK"
    assert client("SET a 1").startswith("OOM")
    assert client.pipeline(COUNT, "FT.DROPINDEX idx") == [[MANY], b"OK"]
    wait_until(lambda: client("SET a 1") == b"OK")


@pytest.mark.slow
def test_eviction_allows_for_the_memory_that_the_index_frees(group):
    node = group.leader()
    client = InlineClient(node)
    for n in range(300):
        client.call("HSET", f"doc:{n}", "color", ",".join(f"{n}x{tag}" for tag in range(20)))
    assert client.pipeline(CREATE, COUNT) == [b"OK", [300]]
    size = int(node.info("search")["search_used_memory_indexes"])
    limit = int(node.info("memory")["used_memory"]) - size // 2
    assert client(f"CONFIG SET maxmemory-policy allkeys-lru maxmemory {limit}") == b"OK"
    group.advance(1)
    assert int(node.info("memory")["used_memory"]) <= limit
    assert 140 < client(COUNT)[0] == client("DBSIZE") < 250


def test_only_database_0_has_indexes(client):
    replies = client.pipeline(CREATE, "SELECT 1", RED, "FT.CREATE b SCHEMA n TAG")
    assert ["SELECT 0" in reply for reply in replies[2:]] == [True, True]
