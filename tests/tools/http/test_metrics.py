"""`/metrics` as Prometheus parses it, and the Grafana dashboard and alerts that use it."""

import json
import re
import time
from pathlib import Path
from typing import Any

import pytest
import redis
import yaml
from prometheus_client.parser import text_string_to_metric_families
from prometheus_client.samples import Sample

from tests.harness.certificates import Authority
from tests.harness.dev_cluster import respkv
from tests.harness.http_server import HttpServer
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until
from tests.replication.cluster.tls import TlsCluster

pytestmark = pytest.mark.system

MONITORING = Path(__file__).parents[3] / "docs" / "monitoring"
SERIES = re.compile(r"\b(?:redis|respkv)_\w+")

# The series that redis_exporter's own dashboard queries.
EXPORTER_DASHBOARD = """
redis_up redis_uptime_in_seconds redis_connected_clients redis_memory_used_bytes
redis_memory_max_bytes redis_commands_processed_total redis_keyspace_hits_total
redis_keyspace_misses_total redis_net_input_bytes_total redis_net_output_bytes_total redis_db_keys
redis_db_keys_expiring redis_expired_keys_total redis_evicted_keys_total redis_commands_total
redis_commands_duration_seconds_total redis_memory_used_rss_bytes
""".split()


def samples_of(http: HttpServer) -> dict[str, list[Sample]]:
    """Return the samples that a Prometheus parser finds, by name."""
    found: dict[str, list[Sample]] = {}
    for family in text_string_to_metric_families(http.text("/metrics")):
        for sample in family.samples:
            found.setdefault(sample.name, []).append(sample)
    return found


def queries_of(panels: list[Any]) -> list[str]:
    return [target["expr"] for panel in panels for target in panel.get("targets", [])]


def test_every_query_of_the_dashboards_and_alerts_finds_its_series(tmp_path: Path) -> None:
    dashboard = json.loads((MONITORING / "grafana.json").read_text())
    alerts = yaml.safe_load((MONITORING / "alerts.yml").read_text())
    queries = queries_of(dashboard["panels"])
    queries += [rule["expr"] for group in alerts["groups"] for rule in group["rules"]]
    assert len(queries) > 20
    with (
        TlsCluster(tmp_path / "local_cluster", Authority(tmp_path)) as local_cluster,
        HttpServer(local_cluster.nodes[0].port) as http,
    ):
        local_cluster.nodes[0].call("EVAL", "return redis.error_reply('MINE is an error')", "0")
        now_ms = str(time.time_ns() // 10**6)
        local_cluster.nodes[0].call("RESPKV.BACKUP", "STORED", now_ms, "1", now_ms)
        found = samples_of(http)
    assert len(found["respkv_ability"]) == 4
    assert found.keys() >= {"respkv_condition", "respkv_failures_tolerated"}
    for query in [*queries, *EXPORTER_DASHBOARD]:
        names = SERIES.findall(query)
        assert names, query
        assert found.keys() >= set(names), query
    for query in queries:
        by = re.findall(r"by \((\w+)\)", query)
        labels = set().union(*(found[name][0].labels for name in SERIES.findall(query)))
        assert labels >= set(by), query


def test_the_age_of_a_backup_is_absent_until_there_is_one(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server, HttpServer(server.port) as http:
        assert [name for name in samples_of(http) if "backup" in name] == [
            "respkv_backup_kept_bytes"
        ]
        assert http.get("/status")["backup"]["age_seconds"] is None
        began = time.time()
        created = respkv("backup", "create", str(tmp_path / "backup"), "--port", str(server.port))
        assert created.returncode == 0, created.stderr
        found = samples_of(http)
        assert 0 <= found["respkv_backup_age_seconds"][0].value <= time.time() - began + 1
        assert "respkv_backup_follow_age_seconds" not in found
        wait_until(lambda: http.get("/overview")["backup"]["age_seconds"] is not None)
        assert not http.get("/status")["backup"]["is_follow_behind"]


def test_metrics_match_the_nodes_state(server: ServerProcess) -> None:
    server.ask(b"SET key value")
    server.ask(b"SET other value EX 100")
    with HttpServer(server.port) as http:
        found = samples_of(http)
    assert found["redis_up"][0].value == 1
    assert found["redis_slowlog_length"][0].value >= 0
    for name in ("wait_seconds_total", "waiting_clients", "longest_wait_seconds"):
        assert found[f"respkv_admission_{name}"][0].value >= 0
    waits = {
        sample.labels["quantile"]: sample.value
        for sample in found["redis_latency_percentiles_usec"]
        if sample.labels["cmd"] == "set"
    }
    assert 0 < waits["50"] <= waits["99"] <= waits["99.9"]
    assert (found["redis_db_keys"][0].labels, found["redis_db_keys"][0].value) == ({"db": "db0"}, 2)
    assert found["redis_db_keys_expiring"][0].value == 1
    calls = {sample.labels["cmd"]: sample.value for sample in found["redis_commands_total"]}
    assert calls["set"] >= 2
    assert found["redis_net_input_bytes_total"][0].value > 40
    assert found["redis_net_output_bytes_total"][0].value > 10
    assert found["respkv_syncs_total"][0].value > 0
    assert found["respkv_partitions_led"][0].value == 1


@pytest.mark.parametrize("name", ['A"B', "A\\", "A\\n", 'A",x="', "Ü{}"])
def test_error_names_from_scripts_are_escaped_in_labels(server: ServerProcess, name: str) -> None:
    with redis.Redis(port=server.port) as client, pytest.raises(redis.ResponseError):
        client.eval("return redis.error_reply(ARGV[1])", 0, f"{name} it said")
    with HttpServer(server.port) as http:
        names = [sample.labels["err"] for sample in samples_of(http)["redis_errors_total"]]
    assert name in names


def test_a_killed_node_is_reported_as_down(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server, HttpServer(server.port) as http:
        server.kill()
        assert samples_of(http)["redis_up"][0].value == 0
