"""The output of `Raft`: state to persist, messages to send and confirmed reads."""

from respkv.base.entry import Entry
from respkv.replication.consensus.messages import NO_ENTRIES, Message


class Ready:
    """One batch of Raft output.

    The caller writes `hard_state` and `entries`. It may send `messages` at once, but
    `messages_after_sync` only when that write is durable.
    """

    def __init__(self) -> None:
        self.hard_state: tuple[int, int] | None = None  # term, vote: write together with entries
        self.entries: list[Entry] = []
        # The entries replace others, or are Raft's own: losing them would cost more than data.
        self.needs_sync = False
        self.messages: list[Message] = []
        self.messages_after_sync: list[Message] = []
        self.reads: list[tuple[int, int]] = []  # (round, index that must be applied first)
        self.snapshot_peers: list[int] = []
        # (follower, next index) where that entry is evicted: read from disk, then call
        # `send_stored`.
        self.lagging: list[tuple[int, int]] = []

    def is_empty(self) -> bool:
        """Return whether there is nothing to do."""
        return not (
            self.entries
            or self.messages
            or self.hard_state is not None
            or self.messages_after_sync
            or self.reads
            or self.snapshot_peers
            or self.lagging
        )

    def clear(self) -> None:
        """Make the batch empty. The list of entries stays intact, as the WAL may still hold it."""
        self.hard_state, self.entries, self.needs_sync = None, NO_ENTRIES, False
        if self.messages:
            self.messages.clear()
        if self.messages_after_sync:
            self.messages_after_sync.clear()
        if self.reads or self.snapshot_peers or self.lagging:
            self.reads, self.snapshot_peers, self.lagging = [], [], []
