"""Recovery from a log that holds an endless script, as earlier releases could write it."""

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from respkv.base.entry import Entry
from respkv.data.log.filesystem import RealFileSystem
from respkv.data.log.script_mark import IN_SERVER, IN_SNAPSHOT, ScriptMark, read_mark
from respkv.data.log.wal import Wal
from respkv.data.wire.run import encode_command
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system

# Those releases limit the instruction count, and each of these instructions is slow.
FOR_EVER = b"local t = {} for i = 1, 1e5 do t[i] = {} end while true do collectgarbage() end"


def write_log(directory: Path) -> None:
    wal = Wal.open(RealFileSystem(), str(directory))
    wal.add_hard_state(0, 1, 1)
    commands = [
        [b"SET", b"before", b"1"],
        [b"EVAL", b"return redis.call('INCR', KEYS[1])", b"1", b"count"],
        [b"EVAL", FOR_EVER, b"1", b"key"],
        [b"EVAL", b"return redis.call('INCR', KEYS[1])", b"1", b"count"],
    ]
    wal.add_entries(0, [Entry(1, 1, 1_000, b"".join(map(encode_command, commands)))])
    wal.add_entries(0, [Entry(1, 2, 1_001, encode_command([b"SET", b"after", b"2"]))])
    wal.write()
    wal.seal()
    wal.close()


@contextlib.contextmanager
def never_ready(directory: Path) -> Iterator[ServerProcess]:
    """Run a server that never becomes ready and kill it afterwards, as nothing else stops it."""
    server = ServerProcess(directory, "--json")
    server.launch()
    try:
        yield server
    finally:
        server.kill_group()


def running_number(directory: Path) -> int:
    """Return the position of the running command in its entry; -1 if no marker exists."""
    found = read_mark(RealFileSystem(), str(directory), IN_SERVER)
    return -1 if found is None else found.number


def warnings_of(server: ServerProcess) -> list[dict[str, Any]]:
    lines = map(json.loads, server.log.read_text().splitlines())
    return [line for line in lines if line.get("event") == "ended_by_script"]


def salvage(directory: Path, *options: str) -> subprocess.CompletedProcess[str]:
    arguments = [sys.executable, "-m", "respkv", "wal", "salvage", str(directory), *options]
    return subprocess.run(arguments, capture_output=True, text=True, check=False)


def test_a_restart_names_the_script_that_hung_and_salvage_drops_it(
    tmp_path: Path,
) -> None:
    directory = tmp_path / "data"
    write_log(directory)
    with never_ready(directory) as server:
        wait_until(lambda: running_number(directory) == 2, server.log.read_text)
        assert warnings_of(server) == []
        assert "in use" in salvage(directory).stderr
    os.utime(directory / IN_SERVER, (0, 0))
    with never_ready(directory) as server:
        # The warning precedes the replay, which marks the harmless script first.
        wait_until(lambda: (directory / IN_SERVER).stat().st_mtime, server.log.read_text)
        wait_until(lambda: running_number(directory) == 2, server.log.read_text)
    [warning] = warnings_of(server)
    assert warning["level"] == "warning"
    assert (warning["partition"], warning["term"], warning["index"]) == (0, 1, 1)
    assert warning["script"] in FOR_EVER.decode()
    assert f"respkv wal salvage {directory}" in warning["message"]
    shown = salvage(directory)
    assert shown.returncode == 1
    assert FOR_EVER.decode() in shown.stdout
    assert "Nothing was changed" in shown.stdout
    assert salvage(directory, "--accept-loss").returncode == 0
    with ServerProcess(directory, "--json") as server:
        assert server.ask(b"MGET before count after") == b"*3\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n2\r\n"
        assert server.ask(b"DBSIZE") == b":3\r\n"
        assert server.ask(b"SAVE", 30) == b"+OK\r\n"
        assert len(warnings_of(server)) == 1  # only the earlier warning
        assert not list(directory.glob(f"{IN_SERVER}*"))


def test_salvage_also_drops_a_script_that_hangs_the_snapshot_process(
    tmp_path: Path,
) -> None:
    write_log(tmp_path)
    # The marker that the snapshot process of releases up to 0.3.0 leaves behind.
    ScriptMark(RealFileSystem(), str(tmp_path), IN_SNAPSHOT).begin(0, 1, 1, 2, FOR_EVER)
    assert FOR_EVER.decode() in salvage(tmp_path).stdout
    assert salvage(tmp_path, "--accept-loss").returncode == 0
    assert "nothing to repair" in salvage(tmp_path).stdout
