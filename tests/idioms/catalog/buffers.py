"""Write buffers, and other uses of a small pipeline where a transaction would be the safe choice."""

from collections.abc import Awaitable, Callable

from tests.idioms.application import Application, idiom, meanwhile, on_each, together, unique
from tests.idioms.connection import Command, Connection

WRITES = 20  # for each writer
WRITERS = 4


async def check_flushes(
    app: Application, write: Callable[[], Command], flush: Callable[[Connection], Awaitable[int]]
) -> None:
    """Assert that flushes beside the writers collect each write once."""
    flushed = []

    async def collect(client: Connection) -> None:
        flushed.append(await flush(client))

    async with meanwhile(app.clients[WRITERS:], collect):
        await on_each(app.clients[:WRITERS], lambda client: client.call(*write()), WRITES)
    await collect(app.client)
    assert sum(flushed) == WRITERS * WRITES


@idiom("Sentry's buffer")
async def counters_in_a_hash(app: Application) -> None:
    """HGETALL and DEL in a pipeline lose no increment."""
    buffer = app.key("buffer")

    async def flush(client: Connection) -> int:
        counts, _ = await client.pipeline(["HGETALL", buffer], ["DEL", buffer])
        return int(counts.get("seen", 0))

    await check_flushes(app, lambda: ["HINCRBY", buffer, "seen", 1], flush)


@idiom("Logstash's Redis input, with a pipeline for its script")
async def batches_from_a_list(app: Application) -> None:
    """LRANGE and LTRIM in a pipeline take each event once."""
    events = app.key("events")

    async def flush(client: Connection) -> int:
        batch, _ = await client.pipeline(["LRANGE", events, 0, 99], ["LTRIM", events, 100, -1])
        return len(batch)

    await check_flushes(app, lambda: ["RPUSH", events, "event"], flush)


@idiom("Sentry's buffer, varied")
async def dirty_set_with_mixed_pipeline(app: Application) -> None:
    """A pipeline stays whole with a PING, a script and a transaction between its read and DEL."""
    dirty, flushes = app.key("dirty"), app.key("flushes")

    async def flush(client: Connection) -> int:
        members, *_ = await client.pipeline(
            ["SMEMBERS", dirty],
            ["PING"],
            ["EVAL", "return redis.call('INCR', KEYS[1])", 1, flushes],
            ["MULTI"],
            ["DEL", dirty],
            ["EXEC"],
        )
        return len(members)

    await check_flushes(app, lambda: ["SADD", dirty, unique()], flush)


@idiom("Sentry's buffer, varied")
async def counter_flushed_around_a_message(app: Application) -> None:
    """A pipeline stays whole with a PUBLISH between its read and its reset."""
    counter = app.key("counter")

    async def flush(client: Connection) -> int:
        count, _, _ = await client.pipeline(
            ["GET", counter], ["PUBLISH", counter, "flushed"], ["SET", counter, 0]
        )
        return int(count or 0)

    await check_flushes(app, lambda: ["INCR", counter], flush)


@idiom("Redis' manual of GETDEL, with a pipeline in its place")
async def one_time_tokens(app: Application) -> None:
    """Of the clients that send GET and DEL in a pipeline, one gets the token."""
    for number in range(WRITES):
        token = app.key("token", number)
        await app.client.call("SET", token, "user", "EX", 600)
        redeem = ["GET", token], ["DEL", token]
        replies = await together(*[client.pipeline(*redeem) for client in app.clients])
        assert [each for each in replies if each != [None, 0]] == [["user", 1]]


@idiom("the capped list in Redis' manual of LTRIM")
async def capped_list(app: Application) -> None:
    """No reader sees the list between a pipeline's LPUSH and its LTRIM."""
    latest = app.key("latest")

    async def add(client: Connection) -> None:
        await client.pipeline(["LPUSH", latest, "item"], ["LTRIM", latest, 0, 2])

    async def read(client: Connection) -> None:
        assert await client.call("LLEN", latest) <= 3

    async with meanwhile(app.clients[WRITERS:], read):
        await on_each(app.clients[:WRITERS], add, WRITES)


@idiom("StackExchange.Redis' FireAndForget")
async def fire_and_forget(app: Application) -> None:
    """All that a client sent before it closed is run, also behind a PUBLISH."""
    events = app.key("events")
    [subscriber] = await app.subscribe(events, 1)
    senders = await app.connect_many()
    for sender in senders:
        sender.write(*[["RPUSH", events, "event"], ["PUBLISH", events, "added"]] * 5)
        sender.close()
    for _ in range(5 * len(senders)):
        await subscriber.message()
    assert await app.client.call("LLEN", events) == 5 * len(senders)


@idiom("Redis' manual of CLIENT REPLY")
async def writes_without_replies(app: Application) -> None:
    """The reply to CLIENT REPLY ON comes once the muted writes are visible to everyone."""

    async def load(loader: Connection) -> None:
        counter = app.key("counter", unique())
        loader.write(["CLIENT", "REPLY", "OFF"], *[["INCR", counter]] * WRITES)
        assert await loader.call("CLIENT", "REPLY", "ON") == "OK"
        assert await app.client.call("GET", counter) == str(WRITES)

    await on_each(await app.connect_many(), load, 2)
