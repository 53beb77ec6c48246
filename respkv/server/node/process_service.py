"""The interface through which a node reaches the process that runs it: `node.process`."""

from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Protocol

from respkv.replication.cluster.join import Answer
from respkv.replication.cluster.storage import Address
from respkv.replication.replica.snapshots.hooks import ChildExport


@dataclass
class SaveStatus:
    """What LASTSAVE and INFO say about saves. Times are Unix seconds."""

    running: bool = False
    began: float = 0.0
    last_time: float = 0.0
    last_ok: bool = True
    last_seconds: int = -1
    done: int = 0
    saved_index: int = 0  # the sum of the log indexes that the last one covers


class SavedFile(Protocol):
    """A file that requested saves write after their checkpoint, and that their status describes."""

    status: SaveStatus
    saves_at_stop: bool  # False once SHUTDOWN has saved, or was told not to

    def start(self, then: Callable[[bool], None] | None = None, is_last: bool = False) -> None:
        """Save every write acknowledged so far, after any running save.

        `then` receives whether the file is in place. With `is_last`, the node takes no more writes
        unless the save fails.
        """


class ProcessService(Protocol):
    """The operations of `LifeCycle` that the node and its commands call."""

    @property
    def export_in_child(self) -> ChildExport | None:
        """How to export a checkpoint in a child process; None if there are no child processes."""

    @property
    def saved_file(self) -> SavedFile | None:
        """None if a requested save is only a checkpoint."""

    def listen(self) -> None:
        """Open the configured listeners for clients and peers.

        Raises:
            OSError: an address cannot be bound.
        """

    def stop(self) -> None:
        """Request a graceful shutdown: finish, sync, exit 0."""

    def spawn(self, work: Coroutine[object, object, None]) -> None:
        """Run a background task. An exception in the task stops the node."""

    def call_nodes(
        self, addresses: list[Address], command: list[bytes], done: Callable[[list[Answer]], None]
    ) -> None:
        """Send RESPKV.FORM to client ports. `done` later gets the answers, in the same order."""

    def grow(self) -> None:
        """Turn this standalone server into the first node in replicated mode."""

    def persist_users(self, rules: dict[bytes, bytes]) -> None:
        """Store the users' rules, which the next start enforces until it has loaded the log.

        Raises:
            OSError: the file cannot be written.
        """

    def stored_settings(self) -> bytes:
        """Return what `persist_settings` stored last, or b""."""

    def persist_settings(self, content: bytes) -> None:
        """Store the node's shared options for the next start.

        Raises:
            OSError: the file cannot be written.
        """

    def on_users_changed(self) -> None:
        """Give the HTTP process the current passwords."""

    def on_config_changed(self) -> None:
        """Apply the options that concern the process, such as the log level."""

    def on_leader_changed(self) -> None:
        """Notify Sentinel clients of a new leader. Called in replicated mode only."""

    def on_cut_off(self) -> None:
        """Close the Sentinel subscribers, because the node has lost its quorum."""
