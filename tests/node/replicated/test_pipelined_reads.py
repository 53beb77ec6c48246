"""A read that an earlier ReadIndex round has confirmed still follows its client's writes."""

from respkv.keyspace.keyspace import Keyspace
from tests.harness.simulated import SimulatedReplicatedCluster


def test_a_read_waits_while_a_rebuilt_replica_replays_the_clients_write(
    group: SimulatedReplicatedCluster,
) -> None:
    follower = group.followers()[0]
    replica = follower.machine.node.replica
    group.advance(0.5)
    snapshot = list(replica.keyspace.dump()), replica.applied_index, replica.applied_term
    client = follower.raw_client()
    client.socket.sendall(b"WATCH key\r\nSET key new\r\nWAIT 9 500\r\nGET key\r\n")
    assert client.replies(2) == [b"OK", b"OK"]  # WATCH has taken a round
    replica.lost_state = replica.wants_pause = True  # the pause stands for a long replay
    replica.state_rebuilt(Keyspace.load(snapshot[0]), *snapshot[1:])
    group.advance(0.6)
    replica.wants_pause = False
    replica.log_writer.touch(replica)
    assert client.replies(2)[1] == b"new"
