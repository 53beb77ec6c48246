"""Runs one idiom on running servers, beside unrelated traffic."""

import asyncio
from collections.abc import Coroutine, Iterator, Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any

import hiredis

from respkv.data.keyspace.slots import slot_of
from tests.harness.client import NOT_RUN
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, TimedOut
from tests.idioms.application import PROCESSES, Application, Idiom, meanwhile, unique
from tests.idioms.connection import Connection
from tests.idioms.traffic import unrelated_step


class Interrupted(Exception):
    """A server closed a connection or was unavailable, so the run shows nothing."""


async def run_idiom(
    idiom: Idiom, ports: Sequence[int], is_shared: bool, seconds: float = WAIT_TIMEOUT_SECONDS
) -> None:
    """Run an idiom once, on keys of its own, and delete them.

    Raises:
        AssertionError: its invariant does not hold.
        TimedOut: it did not end within `seconds`, as when a client is never woken.
        Interrupted: a fault of the servers ended it.
    """
    connections: list[Connection] = []
    try:
        ports, tags = await _within(seconds, _place(ports))
        application = Application(ports, tags[0])
        connections = application.connections
        try:
            await _within(seconds, _run_beside_traffic(idiom, application, is_shared, tags))
        finally:
            await _within(seconds, _clean_up(application, ports))
    except Exception as error:
        cause = _first_of(error)
        if any(each.is_lost for each in connections) or _is_outage(cause):
            raise Interrupted(repr(cause)) from cause
        raise cause from None


async def is_cluster_mode(port: int) -> bool:
    """Return whether a server redirects its clients by slot."""
    with closing(await Connection.open(port)) as connection:
        return "cluster_enabled:1" in await connection.call("INFO", "cluster")


async def _run_beside_traffic(
    idiom: Idiom, application: Application, is_shared: bool, tags: list[str]
) -> None:
    await application.start(is_shared)
    others = application.clients if is_shared else await application.connect_many(PROCESSES)
    async with meanwhile(others[:PROCESSES], partial(unrelated_step, tags=tags)):
        await idiom.run(application)


async def _within(seconds: float, work: Coroutine[Any, Any, Any]) -> Any:
    """Return the result of some work, or raise `TimedOut` with the lines at which the idiom waits."""
    task = asyncio.create_task(work)
    if (await asyncio.wait([task], timeout=seconds))[0]:
        return task.result()
    lines = sorted({line for each in asyncio.all_tasks() for line in _awaited_lines(each)})
    task.cancel()
    await asyncio.wait([task])
    raise TimedOut(f"still waiting after {seconds} s, at {', '.join(lines)}")


def _awaited_lines(task: asyncio.Task[Any]) -> Iterator[str]:
    coroutine: Any = task.get_coro()
    while frame := getattr(coroutine, "cr_frame", None):
        path = Path(frame.f_code.co_filename)
        if path.parent.name == "catalog":
            yield f"{path.name}:{frame.f_lineno}"
        coroutine = coroutine.cr_await


async def _place(ports: Sequence[int]) -> tuple[Sequence[int], list[str]]:
    """Return the ports for a run, and new hash tags whose keys those ports serve."""
    tags = [f"idiom-{unique()}" for _ in range(12)]
    if not await is_cluster_mode(ports[0]):
        return ports, tags
    with closing(await Connection.open(ports[0])) as connection:
        ranges = await connection.call("CLUSTER", "SLOTS")
    leaders = {
        tag: leader[1]
        for tag in tags
        for first, last, leader, *_ in ranges
        if first <= slot_of(tag.encode()) <= last
    }
    port = leaders[tags[0]]
    return [port], [tag for tag in tags if leaders[tag] == port]


async def _clean_up(application: Application, ports: Sequence[int]) -> None:
    for connection in application.connections:
        connection.close()
    for port in ports if application.keys else ():
        with suppress(OSError, hiredis.ReplyError), closing(await Connection.open(port)) as cleaner:
            await cleaner.call("UNLINK", *application.keys)
            return


def _first_of(error: BaseException) -> BaseException:
    return _first_of(error.exceptions[0]) if isinstance(error, BaseExceptionGroup) else error


def _is_outage(error: BaseException) -> bool:
    is_refusal = isinstance(error, hiredis.ReplyError) and any(
        prefix in str(error) for prefix in NOT_RUN
    )
    return is_refusal or isinstance(error, ConnectionError)
