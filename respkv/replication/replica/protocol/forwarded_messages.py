"""The pub/sub messages that travel to the leader with a forwarded batch, outside its entry."""

import struct
from typing import Final

from respkv.replication.replica.client import Client

_HEAD: Final = struct.Struct("<I??II")  # position, is conditional, to a shard channel, two lengths
_HEAD_BYTES: Final = 14


class ForwardedMessage:
    """A message that the leader publishes when it applies the batch.

    `position` counts the items that the leader runs up to the message; in a batch without scripts,
    only the transactions. A conditional message belongs to the last of them, a transaction, and is
    dropped unless that runs.
    """

    def __init__(
        self, position: int, is_conditional: bool, to_shard: bool, channel: bytes, text: bytes
    ) -> None:
        self.position = position
        self.is_conditional = is_conditional
        self.to_shard = to_shard
        self.channel = channel
        self.text = text


class SentMessages:
    """On a follower: the messages of one batch."""

    def __init__(self) -> None:
        self.parts: list[bytes] = []  # the encoded messages
        self.size = 0
        self.commands: dict[int, list[bytes]] = {}  # their PUBLISH and SPUBLISH calls, by `id`
        self.clients: set[Client] = set()  # their publishers
        self.excluded: set[Client] = set()  # those with a message that the follower publishes

    def add(self, client: Client, position: int, is_conditional: bool, argv: list[bytes]) -> None:
        """Encode the message of a PUBLISH or SPUBLISH."""
        name, channel, text = argv
        to_shard = name.upper() == b"SPUBLISH"
        head: bytes = _HEAD.pack(position, is_conditional, to_shard, len(channel), len(text))
        self.parts += (head, channel, text)
        self.size += _HEAD_BYTES + len(channel) + len(text)
        self.commands[id(argv)] = argv
        self.clients.add(client)


def decode_messages(data: bytes) -> list[ForwardedMessage]:
    """Decode the joined `SentMessages.parts`."""
    messages: list[ForwardedMessage] = []
    at = 0
    while at < len(data):
        position, is_conditional, to_shard, channel_bytes, text_bytes = _HEAD.unpack_from(data, at)
        text_at: int = at + _HEAD_BYTES + channel_bytes
        channel = data[at + _HEAD_BYTES : text_at]
        at = text_at + text_bytes
        messages.append(
            ForwardedMessage(position, is_conditional, to_shard, channel, data[text_at:at])
        )
    return messages
