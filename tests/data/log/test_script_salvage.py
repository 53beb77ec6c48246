"""Scripts in logs of released versions: a running script is marked, and salvage can drop it."""

from pathlib import Path

import pytest

import respkv.server.daemon.commands  # noqa: F401 - that scripts may ask for
from respkv.base.clock import SeededRng
from respkv.base.entry import Entry
from respkv.cli.wal import wal as run
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.log.files import FileSystem
from respkv.data.log.filesystem import RealFileSystem
from respkv.data.log.recovery import recover
from respkv.data.log.script_mark import IN_SERVER, ScriptMark, read_mark
from respkv.data.log.wal import Wal
from respkv.data.wire.request import RequestParser
from respkv.data.wire.run import encode_command
from respkv.replication.cluster.initial_cluster import InitialCluster, Member
from respkv.replication.replica.execution.replay import apply_entry
from respkv.replication.replica.legacy.script_marks import ScriptMarks
from respkv.replication.replica.legacy.script_salvage import (
    drop_script,
    find_script,
    harmless_command,
)
from respkv.server.member.multiraft.cluster_file import Membership
from respkv.testing.simulation.faulty_disk import FaultyDisk, SimulatedCrash

DIRECTORY = "data"
SEGMENT_BYTES = 4096
INCREMENT = b"return redis.call('INCR', KEYS[1])"
PUBLISH = b"redis.call('PUBLISH', 'running', ARGV[1])"


def entry(index: int, *commands: list[bytes]) -> Entry:
    return Entry(1, index, 1_000, b"".join(map(encode_command, commands)))


def write_log(fs: FileSystem, directory: str) -> None:
    """Write a log whose second entry runs a script three times and crashed in the second run."""
    script = [b"EVAL", INCREMENT, b"1", b"count"]
    wal = Wal.open(fs, directory, SEGMENT_BYTES)
    for index, commands in enumerate([[[b"SET", b"a", b"1"]], [script] * 3, [script]], 1):
        wal.add_entries(0, [entry(index, *commands)])
        wal.write()
        wal.sync()
    # A value that looks like the second entry's record must not be mistaken for it.
    wal.add_entries(0, [entry(4, [b"SET", b"copy", bytes(99) + encode_command(script) * 3])])
    wal.write()
    wal.seal()
    wal.close()
    ScriptMark(fs, directory, IN_SERVER).begin(0, 1, 2, 1, INCREMENT)


def count_of(fs: FileSystem, directory: str) -> bytes:
    """Replay the log, check the other commands' effects, and return how often the script ran."""
    keyspace = Keyspace()
    entries = recover(fs, directory).partitions[0].entries
    assert [each.index for each in entries] == [1, 2, 3, 4]
    for each in entries:
        apply_entry(keyspace, each)
    assert keyspace.lookup(b"a") == b"1"
    count = keyspace.lookup(b"count")
    assert isinstance(count, bytes)
    return count


def test_the_mark_names_the_command_that_runs_and_none_afterwards() -> None:
    disk = FaultyDisk(SeededRng(1))
    mark = ScriptMark(disk, DIRECTORY, IN_SERVER)
    keyspace = Keyspace()
    marked: list[tuple[int, int, int]] = []

    def publish(_: bytes, message: bytes, __: bool) -> None:
        found = read_mark(disk, DIRECTORY, IN_SERVER)
        assert found is not None
        assert found.source == PUBLISH
        assert (found.partition, found.term) == (7, 1)
        marked.append((found.index, found.number, int(message)))

    def script(number: int) -> list[bytes]:
        return [b"eval", PUBLISH, b"0", b"%d" % number]

    keyspace.context.publish = publish
    # The key has changed, so the transaction aborts
    watched = [b"RESPKV.WATCHED", b"0", b"key", b"99"]
    commands = [
        *([b"SET", b"a", b"1"], script(1), script(2)),
        *([b"MULTI"], watched, script(5), [b"EXEC"]),
        *([b"MULTI"], script(8), [b"SET", b"a", b"2"], script(10), [b"EXEC"]),
        *([b"RESPKV.EVAL", b"0", PUBLISH, b"0", b"12"], [b"EVAL", b"return", b"-1"], script(14)),
    ]
    marks = ScriptMarks(7, mark)
    for index in (1, 2, 2):
        apply_entry(keyspace, entry(index, *commands), marks)
        assert read_mark(disk, DIRECTORY, IN_SERVER) is None
    numbers = [1, 2, 8, 10, 12, 14]
    assert marked == [(index, number, number) for index in (1, 2, 2) for number in numbers]
    mark.remove()
    assert disk.names(DIRECTORY) == []


def test_a_full_disk_does_not_prevent_scripts_from_running() -> None:
    disk = FaultyDisk(SeededRng(1), capacity=100)
    keyspace = Keyspace()
    marks = ScriptMarks(0, ScriptMark(disk, DIRECTORY, IN_SERVER))
    apply_entry(keyspace, entry(1, [b"EVAL", INCREMENT, b"1", b"count"]), marks)
    assert keyspace.lookup(b"count") == b"1"
    assert disk.names(DIRECTORY) == []


def test_salvage_shows_the_script_and_drops_only_it_with_accept_loss(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    fs, directory = RealFileSystem(), str(tmp_path)
    write_log(fs, directory)
    before = (tmp_path / "wal-0000000000000001").read_bytes()
    assert run(["salvage", directory]) == 1
    output = capsys.readouterr().out
    assert "partition 0 entry 1.2, command 2 of 3" in output
    assert INCREMENT.decode() in output
    assert "keys: 'count'" in output
    assert "lost" in output
    assert "Nothing was changed" in output
    assert "cluster" not in output
    assert (tmp_path / "wal-0000000000000001").read_bytes() == before
    assert count_of(fs, directory) == b"4"
    assert run(["salvage", directory, "--accept-loss"]) == 0
    assert count_of(fs, directory) == b"3"
    capsys.readouterr()
    assert run(["salvage", directory, "--accept-loss"]) == 0
    assert "nothing to repair" in capsys.readouterr().out
    assert count_of(fs, directory) == b"3"


def test_salvage_on_a_cluster_member_advises_repeating_it_on_every_replica(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    fs, directory = RealFileSystem(), str(tmp_path)
    write_log(fs, directory)
    members = [Member(digit * 40, "", 7000, 17000, "", "host") for digit in "123"]
    Membership(fs, directory).join(InitialCluster("c", 16, 3, members), [])
    assert run(["salvage", directory, "--accept-loss"]) == 0
    assert "on every node of the cluster that holds partition 0" in capsys.readouterr().out
    assert count_of(fs, directory) == b"3"


@pytest.mark.parametrize("power_loss", [True, False], ids=["power loss", "kill"])
def test_a_crash_at_every_disk_operation_leaves_the_old_log_or_the_new_one(
    power_loss: bool,
) -> None:
    intact = FaultyDisk(SeededRng(1))
    write_log(intact, DIRECTORY)
    outcomes = set()
    for seed in range(5):
        for operation in range(100):
            disk = intact.after_kill().durable_image()
            ScriptMark(disk, DIRECTORY, IN_SERVER).begin(0, 1, 2, 1, INCREMENT)
            disk.rng = SeededRng(seed)
            loss = find_script(disk, DIRECTORY, recover(disk, DIRECTORY).partitions)
            assert loss is not None
            disk.operations, disk.crash_at = 0, operation
            try:
                drop_script(disk, DIRECTORY, loss)
            except SimulatedCrash:
                left = disk.after_power_loss() if power_loss else disk.after_kill()
                count = count_of(left, DIRECTORY)
                outcomes.add(count)
                again = find_script(left, DIRECTORY, recover(left, DIRECTORY).partitions)
                assert again is None or count == b"4"  # salvage never drops a second script
                Wal.open(left, DIRECTORY, SEGMENT_BYTES).close()
                assert count_of(left, DIRECTORY) == count
            else:
                disk.crash_at = -1
                assert count_of(disk, DIRECTORY) == b"3"
                break
    assert outcomes == {b"3", b"4"}


def test_a_harmless_command_can_have_any_length_that_a_script_has() -> None:
    shortest = len(encode_command([b"EVAL", b"", b"0"]))
    for size in (*range(shortest, 1_200), *range(9_990, 10_060), *range(99_990, 100_060)):
        raw = harmless_command(size)
        assert len(raw) == size
        [([argv], _)] = RequestParser().feed(raw)
        assert argv[0] == b"EXISTS"
