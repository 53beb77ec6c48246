"""`respkv.connect` and `connect_async` on connections that lose replies."""

import asyncio
import inspect
import pickle
from collections.abc import Callable, Iterator
from functools import partial
from hashlib import sha1
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import redis
from redis.cache import CacheConfig
from redis.commands.search.field import TagField

import respkv
import respkv.server.daemon.commands
from respkv.client.commands import KEYLESS_READS, SIMPLE_WRITES, Kind, kind_of
from respkv.client.url import split_url
from respkv.client.versions import check_redis_py
from respkv.data.commands.common.blocking import is_blocking
from respkv.data.commands.table import CONNECTION, INTERNAL, READONLY, TABLE, WRITE
from respkv.server.frontend.once_pipeline import NOT_SIMPLE
from respkv.testing import Simulation, simulate
from tests.client.lossy_proxy import LossyProxy
from tests.harness.ports import listening_port
from tests.harness.wait import wait_until
from tests.manual.pages import examples
from tests.processes.leader_kills.rounds import prove


class Setup(NamedTuple):
    client: Any
    wait: Callable[[Any], Any]  # awaits a result of the asyncio client
    proxy: LossyProxy


@pytest.fixture(scope="module", params=["standalone", "cluster"])
def service(request: pytest.FixtureRequest) -> Iterator[Any]:
    is_cluster = request.param == "cluster"
    with (
        respkv.Cluster(1, requirepass="p") if is_cluster else respkv.Server(requirepass="p") as one
    ):
        yield one


@pytest.fixture(params=[respkv.connect, respkv.connect_async])
def lossy(request: pytest.FixtureRequest, service: Any) -> Iterator[Setup]:
    with LossyProxy() as proxy, asyncio.Runner() as runner:

        def wait(result: Any) -> Any:
            return runner.run(result) if inspect.iscoroutine(result) else result

        proxy.target, settings = service.port, {}
        if isinstance(service, respkv.Cluster):
            settings["address_remap"] = lambda _: ("127.0.0.1", proxy.port)
        url = f"redis://:p@127.0.0.1:{listening_port()},127.0.0.1:{proxy.port}/0"  # one is down
        client = wait(request.param(url, decode_responses=True, **settings))
        wait(client.flushall())
        yield Setup(client, wait, proxy)
        wait(getattr(client, "aclose", client.close)())
        assert not proxy.marker


@pytest.mark.slow
def test_commands_scripts_and_pipelines_count_once(lossy: Setup) -> None:
    client, wait, proxy = lossy
    proxy.lose(b"INCRBY")
    assert wait(client.incr("n")) == 1
    proxy.lose(b"XGROUP")
    assert wait(client.xgroup_create("s", "g", mkstream=True)) is True
    entry_id = wait(client.xadd("s", {"a": "b"}))
    proxy.lose(b"XREADGROUP")
    assert entry_id in str(wait(client.xreadgroup("g", "block", {"s": ">"})))
    script = client.register_script(f"return redis.call('INCR', KEYS[1]) -- {proxy.port}")
    for expected in (2, 3):  # at first, the server lacks the script
        proxy.lose(b"EVALSHA")
        assert wait(script(["n"])) == expected
    pipeline = client.pipeline(transaction=False)
    pipeline.get("n").incr("n").incr("n").zincrby("z", 1.5, "m").lpop("n")
    proxy.lose(b"ZINCRBY")
    *replies, error = wait(pipeline.execute(raise_on_error=False))
    assert replies == ["3", 4, 5, 1.5]
    assert "WRONGTYPE" in str(error)
    proxy.lose(b"DEL")
    assert wait(client.delete("n", "z", "s")) == 3


def test_json_and_search_commands_count_once(lossy: Setup, service: Any) -> None:
    client, wait, proxy = lossy
    is_cluster, is_async = isinstance(service, respkv.Cluster), hasattr(client, "aclose")
    proxy.lose(b"JSON.SET")
    assert wait(client.json().set("d", "$", [], nx=True))
    pipelines = [(plain := client.pipeline(), plain.json())] if not is_cluster else []
    if not is_async or (redis.VERSION >= (8, 2) and not is_cluster):  # others lack this pipeline
        pipelines.append((own := client.json().pipeline(), own))
    for length, (pipeline, commands) in enumerate(pipelines, 1):
        commands.arrappend("d", "$", "x")
        proxy.lose(b"JSON.ARRAPPEND")
        assert wait(pipeline.execute()) == [[length]]
    if not is_cluster:
        proxy.lose(b"FT.CREATE")
        assert wait(client.ft("i").create_index([TagField("t")])) == "OK"
        pipeline = client.ft("i").pipeline(transaction=False).hincrby("h", "t")
        proxy.lose(b"HINCRBY")
        assert wait(pipeline.execute()) == [1]
        proxy.lose(b"FT.DROPINDEX")
        assert wait(client.ft("i").dropindex(delete_documents=True)) == "OK"


@pytest.mark.recent_redis_py
def test_watch_error_means_that_the_transaction_did_not_run(lossy: Setup) -> None:
    client, wait, proxy = lossy

    def increment(reaches_server: bool) -> Any:
        pipeline = client.pipeline(transaction=True)
        wait(pipeline.watch("n"))
        pipeline.multi()
        proxy.lose(b"EXEC", reaches_server)
        return wait(pipeline.incr("n").execute())

    assert increment(True) == [1]
    with pytest.raises(redis.WatchError):
        increment(False)
    proxy.lose(b"EXEC")
    assert wait(client.pipeline(transaction=True).incr("n").get("n").execute()) == [2, "2"]


@pytest.mark.recent_redis_py
@pytest.mark.parametrize("lost_at", [b"STRLEN", b""])
def test_a_transaction_never_commits_without_its_watches(lossy, lost_at):
    client, wait, proxy = lossy
    pipeline = client.pipeline(transaction=True)
    wait(pipeline.watch("n"))
    wait(client.set("n", 100))

    def finish():
        if lost_at:
            proxy.lose(lost_at)
        else:  # as when a pool is closed or the slot map is reloaded; redis-py reconnects silently
            strategy = getattr(pipeline, "_execution_strategy", None)
            wait(
                (
                    strategy._transaction_connection
                    if strategy is not None
                    else pipeline.connection
                ).disconnect()
            )
        wait(pipeline.strlen("n"))
        pipeline.multi()
        wait(pipeline.set("n", 1).execute())

    with pytest.raises(redis.WatchError):
        finish()
    assert wait(client.incr("n")) == 101


LIKE_REFUSALS = [
    *("TRYAGAIN x", "CLUSTERDOWN x", "LOADING x", "BUSY x", "OOM x", "NOSCRIPT x", "MOVED x"),
    *("ONCEEXPIRED x 999999999999999999", "ERR ONCEEXPIRED x 1", "NOAUTH x", "UNBLOCKED x"),
    "ERR max number of clients reached",
]


def test_the_error_of_a_script_is_a_result_whatever_its_text(lossy, service):
    client, wait, proxy = lossy
    failing = "return redis.error_reply(ARGV[1])"
    script = client.register_script(f"redis.call('INCR', KEYS[1]) {failing}")
    has_transactions = isinstance(service, respkv.Server) or redis.VERSION >= (6, 2)
    for text in [*LIKE_REFUSALS, f"MOVED 1 127.0.0.1:{proxy.port}"]:
        raised = partial(pytest.raises, redis.ResponseError, match=text.split()[-1] + "$")
        with raised():
            wait(script(["n"], [text]))
        proxy.lose(b"EVAL")
        with raised():
            wait(script(["n"], [text]))
        for is_transaction in (False, has_transactions):
            pipeline = client.pipeline(transaction=is_transaction)
            with raised():
                wait(pipeline.execute_command("EVAL", script.script, 1, "n", text).execute())
        assert wait(client.getdel("n")) == "4", text
    for text in LIKE_REFUSALS[:-3]:
        with pytest.raises(redis.ResponseError):
            wait(client.execute_command("EVAL_RO", failing, 1, "n", text))
        with pytest.raises(redis.ResponseError):
            wait(client.eval(failing, 0, text))


def test_only_reads_that_the_pipeline_overwrites_are_stored(lossy, service):
    client, wait, proxy = lossy
    page = "x" * 100_000
    wait(client.set("page", page))
    wait(client.rpush("jobs", "a"))
    before = service.client().info("stats")["once_bytes"]
    pipeline = client.pipeline(transaction=False)
    pipeline.get("page").ttl("page").expire("page", 99).lrange("jobs", 0, -1).delete(b"jobs")
    proxy.lose(b"DEL")
    assert wait(pipeline.execute()) == [page, -1, True, ["a"], 1]
    assert service.client().info("stats")["once_bytes"] - before < 2000


def counting(client, count):
    pipeline = client.pipeline(transaction=False)
    for _ in range(count):
        pipeline.incr("n")
    return pipeline


def test_a_long_pipeline_of_writes_counts_once_and_fails_command_by_command(lossy):
    client, wait, proxy = lossy
    pipeline = counting(client, 20).set("é", 1.5).zincrby("z", 1.5, "m").sadd("n", 1)
    proxy.lose(b"SADD")
    *replies, error = wait(pipeline.execute(raise_on_error=False))
    assert replies == [*range(1, 21), True, 1.5]
    assert "WRONGTYPE" in str(error)
    proxy.lose(b"SADD")
    with pytest.raises(redis.ResponseError, match=r"Command # 21 \(SADD s\) .* wrong number"):
        wait(counting(client, 20).sadd("s").execute())
    assert wait(client.get("n")) == "40"


@pytest.mark.slow
async def test_a_long_pipeline_that_gets_no_connection_keeps_its_commands():
    with respkv.Server() as server, LossyProxy() as proxy:
        url, settings = f"redis://127.0.0.1:{proxy.port}", {"cluster": False, "retry_seconds": 0}
        async with await respkv.connect_async(url, **settings) as client:
            first, second = counting(respkv.connect(url, **settings), 20), counting(client, 20)
            with pytest.raises(redis.ConnectionError):
                first.execute()
            with pytest.raises(redis.ConnectionError):
                await second.execute()
            proxy.target = server.port
            assert first.execute() + await second.execute() == list(range(1, 41))


@pytest.mark.slow
def test_a_long_pipeline_needs_only_the_permissions_of_its_commands():
    with respkv.Server() as server:
        server.client().execute_command("ACL SETUSER ann on >p ~n +incrby")
        client = server.connect(username="ann", password="p")
        assert counting(client, 20).execute()[-1] == 20
        assert server.client().info("commandstats")["cmdstat_respkv.pipeline"]["calls"] == 1
        *_, count, error = counting(client, 20).incr("m").execute(raise_on_error=False)
        assert (count, type(error)) == (40, redis.exceptions.NoPermissionError)


@pytest.mark.slow
def test_closing_another_connection_leaves_no_doubt_about_a_refusal():
    with respkv.Server() as server:
        client, other = server.connect(retry_seconds=0), server.connect()
        other.rpush("jobs", "a")
        other.config_set("maxmemory", 1)
        client.set_response_callback("LPOP", lambda job: other.close() or job)
        pipeline = client.pipeline(transaction=False).lpop("jobs").set("k", 1)
        job, error = pipeline.execute(raise_on_error=False)
        assert (job, type(error)) == (b"a", redis.exceptions.OutOfMemoryError)


@pytest.mark.slow
@pytest.mark.recent_redis_py
def test_the_client_side_cache():
    with respkv.Server() as server:
        client = server.connect(protocol=3, cache_config=CacheConfig())
        assert counting(client, 20).execute()[-1] == 20
        assert client.get("n") == client.get("n") == b"20"
        assert client.info("commandstats")["cmdstat_get"]["calls"] == 1
        assert client.incr("n") == 21
        wait_until(lambda: client.get("n") == b"21", "the invalidation")


@pytest.mark.slow
async def test_noscript_ends_a_request_for_later_tasks_and_for_its_delayed_attempt():
    script = "return redis.call('INCR', KEYS[1])"
    call = (sha1(script.encode()).hexdigest(), 1, "n")
    with respkv.Server() as server, LossyProxy() as proxy:
        proxy.target = server.port
        async with await respkv.connect_async(f"redis://127.0.0.1:{proxy.port}") as client:
            proxy.lose(b"EVALSHA", reaches_server=False)
            with pytest.raises(redis.exceptions.NoScriptError):
                await client.evalsha(*call)
            await client.script_load(script)
            assert proxy.deliver().startswith(b"-NOSCRIPT")
            assert [await asyncio.create_task(client.evalsha(*call)) for _ in "abc"] == [1, 2, 3]


@pytest.mark.slow
def test_a_client_that_a_library_rebuilds_counts_once():
    with respkv.Server() as server, LossyProxy() as proxy:
        proxy.target = server.port
        server.client().execute_command("ACL SETUSER ann on >p ~* +@write")  # no CLIENT SETINFO
        with respkv.connect(f"redis://ann:p@127.0.0.1:{proxy.port}") as client:
            assert client.incr("n") == 1
            kind = pickle.loads(pickle.dumps(client.connection_pool.connection_class))
            copy = redis.ConnectionPool(kind, **client.connection_pool.connection_kwargs)
            for expected, rebuilt in enumerate(
                [type(client)(connection_pool=copy), client.client()], 2
            ):
                proxy.lose(b"INCR")
                assert rebuilt.incr("n") == expected
            assert redis.Redis(connection_pool=client.connection_pool).incr("n") == 4
            proxy.lose(b"INCR")  # this one's connections wrap nothing, so it must not retry
            with pytest.raises(redis.ConnectionError):
                type(client).from_url(f"redis://127.0.0.1:{proxy.port}").incr("n")
            assert client.incr("n") == 6


@pytest.mark.slow
def test_a_blocking_command_is_not_repeated_and_a_slow_clock_catches_up() -> None:
    with respkv.Server() as server, LossyProxy() as proxy:
        proxy.target = server.port
        horizon = (1 << 52).to_bytes(8, "little")  # in the year 2112
        server.connect().execute_command("RESPKV.IMPORT", "FORGET", "k", b"RH" + horizon)
        with respkv.connect(f"redis://127.0.0.1:{proxy.port}") as client:
            assert client.rpush("l", "a", "b") == 2
            proxy.lose(b"BLPOP")
            with pytest.raises(redis.ConnectionError):
                client.blpop("l")
            assert client.lrange("l", 0, -1) == [b"b"]


@pytest.mark.slow
def test_unusual_pipelines_count_once() -> None:
    with respkv.Server() as server, LossyProxy() as proxy:
        proxy.target = server.port
        with (
            respkv.connect(f"redis://127.0.0.1:{proxy.port}") as client,
            server.client().pubsub() as subscriber,
        ):
            subscriber.subscribe("news")
            messages = subscriber.listen()
            next(messages)
            proxy.lose(b"EXEC")
            client.pipeline().publish("news", "first").execute()
            client.publish("news", "second")
            assert [next(messages)["data"] for _ in range(2)] == [b"first", b"second"]

            pipeline = client.pipeline(transaction=False)
            for line in ("MULTI", "RPUSH l a", "EXEC") * 2:
                pipeline.execute_command(*line.split())
            proxy.lose(b"EXEC")
            assert pipeline.execute()[2::3] == [[1], [2]]

            for name, conditions in (("EXEC", ["NX", "m"]), ("EXEC XX", ["m"])):
                pipeline.execute_command("MULTI").execute_command("RPUSH", "m", "a")
                proxy.lose(b"EXEC")
                assert pipeline.execute_command(name, *conditions).execute()[-1]
            assert client.lpop("m", 3) == [b"a", b"a"]

            client.set("old", 1)
            proxy.lose(b"DEL")
            pipeline.keys("old").scan(match="old").dbsize().delete("old")
            assert pipeline.execute() == [[b"old"], (0, [b"old"]), 2, 1]

        horizon = (1 << 52).to_bytes(8, "little")  # the next client's clock is behind it
        server.client().execute_command("RESPKV.IMPORT", "FORGET", "k", b"RH" + horizon)
        pipeline = server.connect().pipeline(transaction=False).blpop("l").incr("n").get("n")
        assert pipeline.execute() == [(b"l", b"a"), 1, b"1"]
        assert server.client().llen("l") == 1


def test_the_client_knows_every_data_command() -> None:
    assert not [name for name in SIMPLE_WRITES if TABLE[name.encode()].flags & NOT_SIMPLE]
    for each in {one for top in TABLE.values() for one in top.subcommands.values() or [top]}:
        argv = each.name.split(b"|")
        if each.name.decode() in KEYLESS_READS:
            expected = {Kind.READ}
        elif each.flags & (CONNECTION | INTERNAL) or not (each.specs or each.flags & WRITE):
            expected = {Kind.OTHER, Kind.UNREPEATABLE}
        elif is_blocking(each, argv):
            expected = {Kind.BLOCKING}
        else:
            expected = {Kind.READ if each.flags & READONLY else Kind.WRITE}
        assert kind_of(argv, is_cluster=False) in expected, each.name


def test_a_url_may_name_several_nodes() -> None:
    assert split_url("rediss://u:a,b@[::1]:7,two/3?protocol=3") == (
        "rediss://u:a,b@[::1]:7/3?protocol=3",
        [("::1", 7), ("two", 6379)],
    )


async def count(simulation: Simulation) -> None:
    client, total = await simulation.connect(socket_timeout=1), 0
    while simulation.troubled:
        assert await client.incr("n") == total + 1
        assert await client.pipeline().incr("n").incr("n").execute() == [total + 2, total + 3]
        pipeline = counting(client, 20)
        assert sorted(await pipeline.execute()) == list(range(total + 4, total + 24))
        total += 23
        await asyncio.sleep(0.02)


@pytest.mark.slow
@pytest.mark.parametrize("is_replicated", [True, False])
def test_counting_under_simulated_faults(is_replicated: bool) -> None:
    simulate(count, seeds=[1], seconds=5, replicated=is_replicated)


@pytest.mark.system
def test_counting_and_mirroring_through_a_leader_kill(tmp_path: Path) -> None:
    assert "200 INCRs counted 200 with" in prove(tmp_path, ["counters", "mirror"], 1)[0]


@pytest.mark.system
def test_the_example_in_the_manual() -> None:
    exec(examples("retries.md"), {})


def test_methods_that_a_library_has_wrapped_pass_the_check_of_redis_py(lossy, monkeypatch):
    def wrapped(original: Any) -> Any:
        return lambda *args, **options: original(*args, **options)

    for kind in (redis.Redis, redis.RedisCluster, redis.asyncio.Redis, redis.asyncio.RedisCluster):
        monkeypatch.setattr(kind, "execute_command", wrapped(kind.execute_command))
    check_redis_py.__wrapped__()
    lossy.proxy.lose(b"INCRBY")
    assert lossy.wait(lossy.client.incr("n")) == 1
