"""In a retry storm, lets the kernel turn new clients away. Accepting them would take all the CPU."""

import socket

from respkv.base.system import system
from respkv.proxy.link_queue import LinkQueue
from respkv.server.network.acceptor import AcceptLimit, AcceptQuota


class Admission(AcceptLimit):
    """Accepts only the clients that get a link at once. So few wait that they are still there."""

    def __init__(self, links: LinkQueue) -> None:
        super().__init__()
        self._links = links

    def current_group(self) -> AcceptQuota:
        """Return the group of this turn."""
        return AcceptQuota(self._links.room) if self._links.is_storm else super().current_group()

    def takes_place(self, connected: socket.socket) -> bool:
        """A client that gave up in the listen queue takes none."""
        return not self._links.is_storm or system.waited_before_close(connected) is False

    def queue_length(self) -> int | None:
        """Return the length of the listen queue during a storm."""
        return max(self._links.room, 1) if self._links.is_storm else None
