"""Coalesced read rounds: each partition still needs its own quorum, in its own term."""

from respkv.replication.consensus.configuration import Configuration
from respkv.replication.consensus.pair_heartbeat import PairMessage
from respkv.replication.consensus.pair_rounds import PairRounds
from tests.replication.consensus.nodes import Nodes


class Readers(Nodes):
    """Two partitions that node 1 leads and reads."""

    def __init__(self, size: int = 3) -> None:
        super().__init__(size, partitions=2)
        self.elect(1)
        self.leader = self.rounds_of(1)

    def rounds_of(self, node: int) -> PairRounds:
        rafts = self.pairs[node].rafts
        return PairRounds(node, rafts, lambda partition, message: rafts[partition].step(message))

    def read(self) -> dict[int, PairMessage]:
        """Begin a round in each partition; return the requests by recipient."""
        for partition, group in enumerate(self.groups):
            group[1].read_index(is_coalesced=True)
            self.leader.unsent.append(partition)
        return {request.recipient: request for request in self.leader.requests()}

    def answer(self, request: PairMessage) -> PairMessage:
        return self.rounds_of(request.recipient).handle_request(request)

    def confirmed_after(self, reply: PairMessage) -> list[int]:
        """Deliver a reply; return each partition's number of confirmed rounds so far."""
        self.leader.handle_reply(reply)
        for group in self.groups:
            group.collect()
        return [len(group.members[1].reads) for group in self.groups]


def test_a_follower_confirms_only_the_partitions_in_which_it_still_follows() -> None:
    nodes = Readers()
    nodes.groups[0].cut(1)
    nodes.groups[0].elect(2)
    assert nodes.confirmed_after(nodes.answer(nodes.read()[3])) == [0, 1]


def test_a_late_reply_confirms_no_later_round() -> None:
    nodes = Readers()
    late = nodes.answer(nodes.read()[2])
    nodes.read()
    assert nodes.confirmed_after(late) == nodes.confirmed_after(late) == [1, 1]


def test_a_reply_to_an_earlier_process_confirms_nothing() -> None:
    nodes = Readers()
    late = nodes.answer(nodes.read()[2])
    nodes.restart(1)
    nodes.elect(1)
    nodes.leader = nodes.rounds_of(1)
    nodes.read()
    assert nodes.confirmed_after(late) == [0, 0]


def test_rounds_go_to_the_fastest_quorum_and_duplicates_do_not_count() -> None:
    nodes = Readers(5)
    requests = nodes.read()
    replies = [nodes.answer(requests[peer]) for peer in (5, 5, 3, 2)]
    assert [nodes.confirmed_after(reply)[0] for reply in replies] == [0, 0, 1, 1]
    assert sorted(nodes.read()) == [3, 5]


def test_a_removed_voter_does_not_count_and_the_round_is_sent_again() -> None:
    nodes = Readers()
    nodes.confirmed_after(nodes.answer(nodes.read()[3]))
    nodes.groups[0][1].propose_configuration(Configuration([1, 2], [3]))
    assert nodes.confirmed_after(nodes.answer(nodes.read()[3])) == [1, 2]
    while nodes.leader.may_resend():
        nodes.leader.resend()
    [request] = nodes.leader.requests()
    assert nodes.confirmed_after(nodes.answer(request)) == [2, 2]
