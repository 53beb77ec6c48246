"""`advance_time`, as clients see it on a server and on both kinds of cluster."""

import contextlib
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest
import redis

import respkv
from tests.harness.wait import wait_until
from tests.tools.backup.tools import create, restore_into

pytestmark = pytest.mark.system

HOUR = 3600
OPTIONS = {"appendfsync": "no", "notify_keyspace_events": "EA", "cluster_hold_ms": 30_000}
CLUSTERS = ["replicated", "cluster"]
on_clusters = pytest.mark.parametrize("running", CLUSTERS, indirect=True)


def new(kind, **options):
    if kind == "server":
        return respkv.Server(**OPTIONS, **options)
    options |= {"replicated": True} if kind == "replicated" else {"cluster_partitions": 4}
    return respkv.Cluster(**OPTIONS, **options)


@pytest.fixture(scope="module", params=[*CLUSTERS, "server"])
def running(request):
    with new(request.param) as service:
        if request.param != "server":  # the first election of the metadata group follows the start
            wait_until(
                lambda: len(re.findall("metadata group: .* is the leader", service.log(200))) >= 3
            )
        yield service


@pytest.fixture
def service(running):
    with running:
        running.connect().flushall()
        yield running
    running.restore_time()


def about(seconds):
    return pytest.approx(seconds, abs=60)


def all_nodes(service):
    return [node.client() for node in getattr(service, "nodes", [service])]


def serving(service, key):
    """Return a client of each node that takes commands for a key."""
    clients = all_nodes(service)
    return [service.leader_of(key).client()] if clients[0].info()["cluster_enabled"] else clients


def assert_ahead(service, seconds):
    """Check TIME at each node, and the time that commands use."""
    expected = time.time() + seconds
    for client in all_nodes(service):
        assert client.time()[0] == about(expected)
    client = service.connect()
    client.set("at", 1, exat=int(expected) + HOUR)
    assert client.ttl("at") == about(HOUR)
    client.delete("ids")
    assert int(client.xadd("ids", {"a": 1}).split(b"-")[0]) / 1000 == about(expected)
    assert int(client.eval("return redis.call('time')[1]", 1, "at")) == about(expected)


@contextlib.contextmanager
def blocked(client, *command):
    before = client.info()["blocked_clients"]
    connection = client.connection_pool.get_connection()
    connection.send_command(*command)
    wait_until(lambda: client.info()["blocked_clients"] > before)
    yield connection
    connection.disconnect()


def test_the_first_object_idletime_includes_the_advance(service):
    service.connect().set("key", 1)
    service.advance_time(HOUR)
    for client in serving(service, "key"):
        assert client.object("idletime", "key") == about(HOUR)


def test_ttls_and_idle_times_move_at_every_node(service):
    client = service.connect()
    client.set("{a}session", 1, ex=HOUR)
    client.set("{a}token", 1, ex=2 * HOUR)
    client.hset("{a}hash", mapping={"short": 1, "long": 1})
    client.hexpire("{a}hash", HOUR, "short")
    client.hexpire("{a}hash", 2 * HOUR, "long")
    client.xadd("{a}jobs", {"job": 1})
    client.xgroup_create("{a}jobs", "group", 0)
    client.xreadgroup("group", "worker", {"{a}jobs": ">"})
    service.advance_time(timedelta(hours=1))
    for each in serving(service, "a"):
        assert [each.ttl("{a}session"), each.ttl("{a}token")] == [-2, about(HOUR)]
        assert each.httl("{a}hash", "short", "long") == [-2, about(HOUR)]
        (pending,) = each.xpending_range("{a}jobs", "group", "-", "+", 1)
        assert pending["time_since_delivered"] / 1000 == about(HOUR)
    assert_ahead(service, HOUR)


def test_small_steps_add_up_and_the_real_time_returns_exactly(service):
    client = service.connect()
    client.set("key", 1, ex=HOUR)
    deadline_ms = client.pexpiretime("key")
    for seconds in (0, 0.5, 0.5, 0.5):
        service.advance_time(seconds)
    assert client.pttl("key") <= 1000 * HOUR - 1500
    assert client.pexpiretime("key") == deadline_ms
    service.restore_time()
    assert client.pttl("key") <= 1000 * HOUR - 1500
    assert int(client.xadd("ids", {"a": 1}).split(b"-")[0]) / 1000 < time.time() + 0.5


def test_all_expiry_events_are_sent_before_it_returns(service):
    client, count = service.connect(), 1200  # several sweeps
    script = "for n = 1, ARGV[1] do redis.call('set', '{a}' .. n, 1, 'ex', 3600) end"
    client.eval(script, 1, "a", count)
    client.hset("a", "field", 1)
    client.hexpire("a", HOUR, "field")
    clients = serving(service, "a")
    subscribers = [each.pubsub() for each in clients]
    for each in subscribers:
        each.psubscribe("__keyevent@0__:*expired")
        assert each.get_message(timeout=60)
    service.advance_time(HOUR)
    for each in subscribers:
        each.ping()
    for each in subscribers:
        with each:
            kinds = [each.get_message(timeout=60)["type"] for _ in range(count + 2)]
        assert kinds.index("pong") == count + 1


def test_blocked_calls_time_out_when_their_time_has_passed(service):
    for client in serving(service, "a"):
        with (
            blocked(client, "BLPOP", "{a}endless", 0) as endless,
            blocked(client, "BLPOP", "a", HOUR) as short,
            blocked(client, "XREAD", "BLOCK", 2000 * HOUR, "STREAMS", "a", "$") as long,
            blocked(client, "BLPOP", "a", 2 * HOUR + 1) as nearly,
        ):
            service.advance_time(HOUR)
            assert [each.can_read() for each in (short, long, nearly)] == [True, False, False]
            service.advance_time(HOUR)
            assert long.can_read()
            assert [each.read_response() for each in (short, long, nearly)] == [None] * 3
            client.rpush("{a}endless", "job")
            assert endless.read_response() == [b"{a}endless", b"job"]


def test_a_blocked_claim_gets_the_entry_that_has_become_idle(service):
    client = serving(service, "a")[-1]
    client.xadd("a", {"job": 1})
    client.xgroup_create("a", "group", 0)
    client.xreadgroup("group", "first", {"a": ">"})
    command = f"XREADGROUP GROUP group second BLOCK 0 CLAIM {1000 * HOUR} STREAMS a >"
    with blocked(client, *command.split()) as call:
        service.advance_time(HOUR)
        assert call.can_read()
        assert "job" in str(call.read_response())


def test_decades_cause_no_election_or_alarm_and_tickets_stay_valid(service):
    client, nodes = service.connect(), all_nodes(service)
    client.set("key", 1, ex=timedelta(days=30_001))
    before = set(service.log(10_000).splitlines())
    for count in range(1, 4):
        assert client.incr("count") == count
        service.advance_time(timedelta(days=10_000))
    client.blpop("nothing", 3.5)  # by now, clocks that disagree have raised their alarm
    assert client.ttl("key") == about(24 * HOUR)
    assert not any(each.info().get("alarms") for each in nodes)
    logged = "\n".join(set(service.log(10_000).splitlines()) - before)
    # The metadata group may still log the hours that the previous test has given back.
    assert not re.search(r"elect|term |alarm|time has changed by .\d{6}", logged), logged
    with pytest.raises(ValueError, match="100 years in all"):
        service.advance_time(timedelta(days=10_000))


def test_it_survives_a_kill_of_all_nodes_and_works_while_they_are_down(service):
    service.connect().set("key", 1, ex=3 * HOUR)
    service.advance_time(HOUR)
    for arguments in [(1,), (2,), (3,)] if isinstance(service, respkv.Cluster) else [()]:
        service.kill(*arguments)
    service.advance_time(HOUR)
    service.start()
    assert all(client.info()["ready"] for client in all_nodes(service))
    assert service.connect().ttl("key") == about(HOUR)
    assert_ahead(service, 2 * HOUR)


@on_clusters
def test_a_node_that_was_killed_paused_or_cut_off_gets_each_advance_once(service):
    service.connect().set("key", 1, ex=4 * HOUR)
    for left, fault in (3, service.kill), (2, service.pause), (1, service.cut):
        with service:
            fault(node := service.leader_of("key"))
            state = node.state
            service.advance_time(HOUR)
            assert node.state == state
            assert service.leader_of("key").client().ttl("key") == about(left * HOUR)
        assert all(each.ttl("key") == about(left * HOUR) for each in serving(service, "key"))
    service.kill_leader_of("key")
    assert service.connect().ttl("key") == about(HOUR)
    service.heal()
    assert_ahead(service, 3 * HOUR)


def test_no_step_is_lost_or_doubled_while_clients_write(service):
    client, is_over = service.connect(), threading.Event()
    client.set("key", 1, ex=51 * HOUR)

    def write(each):
        while not is_over.is_set():
            each.eval("redis.call('set', KEYS[1], 1, 'px', 5)", 1, "{key}brief")

    with ThreadPoolExecutor() as pool:
        writers = pool.map(write, serving(service, "key"))
        try:
            for _ in range(50):
                service.advance_time(HOUR)
        finally:
            is_over.set()
        list(writers)
    assert all(each.ttl("key") == about(HOUR) for each in serving(service, "key"))
    assert_ahead(service, 50 * HOUR)


@on_clusters
def test_it_works_with_a_wrong_clock_paused_clients_and_full_disks(service):
    service.connect().set("key", 1, ex=6 * HOUR)
    service.move_clock(service.leader_of("key"), 24 * HOUR)
    service.advance_time(HOUR)
    client = service.leader_of("key").client()
    client.client_pause(60_000, all=False)
    service.advance_time(HOUR)
    client.client_unpause()
    for node in service.nodes:
        service.fill_disk(node)
        service.advance_time(HOUR)
    service.heal()
    assert service.connect().ttl("key") == about(HOUR)
    assert_ahead(service, 5 * HOUR)


@on_clusters
def test_it_ends_a_wait_and_returns_without_a_majority(service):
    leader = service.leader_of("key")
    followers = [node for node in service.nodes if node is not leader]
    service.pause(followers[0])
    client = leader.client()
    client.set("key", 1, ex=3 * HOUR)
    with blocked(client, "WAIT", 2, 2000 * HOUR) as call:
        service.advance_time(HOUR)
        assert not call.can_read()
        service.advance_time(HOUR)
        assert call.can_read()
    service.pause(followers[1])
    service.advance_time(HOUR)
    service.heal()
    assert service.connect().get("key") is None


@pytest.mark.parametrize("kind", ["server", "replicated"])
def test_a_restart_keeps_the_time_and_a_new_object_has_the_real_one(kind, tmp_path):
    with new(kind, dir=tmp_path) as service:
        service.connect().set("short", 1, ex=HOUR)
        service.connect().set("long", 1, ex=2 * HOUR)
        service.advance_time(HOUR)
    with service:
        assert_ahead(service, HOUR)
    with new(kind, dir=tmp_path) as service:
        assert list(map(service.connect().ttl, ["short", "long"])) == [-2, about(HOUR)]
        assert_ahead(service, 0)


@pytest.mark.parametrize("is_time_restored", [False, True])
def test_a_backup_has_the_writes_before_and_after_an_advance(service, is_time_restored, tmp_path):
    client = service.connect()
    keys = [b"%d" % number for number in range(20)]
    client.set("expired", 1, ex=HOUR)
    for part in keys[:10], keys[10:]:
        service.advance_time(HOUR)
        for key in part:
            client.set(key, 1, ex=2 * HOUR)
    if is_time_restored:
        service.restore_time()
    create(tmp_path / "backup", service)
    with respkv.Server() as target:
        restore_into(target, tmp_path / "backup")
        assert sorted(target.client().keys()) == sorted(keys)


@on_clusters
def test_the_warning_about_the_time_names_the_metadata_group(service):
    service.advance_time(HOUR)
    service.restore_time()
    wait_until(lambda: "the metadata group: the time has changed" in service.log(200), service.log)
    assert "partition 65536" not in service.log(10_000)


@pytest.mark.parametrize("seconds", [-1, timedelta(days=-1), float("nan"), float("inf"), "1", None])
def test_an_invalid_duration_is_refused(seconds):
    with pytest.raises((ValueError, TypeError), match=r"only moves forward|or a timedelta"):
        respkv.Server().advance_time(seconds)


@pytest.mark.parametrize("kind", [*CLUSTERS, "server"])
def test_connections_survive_the_reset_after_an_advance(kind):
    with new(kind) as service, redis.from_url(service.url).pubsub() as subscriber:
        subscriber.subscribe("news")
        assert subscriber.get_message(timeout=60)
        for seconds in (1, HOUR, 3e9, 3e9):
            for count in (1, 2):
                assert service.connect().incr("count") == count
                service.advance_time(seconds / 2)
            service.reset()
            assert_ahead(service, 0)
        all_nodes(service)[0].publish("news", "still here")
        assert subscriber.get_message(timeout=60)["data"] == b"still here"


def test_a_reset_forgets_the_tickets_that_an_advance_has_expired():
    with new("server") as server:
        for _ in range(2):
            assert server.client().execute_command("RESPKV.ONCE", "me", 1, "INCR", "count") == 1
            server.advance_time(2 * HOUR)
            server.reset()


def test_no_client_can_move_the_time(service):
    for command in ("SHIFT_TIME", "DEBUG ADVANCE-TIME", "RESPKV.CLOCK", "RESPKV.LOGTIME"):
        with pytest.raises(redis.ResponseError):
            all_nodes(service)[0].execute_command(command, 1000 * HOUR)
    assert_ahead(service, 0)


@pytest.mark.parametrize("library", ["freezegun", "time_machine"])
def test_tickets_and_timeouts_work_under_a_frozen_clock(library):
    module = pytest.importorskip(library)
    is_freezegun = library == "freezegun"
    frozen = module.freeze_time("2020-01-01") if is_freezegun else module.travel(1.6e9, tick=False)
    with frozen, respkv.Cluster(1, replicated=True) as cluster:
        client = cluster.connect()
        for count in (1, 3):
            assert [client.incr("count"), cluster.connect().incr("count")] == [count, count + 1]
            cluster.advance_time(2 * HOUR)
        client = cluster.connect(retry_seconds=0.1)
        cluster.kill(1)
        with pytest.raises(respkv.Error, match="timed out"):
            cluster.wait_until_healthy(timeout=0.1)
        with pytest.raises(redis.ConnectionError):
            client.ping()
