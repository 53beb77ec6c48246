"""The proxy's logic as a whole. Its driver accepts the clients, and calls `tick`."""

from typing import Final

from respkv.proxy.client_socket import ClientSocket
from respkv.proxy.errors import OTHER_DEPLOYMENT
from respkv.proxy.host import Host
from respkv.proxy.session import Session
from respkv.proxy.shared import Options, Shared

TICKS_PER_SWEEP: Final = 10  # of all sessions, unless the node has failed


class Proxy:
    """Passes time, and the changes of the node, to the sessions."""

    def __init__(self, host: Host, options: Options) -> None:
        self.shared = Shared(host, options, self)
        self.is_stopping = False
        self._ticks = 0

    def accept(self) -> ClientSocket:
        """Return the protocol for a new client."""
        return ClientSocket(Session(self.shared))

    def tick(self) -> None:
        """Do what is due; call this every `TICK_SECONDS`."""
        shared, now = self.shared, self.shared.host.now()
        shared.tickets.tick()
        shared.nodes.tick(now)
        self._ticks += 1
        is_sweep = self._ticks % TICKS_PER_SWEEP == 0
        shared.links.tick(is_sweep)
        is_failing = shared.nodes.failed_at > 0 or shared.nodes.stalled_at > 0
        for session in list(shared.sessions) if is_failing or is_sweep else shared.links.sessions():
            session.check(now)

    def stop(self) -> None:
        """Let each session end once its commands are answered."""
        self.is_stopping = True
        for session in list(self.shared.sessions):
            session.finish()

    def end_sessions(self, cause: bytes) -> None:
        """Answer all commands with errors, and close all clients."""
        for session in list(self.shared.sessions):
            session.end(cause)

    def node_answered(self) -> None:
        """Let the waiting sessions connect."""
        self.shared.links.retry_failed()

    def node_changed(self, failed_at: float) -> None:
        """Move all sessions to the current node."""
        for session in list(self.shared.sessions):
            session.move(failed_at)
        self.shared.links.retry_failed()

    def deployment_changed(self) -> None:
        """End all sessions: the new nodes know nothing of their tickets."""
        self.end_sessions(OTHER_DEPLOYMENT)
