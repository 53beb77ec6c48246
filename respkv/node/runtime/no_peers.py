"""The peers of a node that is alone: none."""

from respkv.consensus.messages import Message
from respkv.errors import LogFailed
from respkv.replica.client import Client
from respkv.replica.protocol.forward import Forward, ForwardAnswer
from respkv.replica.protocol.snapshot_transfer import SnapshotAck, SnapshotChunk
from respkv.replica.runtime import Peers


class NoPeers(Peers):
    """Nothing is sent, and nobody is sent elsewhere."""

    def send(
        self, message: Message | SnapshotChunk | SnapshotAck | Forward | ForwardAnswer
    ) -> None:
        """One voter has no peers."""
        raise LogFailed(f"a node without peers was asked to send to node {message.recipient}")

    def leader_changed(self, leader_id: int, term: int) -> None:
        """Nobody needs to know."""

    def redirection(self, client: Client, leader_id: int, argv: list[bytes]) -> bytes:
        """A sole voter without leadership is still loading."""
        return b"LOADING Redis is loading the dataset in memory"
