"""A read that needs no ReadIndex round of its own still sees every acknowledged write."""

from respkv.data.keyspace.snapshots.state import dump_state, load_state
from tests.harness.simulated import SimulatedReplicatedCluster


def test_a_read_waits_while_a_rebuilt_replica_replays_the_clients_write(
    group: SimulatedReplicatedCluster,
) -> None:
    follower = group.followers()[0]
    replica = follower.machine.node.replica
    group.advance(0.5)
    snapshot = list(dump_state(replica.keyspace)), replica.applied_index, replica.applied_term
    client = follower.raw_client()
    client.send_bytes(b"WATCH key\r\nSET key new\r\nWAIT 9 500\r\nGET key\r\n")
    assert client.replies(2) == [b"OK", b"OK"]  # WATCH has taken a round
    replica.state.mark_lost()
    replica.awaits_record = True  # the pause stands for a long replay
    replica.state_rebuilt(
        load_state(snapshot[0], replica.keyspace.backing.another()), *snapshot[1:]
    )
    group.advance(0.6)
    replica.awaits_record = False
    replica.log_writer.touch(replica)
    assert client.replies(2)[1] == b"new"


def test_a_lease_read_waits_for_a_write_that_a_follower_has_acknowledged() -> None:
    with SimulatedReplicatedCluster("--read-consistency", "lease") as group:
        leader, reader = group.leader(), group.leader().raw_client()
        replica = leader.machine.node.replica
        assert leader.call("GET", "key") is None  # obtains the lease
        replica.awaits_record = True  # it applies nothing, as while it waits for the disk
        assert group.followers()[0].call("SET", "key", "new") == b"OK"
        reader.send("GET", "key")
        group.advance(0.1)
        replica.snapshot_recorded()
        assert reader.reply() == b"new"
