"""What all sessions of a proxy share."""

from collections import OrderedDict
from dataclasses import dataclass
from typing import Final

from respkv.proxy.client_socket import Handler
from respkv.proxy.host import Address, Host
from respkv.proxy.nodes import Nodes, NodesOwner
from respkv.proxy.report import Report
from respkv.proxy.scripts import Scripts
from respkv.proxy.tickets import Tickets

HANDSHAKES_MAX: Final = 64  # a crowd would delay the probes of its new node


@dataclass(frozen=True)
class Options:
    """The settings of a proxy."""

    nodes: list[Address]
    give_up_seconds: float = 0.0  # for all libraries; 0: by library
    has_certificate: bool = False


class Shared:
    """The sessions, their node, and the queue of those that need a connection to it."""

    def __init__(self, host: Host, options: Options, owner: NodesOwner) -> None:
        self.host = host
        self.options = options
        self.report = Report()
        self.scripts = Scripts()
        self.tickets = Tickets(host)
        self.nodes = Nodes(host, options.nodes, self.report, owner)
        self.sessions: dict[Handler, None] = {}
        self._queued: OrderedDict[Handler, None] = OrderedDict()
        self._new: dict[Handler, None] = {}  # the newest is next: its client is still waiting
        self._failed: dict[Handler, None] = {}  # they join the queue once the node has answered
        self._attaching: dict[Handler, None] = {}

    @property
    def is_crowded(self) -> bool:
        """Whether another session would have to wait for its handshake."""
        return len(self._attaching) >= HANDSHAKES_MAX

    def unattached(self) -> list[Handler]:
        """Return the sessions that wait for a connection, or for its first reply."""
        return [*self._failed, *self._queued, *self._new, *self._attaching]

    def enqueue(self, session: Handler, is_new: bool) -> None:
        """Call the session's `attach` in its turn, and perhaps at once. New ones come last."""
        if session not in self._failed and session not in self._new:
            if is_new:
                self._new[session] = None
            else:
                self._queued[session] = None
            self._admit()

    def enqueue_failed(self, session: Handler) -> None:
        """Like `enqueue`, once the node has answered again."""
        self._failed[session] = None

    def dequeue(self, session: Handler) -> None:
        """End a session's wait, or its handshake."""
        self._failed.pop(session, None)
        self._queued.pop(session, None)
        self._new.pop(session, None)
        if session in self._attaching:
            del self._attaching[session]
            self._admit()

    def retry_failed(self) -> None:
        """Let all sessions connect, since the node has just answered."""
        if self._failed:
            self._queued.update(self._failed)
            self._failed.clear()
        self._admit()

    def _admit(self) -> None:
        while (self._queued or self._new) and not (self.is_crowded or self.nodes.failed_at):
            session = (self._queued.popitem(last=False) if self._queued else self._new.popitem())[0]
            self._attaching[session] = None
            session.attach()
