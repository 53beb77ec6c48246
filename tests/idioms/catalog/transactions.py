"""Optimistic transactions, and reads of data that transactions change."""

import hashlib
import random

from tests.idioms.application import (
    CLIENTS,
    Application,
    idiom,
    meanwhile,
    on_each,
    poll,
    together,
    unique,
)
from tests.idioms.connection import Connection

TURNS = 4  # for each client


@idiom("redis-py's transaction()")
async def transfers(app: Application) -> None:
    """Transfers keep the total, also for a reader that uses a plain pipeline."""
    accounts = [app.key("account", number) for number in range(4)]
    await app.client.pipeline(*[["SET", account, 100] for account in accounts])

    async def transfer(client: Connection) -> object:
        source, target = random.sample(accounts, 2)
        await client.call("WATCH", source, target)
        left, right = map(int, await client.call("MGET", source, target))
        return await client.transaction(["SET", source, left - 7], ["SET", target, right + 7])

    async def audit(client: Connection) -> None:
        balances = await client.pipeline(*[["GET", account] for account in accounts])
        assert sum(map(int, balances)) == 400

    async with meanwhile(app.clients[:2], audit):
        await on_each(await app.connect_many(), lambda each: poll(lambda: transfer(each)), TURNS)
    await audit(app.client)


@idiom("Redis OM for Node.js")
async def saves_without_retry(app: Application) -> None:
    """A client that alone writes its entities never has a save aborted."""

    async def save(client: Connection) -> None:
        entities = [app.key("entity", id(client), number) for number in range(20)]
        await client.call("WATCH", *entities)
        await client.call("HGETALL", entities[0])
        assert await client.transaction(["UNLINK", entities[0]], ["HSET", entities[0], "a", 1])

    await on_each(await app.connect_many(), save, 2 * TURNS)


@idiom("the ZPOP recipe in Redis' manual of transactions")
async def pop_with_watch(app: Application) -> None:
    """Each member is popped once, and each aborted attempt is due to another client's pop."""
    members, count = app.key("members"), CLIENTS * 2
    await app.client.pipeline(*[["ZADD", members, number, number] for number in range(count)])

    async def pop(client: Connection) -> int:
        tried = set()
        while True:
            _, [first] = await client.pipeline(["WATCH", members], ["ZRANGE", members, 0, 0])
            assert first not in tried
            tried.add(first)
            if await client.transaction(["ZREM", members, first]):
                return int(first)

    assert sorted(await on_each(await app.connect_many(), pop, 2)) == list(range(count))


@idiom("StackExchange.Redis' conditions")
async def conditional_transactions(app: Application) -> None:
    """Of the transactions that require a field to be absent, one commits."""

    async def claim(client: Connection) -> bool:
        *_, exists, _, _ = await client.pipeline(
            ["WATCH", record], ["HEXISTS", record, "owner"], ["MULTI"], ["HSET", record, "owner", 1]
        )
        return await client.call("DISCARD" if exists else "EXEC") == [1]

    clients = await app.connect_many()
    for turn in range(2 * TURNS):
        record = app.key("record", turn)
        assert sum(await on_each(clients, claim)) == 1


@idiom("Spring Data Redis' repositories")
async def secondary_index(app: Application) -> None:
    """A record is in the one index set that its field names, for every reader's transaction."""
    record, states = app.key("record"), [app.key("state", number) for number in range(3)]

    async def move(client: Connection) -> None:
        state = random.choice(states)
        removals = [["SREM", each, record] for each in states]
        await client.transaction(*removals, ["SADD", state, record], ["HSET", record, "in", state])

    async def read(client: Connection) -> None:
        state, *memberships = await client.transaction(
            ["HGET", record, "in"], *[["SISMEMBER", each, record] for each in states]
        )
        assert memberships == [int(each == state) for each in states]

    async with meanwhile(app.clients[3:], read):
        await on_each(app.clients[:3], move, 3 * TURNS)


@idiom("Lettuce's and ioredis' pipelining")
async def replies_in_request_order(app: Application) -> None:
    """Each command of a connection gets its own reply, which reflects the commands before it."""

    async def converse(client: Connection) -> None:
        key = app.key(unique())
        steps = [
            (["GET", key], None),
            (["SET", key, 1], "OK"),
            (["ECHO", key], key),
            (["EVAL", "return redis.call('INCR', KEYS[1])", 1, key], 2),
            (["EVAL_RO", "return redis.call('GET', KEYS[1])", 1, key], "2"),
            (["PUBLISH", key, "unheard"], 0),
            (["INCR", key], 3),
            (["PING"], "PONG"),
            (["GET", key], "3"),
        ]
        sent = [client.send(command) for command, _ in steps]
        assert [(await each)[0] for each in sent] == [reply for _, reply in steps]

    await app.each(converse, TURNS)


@idiom("redis-py's Script")
async def script_loaded_through_a_pool(app: Application) -> None:
    """A script that one connection has loaded or run is known to all the others."""
    for number, loader in enumerate(app.clients):
        source = f"return '{unique()}'"
        await loader.call(*(["SCRIPT", "LOAD", source] if number % 2 else ["EVAL", source, 0]))
        digest = hashlib.sha1(source.encode()).hexdigest()
        calls = [client.call("EVALSHA", digest, 0) for client in app.clients]
        assert len(set(await together(*calls))) == 1
