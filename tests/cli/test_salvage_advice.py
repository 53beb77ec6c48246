"""`respkv wal salvage` on directories that it cannot repair: what it advises works."""

import json
import os
import re
import shlex
import shutil
from pathlib import Path

import pytest
import redis

from respkv.cli.wal import wal
from tests.harness.dev_cluster import respkv
from tests.harness.process import ServerProcess
from tests.tools.backup.tools import logged_writes

pytestmark = pytest.mark.system


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    """A stopped server's directory: one key in a checkpoint, and one and a FLUSHALL in the log."""
    directory = tmp_path_factory.mktemp("salvage") / "data"
    with ServerProcess(directory) as server, redis.Redis(port=server.port) as client:
        client.set("saved", "1")
        client.save()
        client.set("logged", "1")
        client.flushall()
    return directory


@pytest.fixture
def copy(original, tmp_path) -> Path:
    return shutil.copytree(original, tmp_path / "a copy", ignore=shutil.ignore_patterns("spare-*"))


def advised(output: str) -> list[list[str]]:
    """Return the arguments of the commands that stand on lines of their own."""
    return [shlex.split(line) for line in re.findall(r"^  respkv (.*)", output, re.MULTILINE)]


def spoil(file: Path, damage: str) -> None:
    data = file.read_bytes()
    file.unlink()
    if damage != "missing":
        file.write_bytes(data[:9] + bytes([data[9] ^ 1]) + data[10:])


def keys_after(restore: list[str], tmp_path: Path) -> set[bytes]:
    with ServerProcess(tmp_path / "new") as server, redis.Redis(port=server.port) as client:
        done = respkv(*restore, "--port", str(server.port))
        assert done.returncode == 0, done.stderr
        return set(client.keys())


def test_an_intact_log_comes_with_the_way_to_undo_a_write(copy, tmp_path, capsys):
    assert wal(["salvage", str(copy)]) == 0
    find, restore = advised(capsys.readouterr().out)
    write_id = json.loads(respkv(*find, "--json").stdout)["writes"][0]["id"]
    assert keys_after([*restore[:-1], write_id], tmp_path) == {b"saved", b"logged"}


def test_a_checkpoint_without_a_log_is_to_be_restored(copy, tmp_path, capsys):
    for path in copy.iterdir():
        if not path.name.startswith(("checkpoint-", "index-", "records-")):
            path.unlink()
    assert wal(["salvage", str(copy), "--accept-loss"]) == 1
    (restore,) = advised(capsys.readouterr().out)
    assert keys_after(restore, tmp_path) == {b"saved"}


@pytest.mark.parametrize("damage", ["missing", "checksum mismatch"])
@pytest.mark.parametrize("files", ["checkpoint-*", "index-*"])
def test_a_log_without_its_checkpoint_is_not_intact_and_needs_a_backup(copy, capsys, damage, files):
    (file,) = copy.glob(files)
    spoil(file, damage)
    assert wal(["salvage", str(copy)]) == 0  # the mirror is enough
    capsys.readouterr()
    spoil(copy / f"mirror-{file.name}", damage)
    assert wal(["salvage", str(copy), "--accept-loss"]) == 1
    output = capsys.readouterr().out
    assert file.name in output
    assert damage in output
    assert "respkv restore URL" in output
    assert "--from-dir" not in output


@pytest.mark.parametrize("damage", ["missing", "checksum mismatch"])
def test_a_damaged_record_file_leads_to_a_restore_of_the_other_keys(copy, tmp_path, capsys, damage):
    (file,) = copy.glob("records-*")
    spoil(file, damage)
    assert wal(["salvage", str(copy), "--accept-loss"]) == 1
    output = capsys.readouterr().out
    assert file.name in output
    assert "Lost 1 key" in output
    (restore,) = advised(output)
    (flush,) = logged_writes("--from-dir", copy, "--command", "FLUSHALL")
    assert keys_after([*restore, "--before", flush["id"]], tmp_path) == {b"logged"}


def test_a_damaged_identity_gets_its_format_back(copy, original):
    spoil(copy / "identity", "checksum mismatch")
    assert wal(["salvage", str(copy), "--accept-loss"]) == 0
    assert (copy / "identity").read_text() == (original / "identity").read_text()


def test_a_repair_keeps_owners_modes_and_the_format(copy):
    owner = os.geteuid() or 4321
    (copy / "lock").unlink()
    for path in copy.glob("wal-*"):
        path.write_bytes(path.read_bytes().replace(b"logged", b"broken"))
    for path in (copy, *copy.iterdir()):
        os.chown(path, owner, -1)
    (copy / "identity").chmod(0o640)
    assert wal(["salvage", str(copy)]) == 1
    assert wal(["salvage", str(copy), "--accept-loss"]) == 0
    assert {path.stat().st_uid for path in copy.iterdir()} == {owner}
    assert (copy / "identity").stat().st_mode & 0o777 == 0o640
    assert "format 2" in (copy / "identity").read_text()


def test_the_directory_of_several_processes_leads_to_their_logs(copy, tmp_path, capsys):
    top = tmp_path / "top"
    top.mkdir()
    assert wal(["salvage", str(top)]) == 1
    assert not os.listdir(top)
    copy.rename(top / "process-1")
    assert wal(["salvage", str(top)]) == 1
    (salvage,) = advised(capsys.readouterr().err)
    assert wal(salvage[1:]) == 0
    assert "SET logged" in respkv("backup", "log", "--from-dir", str(top)).stdout
