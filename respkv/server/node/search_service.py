"""The interface through which the node uses `daemon/search`, which imports the node itself."""

from collections.abc import Callable
from typing import Final, Protocol

from respkv.data.acl.denial import Denial
from respkv.data.acl.user import User
from respkv.data.commands.table import Argv, Command
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import Reply
from respkv.server.node.clients.session import Session
from respkv.server.node.waiting.inbox import Wait

# A node RPC with a `PartRequest` and a client's FT command; the reply is a `Part`.
SEARCH_PART: Final = b"SEARCH-PART"


class SearchService(Protocol):
    """Keeps the node's indexes current, and schedules the commands that use them."""

    def tick(self) -> None:
        """Index what has changed. Followers do so too, so that a new leader is ready."""

    def indexer_of(self, keyspace: Keyspace) -> object:
        """Return the indexes of a keyspace, for the FT commands."""

    def startup_progress(self) -> str:
        """Describe the builds that a starting node has yet to finish; empty if there are none."""

    def unindexed(self) -> list[int]:
        """Return the partitions of a cluster whose local replicas cannot answer every search."""

    def run_in_cluster(
        self, client: Session, command: Command, argv: Argv, done: Callable[[Reply], None]
    ) -> None:
        """Run an FT command on all partitions. `done` gets None if the outcome is unknown."""

    def answer_part(self, sender: int, argv: Argv, answered: Callable[[Reply], None]) -> None:
        """Serve SEARCH_PART."""

    def for_client(self, client: Session, command: Command) -> Command:
        """Return an INDEXED command, or a copy with the replies that this client's library needs."""

    def pending_keys(self) -> int:
        """Return how many keys must still be examined before all indexes are current."""

    def hold_write(self, client: Session, command: Command, argv: Argv) -> Wait | None:
        """Make the writer of an indexed key wait; call it while `Node.throttles_indexed`."""

    def intercept(self, client: Session, command: Command, argv: Argv, sent: Argv) -> bool:
        """Return whether an INDEXED command has been answered, deferred or taken over."""

    def retries(self, client: Session, argv: Argv) -> bool:
        """Return whether a call that got `StillIndexing` will run again, and needs no reply yet."""

    def denial(self, user: User, argv: Argv) -> Denial | None:
        """Return why a user may not use the existing index that an INDEXED call names, or None."""
