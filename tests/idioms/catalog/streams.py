"""Streams and their consumer groups."""

from tests.idioms.application import (
    CLIENTS,
    Application,
    block,
    idiom,
    on_each,
    together,
    unique,
)
from tests.idioms.connection import Connection

ENTRIES = 5  # for each client
IDLE_MS = 600_000  # no entry becomes so idle during a run


def id_order(entry_id: str) -> list[int]:
    return [int(part) for part in entry_id.split("-")]


@idiom("Symfony Messenger and Redis' manual of streams")
async def consumer_group(app: Application) -> None:
    """Each entry goes to one consumer, which can acknowledge it; nothing stays pending."""
    stream = app.key("stream")
    await app.client.call("XGROUP", "CREATE", stream, "group", "$", "MKSTREAM")

    async def consume(worker: Connection) -> str:
        read = await worker.call(
            "XREADGROUP", "GROUP", "group", id(worker), "COUNT", 1, "BLOCK", 0, "STREAMS", stream, ">"
        )  # fmt: skip
        [(entry_id, _)] = read[stream]
        assert await app.client.call("XACK", stream, "group", entry_id) == 1
        return entry_id

    added, consumed = await together(
        app.each(lambda client: client.call("XADD", stream, "*", "job", unique()), ENTRIES),
        on_each(await app.connect_many(), consume, ENTRIES),
    )
    assert sorted(consumed) == sorted(added)
    assert (await app.client.call("XPENDING", stream, "group"))[0] == 0


@idiom("Redis' manual of XAUTOCLAIM")
async def claims_of_abandoned_entries(app: Application) -> None:
    """Of the consumers that race for an idle entry, one gets it."""
    stream = app.key("stream")
    await app.client.call("XGROUP", "CREATE", stream, "group", "$", "MKSTREAM")
    added = await app.each(lambda client: client.call("XADD", stream, "*", "job", 1), ENTRIES)
    await app.client.call("XREADGROUP", "GROUP", "group", "crashed", "STREAMS", stream, ">")
    await app.client.call("XCLAIM", stream, "group", "crashed", 0, *added, "IDLE", 2 * IDLE_MS)

    async def claim(client: Connection) -> list[str]:
        _, entries, _ = await client.call(
            "XAUTOCLAIM", stream, "group", unique(), IDLE_MS, 0, "COUNT", 4
        )
        return [entry_id for entry_id, _ in entries]

    claimed = [entry_id for ids in await app.each(claim, 2) for entry_id in ids]
    assert sorted(claimed) == sorted(added)


@idiom("BullMQ's QueueEvents")
async def readers_that_follow_a_stream(app: Application) -> None:
    """Readers that begin at `$` and continue from their last ID get every entry, in order."""
    stream, readers = app.key("stream"), await app.connect_many(3)
    from_end = ("XREAD", "BLOCK", 0, "STREAMS", stream, "$")
    first_reads = {reader: await block(reader, app.client, *from_end) for reader in readers}

    async def follow(reader: Connection) -> list[str]:
        [read] = await first_reads[reader]
        ids = [entry_id for entry_id, _ in read[stream]]
        while len(ids) < CLIENTS * ENTRIES:
            read = await reader.call("XREAD", "BLOCK", 0, "STREAMS", stream, ids[-1])
            ids += [entry_id for entry_id, _ in read[stream]]
        return ids

    added, followed = await together(
        app.each(lambda client: client.call("XADD", stream, "*", "event", 1), ENTRIES),
        on_each(readers, follow),
    )
    assert followed == [sorted(added, key=id_order)] * len(readers)


@idiom("Centrifugo's history")
async def history_and_live_messages(app: Application) -> None:
    """A client that subscribes and then reads the history misses no offset between the two."""
    stream, offset = app.key("history"), app.key("offset")
    publish = """
        local offset = redis.call('INCR', KEYS[2])
        redis.call('XADD', KEYS[1], offset .. '-0', 'data', offset)
        redis.call('PUBLISH', KEYS[1], offset)"""

    async def join(client: Connection) -> None:
        [listener] = await app.subscribe(stream, 1)
        last = len(await client.call("XRANGE", stream, "-", "+"))
        while last < CLIENTS * ENTRIES:
            received = int(await listener.message())
            assert received <= last + 1
            last = max(last, received)

    await together(
        app.each(lambda client: client.script(publish, [stream, offset]), ENTRIES), app.each(join)
    )
