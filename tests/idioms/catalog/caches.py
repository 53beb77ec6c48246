"""Local caches with invalidation, and the server as a cache."""

import asyncio
import re
from collections.abc import Awaitable, Callable
from functools import partial

from tests.idioms.application import Application, idiom, meanwhile, on_each, poll, together, unique
from tests.idioms.connection import Command, Connection

WRITES = 8  # for each writer


class LocalCache:
    """One cached value. Any push to the listener invalidates it, even while it is being fetched."""

    def __init__(self, listener: Connection, fetch: Callable[[], Awaitable[str]]) -> None:
        self._fetch, self._value, self._invalidations = fetch, None, 0
        listener.on_push = self._invalidate

    def _invalidate(self, _: object) -> None:
        self._value = None
        self._invalidations += 1

    async def get(self) -> str:
        if self._value is not None:
            return self._value
        invalidations = self._invalidations
        value = await self._fetch()
        if invalidations == self._invalidations:
            self._value = value
        return value


async def check_convergence(app: Application, caches: list[LocalCache], *write: Command) -> None:
    """Assert that after each burst of increments, every cache comes to have the last value."""
    writers, total = app.clients[:3], 0

    async def follow(cache: LocalCache) -> None:
        while int(await cache.get() or 0) != total:
            await asyncio.sleep(0.001)

    for _ in range(WRITES // 2):
        total += 2 * len(writers)
        writes = on_each(writers, lambda client: client.pipeline(*write), 2)
        await together(writes, *map(follow, caches))


@idiom("Redisson's local cached map, and FusionCache's backplane")
async def invalidation_by_message(app: Application) -> None:
    """A cache that is invalidated by a message behind each write does not stay stale."""
    key = app.key("value")
    caches = [
        LocalCache(listener, partial(client.call, "GET", key))
        for listener, client in zip(await app.subscribe(key), app.clients[:2:-1], strict=True)
    ]
    await check_convergence(app, caches, ["INCR", key], ["PUBLISH", key, "changed"])


@idiom("redis-py's client-side cache")
async def invalidation_by_tracking(app: Application) -> None:
    """A cache that tracks the keys it reads does not stay stale."""
    key, readers = app.key("value"), await app.connect_many(3)
    await on_each(readers, lambda reader: reader.call("CLIENT", "TRACKING", "ON"))
    caches = [LocalCache(reader, partial(reader.call, "GET", key)) for reader in readers]
    await check_convergence(app, caches, ["INCR", key])


@idiom("the broadcasting mode in Redis' manual of client-side caching")
async def invalidation_by_prefix(app: Application) -> None:
    """A cache that tracks a prefix on one connection, and reads on another, does not stay stale."""
    key, listeners = app.key("value"), await app.connect_many(3)
    tracking = ("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", key)
    await on_each(listeners, lambda listener: listener.call(*tracking))
    caches = [
        LocalCache(listener, partial(client.call, "GET", key))
        for listener, client in zip(listeners, app.clients[:2:-1], strict=True)
    ]
    await check_convergence(app, caches, ["INCR", key])


@idiom("Redis' manual of keyspace notifications", configures=True)
async def invalidation_by_keyspace_event(app: Application) -> None:
    """A cache that listens to the events of its key does not stay stale."""
    key = app.key("value")
    async with app.configured("notify-keyspace-events", "KA"):
        listeners = await app.subscribe(f"__keyspace@0__:{key}")
        caches = [
            LocalCache(listener, partial(client.call, "GET", key))
            for listener, client in zip(listeners, app.clients[:2:-1], strict=True)
        ]
        await check_convergence(app, caches, ["INCR", key])


@idiom("rueidis' DoCache")
async def replies_and_invalidations_in_order(app: Application) -> None:
    """A cache that stores each reply, and trusts later invalidations to remove it, is coherent.

    It is checked after a read of another key, whose reply follows all earlier invalidations.
    """
    key, cached, written = app.key("value"), {}, [0]

    async def write(client: Connection) -> None:
        written.append(await client.call("INCR", key))

    async def read(reader: Connection) -> None:
        *_, (_, value) = await reader.pipeline(
            ["CLIENT", "CACHING", "YES"], ["MULTI"], ["PTTL", key], ["GET", key], ["EXEC"]
        )
        cached[reader] = int(value or 0)
        acknowledged = max(written)
        await reader.call("EXISTS", app.key("other"))
        assert cached.get(reader, acknowledged) >= acknowledged

    readers = await app.connect_many(3)
    for reader in readers:
        reader.on_push = lambda _, reader=reader: cached.pop(reader, None)
        await reader.call("CLIENT", "TRACKING", "ON", "OPTIN")
    async with meanwhile(readers, read):
        await on_each(app.clients[:2], write, 2 * WRITES)


@idiom("dogpile.cache")
async def one_client_fills_the_cache(app: Application) -> None:
    """Of the clients that miss a value, one computes it, and all get that result."""

    async def get_or_create(client: Connection) -> str | None:
        if value := await client.call("GET", key):
            return value
        if not await client.call("SET", lock, 1, "NX"):
            return None
        value = await client.call("GET", key) or unique()
        await client.pipeline(["SET", key, value], ["DEL", lock])
        return value

    for number in range(WRITES // 2):
        key, lock = app.key("value", number), app.key("lock", number)
        values = await app.each(lambda client: poll(lambda: get_or_create(client)))
        assert len(set(values)) == 1


@idiom("Redis' manual of SRANDMEMBER")
async def random_choices_are_independent(app: Application) -> None:
    """Clients that each pick a few of many members do not all pick the same."""
    pool = app.key("pool")
    await app.client.call("SADD", pool, *range(1000))
    picks = await app.each(lambda client: client.call("SRANDMEMBER", pool, 5), 5)
    assert len({frozenset(members) for members in picks}) == len(picks)


@idiom("Redis' manual of eviction", in_cluster=False, configures=True)
async def hot_keys_survive_eviction(app: Application) -> None:
    """Sessions that some client reads constantly stay, while pages that nobody reads are evicted."""
    sessions = {client: [app.key(unique()) for _ in range(20)] for client in app.clients[:3]}
    pages, page = [], "x" * 20_000

    async def read(client: Connection) -> int:
        return sum(map(bool, await client.call("MGET", *sessions[client])))

    async def add_pages(count: int) -> None:
        for _ in range(count // 5):
            pages.extend(app.key("page", unique()) for _ in range(5))
            await app.client.pipeline(*[["SET", key, page, "EX", 600] for key in pages[-5:]])

    async with app.configured("maxmemory-policy", "volatile-lfu"):
        for keys in sessions.values():
            await app.client.pipeline(*[["SET", key, "user", "EX", 600] for key in keys])
        async with meanwhile(list(sessions), read):
            await add_pages(200)
            used = re.search(r"used_memory:(\d+)", await app.client.call("INFO", "memory"))
            async with app.configured("maxmemory", used[1]):
                await add_pages(200)
    assert await app.client.call("EXISTS", *pages) < len(pages)
    assert min(await on_each(list(sessions), read)) >= 16  # eviction compares only samples
