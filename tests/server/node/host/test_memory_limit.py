"""A server fits into the memory limit of its control group, which these tests show it in files."""

import json
import shlex
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest
import redis

from respkv.base.system import system
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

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
        self.client = redis.Redis(port=self.port, retry=None, socket_timeout=WAIT_TIMEOUT_SECONDS)

    def launch(self):
        place = "--port", self.port, "--dir", self.directory
        self.spawn(limited(self.mebibytes, "server", *self.options, *place))

    def change_limit(self, text):
        """Write the limit into the server's private mount, as `docker update` would."""
        for name in ("memory.max", "memory/memory.limit_in_bytes"):
            Path(f"/proc/{self.process.pid}/root/sys/fs/cgroup", name).write_text(f"{text}\n")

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


def test_a_cache_beyond_the_limit_is_reduced_with_a_warning(tmp_path):
    with Limited(tmp_path / "data", 128, "--cache-memory", "32mb") as server:
        assert "WARNING" not in server.log_text()
        server.client.config_set("cache-memory", "200mb")
        assert server.cache_mebibytes() == 200
        assert "cache-memory 200mb does not fit" in server.log_text()
        assert server.client.info("storage")["cache_limit_bytes"] < 64 * MIB
        assert server.client.set("a", 1)


def test_a_changed_limit_is_noticed(tmp_path):
    unlimited = min(max(system.memory_bytes() // 8 // MIB, 128), 1024)
    with Limited(tmp_path / "data", 128) as server:
        for limit, cache in ((256 * MIB, 55), (96 * MIB, 8), ("max", unlimited)):
            server.change_limit(limit)
            wait_until(lambda cache=cache: server.cache_mebibytes() == cache)


def test_a_limit_below_the_size_of_the_process_shrinks_the_cache_and_refuses_nothing(tmp_path):
    with Limited(tmp_path / "data", 512) as server:
        client = server.client
        for start in range(0, 80_000, 1_000):
            client.mset({f"key:{at}": bytes(200) for at in range(start, start + 1_000)})
        server.change_limit(81 * MIB)

        def cache_bytes_after(write):
            assert client.mset(write)
            return client.info("storage")["cache_bytes"]

        wait_until(lambda: cache_bytes_after({"probe": 1}) <= 4 * MIB)
        values = dict.fromkeys(range(5_000), bytes(200))
        wait_until(lambda: 2 * MIB < cache_bytes_after(values) <= 4 * MIB)
        assert "OOM" not in server.log_text()


@pytest.mark.parametrize("size", [1_000, 100_000])
def test_large_values_displace_a_full_cache_and_are_refused_within_the_limit(tmp_path, size):
    # An empty compiled server has up to 87 MiB, if the kernel maps all of its library.
    with Limited(tmp_path / "data", 176, "--cache-memory", "1gb") as server:
        client, batch = server.client, 200_000 // size
        for start in range(0, 80_000_000 // size, batch):
            client.mset({f"key:{at}": bytes(size) for at in range(start, start + batch)})
        with suppress(redis.OutOfMemoryError):
            for number in range(40):
                client.set(f"large:{number}", bytes(5_000_000))
        assert 6 <= number < 39
        assert client.get("key:0") == bytes(size)
        assert client.delete(*[f"large:{each}" for each in range(number)]) == number
        wait_until(lambda: server.ask(b"SET new 1") == b"+OK\r\n")
        assert server.peak_mebibytes() < 176


def test_a_rewritten_file_does_not_keep_the_lowered_default(tmp_path):
    (file := tmp_path / "respkv.conf").write_text("timeout 5\n")
    with Limited(tmp_path / "data", 128, file) as server:
        assert server.cache_mebibytes() < 32
        server.client.config_rewrite()
    with Limited(tmp_path / "data", 1024, file) as server:
        assert server.cache_mebibytes() == 279


def test_a_rewritten_file_keeps_a_choice_that_looks_like_the_default(tmp_path):
    (file := tmp_path / "respkv.conf").write_text("timeout 5\n")
    with Limited(tmp_path / "data", 512, file) as server:
        server.client.config_set("maxmemory-clients", "0", "cache-memory", "130mb")
        server.client.config_rewrite()
    with Limited(tmp_path / "data", 1024, file) as server:
        assert server.client.info("memory")["mem_clients_limit"] == 0
        assert server.cache_mebibytes() == 130


def test_the_nodes_of_one_service_share_the_limit(tmp_path):
    with Limited(tmp_path / "data", 256, "--cluster-enabled", "yes", "--processes", "2") as server:
        assert server.cache_mebibytes() < 32


@pytest.mark.parametrize("mebibytes", [48, 512, 1024])
def test_doctor_shows_the_limit(tmp_path, mebibytes):
    command = limited(mebibytes, "doctor", "--json", "--memory-limit", "600mb", "--dir", tmp_path)
    findings = json.loads(subprocess.run(command, capture_output=True).stdout)
    (found,) = [each for each in findings if each["name"] == "memory limit"]
    assert (found["value"], bool(found["advice"])) == (
        f"{min(mebibytes, 600)} MiB",
        mebibytes == 48,
    )
