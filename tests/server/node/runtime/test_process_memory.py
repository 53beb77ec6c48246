"""Real processes: memory follows the data, and saving does not depend on a child process."""

import os
import signal
from pathlib import Path

import pytest
import redis

from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.processes.load.usage import SNAPSHOT_PROCESS, usages

pytestmark = pytest.mark.system

VALUE = bytes(500_000)


def client_of(server: ServerProcess) -> redis.Redis:
    return redis.Redis(port=server.port, socket_timeout=WAIT_TIMEOUT_SECONDS)


def test_a_node_with_5_mb_of_data_stays_below_100_mb(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(ServerProcess, "fork_servers", None)  # a fork inherits optional imports
    with LocalReplicated(tmp_path) as cluster, client_of(cluster.leader()) as client:
        peaks = [0.0]

        def measure() -> None:
            for node in cluster.running():
                peaks.append(sum(each.megabytes for each in usages(node.process.pid)))

        follower = cluster.followers()[0]
        for number in range(300):
            if number == 100:
                follower.kill()
            if number == 200:  # the follower replays 50 MB of log, and has 50 MB to catch up
                cluster.start(follower)
            client.set(f"key:{number % 10}", VALUE)
            measure()

        def is_saved() -> bool:
            measure()
            return client.info("persistence")["rdb_bgsave_in_progress"] == 0

        wait_until(is_saved)
        assert max(peaks) < 100


def test_saves_and_transfers_survive_an_export_that_hangs_and_is_killed(tmp_path: Path) -> None:
    with LocalReplicated(tmp_path) as cluster, client_of(leader := cluster.leader()) as client:
        follower = cluster.followers()[0]
        follower.kill()
        for number in range(20):
            client.set(f"key:{number}", VALUE)
        client.bgsave()
        exports: list[int] = []

        def is_exporting() -> bool:
            """The export begins before the follower returns, unless that counts as silent by then."""
            found = usages(leader.process.pid)
            exports.extend(each.pid for each in found if each.role == SNAPSHOT_PROCESS)
            return bool(exports)

        wait_until(lambda: is_exporting() or not client.info()["rdb_bgsave_in_progress"])
        follower.launch()
        wait_until(is_exporting)
        os.kill(exports[0], signal.SIGSTOP)
        try:
            wait_until(lambda: not client.info()["rdb_bgsave_in_progress"])
            client.set("key:0", "new")
            assert client.save()
        finally:
            os.kill(exports[0], signal.SIGKILL)
        wait_until(lambda: "snapshot of partition 0 failed" in leader.log_text())
        wait_until(lambda: client.wait(2, 100) == 2)
        assert follower.call("MGET", "key:0", "key:1") == [b"new", VALUE]
