"""Wire format of RPCs between nodes: to a partition's leader, or to a specific node.

Commands that cover all keys send a request to each partition's leader. A request may carry a
command in RESP form, which the leader runs. Without one it is a ReadIndex request, and the sender
then reads its own replica. The reply's payload is an error, or empty.

In replicated mode nodes also call each other directly, regardless of leadership. The payloads are
then a command and its reply.
"""

import struct
from typing import Final

LEADER_REQUEST: Final = 192  # message kinds; those of all other peer messages are lower
LEADER_REPLY: Final = 193
OUTCOME_UNKNOWN: Final = 194  # the command may or may not have run
NODE_REQUEST: Final = 195
NODE_REPLY: Final = 196
NODE_KINDS: Final = frozenset((NODE_REQUEST, NODE_REPLY))
CALL_KINDS: Final = frozenset((LEADER_REQUEST, LEADER_REPLY, OUTCOME_UNKNOWN)) | NODE_KINDS

_HEAD: Final = struct.Struct("<BIQQQQ")  # kind, partition, sender, recipient, number, index


class RpcMessage:
    """An RPC request or reply. A reply repeats the request's `number`, a per-sender counter."""

    __slots__ = ("index", "kind", "number", "payload", "recipient", "sender")

    def __init__(
        self,
        kind: int,
        sender: int,
        recipient: int,
        number: int,
        index: int = 0,
        payload: bytes = b"",
    ) -> None:
        self.kind = kind
        self.sender = sender
        self.recipient = recipient
        self.number = number
        self.index = index
        self.payload = payload


def encode_call(partition: int, call: RpcMessage) -> list[bytes]:
    """Return the encoded message as a list of buffers."""
    head: bytes = _HEAD.pack(
        call.kind, partition, call.sender, call.recipient, call.number, call.index
    )
    return [head, call.payload]


def decode_call(data: bytes, start: int, end: int) -> tuple[int, RpcMessage]:
    """Return (partition, message) decoded from `data[start:end]`.

    Raises:
        ValueError: the message is truncated.
    """
    if end - start < _HEAD.size:
        raise ValueError("truncated RPC message")
    kind, partition, sender, recipient, number, index = _HEAD.unpack_from(data, start)
    payload = data[start + _HEAD.size : end]
    return partition, RpcMessage(kind, sender, recipient, number, index, payload)
