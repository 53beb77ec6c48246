"""Sessions, leases and timeouts. Each bound on time is one that a slow machine cannot break."""

import itertools
import time

from tests.idioms.application import Application, idiom, on_each, poll, together, unique
from tests.idioms.connection import Connection

TTL_MS = 30
ROUNDING_MS = 2  # of the server's clock and of the deadline


def now_ms() -> float:
    return time.monotonic() * 1000


@idiom("Redlock's validity time")
async def lease_lasts_its_time(app: Application) -> None:
    """A lease is not taken over before its TTL has passed, and is not seen afterwards."""

    async def hold(holder: Connection) -> None:
        lease, sent_ms = app.key("lease", unique()), now_ms()
        await holder.call("SET", lease, "first", "NX", "PX", TTL_MS)
        latest_end_ms = now_ms() + TTL_MS + ROUNDING_MS
        rivals = itertools.cycle(app.clients)

        async def take_over() -> bool:
            rival, asked_ms = next(rivals), now_ms()
            if await rival.call("GET", lease):
                assert asked_ms <= latest_end_ms
                return False
            assert now_ms() >= sent_ms + TTL_MS - ROUNDING_MS
            assert await next(rivals).call("SET", lease, "second", "NX") == "OK"
            return True

        await poll(take_over)

    await app.each(hold, 2)


@idiom("connect-redis' touch")
async def sliding_sessions(app: Application) -> None:
    """A session lives for its TTL after each renewal, and once it has expired it stays so."""

    async def use(client: Connection) -> None:
        session, renewed_ms = app.key("session", unique()), now_ms()
        await client.call("SET", session, "user", "PX", TTL_MS)
        for server in app.clients:
            sent_ms = now_ms()
            user, is_renewed = await server.pipeline(["GET", session], ["PEXPIRE", session, TTL_MS])
            assert user or not is_renewed
            if not is_renewed:
                assert now_ms() >= renewed_ms + TTL_MS - ROUNDING_MS
                assert await client.call("EXISTS", session) == 0
                return
            renewed_ms = sent_ms

    await app.each(use, 2)


@idiom("rate-limiter-flexible's msBeforeNext")
async def remaining_time_only_falls(app: Application) -> None:
    """PTTL never exceeds the TTL that was set, and does not rise from one client to the next."""

    async def count_down(client: Connection) -> None:
        key, left_ms = app.key("window", unique()), [600_000]
        await client.call("SET", key, 1, "PX", left_ms[0])
        left_ms += [await reader.call("PTTL", key) for reader in app.clients * 2]
        assert left_ms == sorted(left_ms, reverse=True)

    await app.each(count_down)


@idiom("BullMQ's wait for a delayed job")
async def blocking_timeouts_as_timers(app: Application) -> None:
    """A blocking command waits for its whole timeout, and the commands behind it wait too."""

    async def wait(client: Connection) -> None:
        key, sent_ms = app.key("due", unique()), now_ms()
        replies = await client.pipeline(
            ["SET", key, 1, "PX", TTL_MS - ROUNDING_MS],
            ["BZPOPMIN", app.key("marker"), TTL_MS / 1000],
            ["EXISTS", key],
        )
        assert now_ms() >= sent_ms + TTL_MS - ROUNDING_MS
        assert replies == ["OK", None, 0]

    await on_each(await app.connect_many(), wait, 2)


@idiom("Redis' manuals of TIME and XADD")
async def one_clock_for_all_commands(app: Application) -> None:
    """TIME, TIME in a script and stream IDs never go back from one reply to the next."""
    stream = app.key("stream")

    async def read_clocks(client: Connection) -> None:
        before = await client.call("TIME")
        entry_id, scripted, after = await client.pipeline(
            ["XADD", stream, "*", "event", 1],
            ["EVAL", "redis.call('XLEN', KEYS[1]) return redis.call('TIME')", 1, stream],
            ["TIME"],
        )
        times_ms = [int(s) * 1000 + int(us) // 1000 for s, us in (before, scripted, after)]
        times_ms.insert(1, int(entry_id.split("-")[0]))
        for earlier, later in itertools.pairwise(times_ms):
            assert earlier <= later + ROUNDING_MS

    await app.each(read_clocks, 5)


@idiom("Spring Session's expiry events", configures=True)
async def session_events(app: Application) -> None:
    """Every listener hears that a session was created, and then once that it has expired."""
    prefix = "__keyspace@0__:"
    sessions = [app.key("session", number) for number in range(len(app.clients))]

    async def listen(listener: Connection) -> None:
        events: dict[str, list[str]] = {session: [] for session in sessions}
        for _ in range(3 * len(sessions)):
            *_, channel, event = await listener.pushes.get()
            events[channel.removeprefix(prefix)].append(event)
            if event == "expired":
                assert await app.client.call("EXISTS", channel.removeprefix(prefix)) == 0
        assert events == {session: ["hset", "expire", "expired"] for session in sessions}

    async def create(client: Connection, session: str) -> None:
        await client.transaction(["HSET", session, "user", 1], ["PEXPIRE", session, TTL_MS])
        await poll(lambda: client.script("return redis.call('TTL', KEYS[1]) == -2", [session]))

    async with app.configured("notify-keyspace-events", "KA"):
        listeners = await app.connect_many(3)
        await on_each(
            listeners, lambda each: each.call("PSUBSCRIBE", prefix + app.key("session:*"))
        )
        await together(on_each(listeners, listen), *map(create, app.clients, sessions))
