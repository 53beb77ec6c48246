"""When the server falls back to in-process snapshots, and when it retries a child process."""

from pathlib import Path

from respkv.node.runtime.alarms import Alarms
from respkv.node.runtime.snapshot_fallback import SnapshotFallback
from respkv.system.cgroup import memory_headroom

DATA = 100 << 20


def test_a_killed_snapshot_process_is_retried_with_exponential_backoff() -> None:
    alarms = Alarms()
    fallback = SnapshotFallback(alarms)
    attempts = []
    for minute in range(200):
        if not fallback.is_needed(minute * 60, DATA, DATA, None):
            attempts.append(minute)
            fallback.process_ended(-9, minute * 60, DATA)
    assert attempts == [0, 5, 15, 35, 75, 135, 195]
    fallback.process_ended(0, 300 * 60, DATA)
    assert not alarms.active


def test_a_snapshot_process_that_cannot_fit_in_memory_is_not_started() -> None:
    alarms = Alarms()
    fallback = SnapshotFallback(alarms)
    assert not fallback.is_needed(0, DATA, DATA, 2 * DATA)
    assert fallback.is_needed(0, DATA, DATA, DATA // 2)
    assert "the memory limit leaves 50 MiB" in alarms.active["snapshot_memory"]


def test_the_tightest_limit_of_a_cgroup_and_its_ancestors_counts(tmp_path: Path) -> None:
    for group, limit, used in (("pod", "1000", 700), ("pod/server", "max", 400)):
        (tmp_path / group).mkdir()
        (tmp_path / group / "memory.max").write_text(f"{limit}\n")
        (tmp_path / group / "memory.stat").write_text(f"anon {used}\nfile 250\n")
    assert memory_headroom(tmp_path, "0::/pod/server\n") == 300
    assert memory_headroom(tmp_path / "pod", "0::/\n") == 300  # as a container sees it
    assert memory_headroom(tmp_path, "0::/\n") is None
    assert memory_headroom(tmp_path, "4:memory:/pod\n") is None  # cgroup v1
