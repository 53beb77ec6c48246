"""`respkv.connect` and `connect_async` wait for a connection, and keep blocking calls going."""

import asyncio
import inspect
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from functools import partial

import pytest
import redis

import respkv
from respkv.client.blocking import STOP_NOTICE
from tests.client.lossy_proxy import LossyProxy
from tests.harness.wait import wait_until

pytestmark = pytest.mark.slow
both_clients = pytest.mark.parametrize("is_async", [False, True], ids=["threads", "tasks"])


@pytest.fixture(scope="module", params=["standalone", "cluster"])
def service(request):
    with respkv.Cluster(1) if request.param == "cluster" else respkv.Server() as one:
        yield one


@asynccontextmanager
async def connected(is_async, url, **settings):
    """Yield a client, and a function that starts one of its methods as a task."""
    with ThreadPoolExecutor(40) as threads:

        def start(method, *args, **options):
            if is_async:
                return asyncio.ensure_future(method(*args, **options))
            return asyncio.wrap_future(threads.submit(method, *args, **options))

        client = (respkv.connect_async if is_async else respkv.connect)(url, **settings)
        client = await client if inspect.iscoroutine(client) else client
        try:
            yield client, start
        finally:
            await client.aclose() if is_async else client.close()


def nodes_of(service):
    return getattr(service, "nodes", [service])


def url_of(service):
    return "redis://" + ",".join(f"{node.host}:{node.port}" for node in nodes_of(service))


async def until_blocked(service, count):
    def is_reached():
        infos = [node.client().info("clients") for node in nodes_of(service)]
        return sum(info["blocked_clients"] for info in infos) == count

    await asyncio.to_thread(wait_until, is_reached)


def restart(service, meanwhile=lambda: None):
    """Stop and start each node gracefully."""
    group = service._group
    for child in group.children:
        group.end([child], gracefully=True)
        meanwhile()
        group.start([child])
        group.wait_until_healthy()


def through(proxy, service):
    proxy.target, settings = service.port, {"url": f"redis://127.0.0.1:{proxy.port}"}
    if isinstance(service, respkv.Cluster):
        settings["address_remap"] = lambda _: ("127.0.0.1", proxy.port)
    return settings


# `{0}` is the key that gets an element, and the first word says of which type.
BLOCKING_CALLS = [
    "list BLPOP {0} 60",
    "list BRPOP {0} 0",
    "list BLMOVE {0} {{{0}}}to LEFT LEFT 60",
    "list BRPOPLPUSH {0} {{{0}}}to 60",
    "list BLMPOP 60 1 {0} LEFT",
    "zset BZPOPMIN {0} 60",
    "zset BZPOPMAX {0} 60.5",
    "zset BZMPOP 60 1 {0} MIN",
    "stream XREAD BLOCK 60000 STREAMS {0} $",
    "stream XREADGROUP GROUP block streams BLOCK 0 STREAMS {0} >",
    "stream XREADGROUP GROUP block streams BLOCK 60000 NOACK STREAMS {0} >",
]


async def ride_through_restarts(service, is_async):
    with respkv.connect(url_of(service)) as other:
        other.flushall()
        async with connected(is_async, url_of(service)) as (client, start):
            calls = []
            for number, line in enumerate(BLOCKING_CALLS):
                kind, *args = line.format(f"k{number}").split()
                if kind == "stream":
                    other.xadd(f"k{number}", {"old": 1})
                    other.xgroup_create(f"k{number}", "block")
                args = [
                    word.encode() if word == "STREAMS" else word for word in args
                ]  # as redis-py
                calls.append(start(client.execute_command, *args))
            other.rpush("{p}a", "first", "second")
            pipeline = client.pipeline(transaction=False).incr("{p}n").llen("{p}a")
            for key in ("{p}a", "{p}b"):
                pipeline.execute_command("BLPOP", key, 60)
            piped = start(pipeline.incr("{p}n").execute)
            await until_blocked(service, len(calls) + 1)
            await asyncio.to_thread(restart, service)
            await until_blocked(service, len(calls) + 1)
            for number, line in enumerate(BLOCKING_CALLS):
                key = f"k{number}"
                if line.startswith("stream"):
                    other.xadd(key, {"job": 1})
                else:
                    other.rpush(key, "job") if line[0] == "l" else other.zadd(key, {"job": 1})
            other.rpush("{p}b", "job")
            for reply in map(str, await asyncio.gather(*calls)):
                assert "job" in reply
                assert "old" not in reply
            one, length, first, second, two = await piped
            assert (one, length, first[1], second[1], two) == (1, 2, b"first", b"job", 2)
            assert other.lrange("{p}a", 0, -1) == [b"second"]


@both_clients
async def test_every_blocking_call_outlasts_a_restart(service, is_async):
    await ride_through_restarts(service, is_async)


@pytest.mark.system
@both_clients
@pytest.mark.parametrize("is_replicated", [True, False], ids=["replicated", "cluster"])
async def test_every_blocking_call_outlasts_a_rolling_restart(is_async, is_replicated):
    with respkv.Cluster(3, replicated=is_replicated) as cluster:
        await ride_through_restarts(cluster, is_async)


@both_clients
async def test_a_resent_call_keeps_what_is_left_of_its_timeout(service, is_async):
    with LossyProxy() as proxy:
        async with connected(is_async, **through(proxy, service)) as (client, start):
            calls = [start(client.blpop, "none", 3), start(client.xread, {"none": 0}, block=3000)]
            await until_blocked(service, 2)
            began = asyncio.get_running_loop().time()
            target, proxy.target = proxy.target, 1  # nothing listens there
            await asyncio.to_thread(restart, service)
            await asyncio.wait(calls, timeout=began + 3 - asyncio.get_running_loop().time())
            proxy.target = target
            assert not any(await asyncio.wait_for(asyncio.gather(*calls), 2.9))


@both_clients
@pytest.mark.parametrize("protocol", [2, 3])
async def test_xread_skips_no_entry_after_a_crash(is_async, protocol):
    with respkv.Server() as server, LossyProxy() as proxy:
        other, settings = server.connect(), through(proxy, server)
        other.xadd("s", {"old": b"\xff"})
        other.xdel("s", other.xadd("s", {"old": 2}))
        settings |= {"protocol": protocol, "decode_responses": True}
        async with connected(is_async, **settings) as (client, start):
            calls = [
                start(client.xread, streams, block=0)
                for streams in ({"none": "$", "s": "$"}, {"new": "$"})
            ]
            await until_blocked(server, 2)
            proxy.target = 1
            server.kill()
            server.start()
            for key in ("s", "new"):
                other.xadd(key, {"job1": 1})
                other.xadd(key, {"job2": 1})
            proxy.target = server.port
            for reply in map(str, await asyncio.wait_for(asyncio.gather(*calls), 20)):
                assert ("old" in reply, "job1" in reply, "job2" in reply) == (False, True, True)


@both_clients
async def test_a_call_whose_outcome_is_unknown_is_not_sent_again(service, is_async):
    other = service.connect()
    other.flushall()
    other.rpush("l", *"abcd")
    with LossyProxy() as proxy:
        async with connected(is_async, **through(proxy, service)) as (client, start):
            pipeline = client.pipeline(transaction=False).execute_command("BLPOP", "l", 0)
            for marker, call in [
                (b"BLPOP", partial(client.blpop, "l")),
                (b"BLPOP", pipeline.execute),
                (b"XREVRANGE", partial(client.xread, {"s": "$"}, block=1)),
            ]:
                proxy.lose(marker)
                with pytest.raises(redis.ConnectionError):
                    await start(call)
            assert other.lrange("l", 0, -1) == [b"c", b"d"]
        async with connected(is_async, **through(proxy, service)) as (client, start):
            proxy.lose(b"stop-notice")  # before the call is sent
            assert (await start(client.blpop, "l"))[1] == b"c"


@pytest.mark.system
@both_clients
async def test_a_call_may_block_for_longer_than_the_default_socket_timeout(service, is_async):
    async with connected(is_async, url_of(service)) as (client, start):
        assert await start(client.blpop, "none", 5.5) is None


@both_clients
async def test_xread_raises_if_it_could_not_learn_where_it_began(is_async):
    with respkv.Server() as server:
        server.client().execute_command("ACL SETUSER default -xrevrange")
        async with connected(is_async, url_of(server)) as (client, start):
            call = start(client.xread, {"s": "$"}, block=0)
            await until_blocked(server, 1)
            await asyncio.to_thread(restart, server)
            with pytest.raises(redis.ConnectionError):
                await asyncio.wait_for(call, 10)


def test_only_a_connection_that_asks_gets_the_notice():
    with respkv.Server() as server:
        address = server.host, server.port
        with (
            socket.create_connection(address) as plain,
            socket.create_connection(address) as blocked,
            socket.create_connection(address) as idle,
        ):
            plain.sendall(b"BLPOP l 0\r\n")
            idle.sendall(b"CLIENT CAPA stop-notice\r\n")
            blocked.sendall(b"CLIENT CAPA stop-notice\r\nBLPOP l 0\r\nINCR n\r\n")
            wait_until(lambda: server.client().info()["blocked_clients"] == 2)
            restart(server)
            notified = f"+OK\r\n-{STOP_NOTICE}\r\n".encode()
            outputs = [each.makefile("rb").read() for each in (plain, blocked, idle)]
        assert outputs == [b"", notified, notified]
        assert server.client().get("n") is None


@both_clients
async def test_callers_wait_for_a_connection(service, is_async):
    service.connect().flushall()
    has_transactions = isinstance(service, respkv.Server) or redis.VERSION >= (6, 2)
    async with connected(is_async, url_of(service), max_connections=2) as (client, start):
        holders = [start(client.blpop, "l") for _ in range(2)]
        await until_blocked(service, 2)
        calls = [start(client.incr, "n") for _ in range(20)]
        calls += [start(client.pipeline().incr("n").execute) for _ in range(10)]
        if has_transactions:
            watcher = client.pipeline(transaction=True)
            calls.append(start(watcher.watch, "w"))
        assert not (await asyncio.wait(calls, timeout=0.2))[0]
        service.connect().rpush("l", "a", "b")
        await asyncio.gather(*holders, *calls)
        if has_transactions:
            await start(watcher.reset)
        assert await start(client.get, "n") == b"30"


@both_clients
async def test_the_wait_for_a_connection_ends_and_loses_none(service, is_async):
    settings = {"max_connections": 1, "retry_seconds": 0.1}
    async with connected(is_async, url_of(service), **settings) as (client, start):
        holder = start(client.blpop, "held")
        await until_blocked(service, 1)
        try:
            with pytest.raises(redis.ConnectionError, match="pass a higher max_connections"):
                await start(client.get, "none")
        finally:
            service.connect().rpush("held", "a")
        await holder
        assert await start(client.get, "none") is None


async def test_a_burst_of_tasks_counts_once_with_all_defaults(service):
    async with connected(True, url_of(service)) as (client, start):
        calls = [start(client.incr, "burst") for _ in range(300)]
        assert sorted(await asyncio.gather(*calls)) == list(range(1, 301))
