"""Logs the removal of expired keys and hash fields, which emits their events and invalidations.

Only an entry removes anything, and only what has expired by its time. So each replica emits an
event exactly once, however often, and by whichever node, the removal is requested.
"""

from collections.abc import Callable, Iterable
from typing import Final

from respkv.replication.replica.core.base import ReplicaBase, internal_command
from respkv.replication.replica.prefetch import CommandProbe, PrefetchWait, read_swept
from respkv.replication.replica.runtime import Runtime

SWEEP_KEYS: Final = 500  # expired keys removed per entry: 1 to 2 ms to apply
NAMED_BYTES_MAX: Final = 4_096  # a longer key is not copied into the log, but left to RESPKV.SWEEP


class Expirer:
    """Has at most one sweep in flight, and one removal of what reads have found expired."""

    def __init__(self, runtime: Runtime) -> None:
        self._wait = PrefetchWait(runtime)
        self.sweep_serial = 0  # of the batch with the last sweep
        self._seen_serial = 0
        self._announced = 0  # expired keys and fields
        self._sweep_command = internal_command(b"RESPKV.SWEEP")
        self._expire_command = internal_command(b"RESPKV.EXPIRE")

    def sweep(self, replica: ReplicaBase, now_ms: int, retry: Callable[[], None]) -> None:
        """As the leader, log the removal of some of what has expired by `now_ms`.

        RESPKV.SWEEP covers fields, and the keys of past windows. Those of the current window are
        not sorted, so the leader finds them and names them. If some of the keys are cold, nothing
        is logged, and `retry` is called once they have been read.
        """
        keyspace = replica.keyspace
        if self.sweep_serial > replica.proposals.done_serial:
            return
        if keyspace.imports.is_open() or keyspace.node.is_paused:
            return
        deadline_ms = keyspace.next_deadline_ms()
        has_past_window = deadline_ms is not None and deadline_ms < now_ms
        has_fields = False
        due: list[tuple[int, int]] = []  # databases and positions
        for db, database in keyspace.databases.items():
            if database.size() and database.may_have_expired(now_ms):
                has_fields |= database.expiring_hashes().earliest_ms < now_ms
                if not has_past_window:
                    positions = database.deadlines.just_expired(now_ms, SWEEP_KEYS - len(due))
                    due += [(db, position) for position in positions]
        if self._wait.needs_probe() and (has_past_window or has_fields or due):
            probe = CommandProbe(keyspace.databases, 0)
            probe.add_sweep(SWEEP_KEYS, now_ms)
            for db, position in due:
                keyspace.databases[db].probe_position(position, probe)
            self._wait.begin(probe, retry)
        if self._wait.is_waiting:
            return
        if replica.runtime.storage.read_error_ticks:
            read_swept(keyspace, SWEEP_KEYS, now_ms)
        keys = [(db, keyspace.databases[db].key_at(position)) for db, position in due]
        named = [(db, key) for db, key in keys if key is not None]
        needs_sweep = has_past_window or has_fields or keyspace.requests.has_expired(now_ms)
        if needs_sweep:
            replica.log_internal(self._sweep_command, b"%d" % SWEEP_KEYS)
        if self._log_named(replica, named) or needs_sweep:
            self.sweep_serial = replica.proposals.current.serial

    def remove_seen(self, replica: ReplicaBase) -> bool:
        """Log the removal of `LocalState.seen_expired`; return False if that gets no entry now."""
        if self._seen_serial > replica.proposals.done_serial:
            return False
        seen = replica.keyspace.local.seen_expired
        may_log = replica.leads or (replica.routing.forwards_writes and replica.follows)
        if may_log and not replica.keyspace.node.is_paused and self._log_named(replica, seen):
            self._seen_serial = replica.proposals.current.serial
        seen.clear()
        return self._seen_serial > replica.proposals.done_serial

    def announce(self, replica: ReplicaBase) -> None:
        """Have followers apply new removals now: their clients wait for the events too."""
        removed = replica.keyspace.local.stats.expired + replica.keyspace.local.stats.expired_fields
        if removed != self._announced and not replica.is_ahead:
            self._announced = removed
            replica.raft.broadcast_commit()
            replica.log_writer.touch(replica)

    def _log_named(self, replica: ReplicaBase, named: Iterable[tuple[int, bytes]]) -> bool:
        """Log RESPKV.EXPIRE for (database, key) pairs; return whether anything was logged."""
        by_database: dict[int, list[bytes]] = {}
        for db, key in named:
            if len(key) <= NAMED_BYTES_MAX:
                by_database.setdefault(db, []).append(key)
        for db, keys in by_database.items():
            replica.log_internal(self._expire_command, b"%d" % db, *keys)
        return bool(by_database)
