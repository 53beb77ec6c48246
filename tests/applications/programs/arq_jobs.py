"""An ARQ application whose jobs record their completion.

To enqueue jobs: python -m tests.applications.programs.arq_jobs URL TEXT...
The environment variable PRODUCERS makes that many tasks enqueue them at once.

ARQ requires an older redis-py than the other programs, so it runs with separate packages.
"""

import asyncio
import os
import sys

from arq import create_pool
from arq.connections import RedisSettings

from tests.applications.programs import notes


async def note(_: dict[str, object], text: str) -> None:
    """Record that the job has run."""
    notes.note(text)


class WorkerSettings:
    """The settings for `arq tests.applications.programs.arq_jobs.WorkerSettings`."""

    functions = (note,)
    redis_settings = RedisSettings.from_dsn(notes.URL)
    poll_delay = 0.05


async def put(url: str, texts: list[str]) -> None:
    """Enqueue a job for each text."""
    pool = await create_pool(RedisSettings.from_dsn(url))
    waiting = iter(texts)

    async def produce() -> None:
        for text in waiting:
            await pool.enqueue_job("note", text)

    await asyncio.gather(*[produce() for _ in range(int(os.environ.get("PRODUCERS", "1")))])
    await pool.aclose()


if __name__ == "__main__":
    asyncio.run(put(sys.argv[1], sys.argv[2:]))
