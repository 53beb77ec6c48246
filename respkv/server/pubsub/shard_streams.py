"""Cluster mode: carries the messages of shard channels to the other replicas of their slots.

Each peer gets other messages, so each has its own numbers. As in `peer_streams`, a receiver detects
a gap by the next number, or by a status that repeats the last one.
"""

import struct
from collections.abc import Callable, Iterable
from typing import Final

from respkv.replication.cluster.view import ClusterView
from respkv.server.pubsub.peer_streams import START_SHIFT, STATUS_TICKS

_MARK: Final = b"\x00\xffsh"
_HEADER: Final = struct.Struct("<4s?QQ")  # the mark, whether a channel follows, sender, number


class ShardStreams:
    """Sends this node's shard messages, and checks and delivers those of its peers."""

    def __init__(
        self,
        view: ClusterView,
        starts: int,
        send: Callable[[bytes, bytes, int, bool], None],
        deliver: Callable[[bytes, bytes], object],
        on_gap: Callable[[], None],
    ) -> None:
        """`starts` is this node's start count, and `send` is `PeerNetwork.publish`."""
        self.statuses_received = 0
        self._view = view
        self._send = send
        self._deliver = deliver
        self._on_gap = on_gap
        self._base = starts << START_SHIFT
        self._sent: dict[int, int] = {}  # the last number, by peer
        self._reported: dict[int, int] = {}  # likewise, in a status
        self._received: dict[int, int] = {}
        self._ticks = 0

    def send(self, channel: bytes, text: bytes, nodes: Iterable[int]) -> None:
        """Send a message to these nodes, except for this one."""
        own = self._view.own_number
        for peer in nodes:
            if peer != own:
                header = _HEADER.pack(_MARK, True, own, self._next_number(peer))
                self._send(header + channel, text, peer, True)

    def skip(self) -> None:
        """Make all nodes see a gap, because this one may have lost a message before it was sent."""
        self._on_gap()
        for peer in self._view.nodes:
            if peer != self._view.own_number:
                self._next_number(peer)

    def _next_number(self, peer: int) -> int:
        number = self._sent[peer] = self._sent.get(peer, self._base) + 1
        return number

    def send_status(self, peer: int) -> None:
        """Tell a peer the number of its last message, if there was one."""
        if peer in self._sent:
            number = self._reported[peer] = self._sent[peer]
            self._send(_HEADER.pack(_MARK, False, self._view.own_number, number), b"", peer, False)

    def tick(self) -> None:
        """Send the statuses that are due."""
        self._ticks += 1
        for peer in self._view.nodes:
            if self._ticks % STATUS_TICKS == 0 or self._sent.get(peer) != self._reported.get(peer):
                self.send_status(peer)

    def receive(self, channel: bytes, text: bytes) -> bool:
        """Handle a peer's shard message or status; return False for any other publication."""
        if not channel.startswith(_MARK) or len(channel) < _HEADER.size:
            return False
        _, is_message, sender, number = _HEADER.unpack_from(channel)
        last = self._received.get(sender, 0)
        if last >> START_SHIFT != number >> START_SHIFT:  # the peer has restarted
            last = number >> START_SHIFT << START_SHIFT
        self._received[sender] = number
        if number != last + is_message:
            self._on_gap()
        if is_message:
            self._deliver(channel[_HEADER.size :], text)
        else:
            self.statuses_received += 1
        return True
