"""Backpressure: the bytes pending replication are bounded, and further writes wait."""

from mmap import mmap
from typing import cast

import pytest

from respkv.base.clock import SeededRng
from respkv.data.commands.table import resolve
from respkv.data.wire.run import encode_command
from respkv.replication.replica.refusals import (
    BATCH_BYTES_MAX,
    PENDING_BYTES_MAX,
    TOO_LARGE,
    TOO_LARGE_TO_LOG,
)
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.replication.replica.one_voter import OneVoter, RecordingClient
from tests.server.node.frontend.placements import placed


@pytest.fixture
def node() -> OneVoter:
    return OneVoter(FaultyDisk(SeededRng(1)))


def crowd(at, *commands):
    """Hang the disks, and send from clients of their own more than may be in flight."""
    clients = [at.node.raw_client() for _ in range(6)]
    at.node.machine.storage.pending_bytes_max = 100_000
    for each in at.cluster.nodes:
        each.hang_disk(0.5)
    for client in clients:
        client.send_all(*commands)
        at.cluster.advance(0.005)
    return clients


@pytest.mark.parametrize("place", ["standalone", "follower", "cluster"])
@pytest.mark.parametrize("in_transaction", [False, True])
def test_writes_beyond_the_limit_wait_in_order(place, in_transaction) -> None:
    push = ["RPUSH", "{t}list", "x" * 40_000]
    commands = ["MULTI", push, "EXEC"] if in_transaction else [push]
    with placed(place) as at:
        clients = crowd(at, *commands, "LLEN {t}list")
        queues = [each.proposals for each in at.node.machine.node.replicas()]
        assert 80_000 < sum(q.pending_bytes + q.current.payload_bytes for q in queues) <= 100_000
        assert at.node.call("RPUSH", "{t}list", "x" * 200_000) == 7  # more than the limit by itself
        assert [each.replies(len(commands) + 1)[-1] for each in clients] == [1, 2, 3, 4, 5, 6]


@pytest.mark.slow
def test_a_write_under_backpressure_is_redirected_after_a_leader_change() -> None:
    with placed("cluster") as at:
        clients = crowd(at, ["RPUSH", "{t}list", "x" * 40_000])
        at.node.pause()
        at.cluster.advance(3)
        at.node.resume()
        assert str(clients[-1].reply()).startswith("MOVED")


@pytest.mark.slow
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
