"""What a follower's clients hear of commands that went through the leader's log."""

from typing import Any

from respkv.clock import SeededChance
from respkv.commands.table import resolve
from respkv.consensus.messages import APPEND, COMMITTED, READ, Message
from respkv.entry import FORWARDED, NOOP, VOID, Entry
from respkv.replica.forwarding import Forward, with_origin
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
