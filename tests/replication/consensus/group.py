"""An in-memory Raft group: the test delivers, drops or cuts messages, and syncs the disks."""

from respkv.base.clock import Rng
from respkv.base.entry import Entry
from respkv.replication.consensus.configuration import Configuration
from respkv.replication.consensus.election_timer import ELECTION_TIMEOUT_TICKS
from respkv.replication.consensus.messages import Message
from respkv.replication.consensus.raft import FOLLOWER, LEADER, Raft
from respkv.replication.consensus.ready import Ready


class LongestTimeout:
    """An rng that draws the longest election timeout, so that no member campaigns by itself."""

    def below(self, bound: int) -> int:
        return bound - 1


def entries_of(terms: list[int], first_index: int = 1) -> list[Entry]:
    """Return a log whose entries have these terms; the payload names term and index."""
    return [
        Entry(term, index, 0, b"%d.%d" % (term, index))
        for index, term in enumerate(terms, first_index)
    ]


class Member:
    """One Raft member with its durable state, its unsynced writes and its outputs."""

    def __init__(self, node_id: int, voters: list[int], terms: list[int], term: int) -> None:
        self.id = node_id
        self._voters = voters
        self.rng: Rng = LongestTimeout()
        # Durable state: all that survives a restart.
        self.term = term
        self.vote = 0
        self.snapshot = (0, 0)  # index, term
        self.configuration: Configuration | None = None  # as of the snapshot
        self.entries = entries_of(terms)
        self._applied_by: dict[Raft, int] = {}
        # Written, not yet synced; each with the messages that wait for it.
        self.unsynced: list[Ready] = []
        self.start()

    def start(self) -> None:
        """Start, or restart, from the durable state."""
        self.unsynced = []
        self.applied: list[Entry] = []
        self.reads: list[tuple[int, int]] = []
        self.snapshot_peers: list[int] = []
        self.raft = Raft(
            self.id, self._voters, self.term, self.vote, *self.snapshot, list(self.entries),
            self.rng, self.configuration,
        )  # fmt: skip

    def drain_ready(self) -> list[Message]:
        """Drain `ready()`, and return the messages that may be sent now."""
        messages: list[Message] = []
        while (ready := self.raft.ready()) is not None:
            messages += ready.messages
            self.reads += ready.reads
            self.snapshot_peers += ready.snapshot_peers
            if ready.entries or ready.hard_state or self.unsynced:
                self.unsynced.append(ready)
            else:
                messages += ready.messages_after_sync
        raft = self.raft
        first = max(self._applied_by.get(raft, 0), raft.log.base_index) + 1
        self.applied += raft.log.slice(first, raft.commit_index)
        self._applied_by = {raft: raft.commit_index}  # a restarted member applies all again
        return messages

    def sync(self) -> list[Message]:
        """Make the oldest write durable; return the messages that waited for it."""
        ready = self.unsynced.pop(0)
        if ready.hard_state is not None:
            self.term, self.vote = ready.hard_state
        for entry in ready.entries:
            del self.entries[max(0, entry.index - self.snapshot[0] - 1) :]
            self.entries.append(entry)
        if ready.entries:
            last = ready.entries[-1]
            # Where a later write has replaced the entry, this sync proves nothing.
            if all(
                not later.entries or later.entries[0].index > last.index for later in self.unsynced
            ):
                self.raft.persisted(last.term, last.index)
        return ready.messages_after_sync

    def install(self, index: int, term: int, configuration: Configuration | None = None) -> bool:
        """Install a snapshot, durably; messages that waited for earlier writes are lost."""
        while self.unsynced:
            self.sync()
        if not self.raft.install_snapshot(index, term, 0, configuration):
            return False
        self.configuration = configuration
        self.applied = []
        self.snapshot = (index, term)
        self.entries = self.raft.log.slice(index + 1, self.raft.last_index)
        return True

    def compact(self, index: int) -> None:
        """Compact the log up to `index` into a durable snapshot; see `install` for messages."""
        while self.unsynced:
            self.sync()
        self.configuration = self.raft.configuration_at(index)
        self.raft.compact(index)
        self.snapshot = (index, self.raft.term_at(index))
        self.entries = self.raft.log.slice(index + 1, self.raft.last_index)

    def terms(self) -> list[int]:
        """Return the term of each entry in the log."""
        log = self.raft.log
        return [entry.term for entry in log.slice(log.first_index, log.last_index)]


class Group:
    """Voters 1 .. n, `spares` more non-members, and the messages in flight, oldest first."""

    def __init__(
        self,
        size: int = 3,
        logs: dict[int, list[int]] | None = None,
        term: int = 0,
        spares: int = 0,
    ) -> None:
        voters = list(range(1, size + 1))
        logs = logs or {}
        self.members = {
            number: Member(number, voters, logs.get(number, []), max([term, *logs.get(number, [])]))
            for number in range(1, size + spares + 1)
        }
        self.messages: list[Message] = []
        self._cut: set[int] = set()

    def __getitem__(self, node_id: int) -> Raft:
        return self.members[node_id].raft

    def collect(self) -> None:
        """Move the members' outgoing messages onto the network."""
        for member in self.members.values():
            self.post(member.drain_ready())

    def post(self, messages: list[Message]) -> None:
        """Send the messages whose sender and recipient are both connected."""
        self.messages += [
            message
            for message in messages
            if message.sender not in self._cut and message.recipient not in self._cut
        ]

    def cut(self, *node_ids: int) -> None:
        """Isolate members from all others; their messages in flight are lost."""
        self.collect()
        self._cut.update(node_ids)
        in_flight = self.messages
        self.messages = []
        self.post(in_flight)

    def heal(self) -> None:
        """Reconnect all members."""
        self.collect()
        self._cut.clear()

    def deliver(
        self, kind: int = 0, sender: int = 0, recipient: int = 0, duplicate: bool = False
    ) -> list[Message]:
        """Deliver the matching messages, oldest first; `duplicate` also leaves them in flight."""
        self.collect()
        chosen = self._matching(kind, sender, recipient)
        if not duplicate:
            self.messages = [message for message in self.messages if message not in chosen]
        for message in chosen:
            self[message.recipient].step(message)
        self.collect()
        return chosen

    def drop(self, kind: int = 0, sender: int = 0, recipient: int = 0) -> list[Message]:
        """Drop and return the matching messages in flight."""
        self.collect()
        chosen = self._matching(kind, sender, recipient)
        self.messages = [message for message in self.messages if message not in chosen]
        return chosen

    def _matching(self, kind: int, sender: int, recipient: int) -> list[Message]:
        return [
            message
            for message in self.messages
            if kind in (0, message.kind)
            and sender in (0, message.sender)
            and recipient in (0, message.recipient)
        ]

    def sync(self, *node_ids: int) -> None:
        """Sync all writes of these members, or of all members."""
        self.collect()
        for node_id in node_ids or self.members:
            member = self.members[node_id]
            while member.unsynced:
                self.post(member.sync())
        self.collect()

    def settle(self) -> None:
        """Sync and deliver until the group is quiescent."""
        self.collect()
        while self.messages or any(member.unsynced for member in self.members.values()):
            self.sync()
            self.deliver()

    def settle_with_ticks(self, leader_id: int, ticks: int) -> None:
        """Tick the leader, and settle after each tick."""
        for _ in range(ticks):
            self[leader_id].tick()
            self.settle()

    def wait_for_timeouts(self, *node_ids: int) -> None:
        """Let the minimum election timeout pass at these followers without leader contact."""
        for node_id in node_ids:
            if self[node_id].role == FOLLOWER:
                for _ in range(ELECTION_TIMEOUT_TICKS):
                    self[node_id].tick()

    def campaign(self, node_id: int) -> None:
        """Make a member a candidate in the next term, with its vote requests in flight."""
        self.wait_for_timeouts(*(other for other in self.members if other not in self._cut))
        self[node_id].campaign()
        self.sync(node_id)

    def elect(self, node_id: int) -> Raft:
        """Make a member leader, with its first entry on every member it reaches."""
        self.campaign(node_id)
        self.settle()
        assert self[node_id].role == LEADER
        return self[node_id]

    def propose(self, leader_id: int, payload: bytes = b"x", for_follower: int = 0) -> Entry:
        """Append an entry to the leader's log; nothing is sent or synced yet."""
        return self[leader_id].propose(0, payload, for_follower=for_follower)

    def restart(self, node_id: int) -> None:
        """Discard a member's unsynced writes, and restart it from its durable state."""
        self.members[node_id].start()

    def leaders(self) -> list[int]:
        """Return the members that consider themselves leader."""
        return [node_id for node_id in self.members if self[node_id].role == LEADER]
