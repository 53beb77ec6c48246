"""Replicated mode: decides when the pub/sub messages of a term are complete.

A leader that has been replaced, but still runs, says in its status that it has sent everything of
its term. Without that status, it may have acknowledged or committed messages that never arrived,
unless the other nodes confirm that it was quiet (`quiet.py`).
"""

from collections.abc import Callable
from typing import Final

from respkv.replication.cluster.view import ClusterView
from respkv.server.member.pubsub.quiet import Quiet
from respkv.server.pubsub.peer_streams import HAS_STOPPED, PeerStreams

WAIT_TICKS_MAX: Final = 10  # for the status of a previous leader that is reachable
SURVIVOR_TICKS_MAX: Final = 20  # for that status and the answers of the survivors together


class TermChanges:
    """Opens each new term once the one before it is complete, or after reporting a gap."""

    def __init__(
        self, view: ClusterView, streams: PeerStreams, quiet: Quiet, on_gap: Callable[[], None]
    ) -> None:
        self.open_term = 0  # messages up to this term may be delivered
        self.has_ended = False  # the node has left replicated mode
        self._view = view
        self._streams = streams
        self._quiet = quiet
        self._on_gap = on_gap
        self._leader = 0  # of the open term
        self._later_leaders: dict[int, int] = {}  # by term
        # The peers that have crashed in the open term, and the last message before the first crash.
        self._restarted: dict[int, int] = {}
        self._waited_ticks = 0

    def note_leader(self, term: int, leader: int) -> None:
        """Note that a term has a leader; 0 if its number is unknown."""
        if term > self.open_term and not self._later_leaders.get(term):
            self._later_leaders[term] = leader
            self.advance()

    def note_restart(self, node: int) -> None:
        """Note that a peer's status no longer covers what it has sent in the open term."""
        self._restarted.setdefault(node, self._streams.peers[node].number)

    def note_status(self, node: int) -> None:
        """Note a peer's status. A follower that is back in the open term has led no later one."""
        if self._leader not in (0, node) and 0 < self._streams.peers[node].term <= self.open_term:
            self._restarted.pop(node, None)

    def tick(self) -> None:
        """Count the time that a later term has waited."""
        if self._later_leaders:
            self._waited_ticks += 1
            self.advance()

    def advance(self) -> None:
        """Open the terms that need not wait any longer."""
        while self._later_leaders:
            term = min(self._later_leaders)
            if self.open_term and not self._has_waited_for(term):
                return
            self.open_term, self._leader = term, self._later_leaders.pop(term)
            self._restarted.clear()
            self._quiet.end_check()
            self._waited_ticks = 0

    def _has_waited_for(self, term: int) -> bool:
        """Return whether a term may be opened; report a gap if messages may be missing then."""
        if self.has_ended:
            return self._waited_ticks > 0  # by then, the previous leader's link has been read
        # Any node may have led a term that this node knows nothing of.
        is_known = self._leader and term == self.open_term + 1
        leaders = [self._leader] if is_known else list(self._view.nodes)
        missing = [node for node in leaders if not self._has_completed(node, term)]
        if not missing:
            return True
        may_come = set(self._view.reachable_peers()).difference(self._restarted)
        status_ticks = WAIT_TICKS_MAX if may_come.issuperset(missing) else 1
        if self._waited_ticks < status_ticks:
            return False
        was_quiet = self._was_quiet(missing[0], term) if len(missing) == 1 else False
        if was_quiet is None and self._waited_ticks < SURVIVOR_TICKS_MAX:
            return False
        if not was_quiet:
            self._on_gap()
        return True

    def _was_quiet(self, node: int, term: int) -> bool | None:
        stream = self._streams.peers.get(node)
        if stream is None:
            return False
        if node in self._restarted and stream.term < term:
            return None  # its new process may have led a term too
        return self._quiet.was_quiet(node, self._restarted.get(node, stream.number), term)

    def _has_completed(self, node: int, term: int) -> bool:
        """Return whether all that a node has sent before a term has been received."""
        if node == self._view.own_number:
            return True
        stream = self._streams.peers.get(node)
        if stream is None or node in self._restarted:
            return False
        return stream.term >= term or stream.flags & HAS_STOPPED != 0
