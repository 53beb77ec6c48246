"""The fields of INFO follow what clients do."""

from collections.abc import Iterator

import pytest
import redis

from respkv.server.node.stats.samples import PEAK_TICKS, Samples, Totals
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until


@pytest.fixture
def client(server: ServerProcess) -> Iterator[redis.Redis]:
    with redis.Redis("127.0.0.1", server.port, retry=None) as client:
        client.config_resetstat()
        yield client


def test_info_hello_and_scripts_report_one_version(client: redis.Redis) -> None:
    info = client.info()
    assert (info["redis_version"], info["server_name"]) == ("7.4.0", "respkv")
    assert "7.4.0" in str(client.execute_command("HELLO"))
    script = "return {redis.REDIS_VERSION, server.REDIS_VERSION_NUM, server.SERVER_NAME}"
    assert client.eval(script, 0) == [b"7.4.0", 0x070400, b"respkv"]
    client.function_load(
        "#!lua name=alias\nserver.register_function('f', function() return server.call('PING') end)"
    )
    assert client.fcall("f", 0) == b"PONG"
    client.function_delete("alias")


def test_traffic_shows_in_the_rates(client: redis.Redis) -> None:
    names = "ops_per_sec", "input_kbps", "output_kbps"
    wait_until(lambda: all(client.info("stats")[f"instantaneous_{name}"] > 0 for name in names))


def test_rates_are_per_second_and_old_samples_are_forgotten() -> None:
    samples = Samples()
    samples.input_buffer.note(500)
    for tick in range(4):
        samples.add(200 * tick, Totals(commands=50 * tick), is_over_limit=True)
    assert (samples.rates().commands, samples.input_buffer.peak()) == (250, 500)
    for tick in range(4, 4 + PEAK_TICKS):
        samples.add(200 * tick, Totals(commands=150), is_over_limit=False)
    assert (samples.rates().commands, samples.input_buffer.peak()) == (0, 0)
    assert (samples.over_limit_ms, samples.over_limit_total_ms) == (0, 600)


@pytest.mark.parametrize("kinds", [2, 3, 4])
def test_the_mean_ttl_covers_kinds_of_keys_that_are_written_in_turn(client, kinds):
    with client.pipeline(transaction=False) as pipeline:
        for number in range(3_000):
            pipeline.set(number, 1, ex=1_000 if number % kinds else 10_000_000)
        pipeline.execute()
    assert client.info()["db0"]["avg_ttl"] == pytest.approx(1e10 / kinds, rel=0.1)


def test_data_shows_in_the_mean_ttl_and_the_memory_fields(client: redis.Redis) -> None:
    client.set("a", "x" * 100_000, ex=10_000)
    client.set("b", 1, ex=30_000)
    client.sadd("set", *[f"member{n}" for n in range(2_000)])
    info = client.info()
    assert info["db0"]["avg_ttl"] == pytest.approx(20_000_000, rel=0.02)
    assert info["used_memory"] - info["used_memory_overhead"] == info["used_memory_dataset"] > 1e5
    client.unlink("set")
    wait_until(lambda: client.info()["lazyfreed_objects"] > info["lazyfreed_objects"])
    wait_until(lambda: client.info()["lazyfree_pending_objects"] == 0)  # of earlier tests too
    client.config_resetstat()
    assert client.info()["lazyfreed_objects"] == 0


def test_hashes_with_expiring_fields_are_counted(client: redis.Redis) -> None:
    client.flushall()
    for key in "abc":
        client.hset(key, mapping={"f": 1, "g": 2})
        client.hexpire(key, 1_000, "f", "g")
    assert client.info()["db0"]["subexpiry"] == 3
    client.delete("a")
    client.hpersist("b", "f", "g")
    assert client.info()["db0"]["subexpiry"] == 1


def test_memory_stats_has_the_buffers_of_clients(client: redis.Redis) -> None:
    assert client.memory_stats()["clients.normal"] > 0


def test_watches_and_denials_are_counted(client: redis.Redis) -> None:
    with client.pipeline() as watcher:
        watcher.watch("a", "b", "a")
        info = client.info()
        assert (info["watching_clients"], info["total_watched_keys"]) == (1, 2)
    with pytest.raises(redis.AuthenticationError):
        client.auth("wrong", "nobody")
    assert client.info()["acl_access_denied_auth"] == 1
