"""Binary encoding of replica-to-replica messages: (partition, message) ↔ little-endian bytes.

All kinds of `Message` share one layout, so a kind can start to use another field without a change
here. Its 82 bytes are comparable to the TCP/IP overhead.
"""

import struct
from typing import Final

from librt.strings import (
    BytesWriter,
    read_u16_le,
    read_u32_le,
    read_u64_le,
    write_u32_le,
    write_u64_le,
)

from respkv.base.buffers import COPIED_BYTES_MAX
from respkv.base.entry import Entry
from respkv.base.errors import PeerCodecError
from respkv.data.log.records import write_entry_fields
from respkv.replication.cluster.rpc import CALL_KINDS, RpcMessage, decode_call, encode_call
from respkv.replication.consensus.messages import KIND_NAMES, NO_ENTRIES, Message
from respkv.replication.consensus.pair_heartbeat import PAIR_KIND_NAMES, PairMessage
from respkv.replication.replica.protocol.forward import (
    FORWARD,
    FORWARD_ANSWER,
    Forward,
    ForwardAnswer,
    decode_forward,
    encode_forward,
)
from respkv.replication.replica.protocol.snapshot_transfer import SnapshotAck, SnapshotChunk

SNAPSHOT_CHUNK: Final = 128  # the kinds of `Message` are below 128
SNAPSHOT_ACK: Final = 129
PAIR: Final = 160  # plus the kind of a `PairMessage`

_MESSAGE_BYTES: Final = 82  # see `_encode_message`
_ENTRY_BYTES: Final = 31  # before the payload
# kind, partition, sender, recipient, term, index, log term, offset, size, length of the
# configuration. The configuration and the data follow.
_CHUNK: Final = struct.Struct("<BIQQQQQQQI")
_ACK: Final = struct.Struct("<BIQQQQQB")  # kind, partition, sender, recipient, term, index, ...
_REJECTED: Final = struct.Struct("<Q")  # follows it in a rejection

_PAIR: Final = struct.Struct("<BQQQQQI")  # kind, sender, recipient, number, digest, acked, rows
_ROW: Final = struct.Struct("<IQQ")  # partition, term, index

PeerMessage = (
    Message | SnapshotChunk | SnapshotAck | PairMessage | RpcMessage | Forward | ForwardAnswer
)


def encode_message(partition: int, message: PeerMessage) -> list[bytes]:
    """Encode a message as a list of buffers, so that large payloads are not copied."""
    if isinstance(message, Message):
        return _encode_message(partition, message)
    if isinstance(message, SnapshotChunk):
        head: bytes = _CHUNK.pack(
            SNAPSHOT_CHUNK,
            partition,
            message.sender,
            message.recipient,
            message.term,
            message.index,
            message.log_term,
            message.offset,
            message.size,
            len(message.configuration),
        )
        return [head, message.configuration, message.data]
    if isinstance(message, PairMessage):
        return _encode_pair(message)
    if isinstance(message, RpcMessage):
        return encode_call(partition, message)
    if isinstance(message, (Forward, ForwardAnswer)):
        return encode_forward(partition, message)
    ack: bytes = _ACK.pack(
        SNAPSHOT_ACK,
        partition,
        message.sender,
        message.recipient,
        message.term,
        message.index,
        message.offset,
        message.done,
    )
    return [ack + _REJECTED.pack(message.rejected) if message.rejected else ack]


def _encode_message(partition: int, message: Message) -> list[bytes]:
    out = BytesWriter()
    out.append(message.kind)
    out.append(1 if message.reject else 0)
    write_u32_le(out, partition)
    write_u64_le(out, message.sender)
    write_u64_le(out, message.recipient)
    write_u64_le(out, message.term)
    write_u64_le(out, message.index)
    write_u64_le(out, message.log_term)
    write_u64_le(out, message.commit)
    write_u64_le(out, message.hint_index)
    write_u64_le(out, message.hint_term)
    write_u64_le(out, message.context)
    write_u32_le(out, len(message.entries))
    parts: list[bytes] = []
    for entry in message.entries:
        write_entry_fields(out, entry)
        if len(entry.payload) <= COPIED_BYTES_MAX:
            out.write(entry.payload)
        else:
            parts += (out.getvalue(), entry.payload)
            out.truncate(0)
    if len(out):
        parts.append(out.getvalue())
    return parts


def _encode_pair(message: PairMessage) -> list[bytes]:
    """Encode a pair heartbeat, which covers many partitions and so has no partition field."""
    head: bytes = _PAIR.pack(
        PAIR + message.kind,
        message.sender,
        message.recipient,
        message.number,
        message.digest,
        message.acked,
        len(message.rows),
    )
    return [head, *[_ROW.pack(*row) for row in message.rows]]


def decode_message(data: bytes, start: int, end: int) -> tuple[int, PeerMessage]:
    """Decode `data[start:end]` and return (partition, message).

    Raises:
        PeerCodecError: the bytes are not exactly one message.
    """
    if not 0 <= start < end <= len(data):
        raise PeerCodecError("empty message")
    kind = data[start]
    if kind in KIND_NAMES:
        return _decode_message(data, start, end)
    if kind == SNAPSHOT_CHUNK:
        return _decode_chunk(data, start, end)
    if kind == SNAPSHOT_ACK:
        return _decode_ack(data, start, end)
    if kind - PAIR in PAIR_KIND_NAMES:
        return _decode_pair(data, start, end)
    if kind in CALL_KINDS or kind in (FORWARD, FORWARD_ANSWER):
        decode = decode_call if kind in CALL_KINDS else decode_forward
        try:
            return decode(data, start, end)
        except ValueError as error:
            raise PeerCodecError(str(error)) from None
    raise PeerCodecError(f"message kind {kind} is not known: sent by a newer version?")


def single_entry_head(data: bytes) -> bytes:
    """Return what precedes the payload, if `data` begins a message with one entry; else nothing."""
    size = _MESSAGE_BYTES + _ENTRY_BYTES
    is_raft = len(data) > size and data[0] in KIND_NAMES
    return data[:size] if is_raft and read_u32_le(data, _MESSAGE_BYTES - 4) == 1 else b""


def decode_single_entry(head: bytes, payload: bytes) -> tuple[int, PeerMessage]:
    """Like `decode_message` for `head + payload`, without a copy of the payload."""
    if int(read_u32_le(head, len(head) - 4)) != len(payload):
        raise PeerCodecError("an entry does not end with its message")
    partition, message = _decode_message(head[:-4] + bytes(4), 0, len(head))
    message.entries[0].payload = payload
    return partition, message


def _decode_message(data: bytes, start: int, end: int) -> tuple[int, Message]:
    at = start + _MESSAGE_BYTES
    if at > end:
        raise PeerCodecError("a message is truncated")
    count = int(read_u32_le(data, at - 4))
    reject = data[start + 1]
    if reject > 1:
        raise PeerCodecError(f"reject is {reject}, expected 0 or 1")
    if count * _ENTRY_BYTES > end - at:
        raise PeerCodecError(f"{count} entries do not fit into the message")
    entries: list[Entry] = [] if count else NO_ENTRIES
    for _ in range(count):
        payload_at = at + _ENTRY_BYTES
        if payload_at > end:
            raise PeerCodecError("an entry is truncated")
        entry_end = payload_at + int(read_u32_le(data, payload_at - 4))
        entry = Entry(
            term=read_u64_le(data, at),
            index=read_u64_le(data, at + 8),
            time_ms=read_u64_le(data, at + 16),
            kind=data[at + 24],
            semantics=read_u16_le(data, at + 25),
            payload=data[payload_at:entry_end],
        )
        if entry_end > end:
            raise PeerCodecError(f"entry {entry.index} is longer than its message")
        entries.append(entry)
        at = entry_end
    if at != end:
        raise PeerCodecError(f"{end - at} bytes follow a message")
    return int(read_u32_le(data, start + 2)), Message(
        kind=data[start],
        reject=reject == 1,
        sender=read_u64_le(data, start + 6),
        recipient=read_u64_le(data, start + 14),
        term=read_u64_le(data, start + 22),
        index=read_u64_le(data, start + 30),
        log_term=read_u64_le(data, start + 38),
        commit=read_u64_le(data, start + 46),
        hint_index=read_u64_le(data, start + 54),
        hint_term=read_u64_le(data, start + 62),
        context=read_u64_le(data, start + 70),
        entries=entries,
    )


def _decode_chunk(data: bytes, start: int, end: int) -> tuple[int, PeerMessage]:
    at = start + _CHUNK.size
    if at > end:
        raise PeerCodecError("a snapshot chunk is truncated")
    (
        _,
        partition,
        sender,
        recipient,
        term,
        index,
        log_term,
        offset,
        size,
        configuration_bytes,
    ) = _CHUNK.unpack_from(data, start)
    data_at = at + configuration_bytes
    if data_at > end:
        raise PeerCodecError("a snapshot chunk's configuration is truncated")
    if offset + (end - data_at) > size:
        raise PeerCodecError(f"a snapshot chunk extends past its file of {size} bytes")
    return partition, SnapshotChunk(
        sender,
        recipient,
        term,
        index,
        log_term,
        offset,
        size,
        data[data_at:end],
        data[at:data_at],
    )


def _decode_ack(data: bytes, start: int, end: int) -> tuple[int, PeerMessage]:
    if end - start not in (_ACK.size, _ACK.size + _REJECTED.size):
        raise PeerCodecError(f"a snapshot acknowledgement of {end - start} bytes")
    _, partition, sender, recipient, term, index, offset, done = _ACK.unpack_from(data, start)
    if done > 1:
        raise PeerCodecError(f"done is {done}, expected 0 or 1")
    rejected = int.from_bytes(data[start + _ACK.size : end], "little")
    return partition, SnapshotAck(sender, recipient, term, index, offset, done == 1, rejected)


def _decode_pair(data: bytes, start: int, end: int) -> tuple[int, PeerMessage]:
    at = start + _PAIR.size
    if at > end:
        raise PeerCodecError("a pair message is truncated")
    kind, sender, recipient, number, digest, acked, count = _PAIR.unpack_from(data, start)
    if end - at != count * _ROW.size:
        raise PeerCodecError(f"{count} partitions in {end - at} bytes of a pair message")
    rows = [_ROW.unpack_from(data, row_at) for row_at in range(at, end, _ROW.size)]
    return 0, PairMessage(kind - PAIR, sender, recipient, number, digest, acked, rows)
