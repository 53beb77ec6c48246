"""Halts before an entry, and the consent to skip it ("Poison entries" in `execution/DESIGN.md`).

1. A member that cannot apply an entry *halts* before it. It still votes and appends.
2. When all members since that entry are *willing*, the leader appends a *request* for their consent.
3. A member *consents* once the request is on its disk, and does not apply the entry while it is open.
4. Only its own leader acts on a request, so a committed entry of a later term cancels it.
5. With all consents or an operator's approval, the leader appends a VOID, which skips the entry.
"""

from typing import Final

from respkv.base.entry import VOID, Entry
from respkv.replication.consensus.configuration import ConfigurationHistory
from respkv.replication.consensus.entry_log import EntryLog
from respkv.replication.consensus.followers import Followers

WILLING: Final = 1  # as consent to a skip, before a request for it; no request has this index


class Skips:
    """One member's halt, the skips in its log, and what its followers have reported."""

    def __init__(self, log: EntryLog, followers: Followers, history: ConfigurationHistory) -> None:
        self.halted_before = 0  # an entry that this member refuses to apply; 0: none
        self.is_willing = False  # no process of this member has ever finished that entry
        self.is_approved = False  # an operator wants it skipped
        self.is_leader_halted = False  # as its last heartbeat has said
        self.voids: dict[int, int] = {}  # index of an entry → index of its VOID, committed or not
        self.requests: dict[int, int] = {}  # likewise, of the last request to skip it
        self._log, self._followers, self._history = log, followers, history

    def halt_before(self, index: int, is_willing: bool) -> None:
        """Begin a halt, which no operator has approved yet, or end it with index 0."""
        self.halted_before, self.is_willing, self.is_approved = index, is_willing, False

    def approve(self, is_approved: bool) -> None:
        """Begin or end an operator's approval of the skip."""
        self.is_approved = is_approved

    def record(self, entry: Entry) -> None:
        """Remember an entry of the log if it is a VOID or a request."""
        if entry.kind == VOID:
            self.voids[int(entry.payload)] = entry.index
        elif entry.is_void_request:
            self.requests[int(entry.payload)] = entry.index

    def prune(self, first: int, last: int) -> None:
        """Drop the voids and requests that are outside first..last: truncated or compacted."""
        if self.voids or self.requests:
            self.voids = {at: by for at, by in self.voids.items() if first <= by <= last}
            self.requests = {at: by for at, by in self.requests.items() if first <= by <= last}

    def open_request(self, index: int, commit_index: int) -> int:
        """Return the index of a request to skip this entry that may still succeed, or 0."""
        request, log = self.requests.get(index, 0), self._log
        return request if request and log.term_at(commit_index) <= log.term_at(request) else 0

    def consent(self, commit_index: int, persisted_index: int) -> int:
        """Return 0, WILLING, or the index of the request to which this member consents."""
        if not self.is_willing:
            return 0
        request = self.open_request(self.halted_before, commit_index)
        return request if 0 < request <= persisted_index else WILLING

    def peer_consents(self, node_id: int) -> list[int]:
        """As the halted leader `node_id`, return the consent of all others that may have the entry."""
        index = self.halted_before
        given = {at.peer: at.consent for at in self._followers.all if at.halted_before == index}
        return [given.get(at, 0) for at in self._history.members_since(index) if at != node_id]

    def has_approval(self) -> bool:
        """As a halted leader, return whether an operator has approved the skip at any member."""
        approved = [at.halted_before for at in self._followers.all if at.is_approved]
        return self.is_approved or self.halted_before in approved

    def halted_peers(self) -> dict[int, int]:
        """Return, for each halted follower, the index of the entry that it refuses to apply."""
        return {at.peer: at.halted_before for at in self._followers.all if at.halted_before}
