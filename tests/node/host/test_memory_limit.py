"""A server fits into the memory limit of its control group, which these tests show it in files."""

import json
import shlex
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest
import redis

from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until

MIB = 1 << 20
pytestmark = [pytest.mark.system, pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")]


def limited(mebibytes, *arguments):
    """Return a command that runs respkv as if its group had this limit, in version 1 and 2."""
    files = "/sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes"
    script = (
        "mount -t tmpfs tmpfs /sys/fs/cgroup && mkdir /sys/fs/cgroup/memory && "
        f"echo {mebibytes * MIB} | tee {files} >/dev/null && "
        f"exec {shlex.join([sys.executable, '-m', 'respkv', *map(str, arguments)])}"
    )
    return ["unshare", "--map-root-user", "--mount", "--cgroup", "sh", "-c", script]


class Limited(ServerProcess):
    def __init__(self, directory, mebibytes, *options):
        super().__init__(directory, *options)
        self.mebibytes = mebibytes
        self.client = redis.Redis(port=self.port, retry=None)

    def launch(self):
        place = "--port", self.port, "--dir", self.directory
        self.spawn(limited(self.mebibytes, "server", *self.options, *place))

    def peak_mebibytes(self):
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(status.partition("VmHWM:")[2].split()[0]) >> 10

    def cache_mebibytes(self):
        return int(self.client.config_get("cache-memory")["cache-memory"]) // MIB

    def close(self):
        self.client.close()
        super().close()


def test_data_beyond_the_limit_runs_and_restarts_within_it(tmp_path):
    with Limited(tmp_path / "data", 128) as server:
        for start in range(0, 200_000, 200):
            server.client.mset({f"key:{at}": bytes(1000) for at in range(start, start + 200)})
        assert server.client.info("memory")["mem_cgroup_limit"] == 128 * MIB
        assert "the memory limit is 128 MiB" in server.log_text()
        assert server.peak_mebibytes() < 128
        server.kill()
        server.start()
        assert server.client.dbsize() == 200_000
        assert server.peak_mebibytes() < 128


def test_a_full_index_refuses_new_keys_and_deletes_end_that(tmp_path):
    cause = "the index has filled the memory limit"
    with Limited(tmp_path / "data", 87, "--cache-memory", "10mb") as server:
        client, count = server.client, 0
        with suppress(redis.OutOfMemoryError):
            for count in range(0, 1_000_000, 100):
                client.mset(dict.fromkeys(range(count, count + 100), 1))
        assert cause in server.log_text()
        server.kill()
        server.start()
        assert client.dbsize() == count
        with client.pipeline(transaction=False) as pipeline:
            replies = pipeline.set(1, 5).set("new", 1).set(2, 5).execute(raise_on_error=False)
        assert [reply is True for reply in replies] == [True, False, True]
        with pytest.raises(redis.ResponseError, match=cause):
            client.eval("return redis.call('SET', 'new', 1)", 0)
        with pytest.raises(redis.ResponseError, match=cause):
            client.pipeline().set("new", 1).execute()
        for start in range(0, count // 2, 1000):
            assert client.delete(*range(start, start + 1000)) == 1000
        wait_until(lambda: server.ask(b"SET new 1") == b"+OK\r\n")


def test_a_size_that_the_user_set_is_obeyed_with_a_warning(tmp_path):
    with Limited(tmp_path / "data", 128, "--cache-memory", "32mb") as server:
        assert "WARNING" not in server.log_text()
        server.client.config_set("cache-memory", "200mb")
        assert server.cache_mebibytes() == 200
        assert "cache-memory 200mb does not fit" in server.log_text()
        assert server.client.set("a", 1)


def test_a_rewritten_file_does_not_keep_the_lowered_default(tmp_path):
    (file := tmp_path / "respkv.conf").write_text("timeout 5\n")
    with Limited(tmp_path / "data", 128, file) as server:
        assert server.cache_mebibytes() < 32
        server.client.config_rewrite()
    with Limited(tmp_path / "data", 4096, file) as server:
        assert server.cache_mebibytes() == 128


def test_the_nodes_of_one_service_share_the_limit(tmp_path):
    with Limited(tmp_path / "data", 256, "--cluster-enabled", "yes", "--processes", "2") as server:
        assert server.cache_mebibytes() < 32


@pytest.mark.parametrize("mebibytes", [48, 512])
def test_doctor_shows_the_limit(tmp_path, mebibytes):
    command = limited(mebibytes, "doctor", "--json", "--dir", tmp_path)
    findings = json.loads(subprocess.run(command, capture_output=True).stdout)
    (found,) = [each for each in findings if each["name"] == "memory limit"]
    assert (found["value"], bool(found["advice"])) == (f"{mebibytes} MiB", mebibytes == 48)
