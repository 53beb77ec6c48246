"""The messages and the time that linearizable reads take between whole nodes."""

from collections.abc import Callable

from respkv.replication.consensus.messages import COMMITTED, Message
from respkv.replication.consensus.pair_heartbeat import CONFIRM, CONFIRMED, PairMessage
from respkv.replication.replica.protocol.codec import PeerMessage
from respkv.testing.simulation.peers import Frame
from respkv.testing.simulation.world import MILLISECOND
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster

Carry = Callable[[int, list[tuple[int, PeerMessage]]], None]


def record_messages(nodes: SimulatedCluster) -> list[PeerMessage]:
    """Return a list that receives all messages that the nodes send from now on."""
    sent: list[PeerMessage] = []

    def recording(carry: Carry) -> Carry:
        def record(number: int, messages: list[tuple[int, PeerMessage]]) -> None:
            sent.extend(message for _, message in messages)
            carry(number, messages)

        return record

    for node in nodes.nodes:
        node.machine.carry = recording(node.machine.carry)  # type: ignore[method-assign,assignment]
    return sent


def test_one_message_each_way_serves_all_partitions_and_a_frozen_peer_is_bypassed() -> None:
    with SimulatedCluster("--cluster-partitions", "12") as nodes:
        client = nodes.nodes[0].raw_client()
        reads = [("GET", key) for key in nodes.keys_led_by(nodes.nodes[0], 30)]
        sent, counts = record_messages(nodes), []
        for _ in range(9):
            sent.clear()
            assert client.pipeline(*reads) == [None] * 30
            counts.append(len(sent))
        assert sorted(counts)[4] == 2  # a few coincide with a tick
        kinds = {each.kind: each for each in sent if isinstance(each, PairMessage)}
        assert len(kinds[CONFIRM].rows) == len(kinds[CONFIRMED].rows) == 4

        [asked] = [each for each in nodes.nodes if each.machine.number == kinds[CONFIRM].recipient]
        asked.pause()
        began = nodes.world.now
        assert client.pipeline(*reads) == [None] * 30
        assert nodes.world.now - began < 15 * MILLISECOND


def test_a_restarted_follower_ignores_the_read_index_of_its_last_process() -> None:
    with SimulatedReplicatedCluster() as nodes:
        leader, follower = nodes.leader(), nodes.followers()[0]
        sent = record_messages(nodes)
        for _ in range(20):
            assert follower.call("GET", "key") is None
        late = [each for each in sent if isinstance(each, Message) and each.kind == COMMITTED][-1]
        follower.kill()
        nodes.start(follower)
        nodes.advance(1)  # until its log clock is set, its reads go through the log
        nodes.cut(follower)
        assert leader.call("SET", "key", "new") == b"OK"
        reader = follower.raw_client()
        reader.send("GET", "key")
        nodes.advance(0.01)
        follower.machine.receive(Frame(leader.machine.id, follower.machine.id, [(0, late)]))
        nodes.advance(0.01)
        nodes.heal()
        assert reader.reply() == b"new"
