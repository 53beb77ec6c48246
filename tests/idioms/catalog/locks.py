"""Locks and semaphores."""

from tests.idioms.application import (
    CLIENTS,
    Application,
    Holders,
    idiom,
    on_each,
    poll,
    unique,
)
from tests.idioms.connection import Connection

TURNS = 3  # for each client
LEASE_MS = 600_000  # never ends during a run
RELEASE = "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0"


class Guarded:
    """A counter that loses increments unless its users exclude each other."""

    def __init__(self, app: Application) -> None:
        self._app, self._key, self._holders = app, app.key("guarded"), Holders()

    async def increment(self, client: Connection) -> None:
        with self._holders:
            await client.call("SET", self._key, int(await client.call("GET", self._key) or 0) + 1)

    async def check(self) -> None:
        assert int(await self._app.client.call("GET", self._key)) == CLIENTS * TURNS


@idiom("redis-py's Lock")
async def token_lock(app: Application) -> None:
    """One client at a time holds the lock, and sees the writes of the holder before it."""
    lock, guarded = app.key("lock"), Guarded(app)

    async def take_turn(client: Connection) -> None:
        token = unique()
        await poll(lambda: client.call("SET", lock, token, "NX", "PX", LEASE_MS))
        await guarded.increment(client)
        assert await client.script(RELEASE, [lock], token) == 1

    await app.each(take_turn, TURNS)
    await guarded.check()


@idiom("Redis in Action")
async def lock_released_with_watch(app: Application) -> None:
    """Failed attempts to take the lock do not abort its holder's WATCH."""
    lock, guarded = app.key("lock"), Guarded(app)

    async def take_turn(client: Connection) -> None:
        token = unique()
        await poll(lambda: client.call("SETNX", lock, token))
        await client.call("WATCH", lock)
        await guarded.increment(client)
        assert await client.call("GET", lock) == token
        assert await client.transaction(["DEL", lock]) == [1]

    await on_each(await app.connect_many(), take_turn, TURNS)
    await guarded.check()


@idiom("python-redis-lock")
async def lock_with_signal_list(app: Application) -> None:
    """Every release wakes a client that waits in BLPOP."""
    lock, signal, guarded = app.key("lock"), app.key("signal"), Guarded(app)
    release = """
        redis.call('DEL', KEYS[2])
        redis.call('LPUSH', KEYS[2], 'free')
        return redis.call('DEL', KEYS[1])"""

    async def take_turn(client: Connection) -> None:
        while not await client.call("SET", lock, "held", "NX"):
            await client.call("BLPOP", signal, 0)
        await guarded.increment(client)
        assert await client.script(release, [lock, signal]) == 1

    await on_each(await app.connect_many(), take_turn, TURNS)
    await guarded.check()


@idiom("Redisson's RLock")
async def lock_with_release_message(app: Application) -> None:
    """A client that has subscribed and then finds the lock taken hears of its release."""
    lock, channel, guarded = app.key("lock"), app.key("released"), Guarded(app)
    acquire = "return redis.call('EXISTS', KEYS[1]) == 0 and redis.call('HSET', KEYS[1], 'n', 1)"
    release = "redis.call('DEL', KEYS[1]) redis.call('PUBLISH', ARGV[1], 'free')"

    async def take_turns(client: Connection) -> None:
        listener = await app.connect()
        for _ in range(TURNS):
            await listener.call("SUBSCRIBE", channel)
            while not await client.script(acquire, [lock]):
                await listener.message()
            await listener.call("UNSUBSCRIBE", channel)
            await guarded.increment(client)
            await client.script(release, [lock], channel)

    await app.each(take_turns)
    await guarded.check()


@idiom("rueidislock")
async def lock_with_tracking(app: Application) -> None:
    """A client that has read the taken lock gets an invalidation when it is released."""
    lock, guarded = app.key("lock"), Guarded(app)
    acquire = """
        local taken = redis.call('SET', KEYS[1], ARGV[1], 'NX')
        redis.call('GET', KEYS[1])
        return taken"""

    async def take_turns(client: Connection) -> None:
        await client.call("CLIENT", "TRACKING", "ON")
        for _ in range(TURNS):
            token = unique()
            while not await client.script(acquire, [lock], token):
                await client.message()
            await guarded.increment(client)
            assert await client.script(RELEASE, [lock], token) == 1

    await on_each(await app.connect_many(), take_turns)
    await guarded.check()


@idiom("Redis in Action")
async def fair_semaphore(app: Application) -> None:
    """Two clients at most hold the semaphore, when each takes a number and checks its rank."""
    owners, counter, holders = app.key("owners"), app.key("counter"), Holders(2)
    enter = "redis.call('ZADD', KEYS[1], redis.call('INCR', KEYS[2]), ARGV[1])"

    async def take_turn(client: Connection) -> None:
        token = unique()

        async def is_admitted() -> bool:
            return await client.call("ZRANK", owners, token) < 2

        await client.script(enter, [owners, counter], token)
        await poll(is_admitted)
        with holders:
            await client.call("ZCARD", owners)
        assert await client.call("ZREM", owners, token) == 1

    await app.each(take_turn, TURNS)


@idiom("Redis in Action's basic semaphore, with the server's TIME")
async def semaphore_ordered_by_time(app: Application) -> None:
    """Two clients at most hold the semaphore, because a later script sees a later time."""
    owners, holders = app.key("owners"), Holders(2)
    acquire = """
        local now = redis.call('TIME')
        redis.call('ZADD', KEYS[1], now[1] .. string.format('%06d', now[2]), ARGV[1])
        if redis.call('ZRANK', KEYS[1], ARGV[1]) < 2 then return 1 end
        redis.call('ZREM', KEYS[1], ARGV[1])"""

    async def take_turn(client: Connection) -> None:
        token = unique()
        await poll(lambda: client.script(acquire, [owners], token))
        with holders:
            assert await client.call("ZCARD", owners) <= 2
        await client.call("ZREM", owners, token)

    await app.each(take_turn, TURNS)


@idiom("the redis-semaphore gem")
async def semaphore_of_tokens(app: Application) -> None:
    """Each token of the list has one holder at a time, and none is lost."""
    tokens, holders = app.key("tokens"), {"a": Holders(), "b": Holders()}
    await app.client.call("RPUSH", tokens, *holders)

    async def take_turn(client: Connection) -> None:
        _, token = await client.call("BLPOP", tokens, 0)
        with holders[token]:
            assert token not in await client.call("LRANGE", tokens, 0, -1)
        await client.transaction(["RPUSH", tokens, token])

    await on_each(await app.connect_many(), take_turn, TURNS)
    assert sorted(await app.client.call("LRANGE", tokens, 0, -1)) == ["a", "b"]


@idiom("Redisson's RCountDownLatch")
async def countdown_latch(app: Application) -> None:
    """Every client passes the latch, and none before all have counted down."""
    count_down = """
        if redis.call('DECR', KEYS[1]) > 0 then return end
        redis.call('DEL', KEYS[1])
        redis.call('PUBLISH', KEYS[1], 'open')"""
    arrived: list[Connection] = []

    async def pass_latch(client: Connection) -> None:
        arrived.append(client)
        await client.script(count_down, [latch])
        await client.call("SUBSCRIBE", latch)
        while await client.call("EXISTS", latch):
            await client.message()
        assert len(arrived) == CLIENTS

    clients = await app.connect_many()
    for turn in range(TURNS):
        latch = app.key("latch", turn)
        arrived.clear()
        await app.client.call("SET", latch, CLIENTS)
        await on_each(clients, pass_latch)
