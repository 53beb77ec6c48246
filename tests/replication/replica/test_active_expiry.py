"""Active expiry: the leader deletes expired keys that no client reads."""

from respkv.base.clock import SeededRng
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.replication.replica.one_voter import OneVoter, RecordingClient


def size_after_three_seconds(node: OneVoter) -> bytes:
    for _ in range(30):
        node.tick()
    client = RecordingClient()
    node.submit(client, b"DBSIZE")
    node.turns()
    return client.replies[0]


def test_expired_keys_stay_until_active_expiry_is_switched_on() -> None:
    node = OneVoter(FaultyDisk(SeededRng(1)))
    node.replica.sweeps = False
    node.write(RecordingClient(), b"SET", b"key", b"1", b"PX", b"1")
    assert size_after_three_seconds(node) == b":1\r\n"
    node.replica.sweeps = True
    assert size_after_three_seconds(node) == b":0\r\n"
