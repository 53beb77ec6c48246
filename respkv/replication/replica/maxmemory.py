"""Enforces maxmemory: evicts keys or refuses writes when a node's data exceeds the limit.

After each turn the guard compares estimated memory use with the limit. The estimate covers the data
(`keyspace/types/memory_estimate.py`) and the commands waiting to be applied. Above the limit,
leaders log evictions in rounds. Commands that may need memory are refused if no key can be evicted,
and wait for admission if eviction is behind. One turn's commands may therefore exceed the
limit. Only the leader's memory counts: followers apply whatever it has logged.

A cluster node also has replicas of partitions that other nodes lead. Each leader evicts its share
of the excess and relies on the other leaders for theirs. Evictions in flight count as done
(`ExpectedEvictions`); otherwise every turn would evict again until they are applied.

A change feed with the default retention never causes an eviction or a refusal. It is trimmed to the
memory that the data leaves, but keeps a minimum above the limit: a cache is always full.
"""

from collections.abc import Callable
from contextlib import suppress
from operator import itemgetter
from typing import Final

from respkv.base.clock import Clock, Rng
from respkv.data.commands.streams.feed import is_trimmed_for_memory
from respkv.data.keyspace.eviction import (
    Sampled,
    choose_victims,
    has_victims,
    probe_victims,
    sample_victims,
)
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.packing import pack_some
from respkv.data.keyspace.types.memory_estimate import KEYSPACE_BYTES, memory_of
from respkv.data.storage.damage import RecordDamaged
from respkv.replication.replica.core.base import internal_command
from respkv.replication.replica.refusals import OUT_OF_MEMORY
from respkv.replication.replica.replica import Replica

EVICTED_MAX: Final = 1_000  # keys per round; choosing and applying them takes a few milliseconds
EXCESS_MAX: Final = 8  # writers wait above limit + limit / 8, or + EXCESS_BYTES if more
EXCESS_BYTES: Final = 4 << 20
OWED_MS: Final = 1_000  # stop relying on a leader that has evicted nothing for this long
STUCK_MS: Final = 3_000  # writers wait only so long for an eviction that does not come
LIMIT_BYTES_PER_UNPACKED: Final = 128 << 10  # leaves small unpacked values 1 to 8 % of the limit
FEED_SHARE_MIN: Final = 16  # the change feed may always use limit / 16

NO_EVICTION: Final = "noeviction"


class ExpectedEvictions:
    """The bytes that another leader is expected to evict, as seen from the local replicas."""

    def __init__(self) -> None:
        self._bytes = 0
        self._evicted_bytes = 0  # total evicted by its partitions, as of the last `settle`
        self._progress_ms = 0

    def settle(self, evicted_bytes: int, now_ms: int) -> int:
        """Subtract the bytes evicted since the last call; return the bytes still expected."""
        if evicted_bytes != self._evicted_bytes:
            self._bytes = max(0, self._bytes - max(0, evicted_bytes - self._evicted_bytes))
            self._evicted_bytes = evicted_bytes
            self._progress_ms = now_ms
        elif now_ms - self._progress_ms > OWED_MS:
            self._bytes = 0
        return self._bytes

    def add(self, size: int, now_ms: int) -> None:
        """Expect the leader to evict `size` more bytes."""
        if not self._bytes:
            self._progress_ms = now_ms
        self._bytes += size


class MemoryGuard:
    """Enforces maxmemory across all replicas of a node; a `limit_bytes` of 0 means no limit."""

    def __init__(self, replicas: Callable[[], list[Replica]], rng: Rng, clock: Clock) -> None:
        self.limit_bytes = 0
        self.policy = NO_EVICTION
        self.samples = 5
        self.refusal = b""  # the error line while commands that may need memory are refused
        self.is_behind = False  # eviction works, but is far from the limit
        self._evicted_bytes = self._progress_ms = 0
        self._is_above_limit = False
        self._new_keys_refusal = b""
        self._allows_updates = False
        self.peak_bytes = 0
        self.victims_logged = 0  # as a leader; a replica's own count repeats old ones in a replay
        self.unpacked_surplus = 0  # values that must still be packed to get below the limit
        self._replicas = replicas
        self._rng = rng
        self._clock = clock
        self._evicting_bytes: dict[int, int] = {}  # logged here and not applied, by partition
        self._prefetching: set[int] = set()  # partitions whose next victims are being read
        self._prefetched: dict[int, list[Sampled]] = {}
        self._expected: dict[int, ExpectedEvictions] = {}  # by leader
        self._trimmed_at: dict[int, tuple[int, int]] = {}  # (events added, limit) by partition

    def used_bytes(self) -> int:
        """Return the estimated memory use of the data and of commands not yet applied."""
        used = 0
        for replica in self._replicas():
            used += replica.used_bytes() + replica.pending_bytes
        if used > self.peak_bytes:
            self.peak_bytes = used
        return used

    def limit(self, limit_bytes: int, policy: str, samples: int) -> None:
        """Set maxmemory, maxmemory-policy and maxmemory-samples, and enforce them at once."""
        self.limit_bytes = limit_bytes
        self.policy = policy
        self.samples = samples
        self.end_turn()

    def end_turn(self) -> None:
        """Decide whether to refuse growth during the next turn, and start evictions."""
        excess = self.used_bytes() - self.limit_bytes if self.limit_bytes else 0
        was_lagging, self.is_behind = self.is_behind or self._is_above_limit, False
        earlier_surplus, self.unpacked_surplus = self.unpacked_surplus, 0
        if excess > 0 and self._pack_surplus():
            excess = self.used_bytes() - self.limit_bytes
        if excess > 0:
            excess -= self._trim_feeds(excess)
        if excess <= 0:
            self.unpacked_surplus = 0
            self._prefetched.clear()
            self._refuse(False)
            return
        if self.unpacked_surplus and not 0 < earlier_surplus <= self.unpacked_surplus:
            return  # packing is making progress, and may yet remove the excess
        if self.policy == NO_EVICTION:
            self._refuse(True)
            return
        shrinking = [
            replica
            for replica in self._replicas()
            # Includes partitions that another leader evicts from
            if has_victims(replica.keyspace, self.policy)
        ]
        excess_max = max(self.limit_bytes // EXCESS_MAX, EXCESS_BYTES)
        is_lagging = not shrinking or excess > excess_max
        # The commands in flight count as used memory, and may bring keys that can be evicted.
        pending_bytes = 0 if shrinking else sum([each.pending_bytes for each in self._replicas()])
        is_hopeless = not shrinking and excess > pending_bytes
        self._refuse(is_lagging and (self._is_stuck(shrinking, was_lagging) or is_hopeless))
        self.is_behind = is_lagging and not self._is_above_limit
        with suppress(RecordDamaged):  # its replica steps down
            self._evict(shrinking, excess)

    def _is_stuck(self, replicas: list[Replica], was_lagging: bool) -> bool:
        now_ms = self._clock.monotonic_ms()
        evicted_bytes = sum([each.keyspace.local.evicted_bytes for each in replicas])
        if (
            not (was_lagging and replicas)
            or evicted_bytes != self._evicted_bytes
            or any([self._is_evicting(each) or each.keyspace.node.is_paused for each in replicas])
        ):
            self._evicted_bytes, self._progress_ms = evicted_bytes, now_ms
        return now_ms - self._progress_ms > STUCK_MS

    def _trim_feeds(self, excess: int) -> int:
        """Trim the default change feeds led here; return the bytes of all default feeds."""
        replicas = [each for each in self._replicas() if is_trimmed_for_memory(each.keyspace)]
        total = sum([each.keyspace.feed.stream.memory_bytes() for each in replicas])
        allowed = max(total - excess, self.limit_bytes // FEED_SHARE_MIN)
        if total <= allowed:
            return total
        allowed -= allowed // 8  # so that not every turn logs a trim
        for replica in replicas:
            stream = replica.keyspace.feed.stream
            state = (stream.entries_added, self.limit_bytes)
            if _may_remove(replica) and self._trimmed_at.get(replica.partition) != state:
                self._trimmed_at[replica.partition] = state
                keep = stream.length * allowed // total
                # A quiet partition keeps its events as long as they are within an equal share.
                if stream.memory_bytes() > allowed // len(replicas):
                    replica.log_internal(internal_command(b"RESPKV.TRIMFEED"), b"%d" % max(keep, 1))
        return total

    def _pack_surplus(self) -> bool:
        """Pack some values before keys are evicted or writes refused; return whether any were.

        A cache is always at its limit, so it may keep a share unpacked for its hot values.
        """
        replicas = self._replicas()
        found = False
        for replica in replicas:
            databases = replica.keyspace.databases.values()
            if any([database.unpacked_count() for database in databases]):
                share = 0
                if self.policy != NO_EVICTION and has_victims(replica.keyspace, self.policy):
                    share = self.limit_bytes // LIMIT_BYTES_PER_UNPACKED // len(replicas)
                found |= pack_some(databases, share, None)
                unpacked = sum([database.unpacked_count() for database in databases])
                self.unpacked_surplus += max(0, unpacked - share)
        return found

    def _evict(self, replicas: list[Replica], excess: int) -> None:
        """Evict the share of the partitions led here; other leaders evict theirs."""
        now_ms = self._clock.monotonic_ms()
        excess -= self._bytes_in_flight(replicas, now_ms)
        if excess <= 0:
            return
        shares = _shares(replicas, excess)
        own = wanted = logged = 0
        for replica, share in shares:
            if replica.serving:
                own += share
                if not self._is_evicting(replica):
                    wanted += share
        for replica, share in shares:
            if wanted > logged and _may_remove(replica) and not self._is_evicting(replica):
                evicting_bytes = self._evict_from(replica, min(share, wanted - logged))
                self._evicting_bytes[replica.partition] = evicting_bytes
                logged += evicting_bytes
                seconds = (self._clock.fast_monotonic_ms() - now_ms) / 1000
                replica.runtime.note_latency("eviction-cycle", seconds)
        # Only in proportion, or every leader would come to expect the whole excess from the others.
        for replica, share in shares:
            if logged and not replica.serving:
                self._expected[replica.raft.leader_id].add(share * min(logged, own) // own, now_ms)

    def _is_evicting(self, replica: Replica) -> bool:
        return replica.is_evicting or replica.partition in self._prefetching

    def _evict_from(self, replica: Replica, wanted: int) -> int:
        """Log an eviction, or first prefetch its victims; return the bytes that it will free."""
        keyspace, partition = replica.keyspace, replica.partition
        sampled = self._prefetched.pop(partition, [])
        victims = choose_victims(keyspace, self.policy, sampled, wanted)
        if not victims:
            sampled = sample_victims(
                keyspace, self.policy, self.samples, wanted, EVICTED_MAX, self._rng
            )
            probe = probe_victims(keyspace, sampled, wanted)
            if probe.cold:
                self._prefetching.add(partition)
                replica.runtime.prefetch(probe, lambda: self._end_prefetch(replica, sampled))
                return wanted
            victims = choose_victims(keyspace, self.policy, sampled, wanted)
        replica.evict(victims)
        self.victims_logged += len(victims)
        return _bytes_of(keyspace, victims)

    def _end_prefetch(self, replica: Replica, sampled: list[Sampled]) -> None:
        self._prefetching.remove(replica.partition)
        self._prefetched[replica.partition] = sampled
        replica.runtime.request_end_of_turn()

    def _bytes_in_flight(self, replicas: list[Replica], now_ms: int) -> int:
        """Return how many bytes the evictions in flight will free."""
        total = 0
        evicted: dict[int, int] = {}
        for replica in replicas:
            total += replica.keyspace.local.index_memory.evicted_bytes
            if not replica.serving:
                leader = replica.raft.leader_id
                evicted[leader] = evicted.get(leader, 0) + replica.keyspace.local.evicted_bytes
            elif self._is_evicting(replica):
                total += self._evicting_bytes.get(replica.partition, 0)
        for leader, evicted_bytes in evicted.items():
            total += self._expected.setdefault(leader, ExpectedEvictions()).settle(
                evicted_bytes, now_ms
            )
        return total

    def refuse_new_keys(self, error_line: bytes, allows_updates: bool) -> None:
        """Refuse growth whatever maxmemory is, until `error_line` is empty.

        With `allows_updates`, a single command whose keys all exist is still accepted.
        """
        self._new_keys_refusal, self._allows_updates = error_line, allows_updates
        self._refuse(self._is_above_limit)

    def _refuse(self, is_above_limit: bool) -> None:
        self._is_above_limit = is_above_limit
        refusal = OUT_OF_MEMORY if is_above_limit else self._new_keys_refusal
        if refusal or self.refusal:
            self.refusal = refusal
            for replica in self._replicas():
                replica.refusals.refuse_growth(refusal, self._allows_updates and not is_above_limit)


def _may_remove(replica: Replica) -> bool:
    return replica.serving and not replica.keyspace.node.is_paused


def _shares(replicas: list[Replica], excess: int) -> list[tuple[Replica, int]]:
    """Divide the excess by partition size, largest first, as one key may exceed a share."""
    sizes = [
        (max(1, replica.keyspace.used_bytes() - KEYSPACE_BYTES), replica) for replica in replicas
    ]
    sizes.sort(key=itemgetter(0), reverse=True)
    total = sum([size for size, _ in sizes])
    return [(replica, excess * size // total + 1) for size, replica in sizes]


def _bytes_of(keyspace: Keyspace, keys: list[tuple[int, bytes]]) -> int:
    return sum([memory_of(key, keyspace.databases[db].located(key).value) for db, key in keys])
