"""Real processes: memory follows the data, and snapshots survive a lack of memory or CPU."""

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


def signal_snapshot_process(server: ServerProcess, number: int) -> None:
    def is_signalled() -> bool:
        found = [each for each in usages(server.process.pid) if each.role == SNAPSHOT_PROCESS]
        for each in found:
            os.kill(each.pid, number)
        return bool(found)

    wait_until(is_signalled)


def test_a_node_with_5_mb_of_data_stays_below_100_mb(tmp_path: Path) -> None:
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


def test_the_server_writes_snapshots_itself_once_their_process_is_killed(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server, client_of(server) as client:
        client.mset({f"key:{number}": VALUE for number in range(20)})
        client.bgsave()
        signal_snapshot_process(server, signal.SIGKILL)
        wait_until(lambda: client.info("persistence")["rdb_last_bgsave_status"] == "err")
        assert "most likely for lack of memory" in server.log.read_text()
        assert client.info()["alarms"] == 1

        client.bgsave()
        for number in range(20):  # these run before, during or after the snapshot
            assert client.eval("return redis.call('INCR', 'counter')", 0) == number + 1
        wait_until(lambda: client.info("persistence")["rdb_last_bgsave_status"] == "ok")
        assert "the server wrote it itself" in server.log.read_text()
        assert client.info()["alarms"] == 1

        client.delete(*[f"key:{number}" for number in range(1, 20)])
        assert client.save()
        assert client.info()["alarms"] == 0
        server.kill()
        server.start()
        assert client.mget("counter", "key:0", "key:1") == [b"20", VALUE, None]


def test_save_replaces_an_automatic_snapshot_that_gets_no_cpu(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server, client_of(server) as client:
        client.mset({f"key:{number}": VALUE for number in range(20)})
        client.config_set("snapshot-log-bytes", "8mb")
        signal_snapshot_process(server, signal.SIGSTOP)
        assert client.save()
        assert "gets no CPU" in server.log.read_text()
        assert client.info()["alarms"] == 0
