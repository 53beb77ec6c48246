"""The application workloads of `python -m bench`, in short runs against a real server."""

import dataclasses
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from bench.applications.driver import replay
from bench.applications.recording.recorder import recording_of
from bench.applications.units import prepare_recorded, prepare_synthetic
from bench.applications.workloads import WORKLOADS, Unit, Workload
from bench.harness.one_node import OneNode
from bench.harness.processes import Build
from bench.harness.three_nodes import running_nodes
from bench.report import PURE

SECONDS = 0.02


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("applications")


@pytest.fixture(scope="module")
def node(folder: Path) -> Iterator[OneNode]:
    started = OneNode(Build(PURE, str(Path(sys.executable).with_name("respkv")), False), folder)
    with running_nodes(started):
        yield started


@pytest.fixture
def client(node: OneNode) -> Iterator[redis.Redis]:
    with redis.Redis(port=node.port) as opened:
        opened.flushall()
        yield opened


@pytest.mark.system
@pytest.mark.parametrize("workload", WORKLOADS, ids=lambda workload: workload.name)
def test_a_workload_is_measured_and_leaves_nothing_behind(
    node: OneNode, client: redis.Redis, folder: Path, workload: Workload
) -> None:
    run, snapshots, _ = replay(node, prepare_synthetic(workload, folder, 2, units=40), SECONDS)
    assert run.rps > 0
    assert run.server_cpu_us > 0
    assert snapshots == 0
    assert (client.dbsize(), client.acl_users()) == (0, ["default"])


@pytest.mark.system
def test_an_error_fails_the_run_even_inside_a_transaction(node: OneNode, folder: Path) -> None:
    def wrong_type(*_: object) -> Unit:
        return [[b"MULTI"], [b"SET", b"key", b"text"], [b"LPOP", b"key"], [b"EXEC"]]

    prepared = prepare_synthetic(Workload("wrong", wrong_type), folder, 1, units=1)
    with pytest.raises(RuntimeError, match="WRONGTYPE"):
        replay(node, prepared, SECONDS)


@pytest.mark.system
def test_each_connection_logs_in(node: OneNode, client: redis.Redis, folder: Path) -> None:
    [restricted] = [workload for workload in WORKLOADS if workload.client_setup]
    outsider = dataclasses.replace(restricted, unit=lambda *_: [[b"GET", b"forbidden"]])
    with pytest.raises(RuntimeError, match="NOPERM"):
        replay(node, prepare_synthetic(outsider, folder, 1, units=1), SECONDS)
    assert client.acl_deluser("app") == 1


@pytest.mark.system
def test_the_snapshots_of_a_run_are_counted(node: OneNode, folder: Path) -> None:
    def save(*_: object) -> Unit:
        return [[b"SET", b"key", b"value"], [b"SAVE"]]

    prepared = prepare_synthetic(Workload("save", save), folder, 1, units=1)
    assert replay(node, prepared, 0).snapshots == 1  # that of the warm-up does not count


@pytest.mark.ecosystem
def test_a_recording_repeats_the_programs_work(
    node: OneNode, client: redis.Redis, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bench.applications.recording.recorder.cache_folder", lambda: folder)
    recording = recording_of("RQ")
    with redis.Redis(port=node.port, single_connection_client=True) as raw:
        raw.response_callbacks.clear()
        for _ in range(2):
            replies = [
                (argv[0], raw.execute_command(*argv)) for unit in recording.units for argv in unit
            ]
            popped = [reply for name, reply in replies if name == b"BLMOVE"]
            assert len(set(popped)) == 40
            assert (b"EXEC", None) not in replies
            assert client.dbsize() == 0
    assert replay(node, prepare_recorded(recording, folder, 2), SECONDS).run.rps > 0
