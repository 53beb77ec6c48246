"""A full disk delays writes, but never loses an acknowledged write or crashes the node."""

from respkv.base.clock import SeededRng
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.data.log.spares import fill_spares
from tests.replication.replica.one_voter import SEGMENT_BYTES, OneVoter, RecordingClient


def test_a_write_to_a_full_disk_is_answered_once_there_is_space() -> None:
    """Durability rule 9 (log/DESIGN.md), for a command larger than any spare segment."""
    disk = FaultyDisk(SeededRng(1))
    node = OneVoter(disk)
    fill_spares(node.wal)
    client = RecordingClient()
    node.write(client, b"SET", b"small", b"1")
    assert client.replies == [b"+OK\r\n"]
    disk.capacity = disk.used
    node.write(client, b"SET", b"large", b"x" * 2 * SEGMENT_BYTES)
    for _ in range(3):
        node.tick()
    assert client.replies == [b"+OK\r\n"]
    assert node.wal.full  # this flag makes the node refuse writes
    disk.capacity *= 10
    node.tick()
    assert client.replies == [b"+OK\r\n", b"+OK\r\n"]
    assert not node.wal.full
    assert not client.closed
    again = OneVoter(disk.after_power_loss())
    assert again.replica.keyspace.lookup(b"large") == b"x" * 2 * SEGMENT_BYTES


def test_an_idle_log_survives_a_full_disk_when_sealing() -> None:
    disk = FaultyDisk(SeededRng(1))
    node = OneVoter(disk)
    client = RecordingClient()
    disk.capacity = disk.used
    while not node.wal.full:  # without spares, every segment needs new disk space
        node.write(client, b"SET", b"key", b"x" * 37)
        node.tick()
    answered = len(client.replies)
    disk.capacity *= 10
    node.write(client, b"SET", b"key", b"last")
    node.tick()
    assert len(client.replies) > answered
    assert OneVoter(disk.after_kill()).replica.keyspace.lookup(b"key") == b"last"
