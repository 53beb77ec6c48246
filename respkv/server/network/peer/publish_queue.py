"""The queue of PUBLISH messages for one peer. Delivery is at most once, as in Redis.

The queue is separate so that it never delays Raft messages: each write to the peer includes at most
one frame of it. A message is dropped, and counted, if the queue is full or the link is down.
"""

from collections import deque
from typing import Final

from respkv.base.errors import FrameError
from respkv.data.wire.frames import BODY_BYTES_MAX, MORE, frame_parts
from respkv.server.network.peer.send_queue import SIZE_BYTES, message_bounds

PUBLISHED: Final = 18  # frame type


def encode_publication(channel: bytes, message: bytes) -> bytes:
    """Encode a channel and a message, each with a length prefix, once for all peers."""
    sizes = [len(part).to_bytes(SIZE_BYTES, "little") for part in (channel, message)]
    return b"%b%b%b%b" % (sizes[0], channel, sizes[1], message)


def decode_publications(body: bytes) -> list[tuple[bytes, bytes]]:
    """Return the (channel, message) pairs in a frame body, or in reassembled bodies.

    Raises:
        FrameError: the lengths do not add up to the body, or a channel has no message.
    """
    parts = [body[start:end] for start, end in message_bounds(body)]
    if len(parts) % 2:
        raise FrameError("a channel without a message")
    return list(zip(parts[::2], parts[1::2], strict=True))


class PublicationQueue:
    """A bounded queue. One message may exceed the bound, so that the largest always fits."""

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self.bytes = 0
        self._waiting: deque[bytes] = deque()
        self._sending = memoryview(b"")  # the unsent rest of a partly sent body
        self._sending_messages = 0  # how many messages that body holds

    def add(self, encoded: bytes) -> bool:
        """Queue a message; return False if the queue is full."""
        if self.bytes >= self.bytes_max:
            return False
        self._waiting.append(encoded)
        self.bytes += len(encoded)
        return True

    @property
    def messages(self) -> int:
        """The number of queued messages, including partly sent ones."""
        return len(self._waiting) + (self._sending_messages if self._sending else 0)

    def clear(self) -> None:
        """Drop all messages, including partly sent ones."""
        self._waiting.clear()
        self._sending = memoryview(b"")
        self.bytes = 0

    def pop_frame(self) -> list[bytes]:
        """Dequeue the next frame as a list of buffers; empty if nothing is queued."""
        if not self.bytes:
            return []
        if not self._sending:
            self._sending = memoryview(self._pop_body())
        body, self._sending = self._sending[:BODY_BYTES_MAX], self._sending[BODY_BYTES_MAX:]
        self.bytes -= len(body)
        return frame_parts(PUBLISHED, MORE if self._sending else 0, bytes(body))

    def _pop_body(self) -> bytes:
        """Dequeue as many messages as fit into one frame, or a single larger message."""
        waiting = self._waiting
        joined = [waiting.popleft()]
        size = len(joined[0])
        while waiting and size + len(waiting[0]) <= BODY_BYTES_MAX:
            size += len(waiting[0])
            joined.append(waiting.popleft())
        self._sending_messages = len(joined)
        return b"".join(joined)
