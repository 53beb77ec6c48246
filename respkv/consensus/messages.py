"""What replicas of one partition say to each other (Raft paper, figure 2; thesis 6.4 and 9.6)."""

from typing import Final

from respkv.entry import Entry

PRE_VOTE: Final = 1
PRE_VOTE_REPLY: Final = 2
VOTE: Final = 3
VOTE_REPLY: Final = 4
APPEND: Final = 5
APPEND_REPLY: Final = 6
HEARTBEAT: Final = 7
HEARTBEAT_REPLY: Final = 8
TIMEOUT_NOW: Final = 9
TRANSFER_REQUEST: Final = 10
READ: Final = 11
COMMITTED: Final = 12

KIND_NAMES: Final = {
    PRE_VOTE: "pre-vote",
    PRE_VOTE_REPLY: "pre-vote reply",
    VOTE: "vote",
    VOTE_REPLY: "vote reply",
    APPEND: "append",
    APPEND_REPLY: "append reply",
    HEARTBEAT: "heartbeat",
    HEARTBEAT_REPLY: "heartbeat reply",
    TIMEOUT_NOW: "timeout now",
    TRANSFER_REQUEST: "transfer request",
    READ: "read",
    COMMITTED: "committed",
}

NO_ENTRIES: Final[list[Entry]] = []


class Message:
    """One message; never changed once sent, so a network may deliver it twice or late.

    (index, log_term) is the last log entry of a candidate, or the entry before `entries`. In an
    append reply, `index` is the last entry that matches, or the rejected one together with a hint
    where to look next. `context` is the number of a read round; in a vote request it is 1 if the
    leader itself asked for the election. A heartbeat's `index` is 1 if its read round may extend
    the leader's lease. In TIMEOUT_NOW, `index` is where the follower's log must end before it
    stands for election. In a heartbeat's reply, `hint_index` is an entry that the follower refuses
    to apply (`replica/apply/poison_entries.py`). READ asks the leader what the follower has to apply before
    it may answer a read; COMMITTED answers with that `index` and the follower's `context`. Without a
    `context` it only says that an entry which the follower waits for is committed. Its `hint_index`
    is what all voters have on disk.
    """

    __slots__ = (
        "commit",
        "context",
        "entries",
        "hint_index",
        "hint_term",
        "index",
        "kind",
        "log_term",
        "recipient",
        "reject",
        "sender",
        "term",
    )

    def __init__(
        self,
        kind: int,
        sender: int,
        recipient: int,
        term: int,
        index: int = 0,
        log_term: int = 0,
        commit: int = 0,
        entries: list[Entry] = NO_ENTRIES,
        reject: bool = False,
        hint_index: int = 0,
        hint_term: int = 0,
        context: int = 0,
    ) -> None:
        self.kind = kind
        self.sender = sender
        self.recipient = recipient
        self.term = term
        self.index = index
        self.log_term = log_term
        self.commit = commit
        self.entries = entries
        self.reject = reject
        self.hint_index = hint_index
        self.hint_term = hint_term
        self.context = context

    def __repr__(self) -> str:
        return (
            f"{KIND_NAMES[self.kind]} {self.sender}→{self.recipient} term {self.term} "
            f"at {self.log_term}.{self.index} commit {self.commit} +{len(self.entries)}"
            f"{' reject' if self.reject else ''}"
        )
