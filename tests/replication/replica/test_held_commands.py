"""How long a forwarding follower holds commands while there is no leader."""

from respkv.base.clock import SeededRng
from respkv.base.entry import NOOP, Entry
from respkv.replication.consensus.messages import APPEND, HEARTBEAT, Message
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.replication.replica.one_voter import OneVoter, RecordingClient

LEADER = 2


def test_the_hold_time_starts_when_the_leader_is_lost() -> None:
    node = OneVoter(FaultyDisk(SeededRng(1)), follower=LEADER)
    replica = node.replica
    replica.enable_forwarding(1)
    term = replica.raft.term + 1
    first = Entry(term, 1, node.now, b"", NOOP)
    replica.step(Message(APPEND, LEADER, 1, term, commit=1, entries=[first]))
    for _ in range(2 * replica.hold_ms // 100):
        node.tick()
        replica.step(Message(HEARTBEAT, LEADER, 1, term, commit=1))
    client = RecordingClient()
    node.write(client, b"SET", b"key", b"value")
    while replica.raft.leader_id:
        node.tick()
    lost_ms = node.now
    while not client.closed:
        node.tick()
    assert node.now - lost_ms == replica.hold_ms
