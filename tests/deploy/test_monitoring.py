"""Evaluates the alerts and the dashboard's queries with promtool, for two deployments at once."""

import json
import re
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.deploy.programs import find_program
from tests.manual.generated import ROOT

pytestmark = pytest.mark.system

ALERTS = ROOT / "docs/monitoring/alerts.yml"
SERIES = {  # the first value and the step: in a failing deployment, and in a healthy one
    "redis_up": ("0+0", "1+0"),
    "redis_aof_last_write_status": ("0+0", "1+0"),
    "redis_memory_used_bytes": ("99+0", "1+0"),
    "redis_memory_max_bytes": ("100+0", "100+0"),
    "respkv_partitions_without_leader": ("1+0", "0+0"),
    "respkv_under_replicated_partitions": ("1+0", "0+0"),
    "redis_cpu_user_seconds_total": ("0+40", "0+10"),
    "redis_cpu_sys_seconds_total": ("0+18", "0+10"),
    "respkv_disk_free_bytes": ("9000000000-50000000", "9000000000-1000"),
    "respkv_alarms": ("1+0", "0+0"),
    "respkv_raft_lag_seconds": ("99+0", "0+0"),
    "respkv_raft_elections_total": ("0+1", "0+0"),
    "respkv_partitions_led": ("1+0", "64+0"),
    "respkv_sync_seconds_total": ("0+1", "0+0"),
    "respkv_syncs_total": ("0+1", "0+1"),
    "respkv_tls_server_certificate_seconds": ("1+0", "9999999+0"),
    "respkv_backup_follow_age_seconds": ("99999+0", "1+0"),
    "respkv_backup_age_seconds": ("99999+0", "1+0"),
    "respkv_backup_gap_age_seconds": ("1+0", "99999+0"),
    "respkv_internal_errors_total": ("0+1", "0+0"),
    "respkv_refusals_total": ("0+1", "5+0"),
    "redis_rejected_connections_total": ("0+1", "5+0"),
    "redis_connected_clients": ("95+0", "50+0"),
    "redis_max_clients": ("100+0", "100+0"),
    "respkv_slow_subscribers": ("1+0", "0+0"),
    "respkv_ready": ("1+0", "1+0"),
}


def series(name: str, node: str, **labels: str) -> str:
    labels = {"job": "respkv", "instance": node, "pod": node, **labels}
    return name + "{" + ",".join(f'{key}="{value}"' for key, value in labels.items()) + "}"


def assert_results(directory: Path, inputs: dict[str, str], expected: dict[str, int]) -> None:
    promtool = find_program("promtool")
    if promtool is None:
        pytest.skip("promtool is missing: put it on the PATH")
    test = {
        "interval": "1m",
        "input_series": [{"series": name, "values": f"{each}x65"} for name, each in inputs.items()],
        "promql_expr_test": [
            {"expr": query, "eval_time": "65m", "exp_samples": [{"labels": "{}", "value": value}]}
            for query, value in expected.items()
        ],
    }
    file = directory / "test.yml"
    file.write_text(json.dumps({"rule_files": [str(ALERTS)], "tests": [test]}))
    subprocess.run([promtool, "test", "rules", file], check=True)


@pytest.mark.parametrize("label", ["namespace", "deployment", "job", "environment"])
def test_every_alert_fires_for_the_failing_deployment_alone(tmp_path: Path, label: str) -> None:
    inputs = {}
    for name, (failing, healthy) in SERIES.items():
        inputs[series(name, "a", **{label: "respkv-bad"})] = failing
        inputs[series(name, "b", **{label: "respkv-good"})] = healthy
        if name.startswith("redis_"):
            inputs[series(name, "exporter", job="redis")] = failing
    inputs[series("respkv_backup_age_seconds", "was-down", **{label: "respkv-good"})] = "99999+0"
    for node, name, able in ("a", "respkv-bad", "0+0"), ("b", "respkv-good", "1+0"):
        inputs[series("respkv_ability", node, ability="vote", **{label: name})] = able
    count = len(yaml.safe_load(ALERTS.read_text())["groups"][0]["rules"]) - 1  # it has a backup
    firing = f'count(ALERTS{{alertstate="firing",{label}="respkv-bad"}})'
    assert_results(tmp_path, inputs, {firing: count, "count(ALERTS)": count})


def test_a_deployment_without_a_backup_alerts_unless_it_needs_none(tmp_path: Path) -> None:
    inputs = {
        series("respkv_ready", "a", deployment="rebuilt"): "1+0",
        series("respkv_ready", "b", deployment="rebuilt"): "1+0",
        series("respkv_ready", "c", deployment="cache", backup="none"): "1+0",
        series("respkv_ready", "d", deployment="safe"): "1+0",
        series("respkv_ready", "just-added", deployment="safe"): "1+0",
        series("respkv_backup_age_seconds", "d", deployment="safe"): "1+0",
    }
    firing = 'count(ALERTS{alertname="RespkvNoBackup",alertstate="firing",deployment="rebuilt"})'
    assert_results(tmp_path, inputs, {firing: 1, "count(ALERTS)": 1})


def test_a_full_cache_fires_no_alert(tmp_path: Path) -> None:
    inputs = {}
    for policy in "noeviction", "allkeys-lru", "volatile-ttl":
        inputs[series("redis_instance_info", policy, maxmemory_policy=policy)] = "1+0"
        inputs[series("redis_memory_used_bytes", policy)] = "100+0"
        inputs[series("redis_memory_max_bytes", policy)] = "100+0"
    inputs[series("redis_evicted_keys_total", "allkeys-lru")] = "0+9"
    assert_results(tmp_path, inputs, {'count(ALERTS{pod="noeviction"})': 1, "count(ALERTS)": 1})


def test_no_panel_merges_deployments(tmp_path: Path) -> None:
    text = ALERTS.with_name("grafana.json").read_text()
    text = re.sub(r"\$\w+", ".*", text.replace("$__rate_interval", "5m").replace("$job", "respkv"))
    panels = json.loads(text)["panels"]
    queries = [target["expr"] for panel in panels for target in panel.get("targets", [])]
    inputs = {
        series(name, deployment, deployment=deployment, job=job): "1+1"
        for name in re.findall(r"\b(?:redis|respkv)_\w+", text)
        for deployment, job in (("a", "respkv"), ("b", "respkv"), ("c", "redis"))
    }
    assert_results(tmp_path, inputs, {f"count({query})": 2 for query in queries})
