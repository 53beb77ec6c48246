"""`respkv backup create` and `respkv restore`, within and between the modes."""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from respkv.tools.backup.fence import MARKER
from respkv.tools.backup.times import format_time, now_ms
from tests.harness.process import ServerProcess
from tests.harness.wait import TimedOut, wait_until
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import (
    Follow,
    create,
    fail,
    logged_writes,
    refused_restore,
    restore_into,
    run,
    succeed,
    wait_past,
)
from tests.tools.backup.workload import FAR_DEADLINE_MS, write_sample

pytestmark = pytest.mark.system


def fill(deployment, count, size=100):
    deployment.run(*[("SET", f"key:{number}", "x" * size) for number in range(count)])


def test_data_functions_and_users_pass_through_all_modes(
    source, cluster, replicated, target, tmp_path
):
    write_sample(source)
    expected = source.state()
    for number, (one, other) in enumerate(
        itertools.pairwise([source, cluster, replicated, target])
    ):
        create(tmp_path / str(number), one)
        result = restore_into(other, tmp_path / str(number))
        assert (result["keys"], result["users"]) == (len(expected.keys), ["reader"])
        assert other.state() == expected


def test_documents_and_indexes_return_from_before_their_deletion(source, cluster, target, url):
    index = b"idx ON JSON PREFIX 1 d: SCHEMA $.t AS t TAG".split()
    source.run([b"FT.CREATE", *index], 'JSON.SET d:1 $ {"t":"a"}', "SET other 1")
    source.run("FT.DROPINDEX idx DD")
    create(url, source)
    assert logged_writes(url, "--command", "FT.CREATE")[0]["index"] == "idx"
    (drop,) = logged_writes(url, "--command", "FT.DROPINDEX")
    moment = url, "--before", drop["id"]

    restore_into(cluster, *moment, "--no-indexes")
    assert cluster.run("JSON.GET d:1") == [b'{"t":"a"}']
    assert cluster.call("FT._LIST") == []

    target.run("FT.CREATE idx SCHEMA n NUMERIC")
    assert "a different index" in refused_restore(target, *moment)
    assert "'$.t' AS t TAG" in restore_into(target, *moment, "--match", "d:*")["warnings"][-1]
    target.clear()
    for _ in ("without the index", "with it"):
        assert restore_into(target, *moment)["indexes"] == ["idx"]
        assert target.call("RESPKV.INDEXES") == [index]
        target.run("DEL d:1 other")

    assert restore_into(source, *moment, "--match", "other")["indexes"] == []
    assert restore_into(source, *moment, "--match", "d:*")["indexes"] == ["idx"]
    assert source.run("FT.SEARCH idx @t:{a} NOCONTENT") == [[1, b"d:1"]]


def test_indexes_pass_through_the_backups_and_files_of_a_cluster(source, cluster, target, tmp_path):
    index, count = b"idx PREFIX 1 d: SCHEMA n NUMERIC".split(), "FT.SEARCH idx * LIMIT 0 0".split()
    source.run([b"FT.CREATE", *index], *[f"HSET d:{n} n {n}" for n in range(40)])
    create(tmp_path / "source", source)
    assert restore_into(cluster, tmp_path / "source")["indexes"] == ["idx"]
    assert cluster.call(*count) == [40]

    cluster.call("SAVE")
    url, since = tmp_path / "cluster", ("--since", format_time(now_ms()))
    with Follow(url, cluster.port) as follow:
        assert cluster.call("FT.DROPINDEX", "idx", "DD") == b"OK"
        assert restore_into(cluster, tmp_path / "source", "--match", "d:*")["indexes"] == ["idx"]
        assert cluster.call("FLUSHALL") == b"OK"
        follow.wait_current()
    commands = ("FT.DROPINDEX", "FT.CREATE", "FLUSHALL")
    (drop,), (_,), (flush,) = [logged_writes(url, *since, "--command", at) for at in commands]
    for write in (drop, flush):
        for each in (cluster, target):
            each.clear()
            assert restore_into(each, url, "--before", write["id"])["indexes"] == ["idx"]
            assert (each.call("RESPKV.INDEXES"), each.call(*count)) == ([index], [40])

    assert (
        "searches wait" in run("cluster", "partitions", 8, "--dry-run", "--port", cluster.port).out
    )
    assert succeed("export", tmp_path / "dump.rdb", "--port", cluster.port)["indexes"] == 1
    cluster.clear()
    assert succeed("import", tmp_path / "dump.rdb", "--port", cluster.port)["indexes"] == 1
    assert (cluster.call("RESPKV.INDEXES"), cluster.call(*count)) == ([index], [40])
    succeed("compare", f"127.0.0.1:{cluster.port}", f"127.0.0.1:{target.port}")


def test_a_restored_request_does_not_run_again(cluster, url, tmp_path):
    requests = [("RESPKV.ONCE", f"c{at}", at, "INCR", "n") for at in ("1", str(1000 * now_ms()))]
    with ServerProcess(tmp_path / "source") as server:
        source = Deployment(server)
        assert [source.call(*request) for request in requests] == [1, 2]
        create(url, source)
    assert len(logged_writes(url, "--command", "INCR")) == 2
    restore_into(cluster, url)
    with cluster.connect(cluster.router()("n")) as client:
        assert all("ONCEEXPIRED" in str(reply) for reply in client.pipeline(*requests))
        assert client.call("RESPKV.ONCE", "new", "1", "INCR", "n") == 3


def test_create_under_writes_stores_one_moment_with_all_earlier_writes(cluster, target, url):
    stop, acknowledged = threading.Event(), []

    def write_a_chain():
        port_of = cluster.router()
        clients = {port: cluster.connect(port) for port in cluster.ports}
        while not stop.is_set():
            key = str(len(acknowledged))
            assert clients[port_of(key)].call("SET", key, "") == b"OK"
            acknowledged.append(now_ms())
        for client in clients.values():
            client.close()

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write_a_chain)
        try:
            wait_until(lambda: len(acknowledged) > 30 or writing.done())
            cluster.call("SAVE")
            before = len(acknowledged)
            create(url, cluster)
            after = len(acknowledged)
            wait_until(lambda: len(acknowledged) > after + 5 or writing.done())
        finally:
            stop.set()
        writing.result()
    bound_ms = int(restore_into(target, url)["exactness"].split("within ")[1].split()[0])
    numbers = {int(key) for _, key in target.all_keys()}
    first_absent = next(number for number in itertools.count() if number not in numbers)
    assert before <= first_absent <= after + 1
    if max(numbers) > first_absent:  # allowed only for writes that were this close
        assert acknowledged[max(numbers) - 1] - acknowledged[first_absent] <= bound_ms


def test_several_databases_need_db_to_go_into_cluster_mode(source, cluster, target, url):
    source.run("SET zero 0")
    source.run("SET three 3", db=3)
    create(url, source)
    assert "database 0, 3" in refused_restore(cluster, url)
    restore_into(cluster, url, "--db", "3")
    assert cluster.all_keys() == {(0, b"three")}
    assert "it has 1 key" in refused_restore(cluster, url, "--db", "3")
    restore_into(target, url)
    assert target.all_keys() == {(0, b"zero"), (3, b"three")}


def test_large_values_of_every_type_are_restored_whole(source, cluster, url):
    items = [b"%d\xff" % number * 80 for number in range(4_100)]
    source.run(
        ("SET", b"", b"".join(items)),
        ("RPUSH", b"list\0", *items),
        ("SADD", "set", *items),
        ("HSET", "hash", *items, *items[::-1]),
        ("ZADD", "zset", *[word for each in items for word in ("0.1", each)], "-inf", "low"),
        ("HSET", "few fields", "field", b"".join(items)),
        *[("XADD", "stream", f"{at}-1", "field", item) for at, item in enumerate(items)],
        ("PEXPIREAT", "set", str(FAR_DEADLINE_MS)),
    )
    source.run("XGROUP CREATE stream group 0", key_at=2)
    source.run("XREADGROUP GROUP group reader COUNT 5 STREAMS stream >", key_at=7)
    source.run("XDEL stream 0-1 2-1 4099-1", "XNACK stream group FAIL IDS 2 3-1 1-1")
    source.run("XCFGSET stream IDMP-DURATION 9000", "XADD stream IDMP producer 1 * field value")
    create(url, source)
    restore_into(cluster, url)
    assert cluster.state() == source.state()
    cluster.run("DEL set", "RPUSH list\0 changed")
    assert restore_into(cluster, url, "--match", "[ls][ie][st]*", "--keep-existing")["kept"] == 1
    assert cluster.all_keys() == source.all_keys()
    assert cluster.run("SCARD set", "LLEN list\0") == [4_100, 4_101]


def test_match_brings_keys_back_into_a_live_deployment(source, url):
    source.run("SET user:1 old", "HSET user:2 old 1", "RPUSH user:3 old", "SET other old")
    source.call("ACL", "SETUSER", "deleted")
    create(url, source)
    source.run("SET user:1 new", "HSET user:2 new 1", "DEL user:3", "SET other new", "SET user:4 x")
    source.call("ACL", "DELUSER", "deleted")
    reads = "GET user:1", "HKEYS user:2", "LRANGE user:3 0 -1", "GET other", "GET user:4"
    result = restore_into(source, url, "--match", "user:*", "--keep-existing")
    assert (result["keys"], result["kept"]) == (1, 2)
    assert source.run(*reads) == [b"new", [b"old", b"new"], [b"old"], b"new", b"x"]
    assert restore_into(source, url, "--match", "user:*")["keys"] == 3
    assert source.run(*reads) == [b"old", [b"old"], [b"old"], b"new", b"x"]
    assert source.call("ACL", "USERS") == [b"default"]


@pytest.mark.parametrize("kind", ["source", "cluster"])
def test_existing_keys_are_named_and_can_be_restored_under_a_prefix(source, url, kind, request):
    source.run(("RPUSH", "jobs", *["old"] * 5_000), "SET name old", "SET lost old")
    create(url, source)
    live = request.getfixturevalue(kind)
    live.run("DEL jobs", "DEL lost", "RPUSH jobs new", "SET name new")
    words = "restore", url, "--port", live.port, "--match", "*"
    assert "would replace the target's value of 2 keys" in run(*words, "--dry-run").out
    planned = restore_into(live, url, "--match", "*", "--keep-existing", "--dry-run")
    assert (planned["keys"], planned["kept"]) == (1, 2)
    shown = run(*words, "--keep-existing").out
    assert "'jobs': 5,000 elements in the source\n  'name'\nTo have both" in shown
    assert restore_into(live, url, "--match", "*", "--prefix", "old:")["replaced"] == 0
    assert live.run("LLEN jobs", "LLEN old:jobs", "GET old:name") == [1, 5_000, b"old"]


@pytest.mark.parametrize("kind", ["source", "cluster"])
def test_a_dry_run_counts_only_the_keys_that_would_change(url, kind, request):
    live = request.getfixturevalue(kind)
    live.run(*[f"SET {key} 1 EX 1000" for key in ("same", "value", "deadline", "gone", "type")])
    live.run("SADD set a b c", "XADD stream 1-1 a 1")
    create(url, live)
    live.run("INCR value", "PERSIST deadline", "DEL gone", "DEL type", "RPUSH type 1")
    live.run("SREM set a", "SADD set a")
    planned = restore_into(live, url, "--match", "*", "--dry-run")
    assert (planned["keys"], planned["replaced"], planned["unchanged"]) == (4, 3, 3)
    assert {each["key"] for each in planned["existing_keys"]} == {"value", "deadline", "type"}


def test_a_collision_under_a_prefix_names_each_key_unambiguously(source, url):
    names = {b"\xff\0": r"\xff\x00", rb"\xff": r"\\xff", "é\n".encode(): r"é\n"}
    source.run(*[("SET", key, "1") for key in names])
    create(url, source)
    words = "restore", url, "--port", source.port, "--match", "*", "--prefix", "old:"
    run(*words)
    shown = run(*words, "--keep-existing").out
    assert {f"  'old:{name}'" for name in names.values()} <= set(shown.splitlines())
    assert "--prefix" not in shown


def test_existing_keys_are_looked_up_in_their_own_database(source, url):
    source.run("SET key 1", "COPY key key DB 3")
    create(url, source)
    source.run("DEL key")
    result = restore_into(source, url, "--match", "*", "--keep-existing")
    assert result["existing_keys"] == [{"key": "key", "db": 3, "elements": 1}]
    assert source.run("GET key") == [b"1"]


def test_a_dry_run_reports_what_a_restore_does_and_writes_nothing(source, target, url):
    write_sample(source)
    create(url, source)
    empty = target.state()
    shown = run("restore", url, "--dry-run", "--port", target.port).out
    assert "Nothing was written" in shown
    planned = restore_into(target, url, "--dry-run")
    assert target.state() == empty
    assert restore_into(target, url) == planned | {"dry_run": False}


def test_keys_that_have_expired_since_come_back_only_with_shifted_deadlines(source, target, url):
    source.run("SET lasting value EX 1000", "SET gone value PX 1")
    with Follow(url, source.port) as follow:
        source.run("SET brief value PX 1500", "SET mark 1")
        deadline_ms, lasting_ms = source.run("PEXPIRETIME brief", "PEXPIRETIME lasting")
        source.run("DEL mark")
        if source.run("EXISTS brief") == [0]:
            raise TimedOut("the key expired before the moment to restore")
        follow.stop()
    wait_past(deadline_ms)
    before = "--before", logged_writes(url, "--command", "del")[0]["id"]
    assert restore_into(target, url, *before)["expired"] == 1
    assert target.run("PEXPIRETIME brief", "PEXPIRETIME lasting") == [-2, lasting_ms]
    target.clear()
    result = restore_into(target, url, *before, "--shift-deadlines")
    assert (result["keys"], result["expired"]) == (3, 0)
    assert target.run("PEXPIRETIME lasting") == [lasting_ms + result["shift_ms"]]


def test_hash_fields_keep_their_deadlines(source, target, url):
    many = " ".join([f"f{number} v" for number in range(5_000)])
    source.run("HSET small f0 v f1 v", f"HSET large {many}")
    source.run(*[f"HPEXPIREAT {key} {FAR_DEADLINE_MS} FIELDS 1 f1" for key in ("small", "large")])
    create(url, source)
    restore_into(target, url)
    for key, size in (("small", 2), ("large", 5_000)):
        replies = target.run(f"HLEN {key}", f"HPEXPIRETIME {key} FIELDS 2 f0 f1")
        assert replies == [size, [-1, FAR_DEADLINE_MS]]


def test_users_are_restored_without_locking_the_restore_out(target, url, tmp_path):
    with ServerProcess(tmp_path / "data") as server:
        source = Deployment(server)
        source.run("SET key value")
        source.call("ACL", "SETUSER", "admin", "on", ">theirs", "~*", "+@all")
        source.call("ACL", "SETUSER", "default", "resetpass", ">secret")
        create(url, source, "--password", "secret")
    assert restore_into(target, url, "--no-users")["users"] == []
    assert target.call("ACL", "USERS") == [b"default"]
    target.clear()
    target.call("ACL", "SETUSER", "admin", "on", ">own", "~*", "+@all")
    target.login = "admin", "own"
    try:
        result = restore_into(target, url)
        assert (result["users"], result["kept_users"]) == (["default"], ["admin"])
        assert target.servers[0].ask(b"GET key").startswith(b"-NOAUTH")
        assert target.servers[0].ask(b"AUTH secret") == b"+OK\r\n"
        assert target.all_keys() == {(0, b"key")}
    finally:
        target.call("ACL", "SETUSER", "default", "nopass")


@pytest.mark.parametrize(
    ("policy", "message"), [("noeviction", "out of memory"), ("allkeys-lru", "has evicted keys")]
)
def test_a_restore_that_exceeds_maxmemory_says_so_and_can_be_run_again(
    source, target, url, policy, message
):
    source.run("RPUSH list a b")
    fill(source, 800, size=10_000)
    create(url, source)
    target.call("CONFIG", "SET", "maxmemory", "2mb", "maxmemory-policy", policy)
    try:
        error = fail("restore", url, "--port", target.port)
    finally:
        target.call("CONFIG", "SET", "maxmemory", "0", "maxmemory-policy", "noeviction")
    assert message in error
    assert "run the same command again" in error
    assert "holds an unfinished restore" in refused_restore(target, url, "--every-write")
    restore_into(target, url)
    assert target.state() == source.state()


@pytest.mark.parametrize("mode", ["cluster", "replicated"])
def test_a_restore_survives_the_death_of_a_leader(source, url, mode, request):
    target, nodes = request.getfixturevalue(mode), request.getfixturevalue(f"{mode}_nodes")
    source.run(*[f"RPUSH list:{number} a b" for number in range(300)])
    fill(source, 1_500, size=4_000)
    create(url, source)
    leader = nodes.leader_of(MARKER) if mode == "cluster" else nodes.leader()

    def kill_once_begun():
        wait_until(lambda: leader.call("DBSIZE") > 0)
        leader.kill()

    with ThreadPoolExecutor(1) as pool:
        killing = pool.submit(kill_once_begun)
        try:
            restore_into(Deployment(leader), url)
            killing.result()
            nodes.wait_ready()
            assert target.state() == source.state()
        finally:
            killing.result()
            nodes.start(leader)
