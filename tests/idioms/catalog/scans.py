"""Scans and listings beside clients that rewrite what is scanned."""

import random
from collections.abc import Awaitable, Callable

from tests.idioms.application import Application, idiom, meanwhile, on_each, together, unique
from tests.idioms.connection import Connection

KEYS = 60
PAGES = 15  # of a scan, however many other keys the server has


async def scan(client: Connection, *command: object, options: tuple[object, ...]) -> list[str]:
    """Return all that a full iteration of SCAN or one of its kin returns."""
    cursor, found = "0", []
    while True:
        cursor, page = await client.call(*command, cursor, *options)
        found += page
        if cursor == "0":
            return found


async def check_scans(app: Application, rewrite: Callable[[Connection, str], Awaitable]) -> None:
    """Assert that SCAN finds all hashes while `rewrite` replaces them."""
    keys = [app.key("record", number) for number in range(KEYS)]
    await app.client.pipeline(*[["HSET", key, "field", 0] for key in keys])
    options = (
        "MATCH",
        app.key("record", "*"),
        "COUNT",
        await app.client.call("DBSIZE") // PAGES + 1,
    )

    async def find_all(client: Connection) -> None:
        assert set(keys) - set(await scan(client, "SCAN", options=options)) == set()

    async with meanwhile(app.clients[3:], lambda client: rewrite(client, random.choice(keys))):
        await on_each(app.clients[:3], find_all, 2)


@idiom("Redis OM, and Sidekiq's heartbeat")
async def scan_beside_transactions(app: Application) -> None:
    """SCAN returns keys that transactions delete and write again."""
    await check_scans(
        app, lambda client, key: client.transaction(["UNLINK", key], ["HSET", key, "field", 1])
    )


@idiom("Redis' manual of SCAN")
async def scan_beside_renames(app: Application) -> None:
    """SCAN returns keys that RENAME replaces."""

    async def rewrite(client: Connection, key: str) -> None:
        draft = app.key("draft", unique())
        await client.call("HSET", draft, "field", 1)
        await client.call("RENAME", draft, key)

    await check_scans(app, rewrite)


@idiom("RIOT's replication")
async def scan_beside_restores(app: Application) -> None:
    """SCAN returns keys that RESTORE and COPY replace."""
    original = app.key("original")
    _, dump = await app.client.pipeline(["HSET", original, "field", 1], ["DUMP", original])

    async def rewrite(client: Connection, key: str) -> None:
        commands = ["RESTORE", key, 0, dump, "REPLACE"], ["COPY", original, key, "REPLACE"]
        await client.call(*random.choice(commands))

    await check_scans(app, rewrite)


@idiom("Redis' manual of SCAN")
async def scan_beside_scripts_and_stores(app: Application) -> None:
    """SCAN returns keys that a STORE command replaces, or that a script deletes and writes."""
    scores = app.key("scores")
    await app.client.call("ZADD", scores, 1, "player")
    source = "redis.call('DEL', KEYS[1]) redis.call('ZADD', KEYS[1], 1, 'player')"

    async def rewrite(client: Connection, key: str) -> None:
        commands = ["ZUNIONSTORE", key, 1, scores], ["EVAL", source, 1, key]
        await client.call(*random.choice(commands))

    await check_scans(app, rewrite)


@idiom("django-redis' delete_pattern")
async def delete_by_pattern(app: Application) -> None:
    """Deleting each page of a scan leaves no matching key, while other keys come and go."""

    async def purge(client: Connection) -> None:
        group = unique()
        keys = [app.key(group, number) for number in range(KEYS)]
        await client.call("MSET", *[word for key in keys for word in (key, "cached")])
        cursor, count = None, await client.call("DBSIZE") // PAGES + 1
        while cursor != "0":
            pattern = app.key(group, "*")
            cursor, page = await client.call("SCAN", cursor or 0, "MATCH", pattern, "COUNT", count)
            if page:
                await client.call("DEL", *page)
        assert await client.call("EXISTS", *keys) == 0

    await on_each(app.clients[:3], purge)


@idiom("Sidekiq's API")
async def collection_scans_beside_changes(app: Application) -> None:
    """SSCAN, HSCAN and ZSCAN return the members that stay, while others come and go."""
    stable = [f"stable-{number}" for number in range(600)]  # too many for a compact encoding
    names, fields, scores = app.key("set"), app.key("hash"), app.key("sorted")
    added: list[str] = []

    async def add(client: Connection, members: list[str]) -> None:
        await client.pipeline(
            ["SADD", names, *members],
            ["HSET", fields, *[word for member in members for word in (member, 1)]],
            ["ZADD", scores, *[word for member in members for word in (random.random(), member)]],
        )

    async def change(client: Connection) -> None:
        gone = added.pop(random.randrange(len(added)))
        await client.pipeline(["SREM", names, gone], ["HDEL", fields, gone], ["ZREM", scores, gone])
        added.append(unique())
        await add(client, [added[-1], random.choice(stable)])

    added += [unique() for _ in range(50)]
    await add(app.client, random.sample(stable + added, len(stable + added)))
    commands = ("SSCAN", names), ("HSCAN", fields), ("ZSCAN", scores)
    async with meanwhile(app.clients[3:], change):
        scans = [scan(app.client, *command, options=("COUNT", 40)) for command in commands]
        for found in await together(*scans):
            assert set(stable) - set(found) == set()


@idiom("Redis' manuals of KEYS and RENAME")
async def keys_beside_renames(app: Application) -> None:
    """KEYS lists a key that is being renamed under exactly one name."""
    names = {client: app.key("job", unique()) for client in await app.connect_many(3)}
    await app.client.pipeline(*[["SET", name, "body"] for name in names.values()])

    async def rename(client: Connection) -> None:
        old, names[client] = names[client], app.key("job", unique())
        await client.call("RENAME", old, names[client])

    async def list_jobs(client: Connection) -> None:
        assert len(await client.call("KEYS", app.key("job", "*"))) == len(names)

    async with meanwhile(list(names), rename):
        await on_each(app.clients[:3], list_jobs, 8)
