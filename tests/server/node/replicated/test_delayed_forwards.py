"""A forwarded write that is delayed across changes of the leader."""

from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedReplicatedCluster


def transfer(nodes, old, new) -> None:
    replica, successor = old.machine.node.replica, new.machine.node.replica
    replica.raft.transfer(successor.raft.node_id)
    old.machine.guard(lambda: replica.log_writer.touch(replica))
    nodes.advance(0.06)
    assert successor.leads


def test_a_write_runs_once_although_its_first_leader_leads_again_when_it_arrives() -> None:
    """It arrives before its deadline, so only its term shows that it was sent elsewhere too."""
    with SimulatedReplicatedCluster() as nodes:
        second, (first, sender) = nodes.leader(), nodes.followers()
        client = InlineClient(sender)
        transfer(nodes, second, first)  # so the write gets the first number of a term
        nodes.stall(sender, first, 0.2)
        client.send_all("INCR count")
        nodes.advance(0.01)
        transfer(nodes, first, second)
        transfer(nodes, second, first)
        assert client.reply() == 1
        nodes.advance(0.5)
        assert client("GET count") == b"1"
