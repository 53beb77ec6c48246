"""The rng is seeded from the log, so that a replay makes the same choices as the leader."""

from respkv.base.clock import SeededRng
from respkv.data.commands.generic import scan  # noqa: F401  (importing it declares RANDOMKEY)
from respkv.data.commands.table import resolve
from respkv.data.keyspace.snapshots.state import state_digest
from respkv.data.wire.run import encode_command
from respkv.replication.replica.execution.transaction import Transaction
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.replication.replica.one_voter import OneVoter, RecordingClient


def exec_(node: OneVoter, client: RecordingClient, *commands: bytes) -> None:
    """Submit a transaction of these commands without ending the turn."""
    transaction = Transaction(client)
    argvs = [text.split() for text in commands]
    for argv in argvs:
        transaction.commands.append((resolve(argv).handler, argv, False))
    writes = any(argv[0] == b"SET" for argv in argvs)
    raws = [encode_command(argv) for argv in argvs] if writes else []
    node.replica.submit_transaction(client, transaction, raws, [b"EXEC"])


def test_reads_attached_to_an_entry_do_not_advance_its_rng() -> None:
    """RANDOMKEY removes the expired keys that it meets, so its picks are part of the state."""
    disk = FaultyDisk(SeededRng(1))
    node = OneVoter(disk)
    client = RecordingClient()
    for number in range(40):
        node.write(client, b"SET", b"%d" % number, b"x", b"PX", b"1" if number < 36 else b"9999")
    node.now += 50
    exec_(node, client, b"SET a 1", b"RANDOMKEY")
    exec_(node, client, b"GET a", b"GET b")  # runs unlogged in the entry of the client's write
    exec_(node, client, b"SET a 2", b"RANDOMKEY")
    node.turns()
    digest = state_digest(node.replica.keyspace)
    assert 2 < node.replica.keyspace.size() < 41
    assert state_digest(OneVoter(disk.after_kill()).replica.keyspace) == digest
