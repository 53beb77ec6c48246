"""INFO counters survive the installation of a leader's snapshot."""

from respkv.base.clock import SeededRng
from respkv.data.keyspace.snapshots.state import dump_state, load_state
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.replication.replica.one_voter import OneVoter, RecordingClient


def test_counters_survive_an_installed_snapshot() -> None:
    node = OneVoter(FaultyDisk(SeededRng(1)))
    replica = node.replica
    client = RecordingClient()
    node.write(client, b"SET", b"gone", b"1", b"PX", b"1")
    node.write(client, b"SET", b"key", b"1")
    replica.keyspace.lookup(b"key")
    for _ in range(30):
        node.tick()
    assert (replica.keyspace.local.stats.hits, replica.keyspace.local.stats.expired) == (1, 1)
    snapshot = load_state(list(dump_state(replica.keyspace)))
    replica.snapshot_installed(snapshot, replica.applied_index + 1, replica.applied_term)
    assert (replica.keyspace.local.stats.hits, replica.keyspace.local.stats.expired) == (1, 1)
