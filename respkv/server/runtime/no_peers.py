"""The `Peers` implementation of standalone mode."""

from respkv.base.errors import LogFailed
from respkv.replication.consensus.messages import Message
from respkv.replication.replica.client import Client
from respkv.replication.replica.protocol.forward import Forward, ForwardAnswer
from respkv.replication.replica.protocol.snapshot_transfer import SnapshotAck, SnapshotChunk
from respkv.replication.replica.runtime import Peers


class NoPeers(Peers):
    """The peers of a sole voter: there are no messages to send, and no redirects."""

    def send(
        self, message: Message | SnapshotChunk | SnapshotAck | Forward | ForwardAnswer
    ) -> None:
        """Raise LogFailed: a sole voter must never send a message."""
        raise LogFailed(f"a node without peers was asked to send to node {message.recipient}")

    def leader_changed(self, leader_id: int, term: int) -> None:
        """Ignore the change: a standalone server has no routing to update."""

    def redirection(self, client: Client, leader_id: int, argv: list[bytes]) -> bytes:
        """Return LOADING: a sole voter is not the leader only while it is loading."""
        return b"LOADING Redis is loading the dataset in memory"
