"""Numbers the pub/sub messages that a node sends to all its peers, so that they detect a gap.

A link loses messages when it drops or its queue is full. The receiver learns that from the next
number. A *status*, which travels behind the messages, repeats the last number, so the loss of the
last message shows too.
"""

import struct
from collections.abc import Callable
from typing import Final

from respkv.replication.cluster.view import ClusterView

# The flags of a status.
OWES_MESSAGES: Final = 1  # if the sender fails, messages that clients rely on may never arrive
AWAITS_CHANGES: Final = 2  # clients of the sender wait for invalidations or keyspace events
HAS_STOPPED: Final = 4  # the sender has stopped gracefully, and this is the last that it sends
IS_QUIET: Final = 8  # the sender has nothing to publish; see `member/pubsub/quiet.py`
IS_SURVIVOR: Final = 16  # the sender answers questions about that flag, as in replicated mode

MESSAGE_MARK: Final = b"\x00\xffnm"
STATUS_MARK: Final = b"\x00\xffns"
_HEADER: Final = struct.Struct("<4sQQ")  # precedes the channel: a mark, the sender, the number
_HEADER_BYTES: Final = 20
_STATUS: Final = struct.Struct("<BQ")  # flags, term
START_SHIFT: Final = 40  # the higher bits of a number are the sender's start count
STATUS_TICKS: Final = 10  # the interval between statuses while nothing changes


class PeerStream:
    """What this node has received from one process of a peer."""

    def __init__(self, number: int) -> None:
        self.number = number  # of the last message
        self.flags = 0
        self.term = 0  # the peer has sent all messages of the terms before this one
        self.unreachable_ticks = 0


class PeerStreams:
    """Sends this node's numbered messages and its status, and checks those of its peers."""

    def __init__(
        self,
        view: ClusterView,
        starts: int,
        send: Callable[[bytes, bytes, int, bool], None],
        on_gap: Callable[[], None],
        on_restart: Callable[[int], None],
    ) -> None:
        """`send` is `PeerNetwork.publish`. `on_restart` gets a peer that did not stop gracefully."""
        self.peers: dict[int, PeerStream] = {}
        self.previous: dict[int, PeerStream] = {}  # of the process before each peer's last start
        self.statuses_received = 0
        self._view = view
        self._send = send
        self._on_gap = on_gap
        self._on_restart = on_restart
        self.number = starts << START_SHIFT
        self._flags = 0
        self._term = 0
        self._reported_number = 0  # in the last status to all peers
        self._ticks = 0

    # --- sending -----------------------------------------------------------------------------

    def send(self, channel: bytes, text: bytes, recipient: int) -> None:
        """Send a message to one peer or, with a number, to all (0)."""
        if not recipient:
            self.number += 1
            channel = _HEADER.pack(MESSAGE_MARK, self._view.own_number, self.number) + channel
        self._send(channel, text, recipient, True)

    def skip(self) -> None:
        """Make all peers see a gap, because this node has lost a message before it was sent."""
        self.number += 1
        self.send_status(0)

    def set_status(self, flags: int, term: int) -> None:
        """Send the status to all peers if it has changed."""
        if flags != self._flags or term != self._term:
            self._flags, self._term = flags, term
            self.send_status(0)

    def send_status(self, recipient: int) -> None:
        """Send the status to one peer, or to all (0)."""
        if not recipient:
            self._reported_number = self.number
        header = _HEADER.pack(STATUS_MARK, self._view.own_number, self.number)
        self._send(header, _STATUS.pack(self._flags, self._term), recipient, False)

    # --- receiving ---------------------------------------------------------------------------

    def receive(self, channel: bytes, text: bytes) -> tuple[int, bytes | None]:
        """Return the sender (0: unknown), and the channel without its header; None for a status."""
        if len(channel) < _HEADER_BYTES:
            return 0, channel
        if channel.startswith(MESSAGE_MARK):
            _, sender, number = _HEADER.unpack_from(channel)
            self._continue_from(sender, number - 1).number = number
            return sender, channel[_HEADER_BYTES:]
        if not (channel.startswith(STATUS_MARK) and len(text) == _STATUS.size):
            return 0, channel
        _, sender, number = _HEADER.unpack_from(channel)
        stream = self._continue_from(sender, number)
        stream.flags, stream.term = _STATUS.unpack(text)
        self.statuses_received += 1
        return sender, None

    def of_process(self, sender: int, number: int) -> PeerStream | None:
        """Return the stream that a number belongs to, unless it is unknown or forgotten."""
        for stream in (self.peers.get(sender), self.previous.get(sender)):
            if stream is not None and stream.number >> START_SHIFT == number >> START_SHIFT:
                return stream
        return None

    def _continue_from(self, sender: int, number: int) -> PeerStream:
        """Return a peer's stream, and report a gap unless `number` was its last message."""
        stream = self.peers.get(sender)
        if stream is not None and stream.number == number:
            return stream
        if stream is None or stream.number >> START_SHIFT != number >> START_SHIFT:
            if stream is not None and not stream.flags & HAS_STOPPED:
                self._on_restart(sender)
                self._give_up(stream)
            if stream is not None:
                self.previous[sender] = stream
            stream = self.peers[sender] = PeerStream(number >> START_SHIFT << START_SHIFT)
        if stream.number != number:
            stream.number = number
            self._on_gap()
        return stream

    def _give_up(self, stream: PeerStream) -> None:
        """Report a gap if a peer that has failed may have taken messages with it."""
        if stream.flags & OWES_MESSAGES:
            stream.flags &= ~OWES_MESSAGES
            self._on_gap()

    def tick(self) -> None:
        """Send the status if it is due, and give up on the peers that are unreachable."""
        self._ticks += 1
        if self.number != self._reported_number or self._ticks % STATUS_TICKS == 0:
            self.send_status(0)
        for number, stream in list(self.peers.items()):
            node = self._view.nodes.get(number)
            if node is None:
                del self.peers[number]
                self.previous.pop(number, None)
            elif node.up:
                stream.unreachable_ticks = 0
            else:
                # Its last status may be unread when the link in the other direction closes.
                stream.unreachable_ticks += 1
                if stream.unreachable_ticks > 1:
                    self._give_up(stream)
