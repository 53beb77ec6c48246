"""Decides which peers are reachable: their link is open, and they have sent something recently.

An open link alone proves nothing, since the kernel of a frozen process keeps its connections.
Silence is counted in ticks, not read from a clock. A stall of this node is one tick however long it
lasts, so this node does not blame its peers for it.
"""

from collections.abc import Callable
from typing import Final

# In election timeouts; by then every follower has given up on a silent leader
SILENT_TIMEOUTS: Final = 2
PROBE_TICKS: Final = 3  # peers that share a partition send something each tick, and need no probe


class FailureDetector:
    """Tracks the reachability of peers, by node number.

    `on_state(peer, reachable)` is called whenever a link opens or closes, and when a peer with an
    open link falls silent or sends again. `probe(peer)` sends a message that the peer answers.
    """

    def __init__(self, on_state: Callable[[int, bool], None], probe: Callable[[int], None]) -> None:
        self.silent: set[int] = set()  # unreachable, although their links are open
        self._on_state = on_state
        self._probe = probe
        self._silent_ticks: dict[int, int] = {}  # of each peer whose link is open

    def link_changed(self, peer: int, is_open: bool) -> None:
        """Handle a link that opened or closed. The opening handshake proves that the peer runs."""
        self.forget(peer)
        if is_open:
            self._silent_ticks[peer] = 0
        self._on_state(peer, is_open)

    def forget(self, peer: int) -> None:
        """Stop watching a peer."""
        self.silent.discard(peer)
        self._silent_ticks.pop(peer, None)

    def tick(self, senders: set[int], election_timeout_ticks: int) -> None:
        """Count one heartbeat interval, in which the peers in `senders` have sent a message."""
        for peer, ticks in list(self._silent_ticks.items()):
            ticks = self._silent_ticks[peer] = 0 if peer in senders else ticks + 1
            if ticks == 0:
                if peer in self.silent:
                    self.silent.remove(peer)
                    self._on_state(peer, True)
            elif ticks >= SILENT_TIMEOUTS * election_timeout_ticks and peer not in self.silent:
                self.silent.add(peer)
                self._on_state(peer, False)
            elif ticks % PROBE_TICKS == 0:
                self._probe(peer)
