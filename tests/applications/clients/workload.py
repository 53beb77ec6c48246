"""Writers and lock contenders that call a library through its driver, and record the outcomes."""

import contextlib
import itertools
import random
import socket
import threading
import time
from collections.abc import Iterator

from tests.applications.clients.history import Call, Hold
from tests.applications.clients.programs import LEASE_SECONDS, Driver
from tests.harness.wait import wait_until

WRITE_INTERVAL_SECONDS = 0.02  # on average; a fault should find some writes in flight
HOLD_SECONDS = 0.5  # longer than the failover after a kill
LOCK_INTERVAL_SECONDS = 0.1
_numbers = itertools.count(1)


class Worker(threading.Thread):
    """One thread of an application. It never repeats a call, so any repeat is the library's."""

    def __init__(self, driver: Driver, key: str) -> None:
        super().__init__(name=f"{driver.library} on {key}", daemon=True)
        self.key = key
        self.calls: list[Call] = []
        self.side_calls: list[Call] = []  # such as unlocks, whose success is no progress
        self.stopping = threading.Event()
        self._socket = socket.create_connection(("127.0.0.1", driver.port))
        self._replies = self._socket.makefile()

    def run(self) -> None:
        with self._socket, self._replies:
            while not self.stopping.is_set():
                self.step()

    def step(self) -> None:
        raise NotImplementedError

    def call(self, operation: str, number: int) -> Call:
        began = time.monotonic()
        self._socket.sendall(f"{operation} {self.key} {number}\n".encode())
        reply = self._replies.readline().strip()
        return Call(number, began, time.monotonic(), reply)

    def successes_since(self, moment: float) -> list[Call]:
        """Return the successful calls that began after `moment`, the latest first."""
        recent = itertools.takewhile(lambda call: call.began > moment, reversed(self.calls))
        return [call for call in recent if call.is_ok]


class Writer(Worker):
    """Appends increasing numbers to its own list, which thus records each write's executions."""

    operation = "push"
    interval_seconds = WRITE_INTERVAL_SECONDS

    def step(self) -> None:
        self.calls.append(self.call(self.operation, next(_numbers)))
        self.stopping.wait(random.uniform(0, 2 * self.interval_seconds))


class Contender(Worker):
    """Takes a lock in turns with another contender."""

    def __init__(self, driver: Driver, key: str) -> None:
        super().__init__(driver, key)
        self.holds: list[Hold] = []

    def step(self) -> None:
        lock = self.call("lock", next(_numbers))
        self.calls.append(lock)
        if lock.is_ok:
            self.stopping.wait(HOLD_SECONDS)
            unlock = self.call("unlock", lock.number)
            self.side_calls.append(unlock)
            released = lock.ended if unlock.reply == "revoked" else unlock.began
            expires = lock.began + LEASE_SECONDS
            if lock.ended < expires:  # a frozen node can reply after the lease has ended
                self.holds.append(Hold(lock.ended, min(released, expires)))
            self.stopping.wait(LOCK_INTERVAL_SECONDS)  # lets the other contender go first
        self.stopping.wait(LOCK_INTERVAL_SECONDS)


@contextlib.contextmanager
def running(workers: list[Worker]) -> Iterator[None]:
    """Run the workers during the block, and then wait for their last calls."""
    for worker in workers:
        worker.start()
    try:
        yield
    finally:
        for worker in workers:
            worker.stopping.set()
    wait_until(lambda: not any(worker.is_alive() for worker in workers))


def wait_for_progress(workers: list[Worker]) -> None:
    """Wait until every writer has written again, and every contender has had its lock again."""
    now = time.monotonic()

    def stalled() -> str:
        found = [worker for worker in workers if not worker.successes_since(now)]
        return "\n".join(f"{worker.name} is stalled: {worker.calls[-1:]}" for worker in found)

    wait_until(lambda: not stalled(), stalled)
