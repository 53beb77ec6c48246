"""`respkv compare` and `respkv export` on collections that they read in parts."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest

from respkv.tools.migration.feed.client import FeedClient
from respkv.tools.migration.feed.destination import Destination
from respkv.tools.migration.feed.large_keys import TEMPORARY_PREFIX
from respkv.tools.migration.feed.mirror import Mirror
from respkv.tools.migration.server import Server
from respkv.tools.remote.target import Target
from tests.harness.local_cluster import LocalCluster
from tests.harness.process import ServerProcess
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import run, succeed
from tests.tools.migration.data import FAR_MS, content
from tests.tools.migration.sources import REDIS_8, VALKEY, Source
from tests.tools.migration.tools import LiveImport

pytestmark = pytest.mark.system

ITEMS = [f"{number:04}" * 250 for number in range(1_200)]
DEBUG = "--enable-debug-command", "yes"


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    path = tmp_path_factory.mktemp("large")
    with ServerProcess(path / "a", *DEBUG) as first, ServerProcess(path / "b") as second:
        first.ask(b"DEBUG PAGE-LIMITS 64 4096")
        yield Deployment(first), Deployment(second)


@pytest.fixture
def sides(servers):
    for each in servers:
        each.clear()
    return servers


def fill(data):
    pairs = [word for at, item in enumerate(ITEMS) for word in (str(at / 10), item)]
    data.run(
        *(("RPUSH", "list", *ITEMS), ("SADD", "set", *ITEMS), f"PEXPIREAT list {FAR_MS}"),
        *(("ZADD", "zset", *pairs), ("HSET", "hash", *pairs)),
        f"HPEXPIREAT hash {FAR_MS} FIELDS 2 0.1 100.0",
        *[("XADD", "stream", str(at), "job", item) for at, item in enumerate(ITEMS, 1)],
    )
    data.run("XGROUP CREATE stream g 0", "XGROUP CREATE stream few 0", key_at=2)
    reads = "g a COUNT 600", "g b COUNT 590", "few c COUNT 3"
    data.run(*[f"XREADGROUP GROUP {each} STREAMS stream >" for each in reads], key_at=7)
    data.run("XTRIM stream MINID 20", "XDEL stream 30 700", "XCLAIM stream g b 0 40")


@contextmanager
def mirroring(source, port):
    with (
        closing(FeedClient(Target("127.0.0.1", source.port, "", 30), 30)) as feed,
        closing(Destination(Server(Target("127.0.0.1", port, "")))) as destination,
    ):
        feed.turn_on(100_000, [])
        yield Mirror(feed, destination)


def compare(one, other, login=""):
    return run("compare", f"{login}127.0.0.1:{one.port}", f"127.0.0.1:{other.port}")


@pytest.mark.parametrize("kind", [VALKEY, REDIS_8])
def test_backlogs_are_exported_and_compared_without_dump(redis_programs, sides, tmp_path, kind):
    data = sides[0]
    fill(data)
    data.call("CONFIG", "RESETSTAT")
    with Source(kind, tmp_path) as copy, mirroring(data, copy.port) as mirror:
        copy.data.call("SET", TEMPORARY_PREFIX + b"earlier", "v")
        mirror.catch_up()
        assert content(copy.data, kind) == content(data, kind)
        assert compare(data, copy).status == compare(copy, data).status == 0
    assert b"cmdstat_dump:calls=1," in data.call("INFO", "commandstats")  # for the temporary key


def test_a_cluster_exports_and_compares_in_parts(sides, tmp_path):
    with LocalCluster(tmp_path, "--cluster-partitions", "4") as nodes:
        data = Deployment(*nodes.nodes)
        fill(data)
        with mirroring(data, sides[1].port) as mirror:
            mirror.catch_up()
        assert mirror.large.copies == 5
        assert compare(data, sides[1]).status == 0


def test_a_stream_keeps_its_released_entries_producers_and_counters(sides):
    data, copy = sides
    fill(data)
    data.run("DEL list set zset hash", "XNACK stream g FAIL IDS 2 90 50")
    (added,) = data.run("XADD stream IDMP p 1 * a b")
    with mirroring(data, copy.port) as mirror:
        mirror.catch_up()
    streams = [each.state().keys[0, b"stream"][1] for each in sides]
    for stream in streams:
        for consumer in stream[b"groups"][1][b"consumers"]:
            del consumer[b"seen-time"], consumer[b"active-time"]
    assert streams[0] == streams[1]
    assert copy.run("XADD stream IDMP p 1 * a b") == [added]


def test_a_file_has_all_paged_pending_entries(redis_programs, sides, tmp_path):
    data = sides[0]
    data.call("EVAL", "for n = 1, 20000 do redis.call('XADD', 's', n, 'a', n) end", "0")
    data.run("XGROUP CREATE s g 0", "XREADGROUP GROUP g a STREAMS s >", "XCLAIM s g b 0 7 1500")
    succeed("export", tmp_path / "dump.rdb", "--port", data.port)
    with Source(VALKEY, tmp_path) as copy:
        assert copy.data.run("XPENDING s g") == data.run("XPENDING s g")
        assert compare(data, copy).status == 0


@pytest.mark.parametrize(
    ("changes", "count"),
    [
        (f"LSET list -1 x;SREM set {ITEMS[7]};SADD set x;ZADD zset 500 {ITEMS[-1]};"
         "HPERSIST hash FIELDS 1 100.0;XCLAIM stream g a 0 1100", 5),
        ("PERSIST list;DEL set;SET zset v;HSET hash more v;XSETID stream 9999", 5),
        ("HSET hash 7.0 v;XACK stream g 5 700", 1),
    ],
    ids=["elements", "keys", "deleted entries"],
)  # fmt: skip
def test_compare_finds_one_difference_in_a_backlog(sides, changes, count):
    for each in sides:
        fill(each)
    sides[1].run(*changes.split(";"))
    assert f": {count} difference" in compare(*sides).out


def test_compare_needs_no_permission_for_transactions(sides):
    for each in sides:
        each.call("RPUSH", "list", *ITEMS)
    for rules in ("-@transaction", "-exec", "-multi", "-memory"):
        sides[0].call("ACL", "SETUSER", "u", "on", ">p", "~*", "+@all", rules)
        assert compare(*sides, "u:p@").status == 0


def test_compare_reads_a_server_whose_writes_are_paused(sides):
    for each in sides:
        each.call("RPUSH", "list", *ITEMS)
    sides[0].call("CLIENT", "PAUSE", "100000", "WRITE")
    try:
        assert compare(*sides).status == 0
    finally:
        sides[0].call("CLIENT", "UNPAUSE")


def test_a_cut_over_compares_backlogs(redis_programs, sides, tmp_path):
    with Source(VALKEY, tmp_path) as source:
        fill(source.data)
        with LiveImport(tmp_path, source.url, sides[1]) as live:
            live.wait_current(source.data)
            succeed("import", source.url, "--finish", "--port", sides[1].port)


def test_a_key_that_changes_between_its_parts_is_not_equal(sides):
    for each in sides:
        each.call("RPUSH", "list", *ITEMS * 5)
    with ThreadPoolExecutor(1) as pool, sides[0].connect() as client:
        client.call("LSET", "list", "0", "x")
        result, ends = pool.submit(compare, *sides), [0, -1]
        while not result.done():  # one end always differs
            swap = f"LSET list {ends[0]} {ITEMS[ends[0]]}", f"LSET list {ends[1]} x"
            client.pipeline("MULTI", *swap, "EXEC")
            ends.reverse()
    assert result.result().status == 1


def test_a_busy_queue_arrives_whole_and_not_once_for_each_change(sides):
    data, copy = sides
    items = [each.encode() for each in ITEMS * 5]
    data.call("RPUSH", "list", *items)
    with mirroring(data, copy.port) as mirror:
        while mirror.is_scanning:
            assert copy.call("EXISTS", "list") == 0
            data.run("LMOVE list list LEFT RIGHT")
            mirror.step()
        copied = copy.call("LRANGE", "list", "0", "-1")
        turns = items.index(copied[0])
        assert copied == items[turns:] + items[:turns]
        for _ in range(20):
            data.run("LMOVE list list LEFT RIGHT")
            mirror.step()
        assert mirror.keys < 10
        mirror.catch_up()
    assert content(copy, VALKEY) == content(data, VALKEY)


@pytest.mark.parametrize("change", ["SET list v", "FLUSHALL", "CLIENT KILL TYPE normal"])
def test_an_interrupted_copy_leaves_no_old_value_and_no_part(sides, change):
    data, copy = sides
    data.run(*[("RPUSH", "list", *ITEMS)] * 8)
    with mirroring(data, copy.port) as mirror:
        while not copy.call("DBSIZE"):
            mirror.step()
        data.call(*change.split())
        mirror.catch_up()
    assert content(copy, VALKEY) == content(data, VALKEY)
