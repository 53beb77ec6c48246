"""Pipelines idempotent requests to the nodes that serve their keys, and repeats them on failure."""

from typing import Any, Final

from hiredis import ReplyError

from respkv.tools.remote.client import ErrorReply, Unreachable
from respkv.tools.remote.refusals import (
    code_of,
)
from respkv.tools.remote.router import Router
from respkv.tools.remote.slot_map import Address

BATCH_REQUESTS: Final = 4_000
BATCH_BYTES: Final = 1 << 20

Request = tuple[bytes, bytes, int]  # a key, encoded commands on its slot, and their number


def replies_to(
    router: Router, commands: list[tuple[bytes, bytes]], tolerated: tuple[str, ...] = ()
) -> list[Any]:
    """Run idempotent commands, each a key and its encoded form; raises like `Router.retrying`.

    An error with a `tolerated` code is returned as a reply.
    """

    def attempt() -> list[Any]:
        by_node: dict[Address, list[int]] = {}
        for number, (key, _) in enumerate(commands):
            by_node.setdefault(router.address_of(key), []).append(number)
        replies: list[Any] = [None] * len(commands)
        for address, numbers in by_node.items():
            client = router.client(address)
            client.send(b"".join([commands[number][1] for number in numbers]))
            for number in numbers:
                reply = replies[number] = client.receive()
                if isinstance(reply, ReplyError) and code_of(reply) not in tolerated:
                    raise ErrorReply(str(reply))
        return replies

    return router.retrying(attempt)


class Pipeline:
    """Sends requests in batches. One batch is in flight while the caller builds the next.

    A batch that fails in part is repeated entirely, so each request must be idempotent.
    `declined` counts the requests that found their key taken: a nil reply, or BUSYKEY.
    """

    def __init__(self, router: Router) -> None:
        self.declined = 0
        self._router = router
        self._batch: list[Request] = []
        self._batch_bytes = 0
        self._in_flight: list[Request] = []
        self._awaited: dict[Address, int] | None = None  # replies; None: the batch is not sent

    def add(self, key: bytes, commands: bytes, count: int) -> None:
        """Queue `count` encoded commands on one key; raises like `Router.retrying`."""
        self._batch.append((key, commands, count))
        self._batch_bytes += len(commands)
        if len(self._batch) >= BATCH_REQUESTS or self._batch_bytes >= BATCH_BYTES:
            self.send()

    def flush(self) -> None:
        """Return once all requests are acknowledged; raises like `Router.retrying`."""
        self.send()
        self.send()

    def send(self) -> None:
        """Send the queued requests, once the earlier ones are acknowledged."""
        self._router.retrying(self._complete)
        self._in_flight, self._batch, self._batch_bytes = self._batch, [], 0
        try:
            self._awaited = self._send()
        except ErrorReply, Unreachable:  # `_complete` tries again, and reports what persists
            self._router.close()

    def _send(self) -> dict[Address, int]:
        by_node: dict[Address, list[Request]] = {}
        address_of = self._router.address_of
        for request in self._in_flight:
            by_node.setdefault(address_of(request[0]), []).append(request)
        for address, requests in by_node.items():
            self._router.client(address).send(b"".join([request[1] for request in requests]))
        return {at: sum([request[2] for request in requests]) for at, requests in by_node.items()}

    def _complete(self) -> None:
        awaited, self._awaited = self._awaited, None
        declined = 0
        for address, count in (self._send() if awaited is None else awaited).items():
            receive = self._router.client(address).receive
            for _ in range(count):
                reply = receive()
                if reply is None:
                    declined += 1
                elif isinstance(reply, ReplyError):
                    if code_of(reply) != "BUSYKEY":
                        raise ErrorReply(str(reply))
                    declined += 1
        self.declined += declined
        self._in_flight = []
