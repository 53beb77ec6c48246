"""Clients of a simulated proxy that accept no error, and no reply but the true one."""

from collections.abc import Callable
from functools import partial

from tests.harness.client import Client
from tests.harness.sockets import Task, let_pass
from tests.proxy.simulated import SimulatedProxy

SCRIPT = "redis.call('SET', KEYS[2], ARGV[1]) return redis.call('INCR', KEYS[1])"
WORKERS = 2  # of each queue


class Application:
    """Writers with keys of their own, and workers for a redelivered and a plain queue."""

    def __init__(self, proxy: SimulatedProxy, db: int = 0, rest_seconds: float = 0.003) -> None:
        self.proxy = proxy
        self.longest = 0.0  # of the writers' waits
        self._select = f"SELECT {db}"
        self._rest_seconds = rest_seconds
        self._is_running = True
        self._counts: dict[str, int] = {}  # by the key that a writer increases: the last attempt
        self._taken: dict[str, list[int]] = {"celery": [], "mail": []}
        writers = {"q": _pipeline, "t": _transaction, "s": _script, "jobs": _produce}
        self._tasks: list[Task] = []
        self._start(*[partial(self._write, key, step) for key, step in writers.items()])
        self._start(*[partial(self._take, queue) for queue in [*self._taken] * WORKERS])

    def finish(self) -> None:
        self.stop()
        self.check()

    def stop(self) -> None:
        """Let the clients end, but leave their connections open."""
        self._is_running = False
        for task in self._tasks:
            task.result()

    def check(self) -> None:
        """Each write and job counts once. A dead proxy leaves one in doubt for each client."""
        is_alive = self.proxy.is_alive
        client = (self.proxy if is_alive else SimulatedProxy(self.proxy.cluster)).client(
            self._select
        )
        for key, count in self._counts.items():
            assert count - int(client.call("GET", key) or 0) in ((0,) if is_alive else (0, 1)), key
        for queue, numbers in self._taken.items():
            assert len(set(numbers)) == len(numbers), f"{queue} has doubled a job"
            left = [int(each) for each in client.call("LRANGE", queue, "0", "-1")]
            assert len(set(left)) == len(left), f"{queue} holds a job twice"
            if is_alive:
                assert sorted(numbers + left) == list(range(1, self._counts["jobs"] + 1)), queue
            else:
                lost = set(range(1, self._counts["jobs"])).difference(numbers, left)
                assert len(lost) <= WORKERS, f"{queue} has lost {lost}"

    def _start(self, *works: Callable[[Client], None]) -> None:
        self._tasks += [self.proxy.cluster.spawn(partial(self._run, work)) for work in works]

    def _run(self, work: Callable[[Client], None]) -> None:
        try:
            work(self.proxy.client(self._select))
        except AssertionError:
            if self.proxy.is_alive:
                raise

    def _write(self, key: str, step: Callable[[Client, int], None], client: Client) -> None:
        while self._is_running:
            self._counts[key], began = self._counts.get(key, 0) + 1, self.proxy.now()
            step(client, self._counts[key])
            self.longest = max(self.longest, self.proxy.now() - began)
            let_pass(self.proxy.world, self._rest_seconds)

    def _take(self, queue: str, client: Client) -> None:
        while (reply := client.call("BRPOP", queue, "1")) or self._is_running:
            assert reply is None or isinstance(reply, list), reply
            self._taken[queue] += [int(reply[1])] if reply else []


def _pipeline(client: Client, number: int) -> None:
    replies = client.pipeline("STRLEN p", "APPEND p x", "INCR q", "GET q")
    assert replies == [number - 1, number, number, b"%d" % number], replies


def _transaction(client: Client, number: int) -> None:
    replies = client.pipeline("MULTI", "INCR t", "PUBLISH c m", "GET t", "EXEC")
    assert replies == [b"OK", *[b"QUEUED"] * 3, [number, 0, b"%d" % number]], replies


def _script(client: Client, number: int) -> None:
    assert (reply := client.call("EVAL", SCRIPT, "2", "s", "last", f"{number}")) == number, reply


def _produce(client: Client, number: int) -> None:
    replies = client.pipeline(f"LPUSH celery {number}", f"LPUSH mail {number}", "INCR jobs")
    assert [type(each) for each in replies] == [int] * 3, replies
