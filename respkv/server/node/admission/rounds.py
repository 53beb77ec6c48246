"""The rounds in which writers are admitted: the next one begins when the last is answered."""

from collections.abc import Callable
from typing import Final

from respkv.replication.replica.replica import Replica
from respkv.server.node.admission.cleanup import CleanupLag
from respkv.server.node.admission.round_size import RoundSize, Work

OVERDUE_ROUNDS: Final = 5  # after so many times its length, other partitions do not await a round
CLEANUP_MS_MAX: Final = 800  # between two rounds: other nodes' writers may take what cleanup frees


class Rounds:
    """The current round is open until it is full, and then running until it is answered."""

    def __init__(
        self, replicas: Callable[[], list[Replica]], size: RoundSize, cleanup: CleanupLag
    ) -> None:
        self.room = 0.0  # the share of the current round that is free
        self._replicas = replicas
        self._size = size
        self._cleanup = cleanup
        self._serials: dict[Replica, int] = {}  # of the batches that a full round awaits
        self._overdue: dict[Replica, int] = {}  # likewise, of earlier rounds
        self._is_full = False
        self._full_ms = 0
        self._measured: dict[Replica, int] = {}  # their `work_ms` when the round began

    @property
    def is_running(self) -> bool:
        """Whether a full round awaits replies."""
        return len(self._serials) > 0

    def is_overdue(self, replica: Replica | None) -> bool:
        """Return whether a replica has yet to answer an earlier round."""
        return replica in self._overdue

    def start(self, now_ms: int) -> None:
        """Count what is in flight as the first round."""
        self._size.reset()
        self._cleanup.begin_round()
        self.room = 0.0
        self.close_if_full(now_ms)

    def stop(self) -> None:
        """Drop the references to replicas."""
        self._measured, self._overdue = {}, {}

    def add(self, work: Work) -> None:
        """Count admitted commands."""
        self.room -= self._size.count(work)

    def use_up(self) -> None:
        """Let no more commands join the current round."""
        self.room = 0.0

    def open_next(self, now_ms: int) -> bool:
        """Begin a round if the last one has ended. Return whether one is open."""
        if self._overdue:
            self._overdue = _unanswered(self._overdue)
        if not self._is_full:
            return True
        if not self._is_answered(now_ms):
            return False
        if self._measured:
            works = [r.work_ms - ms for r, ms in self._measured.items() if r not in self._overdue]
            self._size.record(sum(works), now_ms - self._full_ms)
        self._size.begin_round()
        if now_ms - self._full_ms < CLEANUP_MS_MAX and self._cleanup.holds_next_round():
            self._measured = {}
            return False
        self._is_full, self.room = False, 1.0
        self._measured = {each: each.work_ms for each in self._replicas()}
        self._cleanup.begin_round()
        return True

    def close_if_full(self, now_ms: int) -> None:
        """Begin to await the replies of a round that has no room left."""
        if self.room > 0:
            return
        self._is_full, self._full_ms = True, now_ms
        for replica in self._replicas():
            serial = replica.proposals.last_serial
            if serial > replica.proposals.done_serial and replica not in self._overdue:
                self._serials[replica] = serial

    def _is_answered(self, now_ms: int) -> bool:
        self._serials = _unanswered(self._serials)
        is_overdue = now_ms - self._full_ms >= OVERDUE_ROUNDS * self._size.target_ms
        if self._serials and is_overdue and len(self._replicas()) > 1:
            self._overdue.update(self._serials)
            self._serials = {}
        return not self._serials


def fails_commands(replica: Replica) -> bool:
    """Return whether a replica's clients are due an error or a redirect, which must not wait."""
    has_no_leader = replica.redirects or not replica.raft.leader_id
    return has_no_leader or replica.is_dropped or bool(replica.refusals.busy)


def _unanswered(serials: dict[Replica, int]) -> dict[Replica, int]:
    """BUSY may have emptied the current batch, which then never ends."""
    return {
        replica: serial
        for replica, serial in serials.items()
        if replica.proposals.done_serial < min(serial, replica.proposals.last_serial)
        and not fails_commands(replica)
    }
