"""What a follower's clients hear of commands that went through the leader's log."""

from typing import Any

from respkv.clock import SeededChance
from respkv.commands.table import resolve
from respkv.consensus.election_timer import ELECTION_TIMEOUT_TICKS
from respkv.consensus.messages import (
    APPEND,
    APPEND_REPLY,
    COMMITTED,
    READ,
    TRANSFER_REQUEST,
    VOTE_REPLY,
    Message,
)
from respkv.entry import FORWARDED, NOOP, VOID, Entry
from respkv.keyspace.keyspace import Keyspace
from respkv.replica.protocol.forward import (
    RESENT_AFTER_TICKS,
    UNANSWERED_MAX,
    Forward,
    Origin,
    with_origin,
)
from respkv.simulation.faulty_disk import FaultyDisk
from tests.replica.one_voter import HandClient, OneVoter

LEADER = 2


class Follower(OneVoter):
    """A replica that follows; the test is its leader."""

    def __init__(self) -> None:
        self.sent: list[Any] = []
        super().__init__(FaultyDisk(SeededChance(1)), follower=LEADER)
        self.replica.forward_as(1)
        self.term = self.replica.raft.term
        self.last = (0, 0)  # index and term
        self.elect()

    def send(self, message: Any) -> None:
        """Keep it."""
        self.sent.append(message)

    def elect(self) -> None:
        """A leader begins the next term."""
        self.term += 1
        self.append((b"", NOOP))

    def append(self, *entries: tuple[bytes, int]) -> None:
        """Send entries that are committed."""
        index, term = self.last
        made = [
            Entry(self.term, index + number, self.now, payload, kind)
            for number, (payload, kind) in enumerate(entries, 1)
        ]
        self.last = (index + len(made), self.term)
        self.step(APPEND, index=index, log_term=term, commit=self.last[0], entries=made)

    def step(self, kind: int, **fields: Any) -> None:
        """Send one message."""
        self.replica.step(Message(kind, LEADER, 1, self.term, **fields))
        self.turns()

    def install(self, index: int) -> None:
        """Send a snapshot without keys that ends in this term."""
        self.last = (index, self.term)
        self.append()
        assert self.replica.raft.install_snapshot(index, self.term, self.now)
        self.replica.snapshot_installed(Keyspace(1), index, self.term)
        self.log_writer.add_snapshot(0, index, self.term, self.replica.snapshot_recorded)
        self.turns()

    def lead(self) -> None:
        """The replica wins the next term."""
        self.replica.raft.campaign()
        self.log_writer.touch(self.replica)
        self.turns()
        self.term = self.replica.raft.term
        self.step(VOTE_REPLY)

    def forwarded(self) -> list[tuple[bytes, int]]:
        """Take what was forwarded, as the leader's log has it."""
        batches = [each for each in self.sent if type(each) is Forward]
        self.sent = [each for each in self.sent if type(each) is not Forward]
        return [
            (with_origin(1, each.start, each.number, each.payload), FORWARDED) for each in batches
        ]

    def read(self, client: HandClient, *argv: bytes) -> None:
        """Submit a read and end the turn."""
        self.replica.begin_input()
        self.replica.submit_read(client, resolve(list(argv)), [list(argv)])
        self.turns()

    def confirm_reads(self) -> None:
        """Answer the last question how far the copy must be."""
        asked = [each for each in self.sent if type(each) is Message and each.kind == READ]
        self.step(COMMITTED, index=self.last[0], context=asked[-1].context)


def test_a_read_does_not_overtake_an_earlier_one_when_the_leader_changes() -> None:
    node = Follower()
    client = HandClient()
    node.write(client, b"SET", b"key", b"value")
    node.forwarded()  # on its way, and lost
    node.read(client, b"GET", b"key")
    node.confirm_reads()
    node.read(client, b"EXISTS", b"key")
    assert client.replies == []  # they come after the write
    node.elect()
    while batches := node.forwarded():
        node.append(*batches)
    assert client.replies == [b"+OK\r\n", b"$5\r\nvalue\r\n", b":1\r\n"]


def test_a_batch_is_applied_once_although_the_refusal_of_the_one_before_is_lost() -> None:
    node = Follower()
    refused, taken = HandClient(), HandClient()
    node.write(refused, b"APPEND", b"key", b"refused")
    node.write(taken, b"APPEND", b"key", b"taken")
    _, second = node.forwarded()
    node.append(second)
    assert refused.replies[0].startswith(b"-TRYAGAIN the leader refused this")
    assert taken.replies == [b":5\r\n"]
    node.elect()
    assert node.forwarded() == []


def test_who_sent_what_ends_every_process_is_told_so_and_others_go_on() -> None:
    node = Follower()
    fatal, other = HandClient(), HandClient()
    node.write(fatal, b"SET", b"key", b"fatal")
    node.write(other, b"GETSET", b"key", b"other")
    first, second = node.forwarded()
    node.append(first, second, (b"%d" % (node.last[0] + 1), VOID))
    assert fatal.replies[0].startswith(b"-ERR this has ended the process of every node")
    assert other.replies == [b"$-1\r\n"]
    node.elect()
    assert node.forwarded() == []


def test_a_leader_with_a_backlog_applies_its_lost_write_once_and_before_later_ones() -> None:
    node = Follower()
    client = HandClient()
    replica, raft = node.replica, node.replica.raft
    node.lead()
    kept = node.last = (raft.last_index, node.term)
    node.write(client, b"APPEND", b"key", b"first")
    node.term += 1
    instead = Entry(node.term, kept[0] + 1, node.now, b"", NOOP)
    replica._awaits_record = True  # so that it is still behind when it leads again
    node.step(APPEND, index=kept[0], log_term=kept[1], commit=kept[0], entries=[instead])
    node.lead()
    replica.snapshot_recorded()
    node.turns()
    node.write(client, b"APPEND", b"key", b"second")
    for _ in range(3):
        node.step(APPEND_REPLY, index=raft.last_index)
    assert client.replies == [b":5\r\n", b":11\r\n"]


def test_what_a_leader_has_lost_is_handed_on_after_a_snapshot_of_a_later_term() -> None:
    node = Follower()
    client = HandClient()
    node.lead()
    node.write(client, b"APPEND", b"key", b"once")
    node.term += 1
    node.install(node.replica.raft.last_index - 1)
    node.append(*node.forwarded())
    assert client.replies == [b":4\r\n"]


def numbers(batches: list[tuple[bytes, int]]) -> list[int]:
    return [Origin(payload).number for payload, _ in batches]


def test_batches_count_from_one_after_a_snapshot_of_a_later_term() -> None:
    node = Follower()
    node.write(HandClient(), b"SET", b"key", b"old")
    node.append(*node.forwarded())
    node.term += 1
    node.install(20)
    node.write(HandClient(), b"SET", b"key", b"new")
    assert numbers(node.forwarded()) == [1]  # the leader would take no other


def test_the_leader_does_not_wait_for_batches_that_were_given_up_for_a_snapshot() -> None:
    node = Follower()
    lost, client = HandClient(), HandClient()
    for _ in range(UNANSWERED_MAX):
        node.write(lost, b"APPEND", b"key", b"lost")
    node.install(20)
    assert lost.closed
    node.write(client, b"APPEND", b"key", b"new")
    node.forwarded()  # out of turn
    for _ in range(RESENT_AFTER_TICKS):
        node.tick()
    batches = node.forwarded()
    assert numbers(batches) == list(range(1, UNANSWERED_MAX + 2))
    node.append(*batches)
    assert client.replies == [b":3\r\n"]


def test_a_wait_whose_time_is_up_while_the_leader_changes_ends() -> None:
    node = Follower()
    client = HandClient()
    node.write(client, b"BLPOP", b"key", b"1")
    node.append(*node.forwarded())
    client.waits[0].end(b"TIMEOUT")
    node.turns()
    node.forwarded()  # lost with the leader
    node.elect()
    while batches := node.forwarded():
        node.append(*batches)
    assert client.replies == [b"*-1\r\n"]


def test_a_quiet_leader_writes_again_when_its_successor_never_takes_over() -> None:
    node = Follower()
    client = HandClient()
    raft = node.replica.raft
    node.lead()
    raft.paired = True  # as on a node: at rest no message comes for this replica
    node.step(APPEND_REPLY, index=raft.last_index)

    def rest() -> None:
        for _ in range(2 * ELECTION_TIMEOUT_TICKS):
            raft.follower_lives(LEADER, node.term)
            node.tick()

    rest()
    node.step(TRANSFER_REQUEST)
    assert raft.is_handing_over
    node.write(client, b"SET", b"key", b"value")
    rest()
    node.step(APPEND_REPLY, index=raft.last_index)
    assert client.replies == [b"+OK\r\n"]
