"""Questions between nodes, as bytes: a command for all keys asks each partition's leader.

A question may carry a command in RESP form, which the leader runs. Without one it asks for the
index that a read has to see, and the asking node then reads its own copy. An answer's text is an
error, or empty.

Where the nodes look like one server they also ask each other as nodes, whoever leads. Then the text
is a command and its reply.
"""

import struct
from typing import Final

ASKED: Final = 192  # kinds of messages; those of all other messages between nodes are lower
ANSWERED: Final = 193
OUTCOME_UNKNOWN: Final = 194  # nobody can say whether the command ran
NODE_ASKED: Final = 195
NODE_ANSWERED: Final = 196
NODE_KINDS: Final = frozenset((NODE_ASKED, NODE_ANSWERED))
CALL_KINDS: Final = frozenset((ASKED, ANSWERED, OUTCOME_UNKNOWN)) | NODE_KINDS

_HEAD: Final = struct.Struct("<BIQQQQ")  # kind, partition, sender, recipient, number, index


class LeaderCall:
    """A question or its answer, which has the question's `number`; each sender counts upwards."""

    __slots__ = ("index", "kind", "number", "recipient", "sender", "text")

    def __init__(
        self, kind: int, sender: int, recipient: int, number: int, index: int = 0, text: bytes = b""
    ) -> None:
        self.kind = kind
        self.sender = sender
        self.recipient = recipient
        self.number = number
        self.index = index
        self.text = text


def encode_call(partition: int, call: LeaderCall) -> list[bytes]:
    """Return the bytes of a call, in buffers to join."""
    head: bytes = _HEAD.pack(
        call.kind, partition, call.sender, call.recipient, call.number, call.index
    )
    return [head, call.text]


def decode_call(data: bytes, start: int, end: int) -> tuple[int, LeaderCall]:
    """Return (partition, call) of the bytes from `start` to `end`.

    Raises:
        ValueError: there are too few bytes.
    """
    if end - start < _HEAD.size:
        raise ValueError("a question to a leader is cut short")
    kind, partition, sender, recipient, number, index = _HEAD.unpack_from(data, start)
    text = data[start + _HEAD.size : end]
    return partition, LeaderCall(kind, sender, recipient, number, index, text)
