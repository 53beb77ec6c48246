"""WAITAOF: finds out which nodes have fsynced a client's writes, and makes them do so.

Raft's acknowledgements cannot tell: under `appendfsync everysec` or `no`, a node acknowledges
entries that it has only written, and each node has its own policy. So every node is asked.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.errors import CommandError
from respkv.data.commands.arguments import int64_or_none, parse_int64
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Argv
from respkv.replication.replica.replica import Replica
from respkv.server.node.clients.wait import parse_wait_ms
from respkv.server.runtime.loop import Loop
from respkv.server.runtime.node_runtime import NodeRuntime

# The RPC. Each argument is an entry, as "partition term index"; the reply lists those on disk.
FSYNC: Final = b"FSYNC"
POLL_SECONDS: Final = 0.001  # for a local fsync
RETRY_SECONDS_MIN: Final = 0.002  # for peers that lack an entry
RETRY_SECONDS_MAX: Final = 0.2

Call = Callable[[list[int], Argv, Callable[[dict[int, Reply]], None]], None]


def parse_waitaof(argv: Argv) -> tuple[int, int, int]:
    """Return numlocal, numreplicas and the timeout; raise CommandError if one is invalid."""
    local, replicas = parse_int64(argv[1]), int64_or_none(argv[2])
    if local not in (0, 1):
        raise CommandError(b"ERR value is out of range, value must between 0 and 1")
    if replicas is None or replicas < 0:
        raise CommandError(b"ERR value is out of range, must be positive")
    return local, replicas, parse_wait_ms(argv[3])


def _term_from(replica: Replica, index: int) -> int:
    """Return the term of the entry at `index`, or that of the snapshot which covers it.

    A snapshot of some term has all earlier entries of that term, since one leader appended them.
    """
    return replica.raft.term_at(max(index, replica.raft.log.base_index))


class FsyncChecks:
    """Syncs this node's log on request."""

    def __init__(
        self,
        runtime: NodeRuntime,
        loop: Loop,
        replicas: Callable[[], list[Replica]],
        peers: Callable[[], list[int]],
        call: Call,
    ) -> None:
        self.peers = peers  # returns those that are reachable
        self.call = call
        self.loop = loop
        self.replicas = replicas
        self._runtime = runtime
        self._waiting: list[tuple[int, Callable[[], None]]] = []  # with the LSN that each needs

    def is_synced(self) -> bool:
        """Return whether all entries that Raft counts as persisted are really on disk."""
        return self._runtime.wal.durable_lsn >= self._runtime.log_writer.unawaited_lsn

    def sync(self, then: Callable[[], None]) -> None:
        """Call `then` once the entries that are persisted by now are on disk."""
        self._waiting.append((self._runtime.log_writer.unawaited_lsn, then))
        if len(self._waiting) == 1:
            self.loop.call_soon(self._poll)

    def _poll(self) -> None:
        waiting, durable_lsn = self._waiting, self._runtime.wal.durable_lsn
        self._waiting = [(lsn, then) for lsn, then in waiting if lsn > durable_lsn]
        if self._waiting:
            self._runtime.log_writer.sync_unawaited()
            self.loop.call_later(POLL_SECONDS, self._poll)
        for lsn, then in waiting:
            if lsn <= durable_lsn:
                then()

    def handle_request(self, _: int, argv: Argv, answered: Callable[[Reply], None]) -> None:
        """Serve a peer's FSYNC, whose entries are committed."""
        replicas = {replica.partition: replica for replica in self.replicas()}
        held = []
        for entry in argv[1:]:
            partition, term, index = map(int, entry.split())
            replica = replicas.get(partition)
            if replica is None or replica.awaits_record or replica.raft.persisted_index < index:
                continue
            if term:
                is_held = _term_from(replica, index) == term
            else:
                is_held = replica.raft.commit_index >= index
            if is_held:
                held.append(entry)
        self.sync(partial(answered, held))


class FsyncWait:
    """One WAITAOF. Only `progress` sends requests, so they end when the client stops waiting."""

    def __init__(
        self,
        checks: FsyncChecks,
        written: dict[int, int],
        local: int,
        replicas: int,
        changed: Callable[[], None],
    ) -> None:
        """`written` has the client's last index by partition. `changed` calls `progress`."""
        self._checks = checks
        self._wanted = local, replicas
        self._changed = changed
        # Without writes, the replicas of one partition count, preferably of one that is led here.
        led = [replica.partition for replica in checks.replicas() if replica.leads]
        local_partitions = [replica.partition for replica in checks.replicas()]
        partitions = list(written) or [min(led or local_partitions, default=0)]
        self._holders: dict[int, set[int]] = {partition: set() for partition in partitions}
        self._asked: set[int] = set()  # the peers whose reply is outstanding
        self._is_due = True
        self._retry_seconds = RETRY_SECONDS_MIN
        self._written = written
        self._is_local = self._awaits_disk = False

    def progress(self) -> tuple[Reply, bool]:
        """Return the reply so far, and whether it is enough; if not, ask the peers when due."""
        if not (self._is_local or self._awaits_disk):
            self._check_local()
        local, replicas = int(self._is_local), min(map(len, self._holders.values()))
        if replicas < self._wanted[1] and self._is_due:
            self._ask_peers()
        return [local, replicas], local >= self._wanted[0] and replicas >= self._wanted[1]

    def _check_local(self) -> None:
        """A write may be answered before this node has it on disk, if a quorum of others has."""
        checks = self._checks
        is_persisted = all(
            each.raft.persisted_index >= self._written.get(each.partition, 0)
            for each in checks.replicas()
        )
        self._is_local = is_persisted and checks.is_synced()
        if not self._is_local and any(self._wanted):
            self._awaits_disk = True
            if is_persisted:
                checks.sync(self._synced)
            else:
                checks.loop.call_later(POLL_SECONDS, self._check_again)

    def _check_again(self) -> None:
        self._awaits_disk = False
        self._changed()

    def _ask_peers(self) -> None:
        self._is_due = False
        self._checks.loop.call_later(self._retry_seconds, self._retry)
        self._retry_seconds = min(2 * self._retry_seconds, RETRY_SECONDS_MAX)
        wanted = self._entries()
        for peer in self._checks.peers():
            entries = [wanted[at] for at, holders in self._holders.items() if peer not in holders]
            if entries and peer not in self._asked:
                self._asked.add(peer)
                self._checks.call([peer], [FSYNC, *entries], partial(self._answered, peer))

    def _entries(self) -> dict[int, bytes]:
        """Return, by partition, an entry that only a log with the client's writes can have.

        It is of the last applied term, because a peer forgets earlier terms when it compacts its
        log. The term is 0 if the client has not written, or if the replica has moved away.
        """
        entries = {at: b"%d 0 %d" % (at, self._written.get(at, 0)) for at in self._holders}
        for replica in self._checks.replicas():
            if (at := replica.partition) in self._written:
                index = max(self._written[at], replica.synced_index)
                entries[at] = b"%d %d %d" % (at, _term_from(replica, index), index)
        return entries

    def _answered(self, peer: int, replies: dict[int, Reply]) -> None:
        self._asked.remove(peer)
        held = replies.get(peer)
        for entry in held if isinstance(held, list) else ():
            self._holders[int(entry.split()[0])].add(peer)
        self._changed()

    def _retry(self) -> None:
        self._is_due = True
        self._changed()

    def _synced(self) -> None:
        self._is_local = True
        self._changed()
