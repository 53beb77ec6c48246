"""Write forwarding: the replies that a follower's clients receive, across leader changes."""

from typing import Any

import pytest

from respkv.base.clock import SeededRng
from respkv.base.entry import FORWARDED, NOOP, VOID, Entry
from respkv.data.commands.table import resolve
from respkv.data.keyspace.keyspace import Keyspace
from respkv.replication.consensus.election_timer import ELECTION_TIMEOUT_TICKS
from respkv.replication.consensus.messages import (
    APPEND,
    APPEND_REPLY,
    COMMITTED,
    READ,
    TRANSFER_REQUEST,
    VOTE_REPLY,
    Message,
)
from respkv.replication.replica.protocol.forward import (
    BEGUN,
    BUSY,
    MISSING,
    RESENT_AFTER_TICKS,
    UNPACED_MAX,
    Forward,
    ForwardAnswer,
    Origin,
    decode_forward,
    encode_forward,
    with_origin,
)
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.replication.replica.one_voter import OneVoter, RecordingClient

LEADER = 2


class Follower(OneVoter):
    """A follower replica; the test acts as its leader."""

    def __init__(self) -> None:
        self.sent: list[Any] = []
        super().__init__(FaultyDisk(SeededRng(1)), follower=LEADER)
        self.replica.enable_forwarding(1)
        self.term = self.replica.raft.term
        self.last = (0, 0)  # index and term
        self.elect()

    def send(self, message: Any) -> None:
        """Record the message."""
        self.sent.append(message)

    def elect(self) -> None:
        """Start the next term with the leader's no-op entry."""
        self.term += 1
        self.append((b"", NOOP))

    def append(self, *entries: tuple[bytes, int]) -> None:
        """Append and commit these entries."""
        index, term = self.last
        new_entries = [
            Entry(self.term, index + number, self.now, payload, kind)
            for number, (payload, kind) in enumerate(entries, 1)
        ]
        self.last = (index + len(new_entries), self.term)
        self.step(APPEND, index=index, log_term=term, commit=self.last[0], entries=new_entries)

    def step(self, kind: int, **fields: Any) -> None:
        """Deliver one message from the leader."""
        self.replica.step(Message(kind, LEADER, 1, self.term, **fields))
        self.turns()

    def install(self, index: int) -> None:
        """Install an empty snapshot that ends in the current term."""
        self.last = (index, self.term)
        self.append()
        assert self.replica.raft.install_snapshot(index, self.term, self.now)
        keyspace = Keyspace(1, self.replica.runtime.storage.new_backing(0))
        self.replica.snapshot_installed(keyspace, index, self.term)
        self.log_writer.add_snapshot(0, index, self.term, self.replica.snapshot_recorded)
        self.turns()

    def lead(self) -> None:
        """Make the replica the leader of the next term."""
        self.replica.raft.campaign()
        self.log_writer.touch(self.replica)
        self.turns()
        self.term = self.replica.raft.term
        self.step(VOTE_REPLY)

    def forwarded(self) -> list[tuple[bytes, int]]:
        """Pop the forwarded batches, encoded as they would be in the leader's log."""
        batches = [each for each in self.sent if type(each) is Forward]
        self.sent = [each for each in self.sent if type(each) is not Forward]
        return [
            (with_origin(1, each.start, each.number, each.payload), FORWARDED) for each in batches
        ]

    def read(self, client: RecordingClient, *argv: bytes) -> None:
        """Submit a read and end the turn."""
        self.replica.begin_input()
        self.replica.submit_read(client, resolve(list(argv)), [list(argv)])
        self.turns()

    def confirm_reads(self) -> None:
        """Answer the follower's last ReadIndex request."""
        asked = [each for each in self.sent if type(each) is Message and each.kind == READ]
        self.step(COMMITTED, index=self.last[0], context=asked[-1].context)


def test_a_read_does_not_overtake_an_earlier_one_when_the_leader_changes() -> None:
    node = Follower()
    client = RecordingClient()
    node.write(client, b"SET", b"key", b"value")
    node.forwarded()  # lost in flight
    node.read(client, b"GET", b"key")
    node.confirm_reads()
    node.read(client, b"EXISTS", b"key")
    assert client.replies == []  # the reads wait for the write
    node.elect()
    while batches := node.forwarded():
        node.append(*batches)
    assert client.replies == [b"+OK\r\n", b"$5\r\nvalue\r\n", b":1\r\n"]


def test_a_batch_is_applied_once_although_the_refusal_of_the_one_before_is_lost() -> None:
    node = Follower()
    refused, accepted = RecordingClient(), RecordingClient()
    node.write(refused, b"APPEND", b"key", b"refused")
    node.write(accepted, b"APPEND", b"key", b"taken")
    _, second = node.forwarded()
    node.append(second)
    assert refused.replies[0].startswith(b"-TRYAGAIN the leader refused this")
    assert accepted.replies == [b":5\r\n"]
    node.elect()
    assert node.forwarded() == []


def test_a_plain_write_that_a_failed_leader_had_begun_goes_to_one_more_leader() -> None:
    node, client = Follower(), RecordingClient()
    node.write(client, b"INCR", b"count")
    for _ in range(2):
        assert (len(node.forwarded()), client.replies) == (1, [])
        node.replica.handle_forward_answer(ForwardAnswer(LEADER, 1, node.term, 1, 1, BEGUN, b""))
        node.elect()
    assert node.forwarded() == []
    assert client.replies[0].startswith(b"-TRYAGAIN the leader was lost")


def test_the_sender_of_a_poison_entry_gets_an_error_and_others_succeed() -> None:
    node = Follower()
    poisoned, other = RecordingClient(), RecordingClient()
    node.write(poisoned, b"SET", b"key", b"fatal")
    node.write(other, b"GETSET", b"key", b"other")
    first, second = node.forwarded()
    node.append(first, second, (b"%d" % (node.last[0] + 1), VOID))
    assert poisoned.replies[0].startswith(b"-ERR this command crashed every node")
    assert other.replies == [b"$-1\r\n"]
    node.elect()
    assert node.forwarded() == []


def test_a_leader_with_a_backlog_applies_its_lost_write_once_and_before_later_ones() -> None:
    node = Follower()
    client = RecordingClient()
    replica, raft = node.replica, node.replica.raft
    node.lead()
    node.step(APPEND_REPLY, index=raft.last_index)
    retained = node.last = (raft.last_index, node.term)
    node.write(client, b"APPEND", b"key", b"first")
    node.term += 1
    instead = Entry(node.term, retained[0] + 1, node.now, b"", NOOP)
    replica.awaits_record = True  # so that it is still behind when it leads again
    node.step(
        APPEND, index=retained[0], log_term=retained[1], commit=retained[0], entries=[instead]
    )
    node.lead()
    replica.snapshot_recorded()
    node.turns()
    node.write(client, b"APPEND", b"key", b"second")
    for _ in range(3):
        node.step(APPEND_REPLY, index=raft.last_index)
    assert client.replies == [b":5\r\n", b":11\r\n"]


def test_a_deposed_leader_forwards_its_lost_write_after_a_snapshot_of_a_later_term() -> None:
    node = Follower()
    client = RecordingClient()
    node.lead()
    node.step(APPEND_REPLY, index=node.replica.raft.last_index)  # it proposes only after its no-op
    node.write(RecordingClient(), b"SET", b"other", b"at the snapshot's index")
    node.write(client, b"APPEND", b"key", b"once")
    node.term += 1
    node.install(node.replica.raft.last_index - 1)
    node.append(*node.forwarded())
    assert client.replies == [b":4\r\n"]


def numbers(batches: list[tuple[bytes, int]]) -> list[int]:
    return [Origin(payload).number for payload, _ in batches]


def test_batches_count_from_one_after_a_snapshot_of_a_later_term() -> None:
    node = Follower()
    node.write(RecordingClient(), b"SET", b"key", b"old")
    node.append(*node.forwarded())
    node.term += 1
    node.install(20)
    node.write(RecordingClient(), b"SET", b"key", b"new")
    assert numbers(node.forwarded()) == [1]  # the leader would accept no other number


def test_the_leader_does_not_wait_for_batches_abandoned_for_a_snapshot() -> None:
    node = Follower()
    lost, client = RecordingClient(), RecordingClient()
    for _ in range(UNPACED_MAX):
        node.write(lost, b"APPEND", b"key", b"lost")
    node.install(20)
    assert lost.closed
    node.write(client, b"APPEND", b"key", b"new")
    node.forwarded()  # out of sequence, so the leader drops it
    for _ in range(RESENT_AFTER_TICKS):
        node.tick()
    assert numbers(node.forwarded())[0] == 1  # probes
    answer = ForwardAnswer(LEADER, 1, node.term, 1, 1, MISSING, b"")
    answer.epoch = 1
    node.replica.handle_forward_answer(answer)
    batches = node.forwarded()
    assert numbers(batches) == list(range(1, UNPACED_MAX + 2))
    node.append(*batches)
    assert client.replies == [b":3\r\n"]


@pytest.mark.parametrize("is_overtaken", [False, True])
def test_a_busy_answer_that_an_entry_has_overtaken_refuses_nothing(is_overtaken) -> None:
    node = Follower()
    client = RecordingClient()
    node.write(client, b"APPEND", b"key", b"a")  # stands for the long script
    first = node.forwarded()
    if not is_overtaken:
        node.append(*first)  # so the script is that of another client
    node.write(client, b"APPEND", b"key", b"b")
    node.forwarded()
    answer = ForwardAnswer(LEADER, 1, node.term, 1, 2, BUSY, b"BUSY running a script")
    answer.epoch, answer.last_index = 1, node.last[0]
    if is_overtaken:
        node.append(*first)
    data = b"".join(encode_forward(0, answer))
    node.replica.handle_forward_answer(decode_forward(data, 0, len(data))[1])
    node.append(*node.forwarded())
    assert client.replies == [
        b":1\r\n",
        b":2\r\n" if is_overtaken else b"-BUSY running a script\r\n",
    ]


def test_a_blocked_call_times_out_during_a_leader_change() -> None:
    node = Follower()
    client = RecordingClient()
    node.write(client, b"BLPOP", b"key", b"1")
    node.append(*node.forwarded())
    client.waits[0].end(b"TIMEOUT")
    node.turns()
    node.forwarded()  # lost with the leader
    node.elect()
    while batches := node.forwarded():
        node.append(*batches)
    assert client.replies == [b"*-1\r\n"]


def test_a_quiescent_leader_resumes_writes_after_a_failed_transfer() -> None:
    node = Follower()
    client = RecordingClient()
    raft = node.replica.raft
    node.lead()
    raft.paired = True  # as on a node: a quiescent replica receives no messages
    node.step(APPEND_REPLY, index=raft.last_index)

    def stay_quiescent() -> None:
        for _ in range(2 * ELECTION_TIMEOUT_TICKS):
            raft.note_follower_alive(LEADER, node.term)
            node.tick()

    stay_quiescent()
    node.step(TRANSFER_REQUEST)
    assert raft.is_transferring
    node.write(client, b"SET", b"key", b"value")
    stay_quiescent()
    node.step(APPEND_REPLY, index=raft.last_index)
    assert client.replies == [b"+OK\r\n"]
