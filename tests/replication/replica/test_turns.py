"""Group commit: a turn's partitions share one write and one sync, which overlaps replication."""

from typing import Any

from respkv.base.clock import SeededRng
from respkv.base.steps import finish
from respkv.data.commands.table import resolve
from respkv.data.wire.run import encode_command
from respkv.replication.consensus.messages import APPEND, APPEND_REPLY, Message
from respkv.replication.replica.recovery import recovering_replica
from respkv.replication.replica.replica import Replica
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.replication.replica.one_voter import OneVoter, RecordingClient

PARTITIONS = 16


class RecordingVoter(OneVoter):
    """Records appends and syncs in order; the test decides when a sync completes."""

    def __init__(self, disk: FaultyDisk, follower: int = 0) -> None:
        self.events: list[str] = []
        self.syncs: list[int] | None = None
        super().__init__(disk, follower)

    def send(self, message: Any) -> None:
        if message.kind == APPEND:
            self.events.append("append sent")

    def start_sync(self, lsn: int) -> None:
        self.events.append("sync begun")
        if self.syncs is None:
            super().start_sync(lsn)
        else:
            self.syncs.append(lsn)

    def end_syncs(self) -> None:
        """Complete the syncs in flight."""
        assert self.syncs is not None
        syncs, self.syncs = self.syncs, None
        for lsn in syncs:
            super().start_sync(lsn)
        self.turns()


def partition_of(node: RecordingVoter, number: int) -> Replica:
    replica = finish(
        recovering_replica(node.wal, node.log_writer, node, node, number, 1, [1], databases=1)
    )
    replica.raft.campaign()
    node.log_writer.touch(replica)
    node.turns()
    return replica


def write(replica: Replica, client: RecordingClient) -> None:
    argv = [b"SET", b"key", b"v"]
    replica.submit_write(client, resolve(argv), [argv], encode_command(argv))


def test_all_partitions_share_one_sync_and_no_reply_precedes_it() -> None:
    disk = FaultyDisk(SeededRng(1))
    node = RecordingVoter(disk)
    replicas = [node.replica, *[partition_of(node, n) for n in range(1, PARTITIONS)]]
    node.events.clear()
    node.syncs = []
    clients = [RecordingClient() for _ in replicas]
    for replica, client in zip(replicas, clients, strict=True):
        write(replica, client)
    node.turns()
    assert node.events == ["sync begun"]
    assert not any(client.replies for client in clients)
    node.end_syncs()
    assert [client.replies for client in clients] == [[b"+OK\r\n"]] * PARTITIONS


def test_writes_that_arrive_during_a_sync_share_the_next_one() -> None:
    disk = FaultyDisk(SeededRng(1))
    node = RecordingVoter(disk)
    node.events.clear()
    node.syncs = []
    first, later = RecordingClient(), [RecordingClient() for _ in range(20)]
    write(node.replica, first)
    node.turns()
    for client in later:
        write(node.replica, client)
        node.turns()
    assert node.events == ["sync begun"]
    node.end_syncs()
    assert node.events == ["sync begun"] * 2
    assert [client.replies for client in [first, *later]] == [[b"+OK\r\n"]] * 21


def test_followers_get_an_entry_before_the_leader_syncs_it() -> None:
    node = RecordingVoter(FaultyDisk(SeededRng(1)), follower=2)
    raft = node.replica.raft
    node.replica.step(Message(APPEND_REPLY, 2, 1, raft.term, index=raft.last_index))
    node.turns()
    node.events.clear()
    node.syncs = []
    write(node.replica, RecordingClient())
    node.turns()
    assert node.events == ["append sent", "sync begun"]
