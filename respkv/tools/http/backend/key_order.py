"""Concurrent execution that preserves the order of calls on the same key."""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Iterable
from typing import Final

CONCURRENCY_MAX: Final = 32  # leaves pooled connections for other requests


async def in_order[Result](
    calls: Iterable[tuple[Hashable, Callable[[], Awaitable[Result]]]],
) -> list[Result]:
    """Run calls concurrently, but sequentially per key; return the results in input order."""
    by_key: dict[Hashable, list[tuple[int, Callable[[], Awaitable[Result]]]]] = {}
    for number, (key, run) in enumerate(calls):
        by_key.setdefault(key, []).append((number, run))
    results: dict[int, Result] = {}
    waiting = list(by_key.values())

    async def work() -> None:
        while waiting:
            for number, run in waiting.pop():
                results[number] = await run()

    tasks = [asyncio.create_task(work()) for _ in range(min(CONCURRENCY_MAX, len(waiting)))]
    try:
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()
    return [results[number] for number in sorted(results)]
