"""Tells whether eviction or expiry lags, and whether they have made up for the last writes."""

from collections.abc import Callable
from typing import Final

from respkv.replication.replica.core.expiry import SWEEP_KEYS
from respkv.replication.replica.maxmemory import MemoryGuard
from respkv.replication.replica.replica import Replica

IDLE_TICKS_MAX: Final = 5  # without a removal; sweeps may have been turned off


class CleanupLag:
    """Writers pay only for their own growth, not for a mass expiry or a lowered `maxmemory`."""

    def __init__(self, replicas: Callable[[], list[Replica]], memory: MemoryGuard) -> None:
        self._replicas = replicas
        self._memory = memory
        self._expired = 0  # keys and fields, at the last check
        self._expiry_ticks = 0  # for which expiry counts as lagging
        self._used_bytes = 0  # before the last round

    @property
    def exists(self) -> bool:
        """Whether eviction or expiry is behind."""
        return self._memory.is_behind or self._expiry_ticks > 0

    def tick(self) -> None:
        """Check whether expiry has fallen behind, and whether eviction is stuck."""
        if self._memory.is_behind:
            self._memory.end_turn()  # no turn ends while all writers wait
        self._expiry_ticks = max(self._expiry_ticks - 1, 0)
        self._check_expiry()

    def begin_round(self) -> None:
        """Note the memory in use before writers are admitted."""
        self._used_bytes = self._memory.used_bytes()

    def holds_next_round(self) -> bool:
        """Return whether the cleanup lags, and has yet to free what the last round has added."""
        if not self.exists or self._memory.used_bytes() < self._used_bytes:
            return False
        if self._expiry_ticks:
            self._check_expiry()
        return self.exists

    def _check_expiry(self) -> None:
        """Judge by the keyspace, since a follower does not see the leader's sweeps coming."""
        replicas = self._replicas()
        stats = [each.keyspace.local.stats for each in replicas]
        before = self._expired
        self._expired = sum([each.expired + each.expired_fields for each in stats])
        if self._expired - before >= (1 if self._expiry_ticks else SWEEP_KEYS // 2):
            self._expiry_ticks = IDLE_TICKS_MAX * any(map(_has_backlog, replicas))


def _has_backlog(replica: Replica) -> bool:
    """Return whether a full sweep is due, or fields have been expired for a second."""
    keyspace = replica.keyspace
    if replica.state.is_lost or not replica.sweeps:
        return False
    now_ms = keyspace.now_ms
    for database in keyspace.databases.values():
        deadlines = database.deadlines
        if database.may_have_expired(now_ms) and (
            len(deadlines.next_swept(now_ms, SWEEP_KEYS)) == SWEEP_KEYS
            or len(deadlines.just_expired(now_ms, SWEEP_KEYS)) == SWEEP_KEYS
            or database.expiring_hashes().earliest_ms < now_ms - 1_000
        ):
            return True
    return False
