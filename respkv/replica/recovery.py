"""Rebuilds a replica at startup from its snapshot and its recovered WAL state."""

from respkv.consensus.configuration import Configuration, decode_configuration
from respkv.consensus.raft import Raft
from respkv.keyspace.keyspace import Keyspace
from respkv.log.damage import LogDamaged
from respkv.log.files import FileSystem
from respkv.log.partition import RecoveredPartition
from respkv.log.wal import Wal
from respkv.replica.log_writer import LogWriter
from respkv.replica.replica import Replica
from respkv.replica.runtime import Peers, Runtime
from respkv.replica.snapshots.builder import load_latest
from respkv.steps import Steps


def recovering_replica(
    fs: FileSystem,
    directory: str,
    wal: Wal,
    log_writer: LogWriter,
    runtime: Runtime,
    peers: Peers,
    partition: int,
    node_id: int,
    voters: list[int],
    databases: int,
) -> Steps[Replica]:
    """Load the partition's snapshot, one chunk per step, and return its replica.

    The replica reads the entries after the snapshot from disk once they are known to be committed.
    `voters` are the partition's initial voters.

    Raises:
        LogDamaged: the snapshot that the log relies on is missing or corrupt.
    """
    found = wal.recovered.get(partition) or RecoveredPartition(partition)
    keyspace, index, term = Keyspace(databases), 0, 0
    if found.snapshot_index:
        keyspace, index, term = yield from load_latest(
            fs, directory, partition, found.snapshot_index, databases
        )
    if (index, term) != (found.snapshot_index, found.snapshot_term):
        raise LogDamaged(
            directory,
            0,
            f"the log starts after snapshot {found.snapshot_term}.{found.snapshot_index} of "
            f"partition {partition}, which is missing",
        )
    raft = Raft(
        node_id,
        voters,
        found.term,
        found.vote,
        found.snapshot_index,
        found.snapshot_term,
        found.outline,
        runtime.rng,
        _configuration(found),
        on_disk=True,
    )
    raft.log_time_ms = max(raft.log_time_ms, keyspace.now_ms)
    return Replica(partition, raft, keyspace, (index, term), log_writer, runtime, peers)


def _configuration(found: RecoveredPartition) -> Configuration | None:
    """Return the configuration as of the snapshot, or None if it is still the initial one."""
    known = [payload for index, payload in found.configurations if index <= found.snapshot_index]
    return decode_configuration(known[-1]) if known else None
