"""Every reason for which a connection's requests wait, with its rules.

No reason makes a write late, however long the wait lasts. A write is late only if its replica had
an outage meanwhile (`replica/outages.py`), and that holds for all reasons alike.
"""

from typing import Final

# What happens to the waiting requests when their client closes or half-closes.
RUN: Final = 0
CANCEL: Final = 1  # a call that has blocked ends at once, and nothing behind it runs
DISCARD: Final = 2  # as in Redis, but only once the wait has lasted for `late-write-ms`

# How much more input is read.
ONE_CHUNK: Final = 0  # then TCP slows the client down
TO_THE_CLOSE: Final = 1  # the close is behind that input; only a lack of memory stops the reading
UNTIL_IT_READS: Final = 2  # the client may take its replies only once it has sent everything

REASONS: Final[list[Reason]] = []


class Reason:
    """A row of the table below. `name` is what operators see."""

    def __init__(
        self,
        name: str,
        on_close: int = RUN,
        reads: int = ONE_CHUNK,
        is_reported_blocked: bool = False,
        writes: bool = False,
        divides: str = "",
        is_cause: bool = True,
    ) -> None:
        self.name = name
        self.on_close = on_close
        self.reads = reads
        self.is_reported_blocked = is_reported_blocked  # by CLIENT LIST
        self.writes = writes  # the command goes on writing meanwhile, so a `Drain` awaits it
        # Where it may divide a short pipeline, in the manual's words. Without this, it may begin
        # only before a stretch, or at a command that is declared to divide a pipeline.
        self.divides = divides
        self.is_cause = is_cause  # of a slow request; otherwise the client's own commands are
        REASONS.append(self)


# --- before a stretch ----------------------------------------------------------------------------

READ_AHEAD: Final = Reason("read-ahead", reads=TO_THE_CLOSE)  # after a long stall
ADMISSION: Final = Reason("admission")
RECORDS: Final = Reason("disk-read")
REPLIES: Final = Reason("earlier-replies", is_cause=False)
ACL: Final = Reason("acl")
PEERS: Final = Reason("peers")
INDEX_BACKLOG: Final = Reason("index-backlog")
READER: Final = Reason("slow-reader", reads=UNTIL_IT_READS)
MAINTENANCE: Final = Reason("maintenance", is_reported_blocked=True)  # a failover, save or stop
PAUSE: Final = Reason(
    "client-pause",
    on_close=DISCARD,
    is_reported_blocked=True,
    divides="before its first write during CLIENT PAUSE WRITE, as in Redis",
)
UNDO: Final = Reason(
    "undone-script",
    on_close=DISCARD,
    is_reported_blocked=True,
    divides="after a script was undone, between the calls that resemble it",
)
ROOM: Final = Reason(
    "room",
    divides="between writes whose results together exceed 16 MiB, the free memory or the free disk space",
)
STREAMING: Final = Reason(
    "long-reply",
    is_cause=False,
    reads=UNTIL_IT_READS,
    divides="after a very long KEYS, SCAN or SORT that looks up other keys while its reply is sent",
)

# --- at a command --------------------------------------------------------------------------------

BLOCKED: Final = Reason(
    "blocked", on_close=CANCEL, reads=TO_THE_CLOSE, is_cause=False
)  # reported once it is applied
REPLICATION: Final = Reason("replication", on_close=CANCEL, is_reported_blocked=True)  # WAIT
MESSAGES: Final = Reason("messages")  # of pub/sub, that are on their way between nodes
SEARCH: Final = Reason("search")
COMMAND: Final = Reason("command")  # one that takes time, such as SAVE
LONG_WRITE: Final = Reason("long-write", writes=True)  # likewise, and it takes several entries
TRANSACTION: Final = Reason(
    "transaction",
    is_cause=False,
    divides="at a transaction with one of the commands above, CLIENT REPLY or SCRIPT FLUSH; "
    "after a transaction that caches a new script, if it follows WATCH or has SCRIPT EXISTS; "
    "after a transaction with SELECT or CLIENT TRACKING, if it follows WATCH, is wrapped in "
    "RESPKV.ONCE or runs in cluster mode",
)
LEADER: Final = Reason(
    "leader",
    divides="in cluster mode, before a command whose partition has no leader, or completes a split",
)
FAN_OUT: Final = Reason(
    "all-partitions",
    is_cause=False,
    writes=True,
    divides="in cluster mode, at a command for all partitions, such as DBSIZE",
)
KEYLESS_SCRIPT: Final = Reason(
    "script", is_cause=False, divides="in cluster mode, after a slow script that has no key"
)
