"""`/metrics` has every series that the real redis_exporter reports for the same node."""

import contextlib
import subprocess

import httpx
import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.harness.ports import listening_port
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

pytestmark = pytest.mark.ecosystem

ABOUT_THE_EXPORTER = ("redis_exporter_", "redis_target_", "redis_last_key_groups_")
STABLE = ("redis_config_", "redis_db_keys", "redis_up ", "redis_process_id", "redis_cluster_slots")


def series_of(text: str) -> dict[str, float]:
    """Return the values by name, type and labels."""
    found = {}
    for family in text_string_to_metric_families(text):
        for name, labels, value, *_ in family.samples:
            labels.pop("master_replid", None)  # only newer exporters have it
            found[f"{name} {family.type} {sorted(labels.items())}"] = value
    return found


def test_the_series_are_those_of_the_exporter(http, served):
    http.post("/kv:batch", json=[{"put": f"k{n}", "value": n, "ttl": 600} for n in range(20)])
    address = f"127.0.0.1:{listening_port()}"
    command = [
        "prometheus-redis-exporter", "-redis-only-metrics", "-include-system-metrics",
        "-redis.addr", f"127.0.0.1:{served.get('/node-info')['port']}",
        "-web.listen-address", address,
    ]  # fmt: skip
    expected: dict[str, float] = {}

    def is_scraped() -> bool:
        with contextlib.suppress(httpx.ConnectError):
            page = httpx.get(f"http://{address}/metrics", timeout=WAIT_TIMEOUT_SECONDS)
            expected.update(series_of(page.text))
        return bool(expected)

    with subprocess.Popen(command) as exporter:
        try:
            wait_until(is_scraped)
        finally:
            exporter.kill()
    found = series_of(served.text("/metrics"))
    assert len(expected) > 100
    assert {key for key in expected if not key.startswith(ABOUT_THE_EXPORTER)} <= found.keys()
    for key, value in expected.items():
        assert found.get(key) == value or not key.startswith(STABLE), key
