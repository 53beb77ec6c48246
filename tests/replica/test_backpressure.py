"""Backpressure: the bytes pending replication are bounded, and further writes wait."""

from mmap import mmap
from typing import cast

import pytest

from respkv.clock import SeededRng
from respkv.commands.table import resolve
from respkv.consensus.messages import HEARTBEAT, Message
from respkv.replica.admission.refusals import (
    BATCH_BYTES_MAX,
    PENDING_BYTES_MAX,
    TOO_LARGE,
    TOO_LARGE_TO_LOG,
)
from respkv.replica.apply.transaction import Transaction
from respkv.simulation.faulty_disk import FaultyDisk
from respkv.wire.run import encode_command
from tests.replica.one_voter import OneVoter, RecordingClient

MIB = 1 << 20


@pytest.fixture
def node() -> OneVoter:
    return OneVoter(FaultyDisk(SeededRng(1)))


@pytest.mark.slow
def test_writes_beyond_the_limit_wait_for_capacity(node: OneVoter) -> None:
    """Commands queued after a waiting write also wait, as do commands larger than the limit."""
    client, other, huge = RecordingClient(), RecordingClient(), RecordingClient()
    count = PENDING_BYTES_MAX // MIB + 5
    for number in range(count):
        node.submit(client, b"SET", b"%d" % number, bytes(MIB))
        size = resolve([b"DBSIZE"])
        node.replica.submit_read(client, size, [[b"DBSIZE"]])
    node.submit(other, b"SET", b"other", bytes(MIB))
    node.submit(huge, b"SET", b"huge", bytes(PENDING_BYTES_MAX + 1))
    assert node.replica.pending_bytes <= PENDING_BYTES_MAX
    assert not node.replica.is_idle(other)
    node.turns()
    sizes = [int(size[1:]) for size in client.replies[1::2] if type(size) is bytes]
    assert client.replies[::2] == [b"+OK\r\n"] * count
    assert sizes == sorted(sizes)
    assert other.replies == huge.replies == [b"+OK\r\n"]
    assert node.replica.pending_bytes == 0


def test_a_transaction_also_waits_for_capacity(node: OneVoter) -> None:
    client, other = RecordingClient(), RecordingClient()
    node.submit(client, b"SET", b"k", bytes(PENDING_BYTES_MAX - MIB))
    transaction = Transaction(other)
    argv = [b"SET", b"k", bytes(MIB)]
    transaction.commands.append((resolve(argv).handler, argv, False))
    transaction.writes = True
    node.replica.submit_transaction(other, transaction, [encode_command(argv)], [b"EXEC"])
    assert node.replica.pending_bytes < PENDING_BYTES_MAX
    node.turns()
    assert client.replies == [b"+OK\r\n"]
    assert other.replies == [b"*1\r\n+OK\r\n"]


def test_a_write_under_backpressure_is_redirected_after_a_leader_change() -> None:
    node = OneVoter(FaultyDisk(SeededRng(1)), follower=2)
    client, other = RecordingClient(), RecordingClient()
    node.submit(client, b"SET", b"k", bytes(PENDING_BYTES_MAX - MIB))
    node.submit(other, b"SET", b"k", bytes(MIB))
    node.turns()
    assert other.replies == []
    node.replica.step(Message(HEARTBEAT, 2, 1, node.replica.raft.term + 1))
    node.turns()
    assert other.replies == [b"-LOADING\r\n"]


def test_a_leader_with_followers_refuses_only_the_oversized_write_of_a_pipeline() -> None:
    node = OneVoter(FaultyDisk(SeededRng(1)), follower=2)
    assert node.replica.leads
    huge = [b"SET", b"huge", bytes(PENDING_BYTES_MAX)]
    small = [b"SET", b"small", b"1"]
    client = RecordingClient()
    raw = encode_command(huge) + encode_command(small)
    node.replica.submit_write(client, resolve(huge), [huge, small], raw)
    node.turns()
    assert client.replies == [b"-%b\r\n" % TOO_LARGE]
    assert 0 < node.replica.pending_bytes < 100  # the small one waits for the follower


def test_a_command_that_no_batch_of_the_log_can_hold_is_refused(node: OneVoter) -> None:
    """A batch stores its length in 32 bits."""
    client = RecordingClient()
    command = [b"SET", b"huge", b""]
    with mmap(-1, BATCH_BYTES_MAX + 1) as untouched:  # no page is ever touched
        raw = cast(bytes, memoryview(untouched))
        node.replica.submit_write(client, resolve(command), [command], raw)
        del raw
    assert client.replies == [b"-%b\r\n" % TOO_LARGE_TO_LOG]
    node.write(client, b"SET", b"small", b"1")
    assert client.replies[1:] == [b"+OK\r\n"]
