"""Checks that a released version applies entries as this one does, as a rolling upgrade requires.

python -m tests.compare_releases --released 0.9.0 [--semantics 10] [--seeds 1..400]

Random calls of every command run in this version, under semantics that both versions know. The
released version replays the logged entries, and must then produce the same snapshot.
"""

# ruff: noqa: E402
from tests.tiers.compiled import import_source

import_source()  # before any module is imported as compiled code, which rejects the fuzzer's fakes

import argparse
import logging
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from struct import Struct
from typing import Final

from respkv.base.entry import NOOP, Entry
from respkv.base.semantics import ANSWER_SEMANTICS
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.chunk_format import Digest
from respkv.data.keyspace.snapshots.state import dump_state, state_digest
from respkv.replication.replica.execution.replay import apply_entry
from tests.data.commands.reference import Argv, Ours
from tests.fuzz.commands_search import LARGE_BYTES, Search
from tests.harness.releases import semantics_of, unpack

HEAD: Final = Struct("<QQBHI")  # entry header for REPLAY: index, time, kind, semantics, size
STORES_PLACES: Final = re.compile(rb"GEO(SEARCH|RADIUS.*)STORE", re.IGNORECASE | re.DOTALL)
REPLAY: Final = r"""
import logging, os, struct, sys
if os.path.exists("respkv/base"):  # since 0.9.0
    from respkv.base.entry import Entry
    from respkv.data.keyspace.keyspace import Keyspace
    from respkv.data.keyspace.snapshots.chunk_format import Digest
    from respkv.data.keyspace.snapshots.state import dump_state
    from respkv.replication.replica.execution.replay import apply_entry
else:
    from respkv.entry import Entry
    from respkv.keyspace.keyspace import Keyspace
if os.path.exists("respkv/replica/replay.py"):  # before 0.3.0
    from respkv.keyspace.dump import Digest
    from respkv.replica.replay import apply_entry
    dump_state = Keyspace.dump
elif os.path.exists("respkv/replica"):
    from respkv.keyspace.snapshots.chunk_format import Digest
    from respkv.keyspace.snapshots.state import dump_state
    from respkv.replica.apply.replay import apply_entry

logging.disable(logging.CRITICAL)
head = struct.Struct("<QQBHI")
keyspace = Keyspace()
while said := sys.stdin.buffer.read(head.size):
    index, time_ms, kind, semantics, size = head.unpack(said)
    apply_entry(keyspace, Entry(1, index, time_ms, sys.stdin.buffer.read(size), kind, semantics))
    if kind:  # the end of a log
        digest = Digest()
        for chunk in dump_state(keyspace):
            digest.add(chunk)
        print(digest.value().hex(), flush=True)
        keyspace = Keyspace()
"""


class Leader(Ours):
    """A leader that records the entries that it logs."""

    def __init__(self) -> None:
        super().__init__(proves=False)
        self.is_followed = True
        self.log: list[Entry] = []

    def call(self, argv: Argv, resp: int = 2) -> bytes:
        """Run a call, unless its effect is RESPKV.GEOSTORE and the release lacks that."""
        if self.semantics < ANSWER_SEMANTICS and STORES_PLACES.search(b" ".join(argv)):
            return b"-ERR not compared\r\n"
        return super().call(argv, resp)

    def follow(self, entry: Entry) -> None:
        """Record an entry for the released version."""
        self.log.append(entry)

    def check_replicas(self) -> None:
        """Do nothing: the released version acts as the replica."""

    def end(self) -> None:
        """End the log with an empty entry that advances followers to the current log time."""
        keyspace = self.keyspace
        keyspace.begin_entry(1, keyspace.context.index + 1, keyspace.now_ms, self.semantics)
        self.log.append(
            Entry(1, keyspace.context.index, keyspace.now_ms, b"", NOOP, self.semantics)
        )


class RecordingSearch(Search):
    """Runs the calls of `tests.fuzz.commands_search` on recording leaders."""

    def __init__(self) -> None:
        super().__init__(lambda _: None)
        self.leaders: list[Leader] = []

    def _call(self, argv: Argv) -> bytes:
        """Sometimes let a call meet expired keys: even one that fails must remove the same keys."""
        ours = self._ours
        if argv[0] not in (b"DUMP", b"RESTORE") and self._rng.randrange(10) == 0:
            for word in argv[1:]:
                ours.call([b"PEXPIRE", word, b"1"])
            ours.set_log_time(ours.keyspace.now_ms + 2)
        return super()._call(argv)

    def _begin(self, proves: bool) -> None:
        super()._begin(proves=False)
        leader = self._ours = Leader()
        self.leaders.append(leader)
        for argv in self._setup:
            leader.call(argv)


def snapshot_digest(leader: Leader) -> str:
    """Return the digest of a snapshot of the leader's state, built by replay as a server does.

    The leader's own snapshot would store as shared the strings that the call generator still holds.
    """
    keyspace = Keyspace()
    for entry in leader.log:
        apply_entry(keyspace, entry)
    assert state_digest(keyspace) == state_digest(leader.keyspace), "the log leads to another state"
    digest = Digest()
    for chunk in dump_state(keyspace):
        digest.add(chunk)
    return digest.value().hex()


def main() -> int:
    """Print the seeds whose snapshots differ; return 1 if there are any."""
    parser = argparse.ArgumentParser(description="Compare with a released version.")
    parser.add_argument("--released", required=True, metavar="VERSION")
    parser.add_argument("--semantics", type=int, help="default: the release's highest")
    parser.add_argument("--seeds", default="1..400", help="A..B, both included")
    arguments = parser.parse_args()
    logging.disable(logging.CRITICAL)
    first, _, last = arguments.seeds.partition("..")
    compared, differing = 0, []
    with tempfile.TemporaryDirectory() as directory:
        released = unpack(arguments.released, Path(directory))
        Ours.semantics = arguments.semantics or semantics_of(released)
        other = subprocess.Popen(
            [sys.executable, "-c", REPLAY],
            cwd=released,
            env={"PYTHONPATH": str(released)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        with other:
            assert other.stdin is not None
            assert other.stdout is not None
            for seed in range(int(first), int(last or first) + 1):
                search = RecordingSearch()
                search.run(seed)
                for leader in search.leaders:
                    if leader.keyspace.used_bytes() > LARGE_BYTES:
                        continue
                    leader.end()
                    for entry in leader.log:
                        size = len(entry.payload)
                        head = (entry.index, entry.time_ms, entry.kind, entry.semantics, size)
                        other.stdin.write(HEAD.pack(*head) + entry.payload)
                    other.stdin.flush()
                    compared += len(leader.log)
                    if other.stdout.readline().decode().strip() != snapshot_digest(leader):
                        differing.append(seed)
            other.stdin.close()
    print(f"{compared} entries replayed; different snapshots with seeds {differing or 'none'}")
    return 1 if differing else 0


if __name__ == "__main__":
    sys.exit(main())
