"""Framing of the peer protocol: bytes ↔ (type, flags, body), verified before the body is used.

A frame is magic, version, type, flags, body length and a CRC-32 over those fields and the body.
Bodies are at most 256 KiB, so that a heartbeat never waits behind more than one of them. A larger
message is sent in chunks, with MORE on all but the last, and other frames may be interleaved.
"""

from io import BytesIO
from typing import Final
from zlib import crc32

from librt.strings import BytesWriter, read_u32_le, write_u32_le

from respkv.base.buffers import COPIED_BYTES_MAX
from respkv.base.errors import FrameError, WrongChecksum, WrongFrameVersion

MAGIC: Final = b"rK"
FRAME_VERSION: Final = 1  # of this layout; the messages inside have a version of their own
_crc32: Final = crc32  # compiled code would look it up each time
_HEAD_BYTES: Final = 9  # magic, version u8, type u8, flags u8, bytes of the body u32
HEADER_BYTES: Final = _HEAD_BYTES + 4  # with the checksum
BODY_BYTES_MAX: Final = 256 << 10

MORE: Final = 1  # the message continues in the next frame of this type

# The largest message that may be reassembled from chunks: an entry with the largest query that a
# client may send (client-query-buffer-limit, 1 GiB), plus its envelope.
JOINED_BYTES_MAX: Final = (1 << 30) + (1 << 20)

Frame = tuple[int, int, bytes]  # type, flags, body


def frame_parts(kind: int, flags: int, body: bytes) -> list[bytes]:
    """Return a frame's buffers, to be joined with those of other frames: the body is not copied."""
    size = len(body)
    if size > BODY_BYTES_MAX:
        raise ValueError(f"a frame body of {size} bytes must be sent in chunks")
    head = BytesWriter()
    head.write(MAGIC)
    head.append(FRAME_VERSION)
    head.append(kind)
    head.append(flags)
    write_u32_le(head, size)
    write_u32_le(head, _checksum(head.getvalue(), body))
    return [head.getvalue(), body]


def _checksum(head: bytes, body: bytes) -> int:
    return _crc32(head + body) if len(body) <= COPIED_BYTES_MAX else _crc32(body, _crc32(head))


def pack_frame(kind: int, flags: int, body: bytes) -> bytes:
    """Return one frame's bytes."""
    return b"".join(frame_parts(kind, flags, body))


class FrameSplitter:
    """Splits a connection's byte stream into complete frames.

    Buffers less than one frame. `body_bytes_max` may be lower until the sender is authenticated.
    """

    def __init__(self, body_bytes_max: int = BODY_BYTES_MAX) -> None:
        self.body_bytes_max = body_bytes_max
        self._pieces: list[bytes] = []  # joined once a frame is complete: no byte is read twice
        self._held = 0
        self._needed = HEADER_BYTES
        self._broken = False

    def feed(self, data: bytes) -> list[Frame]:
        """Return the frames that `data` completes.

        Raises:
            FrameError: the bytes are not a frame; every later call raises it as well.
        """
        if self._broken:
            raise FrameError("the stream is unusable after an invalid frame")
        if self._held:
            self._pieces.append(data)
            self._held += len(data)
            if self._held < self._needed:
                return []
            data = b"".join(self._pieces)
            self._pieces, self._held = [], 0
        frames: list[Frame] = []
        try:
            at = self._parse_frames(data, frames)
        except FrameError:
            self._broken = True
            raise
        if at < len(data):
            self._pieces, self._held = [data[at:]], len(data) - at
        return frames

    def _parse_frames(self, data: bytes, frames: list[Frame]) -> int:
        """Append the complete frames of `data`; return the offset of the remainder."""
        at = 0
        while True:
            body_at = at + HEADER_BYTES
            if len(data) < body_at:
                self._needed = HEADER_BYTES
                return at
            head = data[at : at + _HEAD_BYTES]
            version, size = head[2], int(read_u32_le(head, 5))
            if not head.startswith(MAGIC):
                raise FrameError("not a frame: wrong magic bytes")
            if version != FRAME_VERSION:
                raise WrongFrameVersion(
                    f"the peer uses frame version {version}, not {FRAME_VERSION}"
                )
            if size > self.body_bytes_max:
                raise FrameError(f"a body of {size} bytes, more than {self.body_bytes_max}")
            end = body_at + size
            if len(data) < end:
                self._needed = HEADER_BYTES + size
                return at
            body = data[body_at:end]
            if read_u32_le(data, at + _HEAD_BYTES) != _checksum(head, body):
                raise WrongChecksum("frame checksum mismatch")
            frames.append((head[3], head[4], body))
            at = end


class ChunkJoiner:
    """Reassembles one message at a time from its chunks, up to `bytes_max`."""

    def __init__(self, bytes_max: int = JOINED_BYTES_MAX) -> None:
        self.bytes_max = bytes_max
        self._joined = BytesIO()  # grows in place; joining a list would need the memory twice
        self._held = 0

    def add(self, flags: int, body: bytes) -> bytes | None:
        """Return the message that this chunk completes, None while more follow.

        Raises:
            FrameError: the message is larger than the bound, or a chunk is empty.
        """
        self._held += len(body)
        if self._held > self.bytes_max:
            self._joined = BytesIO()
            raise FrameError(f"a message of more than {self.bytes_max} bytes")
        if not body:
            raise FrameError("an empty chunk")  # endless empty chunks would never reach the bound
        if self._held == len(body) and not flags & MORE:
            self._held = 0
            return body
        self._joined.write(body)
        if flags & MORE:
            return None
        message = self._joined.getvalue()
        self._joined = BytesIO()
        self._held = 0
        return message
