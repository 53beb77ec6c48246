"""One library's processes, the threads that call it, and the checks of what they have seen."""

import os
import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from tests.applications.clients.history import (
    Call,
    lock_violations,
    reply_violations,
    write_violations,
)
from tests.applications.clients.programs import Driver
from tests.applications.clients.workload import (
    Contender,
    Worker,
    Writer,
    running,
    wait_for_progress,
)
from tests.applications.proxy.libraries import Library
from tests.harness.local_cluster import LocalNode
from tests.harness.process import Process
from tests.harness.wait import TimedOut, wait_until

POP_SECONDS = 2
BACKLOG_JOBS_MAX = 5
WORKER_EXITED = "lost the worker"
SUPERVISOR = ("sh", "-c", f'while true; do "$@"; echo {WORKER_EXITED}; sleep 1; done', "sh")


class Appender(Writer):
    """A writer that checks its list, and the lengths in its replies."""

    def __init__(self, driver: Driver, key: str, operation: str = "push") -> None:
        super().__init__(driver, key)
        self.operation = operation

    def violations(self, node: LocalNode) -> Iterator[str]:
        stored = [int(each) for each in node.call("LRANGE", self.key, "0", "-1")]
        yield from write_violations(self.calls, stored, may_double=False)
        yield from reply_violations(self.calls, stored)


class CacheReader(Appender):
    """Reads its list's length from the library's cache, and so stalls if an invalidation is lost."""

    def step(self) -> None:
        super().step()
        if self.calls[-1].is_ok:
            while not self.stopping.is_set():
                self.side_calls.append(read := self.call("length", 0))
                if read.is_ok and read.result >= self.calls[-1].result:
                    break
                self.stopping.wait(self.interval_seconds)
            self.stopping.wait(10 * self.interval_seconds)  # most faults find the length cached


class Consumer(Worker):
    def step(self) -> None:
        self.calls.append(self.call("pop", POP_SECONDS))

    def taken(self) -> list[int]:
        return [call.result for call in self.calls if call.is_ok and call.result]


class Producer(Writer):
    """Adds jobs, but not faster than `taken` shows them to run."""

    def __init__(self, driver: Driver, key: str, taken) -> None:
        super().__init__(driver, key)
        self.taken = taken

    def step(self) -> None:
        latest = max(self.taken(), default=0)
        backlog = [call for call in self.calls[-BACKLOG_JOBS_MAX:] if call.number > latest]
        if sum(call.is_ok for call in backlog) < BACKLOG_JOBS_MAX:
            super().step()
        else:
            self.stopping.wait(self.interval_seconds)

    def successes_since(self, moment: float) -> list[Call]:
        taken = set(self.taken())
        return [call for call in super().successes_since(moment) if call.number in taken]

    def violations(self, node: LocalNode) -> Iterator[str]:
        added = {call.number for call in self.calls if call.is_ok}
        with suppress(TimedOut):
            wait_until(lambda: added <= set(self.taken()), seconds=20)
        # An unconfirmed job would run again after the end of the test.
        wait_until(lambda: node.info("stats")["redelivery_unconfirmed"] == "0")
        yield from write_violations(self.calls, sorted(self.taken()), may_double=False)


class Browser(Writer):
    """Each of its requests must find the session as the previous one has left it."""

    operation = "visit"

    def violations(self, _: LocalNode) -> Iterator[str]:
        possible = {0}
        for call in self.calls:
            if call.is_ok and call.result not in possible:
                yield f"lost session: {call}"
            possible = {call.number} | (set() if call.is_ok else possible)


class Application(Driver):
    """A library's driver, and the worker of a job queue."""

    def __init__(self, name: str, settings: Library, port: int, directory: Path) -> None:
        super().__init__(name, settings.kind, [port], directory)
        self.settings = settings
        self.worker = Process(directory / "worker.log")
        self.threads: list[Worker] = []
        self._url = f"redis://127.0.0.1:{port}"
        self._consumer: Consumer | None = None

    def command(self) -> list[str]:
        return self.settings.driver()

    @contextmanager
    def running(self) -> Iterator[None]:
        """Run the processes during the block."""
        with self, ExitStack() as stack:
            if self.settings.worker is not None:
                urls = dict.fromkeys(("REDIS_URL", "RQ_REDIS_URL", "CELERY_BROKER_URL"), self._url)
                command = [*SUPERVISOR, *self.settings.worker()]
                self.worker.spawn(command, env=os.environ | urls, start_new_session=True)
                stack.callback(self.worker.kill_group)
            self.threads = [each for work in self.settings.work for each in self._threads_for(work)]
            if self._consumer is not None:  # it goes on until the others' work is checked
                stack.enter_context(running([self._consumer]))
            yield

    def working(self):
        """Return a context manager, in which the threads call the library."""
        return running(self.threads)

    def wait_for_progress(self) -> None:
        """Wait until each thread has succeeded again, and a new job has run."""
        wait_for_progress(self.threads)

    def calls(self) -> list[Call]:
        threads = self.threads + [self._consumer] * (self._consumer is not None)
        return [call for thread in threads for call in thread.calls + thread.side_calls]

    def failed_calls(self) -> list[Call]:
        return [call for call in self.calls() if call.is_failed]

    def jobs(self) -> list[int]:
        """Return the numbers of the jobs that have run, or of the popped elements."""
        if self._consumer is not None:
            return self._consumer.taken()
        return [int(each) for each in re.findall(r"ran (\d+)\n", self.worker.log_text())]

    def violations(self, node: LocalNode) -> list[str]:
        """Return what was lost, doubled or answered wrongly, after the threads have ended."""
        holds, found = [], re.findall(WORKER_EXITED, self.worker.log_text())
        for thread in self.threads:
            if isinstance(thread, Contender):
                holds += thread.holds
            else:
                found += [f"{text} of {thread.name}" for text in thread.violations(node)]
        return found + list(lock_violations(holds))

    def _threads_for(self, work: str) -> list[Worker]:
        match work:
            case "lock":
                return [Contender(self, work), Contender(self, work)]
            case "visit":
                return [Browser(self, name) for name in ("one", "another")]
            case "length":
                return [CacheReader(self, work)]
            case "pop":
                self._consumer = Consumer(self, work)
                return [Producer(self, work, self.jobs)]
            case "job":
                return [Producer(self, work, self.jobs)]
            case _:
                return [Appender(self, work, work)]
