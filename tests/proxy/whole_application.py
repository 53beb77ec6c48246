"""An application with every kind of client for which the proxy's promise holds."""

from functools import partial

from tests.harness.client import Client
from tests.harness.sockets import let_pass
from tests.proxy.application import Application
from tests.proxy.simulated import SimulatedProxy

REDELIVERED = "celery", "reports"
# By the key: a call, and where its reply has a number. Each gets 1, 2, 3... of its only producer.
CONSUMERS = {
    "reports": ("BLPOP reports 1", lambda reply: reply[1]),
    "moving": ("BLMOVE moving moved LEFT RIGHT 1", lambda reply: reply),
    "sorted": ("BZPOPMIN sorted 1", lambda reply: reply[1]),
    "stream": (
        "XREADGROUP GROUP g c COUNT 1 BLOCK 1000 STREAMS stream >",
        lambda reply: reply[0][1][0][1][1],
    ),
}
BATCH_SECONDS = 0.4  # between the elements of those consumers, which work on each for up to as long


class WholeApplication(Application):
    """Adds WATCH, a lock, settings amid a pipeline, and workers that are silent while they work."""

    def __init__(self, proxy: SimulatedProxy, db: int, rest_seconds: float) -> None:
        proxy.client(f"SELECT {db}", "XGROUP CREATE stream g 0 MKSTREAM").close()
        super().__init__(proxy, db, rest_seconds)
        self._consumed = dict.fromkeys(CONSUMERS, 0)
        writers = {"w": _watched, "named": _named, "batches": self._produce_batch}
        self._start(
            *[partial(self._write, key, step) for key, step in writers.items()],
            *[partial(self._consume, key) for key in CONSUMERS],
            *[self._contend] * 2,
        )

    def check(self) -> None:
        super().check()
        if self.proxy.is_alive:
            client, count = self.proxy.client(self._select), self._counts["batches"]
            for key, (call, number_in) in CONSUMERS.items():  # a late null may have ended a worker
                numbers = list(range(1, self._consumed[key] + 1))
                while reply := client.pipeline(call)[0]:
                    numbers.append(int(number_in(reply)))
                assert numbers == list(range(1, count + 1)), (key, numbers, count)
            assert client.pipeline("LLEN moved", "XLEN stream") == [count, count]

    def _produce_batch(self, client: Client, number: int) -> None:
        replies = client.pipeline(
            "MULTI",
            *[f"RPUSH {key} {number}" for key in ("reports", "moving")],
            f"ZADD sorted {number} {number}",
            f"XADD stream * number {number}",
            "INCR batches",
            "EXEC",
        )
        assert isinstance(replies[-1], list), replies
        assert replies[-1][-1] == number, replies
        let_pass(self.proxy.world, BATCH_SECONDS)

    def _consume(self, key: str, client: Client) -> None:
        call, number_in = CONSUMERS[key]
        world = self.proxy.world
        while (reply := client.pipeline(call)[0]) or self._is_running:
            assert reply != "closed", key
            assert not isinstance(reply, Exception), (key, reply)
            if reply:
                self._consumed[key] += 1
                assert int(number_in(reply)) == self._consumed[key], (key, reply)
                let_pass(world, BATCH_SECONDS * world.rng.below(100) / 100)

    def _contend(self, client: Client) -> None:
        """A read that was repeated after the release would see the other holder's write."""
        while self._is_running:
            reply = client.call("SET", "lock", "1", "NX")
            assert reply in (b"OK", None), reply
            if reply:
                balance = client.call("INCR", "balance")
                assert isinstance(balance, int), balance
                replies = client.pipeline("GET balance", "DEL lock")
                assert replies == [b"%d" % balance, 1], replies
            let_pass(self.proxy.world, self._rest_seconds)


def _watched(client: Client, number: int) -> None:
    """A move may abort the transaction, which then has had no effect."""
    replies = [None]
    while replies[-1] is None:
        replies = client.pipeline("WATCH w", "GET w")
        assert replies == [b"OK", b"%d" % (number - 1) if number > 1 else None], replies
        replies = client.pipeline("MULTI", "INCR w", "EXEC")
    assert replies == [b"OK", b"QUEUED", [number]], replies


def _named(client: Client, number: int) -> None:
    replies = client.pipeline("CLIENT GETNAME", f"CLIENT SETNAME {number}", "INCR named")
    # If this GETNAME is sent again, it is on a connection that has the earlier name.
    assert replies == [b"%d" % (number - 1) if number > 1 else None, b"OK", number], replies
