"""Writes `fixtures/format-2.tar.xz`: a log that begins after a checkpoint, with every kind of file.

Run `python -m tests.data.log.checkpoint_fixture`. Once its format is released, the archive never changes.
"""

import io
import tarfile
from collections import deque
from pathlib import Path

from respkv.base.clock import SeededRng
from respkv.base.steps import failure_of, finish
from respkv.data.keyspace.cache.value_records import ATTACHED_BYTES, ATTACHED_ELEMENTS
from respkv.data.keyspace.snapshots.state import state_digest
from respkv.replication.replica.snapshots.manager import SnapshotManager
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.replication.replica.one_voter import OneVoter, RecordingClient

ARCHIVE = Path(__file__).parent / "fixtures" / "format-2.tar.xz"
_NUMBERS = " ".join(map(str, range(1_200)))
_IN_IMAGE = [
    *[f"SET string:{number} {number}" for number in range(300)],
    *[f"{name} small:{name} 1 2" for name in ("HSET", "RPUSH", "SADD", "ZADD")],
    *[f"{name} large:{name} {_NUMBERS}" for name in ("HSET", "RPUSH", "SADD", "ZADD")],
    "SET deadline value EX 1000",
    "HSETEX fields EX 1000 FIELDS 1 field value",
    "XADD stream 1-1 field value",
    "XGROUP CREATE stream group 0",
    "XREADGROUP GROUP group consumer STREAMS stream >",
    f"SET {'k' * 300} {'x' * 600_000}",
    f"SETRANGE attached:string {ATTACHED_BYTES} end",
    "RPUSH attached:list" + " x" * (ATTACHED_ELEMENTS + 1),
]
_IN_DELTA = ["DEL string:1", "SETRANGE string:2 1 changed", "EXPIRE string:3 2000"]


class SavingVoter(OneVoter):
    """A replica that takes checkpoints. Its background work runs with its turns."""

    def __init__(self, disk):
        self._work = deque()
        self.manager = None
        super().__init__(disk)

    def request_end_of_turn(self):
        if self.manager is None and hasattr(self, "replica"):  # before anything is applied
            self.manager = SnapshotManager(self.replica, self)
        super().request_end_of_turn()

    def run_steps(self, steps):
        self._work.append(lambda: finish(steps))

    def run_blocking(self, call, then):
        self._work.append(lambda: then(failure_of(call)))

    def prefetch(self, probe, then):
        self._work.append(then)

    def turns(self):
        super().turns()
        while self._work:
            self._work.popleft()()
            super().turns()

    def tick(self):
        self.manager.tick()
        super().tick()

    def run(self, *commands):
        """Log commands, which must succeed."""
        client = RecordingClient()
        for command in commands:
            self.write(client, *command.encode().split())
        assert [reply[:1] != b"-" for reply in client.replies] == [True] * len(commands)

    def save(self):
        """Take a checkpoint, and delete what it replaces."""
        results = []
        self.wal.roll()
        self.manager.checkpointer.save(results.append, True)
        self.turns()
        self.tick()
        assert results == [True]


def disk_with(files, seed=1):
    """Return a disk whose directory has these contents, by name."""
    disk = FaultyDisk(SeededRng(seed))
    for name, data in files.items():
        file = disk.open(f"data/{name}", create=True)
        file.write_at(0, data)
        file.datasync()
    disk.sync_directory("data")
    return disk


def read():
    """Start a replica on the archive's files."""
    with tarfile.open(ARCHIVE) as archive:
        files = {each.name: archive.extractfile(each).read() for each in archive}
    return SavingVoter(disk_with(files, seed=2))


def write():
    """Write the archive."""
    node = SavingVoter(disk_with({}))
    for commands in (_IN_IMAGE, _IN_DELTA):
        node.run(*commands)
        node.save()
    node.run("INCR string:4")
    with tarfile.open(ARCHIVE, "w:xz") as archive:
        for name in node.disk.names("data"):
            if not name.startswith("spare-"):
                member, data = tarfile.TarInfo(name), node.disk.read_disk(f"data/{name}")
                member.size = len(data)
                archive.addfile(member, io.BytesIO(data))
    print(state_digest(node.replica.keyspace).hex())


if __name__ == "__main__":
    write()
