"""The advice to enlarge `cache-memory`: when it appears, and whether following it helps."""

import itertools
import random

import pytest

from respkv.base.system.cgroup import cgroup_memory_limits
from respkv.data.keyspace.cache import miss_sample
from respkv.server.daemon.cache_watch import MIB, WINDOW_SECONDS, WITHDRAWAL_WINDOWS, CacheWatch
from tests.data.storage.stored_keyspace import StoredKeyspace
from tests.harness.client import Client
from tests.harness.http_server import HttpServer
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until

VALUE = b"x" * 660
FITTING = 1_000  # this many keys take 1 MiB of cache
KEYS = 4 * FITTING
WINDOW = 4_000  # commands


class Workload:
    """Commands on a stored keyspace. The clocks count lookups, and each window has the same number."""

    def __init__(self, keys=KEYS, memory_bytes=1 << 40):
        stored = StoredKeyspace(cache_bytes=MIB)
        stored.file_set.volume.file_bytes_min = 64 * MIB
        self.keyspace, self.budget = stored.keyspace, stored.budget
        self._disk = stored.disk
        self.random = random.Random(1)
        self.seconds = self.other_cpu_seconds = 0.0
        self.watch = CacheWatch(self.budget, lambda: self.seconds, self.cpu, lambda _: memory_bytes)
        self.watch.tick(MIB)
        assert not any(self.run(range(keys), writes=True))

    def cpu(self):
        reads = self._disk.read_bytes / len(VALUE)
        return self.other_cpu_seconds + (self.budget.hits + 2 * reads) / WINDOW * 2

    def run(self, numbers, writes=False, window_seconds=WINDOW_SECONDS, other_cpu_seconds=0):
        """Use these keys, and return the advice after each window."""
        advice = []
        for count, number in enumerate(numbers, 1):
            if writes:
                self.keyspace.set(b"key:%d" % number, VALUE)
            else:
                self.keyspace.lookup(b"key:%d" % number)
            self.budget.trim()
            if count % WINDOW == 0:
                self.seconds += window_seconds
                self.other_cpu_seconds += other_cpu_seconds
                advice.append(self.watch.tick(self.budget.limit_bytes))
        return advice

    def even(self, windows, keys=KEYS):
        return self.random.choices(range(keys), k=windows * WINDOW)

    def skewed(self, windows):
        weights = [rank**-0.9 for rank in range(1, KEYS + 1)]
        return self.random.choices(range(KEYS), weights, k=windows * WINDOW)

    def cyclic(self, windows):
        return [number % KEYS for number in range(windows * WINDOW)]

    def misses_in(self, numbers):
        before = self.budget.misses
        self.run(numbers)
        return self.budget.misses - before

    def avoided_share(self, size, numbers_of):
        """Follow the advice, which must end for good; return the share of the misses that end too."""
        before = self.misses_in(numbers_of(1))
        self.budget.limit_bytes = size
        assert not any(self.run(numbers_of(4)))
        return 1 - self.misses_in(numbers_of(1)) / before


@pytest.mark.slow
@pytest.mark.parametrize(
    ("pattern", "writes"), [("even", False), ("even", True), ("skewed", False), ("cyclic", False)]
)
def test_the_advised_size_avoids_most_misses(pattern, writes, caplog):
    workload = Workload()
    numbers_of = getattr(workload, pattern)
    size = workload.run(numbers_of(12 if pattern == "skewed" else 6), writes)[-1]
    assert 3 * MIB <= size <= 6 * MIB
    assert workload.avoided_share(size, numbers_of) > 0.7
    (line,) = caplog.messages
    assert line.endswith(f"try CONFIG SET cache-memory {size // MIB}mb")


@pytest.mark.slow
def test_a_sample_that_has_halved_its_rate_gives_the_same_size(monkeypatch):
    monkeypatch.setattr(miss_sample, "KEYS_MAX", 150)
    workload = Workload()
    assert 5 * MIB <= max(workload.run(workload.even(8))) <= 6 * MIB


@pytest.mark.slow
@pytest.mark.parametrize("uses", [1, 3])
def test_two_passes_over_the_data_get_no_advice(uses):
    workload = Workload(2 * KEYS)
    one_pass = [number for number in range(2 * KEYS) for _ in range(uses)]
    assert not any(workload.run(one_pass * 2))


@pytest.mark.slow
def test_scans_with_pauses_between_them_get_no_advice():
    workload = Workload()
    for _ in range(4):
        assert not any(workload.run(range(KEYS)))
        for _ in range(WITHDRAWAL_WINDOWS):
            workload.seconds += WINDOW_SECONDS
            assert not workload.watch.tick(MIB)


@pytest.mark.slow
def test_a_working_set_that_fits_gets_no_advice_even_after_a_scan():
    workload = Workload()
    fitting = [KEYS - 1 - number for number in workload.even(8, FITTING * 9 // 10)]
    assert not any(workload.run(itertools.chain(range(KEYS), fitting)))


@pytest.mark.slow
@pytest.mark.parametrize("load", [{"window_seconds": 60}, {"other_cpu_seconds": 100}])
def test_there_is_no_advice_under_light_load_or_if_other_work_takes_the_cpu(load):
    workload = Workload()
    assert not any(workload.run(workload.even(6), **load))


@pytest.mark.slow
def test_the_advice_ends_with_the_load_and_returns_without_a_second_log_line(caplog):
    workload = Workload()
    size = workload.run(workload.even(6))[-1]
    assert size
    for _ in range(WITHDRAWAL_WINDOWS):
        assert workload.watch.tick(MIB) == size
        workload.seconds += WINDOW_SECONDS
    assert workload.watch.tick(MIB) == 0
    assert workload.run(workload.even(6))[-1] == size
    assert len(caplog.messages) == 1


@pytest.mark.slow
def test_a_size_that_the_memory_limits_is_advised_if_it_avoids_many_misses():
    workload = Workload(memory_bytes=3 * MIB + 1_000)
    assert set(workload.run(workload.even(6))) == {0, 3 * MIB}
    assert workload.avoided_share(3 * MIB, workload.even) > 0.5


@pytest.mark.slow
@pytest.mark.parametrize("memory_bytes", [-5 * MIB, MIB, 2 * MIB])
def test_there_is_no_advice_if_the_memory_allows_no_size_that_helps(memory_bytes):
    workload = Workload(memory_bytes=memory_bytes)
    assert not any(workload.run(workload.even(6)))


@pytest.mark.parametrize(
    ("groups", "files", "limits", "own"),
    [
        (
            "0::/a/b",
            {"a/b/memory.max": "max", "a/b/memory.high": "7", "a/memory.max": "5"},
            [7, 5],
            1,
        ),
        ("0::/pods/a", {"pods/a/memory.max": "max", "pods/memory.max": "5"}, [5], 0),
        ("0::/", {"memory.max": "5"}, [5], 1),
        ("4:memory:/docker/1\n3:cpu:/\n0::/", {"memory/memory.limit_in_bytes": "5"}, [5], 1),
        ("0::/a", {"b/memory.max": "5"}, [], 0),
        ("4:memory:/ecs/1/2", {"memory/memory.stat": "rss 1\nhierarchical_memory_limit 5"}, [5], 0),
    ],
)
def test_the_limits_of_a_cgroup_include_those_of_its_ancestors(
    tmp_path, groups, files, limits, own
):
    assert cgroup_memory_limits(tmp_path) == []
    contents = {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in {"proc/self/cgroup": groups, **contents}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    assert cgroup_memory_limits(tmp_path) == limits
    assert cgroup_memory_limits(tmp_path, with_ancestors=False) == limits[:own]


def read_until_advised(server):
    """Keep a server with `--cache-memory 1mb` busy with misses; return the advised size."""
    keys = [f"key:{number}" for number in range(KEYS)]
    with Client(server.port) as client:
        client.pipeline(*[("SET", key, VALUE) for key in keys])

        def advice():
            info = client.call("INFO", "storage")
            return int(info.partition(b"cache_advice_bytes:")[2].split()[0])

        wait_until(lambda: client.pipeline(*[("EXISTS", *keys)] * 20) and advice())
        return advice()


@pytest.mark.system
def test_a_server_reports_the_advice_until_it_is_followed(tmp_path):
    with (
        ServerProcess(tmp_path / "data", "--cache-memory", "1mb") as server,
        HttpServer(server.port) as gateway,
        gateway.client() as http,
        Client(server.port) as client,
    ):
        size = read_until_advised(server)
        command = f"CONFIG SET cache-memory {size // MIB}mb"
        assert server.log_text().count(command) == 1
        metrics = set(http.get("/metrics").text.splitlines())
        assert {f"respkv_cache_advice_bytes {size}", "respkv_alarms 0", "respkv_ready 1"} <= metrics
        client.call(*command.split())
        wait_until(lambda: b"cache_advice_bytes:0\r\n" in client.call("INFO", "storage"))
