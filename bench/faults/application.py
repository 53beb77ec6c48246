"""An application that writes, pushes jobs and runs them through redis-py, and counts what it sees.

It never repeats a call that has raised an error, so only its library can double a write.

Writers append unique numbers to a list. A write is lost if it was acknowledged and the list lacks
it, and doubled if the list has it more than once.

Producers push unique numbers to a list that the default of `redeliver-keys` covers. Workers take a
job with BRPOP, run it, and pop again, as Sidekiq's do. Some are always waiting, and some are running
a job. A job is lost if its push was acknowledged and no worker ran it, and doubled if it ran more
than once.

The pause is the longest time that a writer or a producer has needed for one acknowledgement,
including the calls that failed before it.
"""

import itertools
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import cast

from redis import Redis, RedisError

LIST, QUEUE = "numbers", "queue:jobs"
WRITERS, PRODUCERS, WORKERS = 16, 16, 18
# The mean time between two calls, and a job's duration. All are long beside a commit, so that all
# servers get nearly the same load: up to 1,000 writes and 400 jobs a second.
WRITE_SECONDS, PUSH_SECONDS, JOB_SECONDS = 0.016, 0.04, 0.03
POP_SECONDS = 0.5  # less than every client's timeout
ERRORS, PAUSE = "errors", "pause"
LOST_WRITES, DOUBLED_WRITES = "lost writes", "doubled writes"
LOST_JOBS, DOUBLED_JOBS = "lost jobs", "doubled jobs"
FAILURES = (ERRORS, LOST_WRITES, DOUBLED_WRITES, LOST_JOBS, DOUBLED_JOBS)
WRITES, JOBS = "acknowledged writes", "acknowledged jobs"

type Connect = Callable[[], Redis]


def lost_and_doubled(acknowledged: Collection[bytes], found: Collection[bytes]) -> tuple[int, int]:
    """Return how many acknowledged numbers are missing, and how many numbers occur repeatedly."""
    counts = Counter(found)
    return sum(each not in counts for each in acknowledged), sum(n > 1 for n in counts.values())


class Application:
    """Each thread has its own client. If the application `waits`, WAIT 1 follows each push."""

    def __init__(self, connect: Connect, waits: bool) -> None:
        self._connect = connect
        self._waits = waits
        self._numbers = itertools.count()
        self._acknowledged: dict[str, list[bytes]] = {LIST: [], QUEUE: []}
        self._handled: list[bytes] = []
        self._errors: list[RedisError] = []
        self._waited_seconds: list[float] = []
        self._served_at: dict[int, float] = {}  # by thread: when its last successful call began

    @contextmanager
    def working(self) -> Iterator[None]:
        """Run the workers until the end of the block."""
        with _threads([self._work] * WORKERS):
            yield

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Run the writers and the producers until the end of the block."""
        writers = [lambda is_over: self._push(LIST, WRITE_SECONDS, is_over)] * WRITERS
        producers = [lambda is_over: self._push(QUEUE, PUSH_SECONDS, is_over)] * PRODUCERS
        with _threads([*writers, *producers]):
            yield

    def is_served_since(self, moment: float) -> bool:
        """Return whether every thread has succeeded with a call that began after that moment."""
        recent = [began for began in list(self._served_at.values()) if began > moment]
        return len(recent) == WRITERS + PRODUCERS + WORKERS

    def counts(self, stored: Collection[bytes]) -> dict[str, float]:
        """Return the figures of a run that has left these numbers in the writers' list."""
        counts: dict[str, float] = {ERRORS: len(self._errors)}
        writes, jobs = self._acknowledged[LIST], self._acknowledged[QUEUE]
        counts[LOST_WRITES], counts[DOUBLED_WRITES] = lost_and_doubled(writes, stored)
        counts[LOST_JOBS], counts[DOUBLED_JOBS] = lost_and_doubled(jobs, self._handled)
        return counts | {PAUSE: max(self._waited_seconds), WRITES: len(writes), JOBS: len(jobs)}

    def _push(self, key: str, mean_seconds: float, is_over: threading.Event) -> None:
        waiting_since = 0.0
        with self._connect() as client:
            # Random, or group commits would keep the threads in step.
            while not is_over.wait(random.uniform(0, 2 * mean_seconds)):
                number, began = b"%d" % next(self._numbers), time.monotonic()
                waiting_since = waiting_since or began
                try:
                    if self._waits:  # in one round trip, and on one connection
                        client.pipeline(transaction=False).lpush(key, number).wait(1, 0).execute()
                    else:
                        client.lpush(key, number)
                except RedisError as error:
                    self._errors.append(error)
                    continue
                self._acknowledged[key].append(number)
                self._waited_seconds.append(time.monotonic() - waiting_since)
                self._served_at[threading.get_ident()], waiting_since = began, 0.0

    def _work(self, is_over: threading.Event) -> None:
        with self._connect() as client:
            while not is_over.is_set():
                began = time.monotonic()
                try:
                    popped = cast("list[bytes] | None", client.brpop([QUEUE], POP_SECONDS))
                except RedisError as error:
                    self._errors.append(error)
                    time.sleep(POP_SECONDS)
                    continue
                self._served_at[threading.get_ident()] = began
                if popped:
                    time.sleep(JOB_SECONDS)
                    self._handled.append(popped[1])


@contextmanager
def _threads(loops: list[Callable[[threading.Event], None]]) -> Iterator[None]:
    is_over = threading.Event()
    with ThreadPoolExecutor(len(loops)) as pool:
        runs = [pool.submit(loop, is_over) for loop in loops]
        try:
            yield
        finally:
            is_over.set()
    for run in runs:
        run.result()
