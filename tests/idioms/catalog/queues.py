"""Job queues on lists and sorted sets."""

import itertools
import time

from tests.idioms.application import (
    CLIENTS,
    Application,
    block,
    idiom,
    meanwhile,
    on_each,
    poll,
    together,
    unique,
)
from tests.idioms.connection import Connection

JOBS = 5  # for each client


@idiom("the reliable queue in Redis' manual of LMOVE")
async def reliable_queue(app: Application) -> None:
    """Each job runs once, and is always in the queue, in progress or done."""
    waiting, active, done = app.key("waiting"), app.key("active"), app.key("done")
    total = app.key("total")

    async def produce(client: Connection) -> str:
        job = unique()
        await client.transaction(["LPUSH", waiting, job], ["INCR", total])
        return job

    async def consume(worker: Connection) -> str:
        job = await worker.call("BLMOVE", waiting, active, "RIGHT", "LEFT", 0)
        removed, _ = await worker.transaction(["LREM", active, 1, job], ["LPUSH", done, job])
        assert removed == 1
        return job

    async def count(client: Connection) -> None:
        *lengths, produced = await client.pipeline(
            ["LLEN", waiting], ["LLEN", active], ["LLEN", done], ["GET", total]
        )
        assert sum(lengths) == int(produced or 0)

    workers = await app.connect_many()
    async with meanwhile(app.clients[:2], count):
        jobs, ran = await together(app.each(produce, JOBS), on_each(workers, consume, JOBS))
    assert sorted(ran) == sorted(jobs)


@idiom("Sidekiq's fetch")
async def workers_with_timeouts(app: Application) -> None:
    """No job is lost or repeated when pushes race with the timeouts of BRPOP."""
    queues, ran = [app.key("critical"), app.key("default")], []
    targets = itertools.cycle(queues)

    async def produce(client: Connection) -> str:
        job = unique()
        await client.call("LPUSH", next(targets), job)
        return job

    async def fetch(worker: Connection) -> None:
        if popped := await worker.call("BRPOP", *queues, 0.002):
            ran.append(popped[1])

    async def are_empty() -> bool:
        return not await app.client.call("EXISTS", *queues)

    async with meanwhile(await app.connect_many(), fetch):
        jobs = await on_each(app.clients[:2], produce, 4 * JOBS)
        await poll(are_empty)
    assert sorted(ran) == sorted(jobs)


@idiom("Redis' manual of BLPOP", with_faults=False)
async def longest_waiting_worker_first(app: Application) -> None:
    """Blocked workers are served in the order of blocking, before the pusher's next command."""
    queue = app.key("queue")
    workers = await app.connect_many()
    pops = [await block(worker, app.client, "BLPOP", queue, 0) for worker in workers]
    pushed = await app.client.pipeline(["RPUSH", queue, *range(CLIENTS)], ["LLEN", queue])
    assert pushed == [CLIENTS, 0]
    assert [(await pop)[0][1] for pop in pops] == [str(job) for job in range(CLIENTS)]


@idiom("Kombu's priority queues")
async def strict_priorities(app: Application) -> None:
    """A worker gets no job while a more urgent one waits."""
    urgent, normal = app.key("urgent"), app.key("normal")
    worker, numbers = await app.connect(), itertools.count()

    async def produce(client: Connection) -> None:
        number = next(numbers)
        await client.pipeline(["LPUSH", urgent, number], ["LPUSH", normal, number])

    async def consume() -> None:
        seen = set()
        for _ in range(2 * CLIENTS * JOBS):
            queue, number = await worker.call("BRPOP", urgent, normal, 0)
            assert (number in seen) == (queue == normal)
            seen.add(number)

    await together(app.each(produce, JOBS), consume())


@idiom("ARQ's enqueue_job")
async def unique_jobs(app: Application) -> None:
    """Of the producers of one job ID, exactly one queues it, although none retries after WATCH."""
    queue, producers = app.key("queue"), await app.connect_many()

    async def enqueue(producer: Connection, job: str) -> bool:
        _, exists = await producer.pipeline(["WATCH", job], ["EXISTS", job])
        if exists:
            await producer.call("UNWATCH")
            return False
        return bool(await producer.transaction(["SET", job, "body"], ["ZADD", queue, 1, job]))

    for turn in range(2 * JOBS):
        jobs = [app.key("job", turn, max(number, 2)) for number in range(CLIENTS)]
        queued = await together(*map(enqueue, producers, jobs))
        assert list(itertools.compress(jobs, queued)) == sorted(set(jobs))


@idiom("RQ's dependencies")
async def job_with_many_dependencies(app: Application) -> None:
    """A transaction that watches hundreds of unchanged jobs succeeds at its first attempt."""
    dependencies = [app.key("job", number) for number in range(200)]
    await app.client.call("MSET", *[word for job in dependencies for word in (job, "finished")])

    async def enqueue(client: Connection) -> None:
        await client.call("WATCH", *dependencies)
        assert set(await client.call("MGET", *dependencies)) == {"finished"}
        assert await client.transaction(["RPUSH", app.key("queue"), unique()])

    await on_each(await app.connect_many(3), enqueue, 3)


@idiom("Resque Scheduler and Sidekiq's scheduled set")
async def delayed_jobs(app: Application) -> None:
    """Of several pollers that see a due job, one removes it and queues it."""
    schedule, queue = app.key("schedule"), app.key("queue")
    jobs = [f"job-{number}" for number in range(2 * JOBS)]
    now = time.time()
    entries = [word for at, job in enumerate(jobs) for word in (now + at / 500, job)]
    await app.client.call("ZADD", schedule, *entries)

    async def move_due(client: Connection) -> bool:
        due, left = await client.pipeline(
            ["ZRANGE", schedule, 0, time.time(), "BYSCORE", "LIMIT", 0, 1], ["ZCARD", schedule]
        )
        if due and await client.call("ZREM", schedule, due[0]):
            await client.call("RPUSH", queue, due[0])
        return left == 0

    await app.each(lambda client: poll(lambda: move_due(client)))
    assert sorted(await app.client.call("LRANGE", queue, 0, -1)) == sorted(jobs)


@idiom("BullMQ's marker")
async def workers_woken_by_marker(app: Application) -> None:
    """No job waits while all workers sleep in BZPOPMIN, although jobs share one marker."""
    keys = [app.key("waiting"), app.key("marker")]
    add = "redis.call('LPUSH', KEYS[1], ARGV[1]) redis.call('ZADD', KEYS[2], 0, 'wake')"
    fetch = """
        local job = redis.call('RPOP', KEYS[1])
        if redis.call('LLEN', KEYS[1]) > 0 then redis.call('ZADD', KEYS[2], 0, 'wake') end
        return job"""

    async def produce(client: Connection) -> str:
        job = unique()
        await client.script(add, keys, job)
        return job

    async def work(client: Connection) -> list[str]:
        sleeper, ran = await app.connect(), []
        while len(ran) < JOBS:
            if job := await client.script(fetch, keys):
                ran.append(job)
            else:
                await sleeper.call("BZPOPMIN", keys[1], 0)
        return ran

    jobs, ran = await together(app.each(produce, JOBS), app.each(work))
    assert sorted(itertools.chain(*ran)) == sorted(jobs)


@idiom("Redis' manual of CLIENT UNBLOCK")
async def worker_stopped_with_unblock(app: Application) -> None:
    """A job that races with CLIENT UNBLOCK goes to the worker or stays in the queue."""
    queue = app.key("queue")
    for worker, producer in zip(await app.connect_many(), app.clients[::-1], strict=True):
        worker_id = await worker.call("CLIENT", "ID")
        pop = await block(worker, app.client, "BLPOP", queue, 0)
        unblocked, _ = await together(
            app.client.call("CLIENT", "UNBLOCK", worker_id), producer.call("RPUSH", queue, "job")
        )
        outcome = [(await pop)[0], await app.client.call("LPOP", queue)]
        assert outcome == ([None, "job"] if unblocked else [[queue, "job"], None])


@idiom("Celery's chords")
async def last_task_runs_the_callback(app: Application) -> None:
    """Exactly one task of a group sees that it was the last, and it finds all results."""

    async def finish(client: Connection) -> bool:
        _, count = await client.pipeline(["ZADD", results, 0, unique()], ["ZCARD", results])
        return count == CLIENTS and len(await client.call("ZRANGE", results, 0, -1)) == CLIENTS

    for group in range(2 * JOBS):
        results = app.key("results", group)
        assert sum(await app.each(finish)) == 1
