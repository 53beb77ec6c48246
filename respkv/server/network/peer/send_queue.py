"""The send queue for one peer, which avoids head-of-line blocking behind large messages.

There are two queues. The express queue batches many complete messages into a frame. The bulk queue
carries snapshots and messages above 64 KiB in chunks, one chunk after each express frame, so that
heartbeats and other partitions' messages can overtake them. An append or a forwarded batch never
overtakes a bulk message of its own partition: the peer would reject it as out of order, and it
would have to be resent.
"""

from collections import deque
from typing import Final

from librt.strings import BytesWriter, read_u32_le, write_u32_le

from respkv.base.errors import FrameError
from respkv.data.wire.frames import BODY_BYTES_MAX, MORE, frame_parts
from respkv.replication.consensus.messages import APPEND, Message
from respkv.replication.replica.protocol.codec import PeerMessage, encode_message
from respkv.replication.replica.protocol.forward import Forward, has_results
from respkv.replication.replica.protocol.snapshot_transfer import SnapshotChunk
from respkv.server.network.peer.word_table import COMPRESSED_BODY_BYTES_MAX, WordTable

MESSAGES: Final = 16  # frame types: complete messages, each with a length prefix
CHUNK: Final = 17  # a part of one message
COMPRESSED: Final = 19  # the body of a MESSAGES frame; see `word_table.py`

EXPRESS_BYTES_MAX: Final = 64 << 10
# Extra capacity for control messages, beyond the bound for entries and snapshots: a slow peer must
# still receive heartbeats.
CONTROL_BYTES_RESERVED: Final = 1 << 20

SIZE_BYTES: Final = 4

_Bulk = tuple[int, int, deque[bytes | memoryview]]  # partition, bytes, unsent buffers


class _Body:
    """The complete messages batched into one frame."""

    def __init__(self) -> None:
        self.buffer = BytesWriter()
        self.messages = 0
        self.bytes = 0  # including length prefixes
        self.has_scripts = False


class PeerQueue:
    """A bounded queue: a message is refused once `bytes_max` are queued, and Raft resends it.

    One message may exceed the bound, so that the largest entry always fits.
    """

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self.bytes = 0
        self.messages_dequeued = 0  # total of completely dequeued messages
        self._express: list[_Body] = []
        self._bulk: deque[_Bulk] = deque()
        self._bulk_partitions: dict[int, int] = {}  # partition → its messages in the bulk queue
        self._sent_of_first = 0  # bytes of the first bulk message that are sent
        self._words = WordTable()

    def add(self, partition: int, message: PeerMessage) -> bool:
        """Queue a message; return False if the queue is full."""
        if isinstance(message, Message):
            is_snapshot, is_data = False, message.kind == APPEND
        else:
            is_snapshot = is_data = isinstance(message, SnapshotChunk)
        if self.bytes >= self.bytes_max + (0 if is_data else CONTROL_BYTES_RESERVED):
            return False
        encoded = encode_message(partition, message)
        size = 0
        for part in encoded:
            size += len(part)
        keeps_order = is_data or isinstance(message, Forward)
        if (
            is_snapshot
            or size > EXPRESS_BYTES_MAX
            or (keeps_order and partition in self._bulk_partitions)
        ):
            self._bulk.append((partition, size, deque(encoded)))
            self._bulk_partitions[partition] = self._bulk_partitions.get(partition, 0) + 1
        else:
            self._add_express(encoded, size, _has_forwarded_script(message))
        self.bytes += size
        return True

    def _add_express(self, encoded: list[bytes], size: int, has_script: bool) -> None:
        express = self._express
        if not express or express[-1].bytes + SIZE_BYTES + size > BODY_BYTES_MAX:
            express.append(_Body())
        body = express[-1]
        write_u32_le(body.buffer, size)
        for part in encoded:
            body.buffer.write(part)
        if has_script:
            body.has_scripts = True
        body.messages += 1
        body.bytes += SIZE_BYTES + size

    @property
    def messages(self) -> int:
        """The number of queued messages, including a partly sent one."""
        return sum([body.messages for body in self._express]) + len(self._bulk)

    def clear(self) -> None:
        """Drop all messages, including a partly sent one, when the connection is lost."""
        self._words = WordTable()
        self._express.clear()
        self._bulk.clear()
        self._bulk_partitions.clear()
        self._sent_of_first = 0
        self.bytes = 0

    def pop_frames(self, bytes_max: int) -> list[bytes]:
        """Dequeue frames until `bytes_max` is reached, and return their buffers."""
        parts: list[bytes] = []
        budget = bytes_max
        while budget > 0 and (self._express or self._bulk):
            if self._express:
                budget -= self._pop_messages(parts)
            if self._bulk:
                budget -= self._pop_chunk(parts)
        return parts

    def _pop_messages(self, parts: list[bytes]) -> int:
        body = self._express.pop(0)
        self.bytes -= body.bytes - SIZE_BYTES * body.messages
        self.messages_dequeued += body.messages
        if body.has_scripts and body.bytes <= COMPRESSED_BODY_BYTES_MAX:
            parts.extend(frame_parts(COMPRESSED, 0, self._words.compress(body.buffer.getvalue())))
        else:
            parts.extend(frame_parts(MESSAGES, 0, body.buffer.getvalue()))
        return body.bytes

    def _pop_chunk(self, parts: list[bytes]) -> int:
        partition, size, buffers = self._bulk[0]
        chunk_size = min(BODY_BYTES_MAX, size - self._sent_of_first)
        self._sent_of_first += chunk_size
        chunk: list[bytes | memoryview] = []
        filled = 0
        while filled < chunk_size:
            buffer = buffers.popleft()
            left = chunk_size - filled
            if len(buffer) > left:
                buffers.appendleft(memoryview(buffer)[left:])
                buffer = memoryview(buffer)[:left]
            chunk.append(buffer)
            filled += len(buffer)
        is_last = self._sent_of_first == size
        parts += frame_parts(CHUNK, 0 if is_last else MORE, b"".join(chunk))
        if is_last:
            self._bulk.popleft()
            self._sent_of_first = 0
            self.bytes -= size
            self.messages_dequeued += 1
            others = self._bulk_partitions[partition] - 1
            if others:
                self._bulk_partitions[partition] = others
            else:
                del self._bulk_partitions[partition]
        return chunk_size


def _has_forwarded_script(message: PeerMessage) -> bool:
    """Return whether it has such a call or its effects."""
    if isinstance(message, Message):
        return any([has_results(entry) for entry in message.entries])
    return isinstance(message, Forward) and len(message.scripts) > 0


def message_bounds(body: bytes) -> list[tuple[int, int]]:
    """Return where each message of a MESSAGES frame starts and ends.

    Raises:
        FrameError: the sizes do not add up to the body.
    """
    bounds: list[tuple[int, int]] = []
    at = 0
    while at < len(body):
        start = at + SIZE_BYTES
        if start > len(body):
            raise FrameError("truncated length prefix")
        at = start + int(read_u32_le(body, at))
        if at > len(body):
            raise FrameError("a message is longer than its frame")
        bounds.append((start, at))
    return bounds
