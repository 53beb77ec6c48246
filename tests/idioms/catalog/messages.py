"""Pub/sub: requests and replies, broadcasts and presence."""

import itertools

from tests.idioms.application import (
    CLIENTS,
    Application,
    idiom,
    meanwhile,
    on_each,
    together,
    unique,
)
from tests.idioms.connection import Connection

MESSAGES = 5  # for each client


@idiom("NestJS' Redis transport")
async def request_and_reply(app: Application) -> None:
    """A caller that subscribes to a new channel before it sends its request gets the reply."""
    requests = app.key("requests")
    [service] = await app.subscribe(requests, 1)

    async def serve() -> None:
        for _ in range(CLIENTS * MESSAGES):
            channel = await service.message()
            await app.client.call("PUBLISH", channel, f"reply on {channel}")

    async def request(caller: Connection) -> None:
        channel = app.key("reply", unique())
        await caller.call("SUBSCRIBE", channel)
        await app.clients[-1].call("PUBLISH", requests, channel)
        assert await caller.message() == f"reply on {channel}"
        await caller.call("UNSUBSCRIBE", channel)

    await together(serve(), on_each(await app.connect_many(), request, MESSAGES))


@idiom("SignalR's backplane", in_cluster=False, with_faults=False)
async def receivers_are_counted(app: Application) -> None:
    """PUBLISH counts a subscriber from its confirmation until that of its UNSUBSCRIBE."""

    async def come_and_go(subscriber: Connection) -> None:
        channel = app.key("connection", unique())
        for command, count in (("SUBSCRIBE", 1), ("UNSUBSCRIBE", 0)):
            await subscriber.call(command, channel)
            counts = await together(*[each.call("PUBLISH", channel, 1) for each in app.clients[:3]])
            assert counts == [count] * 3

    await on_each(await app.connect_many(3), come_and_go, MESSAGES)


@idiom("Socket.IO's Redis adapter", in_cluster=False, with_faults=False)
async def servers_are_counted(app: Application) -> None:
    """PUBSUB NUMSUB says how many servers will answer a broadcast."""
    channel = app.key("requests")
    for count, server in enumerate(await app.connect_many(), 1):
        await server.call("SUBSCRIBE", channel)
        counts = await app.each(lambda client: client.call("PUBSUB", "NUMSUB", channel))
        assert counts == [[channel, count]] * CLIENTS


@idiom("Redis' manual of PUBLISH", in_cluster=False, with_faults=False)
async def delivered_or_stored(app: Application) -> None:
    """PUBLISH in a script or a transaction counts every confirmed subscriber."""
    source = "return redis.call('PUBLISH', ARGV[1], 1)"

    async def deliver(subscriber: Connection) -> None:
        inbox = app.key("inbox", unique())
        await subscriber.call("SUBSCRIBE", inbox)
        for sender in app.clients[:3]:
            assert await sender.script(source, [], inbox) == 1
            _, count = await sender.transaction(["INCR", inbox], ["PUBLISH", inbox, 1])
            assert count == 1

    await on_each(await app.connect_many(3), deliver, 2)


@idiom("Celery's result backend")
async def result_is_stored_or_announced(app: Application) -> None:
    """A caller that subscribes and then reads the result finds it, or is sent it."""

    async def wait_for_task(caller: Connection) -> None:
        task, worker = app.key("task", unique()), next(workers)

        async def get_result() -> str:
            await caller.call("SUBSCRIBE", task)
            if result := await next(workers).call("GET", task):
                return result
            while await caller.message() != task:
                pass  # the result of an earlier task, which was also found by GET
            return await next(workers).call("GET", task)

        finish = worker.transaction(["SETEX", task, 600, task], ["PUBLISH", task, task])
        assert (await together(get_result(), finish))[0] == task

    workers = itertools.cycle(app.clients)
    await on_each(await app.connect_many(), wait_for_task, MESSAGES)


@idiom("Action Cable's broadcasts")
async def one_order_for_all_subscribers(app: Application) -> None:
    """All subscribers get all messages in one order, which keeps each publisher's own."""
    channel = app.key("room")
    subscribers = await app.subscribe(channel)
    source = "redis.call('INCR', KEYS[1]) redis.call('PUBLISH', KEYS[1], ARGV[1])"

    async def speak(client: Connection) -> list[str]:
        said = [unique() for _ in range(5)]
        await client.pipeline(
            ["PUBLISH", channel, said[0]],
            ["EVAL", source, 1, channel, said[1]],
            ["PUBLISH", channel, said[2]],
            ["MULTI"],
            ["INCR", channel],
            ["PUBLISH", channel, said[3]],
            ["EXEC"],
            ["PUBLISH", channel, said[4]],
        )
        return said

    async def listen(subscriber: Connection) -> list[str]:
        return [await subscriber.message() for _ in range(5 * 2 * CLIENTS)]

    speeches = await app.each(speak, 2)
    first, *others = await on_each(subscribers, listen)
    assert others == [first] * len(others)
    for said in speeches:
        assert [message for message in first if message in said] == said


@idiom("Bull's job events")
async def messages_in_the_order_of_their_writes(app: Application) -> None:
    """The messages of scripts arrive in the order of those scripts' writes."""
    log = app.key("log")
    subscribers = await app.subscribe(log)
    append = "redis.call('RPUSH', KEYS[1], ARGV[1]) redis.call('PUBLISH', KEYS[1], ARGV[1])"
    await app.each(lambda client: client.script(append, [log], unique()), MESSAGES)
    events = await app.client.call("LRANGE", log, 0, -1)
    for subscriber in subscribers:
        assert [await subscriber.message() for _ in events] == events


@idiom("Celery's progress updates", in_cluster=False)
async def last_message_has_the_last_value(app: Application) -> None:
    """The messages of pipelines and transactions arrive in the order of their writes."""
    log = app.key("log")
    subscribers = await app.subscribe(log)

    async def append(client: Connection) -> None:
        for send in (client.pipeline, client.transaction):
            event = unique()
            await send(["RPUSH", log, event], ["PUBLISH", log, event])

    await app.each(append, MESSAGES)
    events = await app.client.call("LRANGE", log, 0, -1)
    for subscriber in subscribers:
        assert [await subscriber.message() for _ in events] == events


@idiom("redis-py's PubSub.listen", in_cluster=False, with_faults=False)
async def messages_precede_the_unsubscription(app: Application) -> None:
    """A subscriber that leaves after PUBLISH has returned gets the message first."""

    async def drain(subscriber: Connection) -> None:
        channel = app.key("output", unique())
        for publisher in app.clients[:3]:
            await subscriber.call("SUBSCRIBE", channel)
            assert await publisher.call("PUBLISH", channel, "last") == 1
            await subscriber.call("UNSUBSCRIBE", channel)
            assert not subscriber.pushes.empty()
            assert await subscriber.message() == "last"

    await on_each(await app.connect_many(), drain, MESSAGES)


@idiom(
    "Redis' manual of keyspace notifications", in_cluster=False, configures=True, with_faults=False
)
async def no_events_of_earlier_writes(app: Application) -> None:
    """A client that writes a key and then subscribes to its events hears only of later changes."""

    async def watch(subscriber: Connection) -> None:
        for writer in app.clients[:3]:
            key = app.key("setting", unique())
            await writer.call("SET", key, 1)
            await subscriber.call("SUBSCRIBE", f"__keyspace@0__:{key}")
            await writer.call("DEL", key)
            assert await subscriber.message() == "del"
            await subscriber.call("UNSUBSCRIBE", f"__keyspace@0__:{key}")

    async with app.configured("notify-keyspace-events", "KA"):
        await on_each(await app.connect_many(3), watch, 2)


@idiom("Lettuce's and redis-py's pub/sub state")
async def messages_only_while_subscribed(app: Application) -> None:
    """On a busy channel, messages come only between the two confirmations, and without a gap."""
    channel = app.key("ticker")
    tick = "redis.call('PUBLISH', KEYS[1], redis.call('INCR', KEYS[1]))"

    async def sample(subscriber: Connection) -> None:
        await subscriber.call("GET", channel)
        await subscriber.call("SUBSCRIBE", channel)
        assert subscriber.pushes.empty()
        ticks = [int(await subscriber.message())]
        await subscriber.call("UNSUBSCRIBE", channel)
        while not subscriber.pushes.empty():
            ticks.append(int(await subscriber.message()))
        assert ticks == list(range(ticks[0], ticks[-1] + 1))

    async with meanwhile(app.clients[:2], lambda client: client.script(tick, [channel])):
        await on_each(await app.connect_many(3), sample, MESSAGES)


@idiom("Socket.IO's sharded adapter", with_faults=False)
async def sharded_channels(app: Application) -> None:
    """SPUBLISH counts every confirmed subscriber, and each gets every message once."""
    channel, subscribers = app.key("room"), await app.connect_many(3)
    await on_each(subscribers, lambda subscriber: subscriber.call("SSUBSCRIBE", channel))

    async def publish(client: Connection) -> str:
        message = unique()
        assert await client.call("SPUBLISH", channel, message) == len(subscribers)
        return message

    sent = await app.each(publish, MESSAGES)
    for subscriber in subscribers:
        assert sorted([await subscriber.message() for _ in sent]) == sorted(sent)


@idiom("Bee-Queue's job events")
async def message_ahead_of_its_write(app: Application) -> None:
    """A subscriber that reacts to a message finds the write that was pipelined behind it."""
    channel = app.key("changes")

    async def change(client: Connection) -> None:
        key = app.key("record", unique())
        await client.pipeline(["PUBLISH", channel, key], ["SET", key, "new"])

    async def react(subscriber: Connection) -> None:
        assert await subscriber.call("GET", await subscriber.message()) == "new"

    subscribers = await app.subscribe(channel)
    await together(app.each(change, 2), on_each(subscribers, react, 2 * CLIENTS))
