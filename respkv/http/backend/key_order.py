"""Many calls at the same time, where those on one key keep their order."""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Iterable
from typing import Final, TypeVar

AT_ONCE: Final = 32  # so that one client leaves connections for others

Result = TypeVar("Result")


async def in_order(
    calls: Iterable[tuple[Hashable, Callable[[], Awaitable[Result]]]],
) -> list[Result]:
    """Run calls at the same time, those of one key one after another; return their results."""
    by_key: dict[Hashable, list[tuple[int, Callable[[], Awaitable[Result]]]]] = {}
    for number, (key, run) in enumerate(calls):
        by_key.setdefault(key, []).append((number, run))
    results: dict[int, Result] = {}
    waiting = list(by_key.values())

    async def work() -> None:
        while waiting:
            for number, run in waiting.pop():
                results[number] = await run()

    tasks = [asyncio.create_task(work()) for _ in range(min(AT_ONCE, len(waiting)))]
    try:
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()
    return [results[number] for number in sorted(results)]
