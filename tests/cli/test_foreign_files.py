"""Servers and tools leave the user's files alone, and take none of them for data or damage."""

import os
import shutil
from pathlib import Path

import pytest

import respkv
from respkv.cli.dev_certificates import DevCertificates
from respkv.data.log.apply_marks import DIVERGED, ApplyMarks
from respkv.data.log.filesystem import RealFileSystem
from respkv.tools.admin.dev_state import DevError
from tests.harness.client import Client
from tests.harness.dev_cluster import free_ports
from tests.harness.dev_cluster import respkv as run_respkv
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.simulated import DIRECTORY, SimulatedReplicatedCluster
from tests.harness.wait import wait_until
from tests.tools.backup.tools import create, fail, restore_into, succeed

HEX = "0123456789abcdef"
NAMES = [
    *f"""search-notes.txt search-1 search-{HEX}{HEX} search-1.tmp x.new .new settings.py.new
    checkpoint-final.pt checkpoint-500 checkpoint-0-best checkpoint-0-1-1 checkpoint-0-1-1.new
    snapshot-2024-01-01 snapshot-1-2-3 snapshot-0-ffff-1 snapshot-0-notes snapshot-00-{HEX}-1
    snapshot-0-{HEX}-1.bak snapshot-0-{HEX}-1.draft.new wal-1 wal-notes wal-{HEX}.bak wal-1.new
    records-0-of-the-year records-0-customers_2024_q value-7-sixteen.letters. index-٣-{HEX}
    index-0-{HEX.upper()} index-2024.html mirror-list mirror-checkpoint-5 mirror-cluster
    mirror-records-0-{HEX} mirror-snapshot-0-{HEX}-1 diverged-0 diverged-notes spare-1 spare-2
    spare-² spare-parts segment-1.new outvoted-notes outvoted-snapshot-0-notes backup-log-0-1-2
    backup-log-notes process-1 process-x temp-1.rdb doctor.tmp""".split(),
    os.fsdecode(b"checkpoint-\xff.new"),
]
# Only a member needs these.
MEMBER_NAMES = ["settings", "settings.new", "cluster.new", "rollback-guard"]
CONTENT = b"the only copy\n"


def plant(directory: Path, names: list[str], kind: str = "file") -> list[Path]:
    """Create a file, a subdirectory or a dangling link for each name."""
    directory.mkdir(parents=True, exist_ok=True)
    paths = [directory / name for name in names]
    for path in paths:
        if kind == "link":
            path.symlink_to(directory / "nowhere")
        elif kind == "directory":
            plant(path, ["cluster", "users", "checkpoint-500"])
        else:
            path.write_bytes(CONTENT)
    return paths


def changed(paths: list[Path]) -> list[Path]:
    """Return what is no longer as `plant` made it."""

    def is_intact(path: Path) -> bool:
        if path.is_symlink():
            return not path.exists()
        file = path / "cluster" if path.is_dir() else path
        return file.exists() and file.read_bytes() == CONTENT

    return [path for path in paths if not is_intact(path)]


def refusal_of(directory: Path, *options: str) -> str:
    server = ServerProcess(directory, *options)
    with pytest.raises(RuntimeError, match="did not start"), server:
        pass
    assert server.process.returncode == 1
    return server.log_text().splitlines()[-1]


@pytest.mark.slow
def test_members_keep_the_files_through_checkpoints_a_transfer_and_restarts():
    with SimulatedReplicatedCluster("--snapshot-log-bytes", "64kb") as cluster:
        paths = [f"{DIRECTORY}/{name}" for name in NAMES]
        for node in cluster.nodes:
            node.kill()
            for path in paths:
                node.machine.disk.open(path, create=True).write_at(0, CONTENT)
        cluster.start(*cluster.nodes[:2])
        client = cluster.nodes[0].redis()
        for number in range(60):
            client.set(f"key{number}", "x" * 20_000)
        client.save()
        cluster.start(cluster.nodes[2])
        for node in reversed(cluster.nodes):
            assert node.redis().dbsize() == 60
            node.kill()
            cluster.start(node)
        for node in cluster.nodes:
            assert node.redis().dbsize() == 60
            assert {node.machine.disk.open(path).read_at(0, 99) for path in paths} == {CONTENT}
            assert "diverged" not in node.log_text()


@pytest.mark.system
@pytest.mark.parametrize("kind", ["file", "directory", "link"])
def test_a_server_and_the_tools_ignore_them(tmp_path, kind):
    exact = ["cluster", f"checkpoint-0-{HEX}-1", f"records-0-{HEX}", f"index-9-{HEX}"]
    directory = tmp_path / "data"
    paths = plant(directory, NAMES + MEMBER_NAMES + exact * (kind != "file"), kind)
    with ServerProcess(directory) as server:
        for count in (1, 2):
            with Client(server.port) as client:
                assert client.pipeline("INCR count", "SAVE") == [count, b"OK"]
            server.kill()
            server.start()
        assert b"it away, or choose" in server.ask(b"RESPKV.GROW")
        assert server.stop() == 0
        assert "damaged" not in server.log_text()
    assert run_respkv("wal", "salvage", str(directory)).returncode == 0
    run_respkv("doctor", "--dir", str(directory))
    with ServerProcess(tmp_path / "target") as target:
        assert restore_into(target, "--from-dir", directory)["keys"] == 1
    assert changed(paths) == []


@pytest.mark.system
def test_processes_start_beside_them(tmp_path):
    directory, options = tmp_path / "data", ("--cluster-enabled", "yes", "--processes", "1")
    paths = plant(directory, [*NAMES, "cluster", "users"])
    assert "process-1 is not a directory" in refusal_of(directory, *options)
    paths.remove(directory / "process-1")
    (directory / "process-1").unlink()
    paths += plant(directory / "process-1", NAMES)
    with ServerProcess(directory, *options) as server:
        wait_until(lambda: server.ask(b"SET key value") == b"+OK\r\n")
    assert changed(paths) == []


@pytest.mark.system
@pytest.mark.parametrize(
    ("name", "kind"),
    [
        *[(name, "file") for name in ("lock", "applying", "users", "identity", "cluster")],
        *[(name, "file") for name in ("log-end", "running-script", "backup-state", "spare.new")],
        (f"records-0-{HEX}", "file"),
        ("wal-0000000000000001", "file"),
        ("wal-0000000000000001", "link"),
        ("users", "directory"),
        ("applying", "link"),
    ],
)
def test_a_first_start_is_refused_if_it_needs_the_name(tmp_path, name, kind):
    paths = plant(tmp_path / "data", [name], kind)
    refusal = refusal_of(tmp_path / "data")
    assert f"{paths[0]} " in refusal
    assert "it away, or choose another directory with --dir" in refusal
    assert (list((tmp_path / "data").iterdir()), changed(paths)) == (paths, [])


@pytest.mark.system
def test_a_member_is_refused_for_the_names_that_only_members_need(tmp_path):
    paths = plant(tmp_path / "data", ["settings"])
    assert f"{paths[0]} " in refusal_of(tmp_path / "data", "--cluster-enabled", "yes")
    assert changed(paths) == []


@pytest.mark.system
def test_beside_a_log_leftovers_are_removed_and_unknown_contents_are_kept(tmp_path):
    directory, state = tmp_path / "data", f"0-{HEX}-1"
    with ServerProcess(directory) as server:
        assert server.ask(b"SET key value") == b"+OK\r\n"
        server.kill()
        leftovers = plant(
            directory,
            f"""snapshot-{state}.new snapshot-{state}.old.new snapshot-{state}.export.new.1f.new
            snapshot-{state}.{HEX[::-1]}.new mirror-checkpoint-{state}.new wal-{HEX}.new records-0-{HEX}
            mirror-index-0-{HEX} redis.conf.respkv-{HEX}.new""".split(),
        )
        leftovers.append(shutil.copy(min(directory.glob("wal-*")), directory / "segment-1.new"))
        leftovers.append(shutil.copy(directory / "identity", directory / "identity.new"))
        unknown = plant(directory, ["applying", "running-script", "users", "users.new"])
        server.start()
        assert server.ask(b"EXISTS key") == b":1\r\n"
        wait_until(lambda: not any(path.exists() for path in leftovers))
        copies = sorted(directory.glob("*.kept-*"))
        assert (len(copies), changed(copies)) == (len(unknown), [])
        assert all(str(copy) in server.log_text() for copy in copies)


@pytest.mark.system
def test_backups_and_their_pruning_ignore_them(tmp_path):
    url = tmp_path / "backup"
    paths = plant(url, ["identity", "x.new"]) + plant(url / "generation-20240101", ["notes"])
    with ServerProcess(tmp_path / "data") as server:
        (lock,) = plant(url, ["writer.lock"])
        assert str(lock) in fail("backup", "create", url, "--port", server.port)
        assert changed([lock]) == []
        lock.unlink()
        create(url, server)
        first = url / "generation-00000001"
        inside = plant(first, ["log-1", "notes.new"]) + plant(first, ["snapshot-1"], "directory")
        create(url, server)
    succeed("backup", "prune", url, "--keep", "0s")
    assert sorted(first.iterdir()) == sorted(inside)
    succeed("backup", "verify", url)
    assert changed(paths + inside) == []


@pytest.mark.system
def test_a_dev_cluster_overwrites_no_log_and_no_certificate(tmp_path):
    paths = plant(tmp_path, ["http.log"]) + plant(tmp_path / "tls", ["ca.key"])
    result = run_respkv("dev-cluster", "--dir", str(tmp_path), "--port", str(free_ports(3)))
    assert "http.log exists" in result.stderr
    with pytest.raises(DevError, match=r"would overwrite .*ca\.key"):
        DevCertificates(str(tmp_path))
    assert changed(paths) == []

    own = tmp_path / "own"
    DevCertificates(str(own))
    (own / "tls" / "node.crt").unlink()
    DevCertificates(str(own))
    assert (own / "tls" / "node.crt").exists()


@pytest.mark.system
@pytest.mark.parametrize("name", ["ports.json", "url-port"])
def test_an_embedded_cluster_names_a_file_that_it_needs(tmp_path, name):
    paths = plant(tmp_path, [name])
    with pytest.raises(respkv.Error, match=name), respkv.Cluster(dir=tmp_path, replicated=True):
        pass
    assert changed(paths) == []


def test_a_divergence_is_recorded_although_its_name_is_taken(tmp_path):
    paths, fs = plant(tmp_path, ["diverged-0"]), RealFileSystem()
    for is_diverged in (1, 0):
        marks = ApplyMarks(fs, str(tmp_path)).of(0)
        assert marks.cells[DIVERGED] != is_diverged
        marks.cells[DIVERGED] = is_diverged
        marks.persist_divergence()
        (tmp_path / "applying").unlink()  # as a reboot forgets it
    assert (list(tmp_path.iterdir()), changed(paths)) == (paths, [])


@pytest.mark.system
def test_the_server_of_the_image_records_its_address_in_no_other_file(tmp_path):
    (path,) = plant(tmp_path / "data", ["healthcheck.json"])
    server = ServerProcess(path.parent)
    server.variables = {"RESPKV_DEFAULTS": f"--dir {path.parent}"}
    with server:
        assert changed([path]) == []
    path.unlink()
    for _ in range(2):
        with server:
            assert str(server.port) in path.read_text()
        server.port = listening_port(10_000)
