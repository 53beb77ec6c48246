"""Replicated mode: waits until this node has delivered all that was published or written before.

A follower asks the leader, whose answer travels behind the messages that it has ordered, and then
waits in the inbox as a message does. So the keyspace events of earlier writes come first too.
"""

from collections import deque
from collections.abc import Callable
from typing import Final

WAIT_TICKS_MAX: Final = 10  # pub/sub needs no leader, so no client waits longer for one


class MessageBarriers:
    """Pending barrier callbacks, at most one per client. Those of a turn share a request."""

    def __init__(
        self,
        request: Callable[[int], None],
        call_soon: Callable[[Callable[[], None]], object],
        first_number: int,
    ) -> None:
        """`request` asks the leader for a numbered barrier."""
        self._request = request
        self._call_soon = call_soon
        self._number = first_number  # of the last request
        self._waiting: deque[tuple[int, int, Callable[[], None]]] = deque()  # number, tick, call
        self._ticks = 0

    def add(self, call: Callable[[], None]) -> None:
        """Invoke `call` once the next request has passed the inbox."""
        if not self._waiting or self._waiting[-1][0] <= self._number:
            self._call_soon(self._request_next)
        self._waiting.append((self._number + 1, self._ticks, call))

    def passed(self, number: int) -> None:
        """Schedule the calls that waited for the requests up to this one."""
        while self._waiting and self._waiting[0][0] <= number:
            self._call_soon(self._waiting.popleft()[2])

    def tick(self) -> None:
        """Give up on old requests, and repeat the others: they may be lost, or have no leader."""
        self._ticks += 1
        while self._waiting and self._ticks - self._waiting[0][1] >= WAIT_TICKS_MAX:
            self.passed(self._waiting[0][0])
        if self._waiting:
            self._request_next()

    def _request_next(self) -> None:
        self._number += 1
        self._request(self._number)
