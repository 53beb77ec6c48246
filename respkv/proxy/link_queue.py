"""The sessions that need a connection to the node, and how many may make one at a time."""

from collections import OrderedDict
from typing import Final

from respkv.proxy.client_socket import Handler
from respkv.proxy.nodes import Nodes

HANDSHAKES_MAX: Final = 64  # a crowd would delay the probes of its new node
# Of the limit in each tick, after a retry storm has lowered it. While it is in use, the storm may go on.
GROWTH: Final = 17 / 16
GROWTH_IN_USE: Final = 129 / 128


class LinkQueue:
    """Calls each session's `attach` in its turn."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._limit = float(HANDSHAKES_MAX)
        self._moving: OrderedDict[Handler, None] = OrderedDict()
        self._new: dict[Handler, None] = {}  # the newest is next: its client is still waiting
        self._failed: dict[Handler, None] = {}  # they move once the node has answered
        self._attaching: dict[Handler, None] = {}
        self._yielding: dict[Handler, None] = {}
        self.has_crowd = False  # of sessions that wait to move

    @property
    def is_storm(self) -> bool:
        """Whether clients have lately timed out in a crowd."""
        return self._limit < HANDSHAKES_MAX

    @property
    def room(self) -> int:
        """How many more sessions could connect without waiting."""
        return max(int(self._limit) - len(self._attaching), 0)

    def sessions(self) -> list[Handler]:
        """Return those that wait for a connection, or for its first reply."""
        return [*self._failed, *self._moving, *self._new, *self._attaching]

    def add(self, session: Handler, is_new: bool) -> None:
        """Let a session connect, perhaps at once. New ones come last."""
        if session not in self._failed and session not in self._new:
            if is_new:
                self._new[session] = None
            else:
                self._moving[session] = None
            self._admit()

    def add_failed(self, session: Handler) -> None:
        """Like `add`, once the node has answered again."""
        self._failed[session] = None

    def add_yielding(self, session: Handler) -> None:
        """Call `resume` after the crowd, or in a sweep. Busy clients would starve its handshakes."""
        self._yielding[session] = None

    def remove(self, session: Handler) -> None:
        """End a session's wait, or its handshake."""
        self._failed.pop(session, None)
        self._moving.pop(session, None)
        self._new.pop(session, None)
        self._yielding.pop(session, None)
        if session in self._attaching:
            del self._attaching[session]
            self._admit()

    def retry_failed(self) -> None:
        """Let all sessions connect, since the node has just answered."""
        if self._failed:
            self._moving.update(self._failed)
            self._failed.clear()
        self._admit()

    def note_timeout(self) -> None:
        """Record that a client has timed out in a crowd, or in the storm that this began."""
        self._limit = max(self._limit / 2, 1.0)

    def tick(self, is_sweep: bool) -> None:
        """Let a storm fade, and resume the sessions that have yielded."""
        growth = GROWTH_IN_USE if self._attaching and self.room < self._limit / 2 else GROWTH
        self._limit = min(self._limit * growth, float(HANDSHAKES_MAX))
        self._admit()
        if is_sweep or not self.has_crowd:
            yielding, self._yielding = self._yielding, {}
            for session in yielding:
                session.resume()

    def _admit(self) -> None:
        """Sessions that had a link are not held back by a storm."""
        while not self._nodes.failed_at:
            if self._moving and len(self._attaching) < HANDSHAKES_MAX:
                session = self._moving.popitem(last=False)[0]
            elif self._new and self.room:
                session = self._new.popitem()[0]
            else:
                break
            self._attaching[session] = None
            session.attach()
        self.has_crowd = bool(self._moving)
