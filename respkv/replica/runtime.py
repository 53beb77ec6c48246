"""What a replica asks of the world around it; asyncio in production, virtual time in the simulator.

What each turn calls is a base class, not a protocol: compiled, such a call needs no lookup.
"""

from typing import Protocol

from respkv.clock import Chance, Clock
from respkv.consensus.messages import Message
from respkv.keyspace.keyspace import Change
from respkv.replica.client import Client
from respkv.replica.protocol.forward import Forward, ForwardAnswer
from respkv.replica.protocol.snapshot_transfer import SnapshotAck, SnapshotChunk
from respkv.steps import Steps


class Audience(Protocol):
    """The clients of this node that are told what other clients do."""

    def keys_changed(self, client: Client | None, changes: list[Change]) -> None:
        """Learn what a command changed, while `Keyspace.changed` asks for it."""
        ...

    def publish(self, channel: bytes, message: bytes, to_shard: bool) -> None:
        """Send what a script publishes, to a channel or a shard channel."""
        ...


class Runtime(Clock):
    """The node under a replica."""

    chance: Chance
    audience: Audience

    def request_end_of_turn(self) -> None:
        """Call `LogWriter.end_turn()` once all input of this turn has been handled."""
        raise NotImplementedError

    def start_sync(self, lsn: int) -> None:
        """Make the log durable up to `lsn`, then call `LogWriter.synced(lsn)`, at once or later."""
        raise NotImplementedError

    def is_time_up(self, began_ms: int) -> bool:
        """Return whether work that began at `began_ms`, by `monotonic_ms`, has to pause."""
        raise NotImplementedError

    def run_steps(self, steps: Steps[None]) -> None:
        """Run the steps to their end, a few milliseconds a turn; clients are served in between."""
        raise NotImplementedError

    def replies_ready(self, client: Client) -> None:
        """Send what is in `client.replies` before the turn ends."""
        raise NotImplementedError

    def fail(self, error: BaseException) -> None:
        """Stop the node with this error."""
        raise NotImplementedError


class Peers:
    """The other nodes, as the replica of one partition sees them."""

    def send(
        self, message: Message | SnapshotChunk | SnapshotAck | Forward | ForwardAnswer
    ) -> None:
        """Send to `message.recipient`; the message may be lost, doubled or late, never changed."""
        raise NotImplementedError

    def leader_changed(self, leader_id: int, term: int) -> None:
        """Learn who leads the partition (0: unknown) in which term."""
        raise NotImplementedError

    def redirection(self, client: Client, leader_id: int, argv: list[bytes]) -> bytes:
        """Return the error line that sends a client with this command to the leader (0: unknown)."""
        raise NotImplementedError
