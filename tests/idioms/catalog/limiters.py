"""Rate limiters. Their windows outlast a run, so each must admit exactly its limit."""

from collections.abc import Awaitable, Callable

from tests.idioms.application import Application, idiom, meanwhile, unique
from tests.idioms.connection import Connection

LIMIT = 20
REQUESTS = 8  # for each client
WINDOW_SECONDS = 3600


async def check_limit(app: Application, is_admitted: Callable[[Connection], Awaitable]) -> None:
    admitted = sum(map(bool, await app.each(is_admitted, REQUESTS)))
    assert admitted == LIMIT


@idiom("Rack::Attack on Rails' RedisCacheStore")
async def fixed_window(app: Application) -> None:
    """INCR and EXPIRE in a pipeline admit the limit, and nobody sees the counter without a TTL."""
    counter = app.key("counter")

    async def request(client: Connection) -> bool:
        count, _ = await client.pipeline(
            ["INCR", counter], ["EXPIRE", counter, WINDOW_SECONDS, "NX"]
        )
        return count <= LIMIT

    async def inspect(client: Connection) -> None:
        assert await client.call("TTL", counter) != -1

    async with meanwhile(app.clients[:2], inspect):
        await check_limit(app, request)


@idiom("rate-limiter-flexible")
async def fixed_window_in_transaction(app: Application) -> None:
    """The transaction admits the limit, and reports a TTL within the window."""
    counter = app.key("counter")

    async def request(client: Connection) -> bool:
        _, count, left_ms = await client.transaction(
            ["SET", counter, 0, "EX", WINDOW_SECONDS, "NX"], ["INCR", counter], ["PTTL", counter]
        )
        assert 0 < left_ms <= 1000 * WINDOW_SECONDS
        return count <= LIMIT

    await check_limit(app, request)


@idiom("SearXNG's limiter")
async def sliding_log_named_by_time(app: Application) -> None:
    """Requests that are named by the microseconds of TIME all count."""
    source = """
        local now = redis.call('TIME')
        redis.call('ZREMRANGEBYSCORE', KEYS[1], 0, now[1] - ARGV[1])
        redis.call('ZADD', KEYS[1], now[1], now[1] .. ':' .. now[2])
        return redis.call('ZCARD', KEYS[1]) <= tonumber(ARGV[2])"""
    log = app.key("log")
    await check_limit(app, lambda client: client.script(source, [log], WINDOW_SECONDS, LIMIT))


@idiom("rolling-rate-limiter, without its MULTI")
async def sliding_log_in_pipeline(app: Application) -> None:
    """No other request lands between a pipeline's count and its addition."""
    log = app.key("log")

    async def request(client: Connection) -> bool:
        count, _, _ = await client.pipeline(
            ["ZCARD", log], ["ZADD", log, 1, unique()], ["EXPIRE", log, WINDOW_SECONDS]
        )
        return count < LIMIT

    await check_limit(app, request)


@idiom("go-redis' redis_rate")
async def generic_cell_rate(app: Application) -> None:
    """The limiter admits its burst."""
    source = """
        local now = tonumber(redis.call('TIME')[1])
        local due = math.max(tonumber(redis.call('GET', KEYS[1])) or now, now) + ARGV[1]
        if due - now > ARGV[1] * ARGV[2] then return end
        return redis.call('SET', KEYS[1], due, 'EX', due - now)"""
    due = app.key("due")
    await check_limit(app, lambda client: client.script(source, [due], WINDOW_SECONDS, LIMIT))


@idiom("Spring Cloud Gateway's RedisRateLimiter")
async def token_bucket(app: Application) -> None:
    """The bucket admits its capacity, and the time between two refills is never negative."""
    source = """
        local time = redis.call('TIME')
        local now = time[1] * 1e6 + time[2]
        local state = redis.call('HMGET', KEYS[1], 'tokens', 'at')
        local elapsed = now - (state[2] or now)
        if elapsed < 0 then return redis.error_reply('ERR time went back') end
        local tokens = math.min((state[1] or ARGV[2]) + elapsed / 1e6 / ARGV[1], ARGV[2])
        local taken = tokens >= 1 and 1 or 0
        redis.call('HSET', KEYS[1], 'tokens', tokens - taken, 'at', string.format('%.0f', now))
        return taken"""
    bucket = app.key("bucket")
    await check_limit(app, lambda client: client.script(source, [bucket], WINDOW_SECONDS, LIMIT))
