"""Files that are only in the page cache become durable before anything relies on them."""

import shutil
import subprocess
import sys

import pytest

from respkv.base.file_names import SPARE
from respkv.testing.simulation.machine import DIRECTORY
from respkv.tools.backup.store.interface import LOCK
from tests.harness.client import Client
from tests.harness.dev_cluster import environment, free_ports
from tests.harness.process import Process, ServerProcess
from tests.harness.simulated import SimulatedReplicatedCluster, SimulatedServer
from tests.harness.wait import wait_until

NOTING = "tests.processes.injection.noted_syncs"


def replace_by_unsynced_copy(disk):
    for name in disk.names(DIRECTORY):
        path = f"{DIRECTORY}/{name}"
        file = disk.open(path)
        content = file.read_at(0, file.size())
        disk.remove(path)
        disk.open(path, create=True).write_at(0, content)


@pytest.mark.slow
@pytest.mark.parametrize("mode", [SimulatedServer, SimulatedReplicatedCluster])
def test_a_moved_directory_survives_a_power_loss_after_its_start(mode):
    with mode() as cluster:
        cluster.leader().pipeline("SET moved 1", ["SET", "long", bytes(2_000_000)])
        for node in cluster.nodes:
            node.call("SAVE")
        for node in cluster.nodes:
            node.kill()
            replace_by_unsynced_copy(node.machine.disk)
        cluster.start(*cluster.nodes)
        assert cluster.leader().call("SET", "acknowledged", "2") == b"OK"
        for node in cluster.nodes:
            node.machine.disk = node.machine.disk.durable_image()
            node.kill()
        cluster.start(*cluster.nodes)
        replies = [[b"1", b"2"], 2_000_000]
        wait_until(
            lambda: cluster.leader().pipeline("MGET moved acknowledged", "STRLEN long") == replies
        )


def test_a_copied_spare_is_whole_before_it_can_become_a_segment():
    """A start refuses a short segment, and a spare is renamed before its header is synced."""
    with SimulatedServer() as server:
        node = server.leader()

        def spares():
            names = node.machine.disk.names(DIRECTORY)
            return [f"{DIRECTORY}/{name}" for name in filter(SPARE.fullmatch, names)]

        wait_until(spares)
        node.kill()
        replace_by_unsynced_copy(node.machine.disk)
        sizes = {path: node.machine.disk.open(path).size() for path in spares()}
        server.start(node)
        assert {path: node.machine.disk.durable_size(path) for path in sizes} == sizes


@pytest.fixture
def is_synced(tmp_path, monkeypatch):
    """Return whether the program `NOTING` has synced a file."""
    notes = tmp_path / "synced"
    notes.touch()
    monkeypatch.setenv("SYNCED", str(notes))
    return lambda path: str(path.stat().st_ino) in notes.read_text().split()


@pytest.mark.system
def test_an_import_syncs_its_source(tmp_path, is_synced):
    with (
        ServerProcess(tmp_path / "old", "--save-rdb-file", "yes") as old,
        Client(old.port) as client,
    ):
        client.pipeline("SET imported 1", "SAVE")
    (tmp_path / "new").mkdir()
    shutil.copy(tmp_path / "old/dump.rdb", tmp_path / "new")
    with (
        ServerProcess(tmp_path / "new", program=(NOTING, "server")) as new,
        Client(new.port) as client,
    ):
        assert client.call("GET", "imported") == b"1"
        assert is_synced(tmp_path / "new/dump.rdb")


@pytest.mark.system
def test_init_syncs_what_it_writes(tmp_path, is_synced):
    folder = tmp_path / "deploy"
    subprocess.run(
        [sys.executable, "-m", NOTING, "init", "--dir", folder, "a", "b", "c"], check=True
    )
    assert [path for path in [folder, *folder.rglob("*")] if not is_synced(path)] == []


@pytest.mark.system
def test_a_dev_cluster_syncs_the_files_that_its_next_start_reads(tmp_path, is_synced):
    folder, port = tmp_path / "cluster", str(free_ports(3))
    command = [sys.executable, "-m", NOTING, "dev-cluster", "--tls", "--dir", folder]
    with Process(tmp_path / "log").spawn([*command, "--port", port, "--http-port", "0"]) as cluster:
        cluster.wait((folder / "dev-cluster.json").exists)
    files = [folder / "dev-cluster.json", folder / "tls", *(folder / "tls").iterdir()]
    assert [path for path in files if not is_synced(path)] == []


@pytest.mark.system
def test_export_and_the_backup_tools_sync_what_they_write(tmp_path, server, is_synced):
    with Client(server.port) as client:
        client.call("SET", "key", "1")
    written = tmp_path / "written"
    written.mkdir()
    for line in (
        f"export keys.rdb --port {server.port}",
        f"backup create first --port {server.port}",
        "backup copy first second",
    ):
        command = [sys.executable, "-m", NOTING, *line.split()]
        subprocess.run(command, cwd=written, env=environment(), check=True)
    unsynced = [path for path in [written, *written.rglob("*")] if not is_synced(path)]
    assert [path for path in unsynced if path.name != LOCK] == []
