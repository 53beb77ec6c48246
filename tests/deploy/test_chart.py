"""Renders the Helm chart. `python -m tests.deploy kubernetes` also installs and runs it."""

import json
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml

from respkv.cli.server import parse_arguments
from tests.deploy.pages import DEPLOY, blocks
from tests.deploy.pod import expand
from tests.deploy.programs import find_program

pytestmark = pytest.mark.system

HOSTILE = "$(POD_NAME) $$ $HOME `id`; '\" {{ .Release.Name }} \\ é #\nkind: Secret"

Render = Callable[..., dict[str, Any]]


class Refused(Exception):
    """helm did not render the chart."""


@pytest.fixture(scope="module")
def render() -> Render:
    """Return a function from values to the chart's objects, by kind/name."""
    helm = find_program("helm")
    if helm is None:
        pytest.skip("helm is missing: install micromamba, or put helm on the PATH")

    def render(
        release: str = "respkv", *flags: str, chart: Path = DEPLOY / "helm", **values: Any
    ) -> dict[str, Any]:
        command = [helm, "template", release, chart, "--namespace=shop", "--values=-", *flags]
        given = json.dumps({"image": "respkv:test", **values})
        done = subprocess.run(command, input=given, capture_output=True, text=True)
        if done.returncode:
            raise Refused(done.stderr)
        objects = filter(None, yaml.safe_load_all(done.stdout))
        return {f"{each['kind']}/{each['metadata']['name']}": each for each in objects}

    return render


def container_of(workload: dict[str, Any]) -> dict[str, Any]:
    return workload["spec"]["template"]["spec"]["containers"][0]


def server_arguments(objects: dict[str, Any], pod: str, tmp_path: Path) -> list[str]:
    """Run a pod's start script with a `respkv` that prints its peers and its arguments."""
    container = container_of(objects["StatefulSet/respkv"])
    (tmp_path / "respkv").write_text('#!/bin/sh\nprintf "%s\\0" "$RESPKV_CLUSTER_PEERS" "$@"\n')
    (tmp_path / "respkv").chmod(0o755)
    variables = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    for variable in container["env"]:
        variables[variable["name"]] = expand(variable.get("value", pod), variables)
    words = [expand(word, variables) for word in container["command"] + container["args"]]
    assert words[:2] == ["tini", "--"]
    output = subprocess.run(words[2:], env=variables, capture_output=True, check=True).stdout
    peers, subcommand, *arguments = output.decode().split("\0")[:-1]
    assert subcommand == "server"
    return [f"--cluster-peers={peers}", *arguments]


def test_the_example_of_the_manual_has_all_objects(render: Render) -> None:
    objects = render(**yaml.safe_load(*blocks("kubernetes.md", "Install", "yaml")))
    assert sorted(objects) == [
        "Deployment/respkv-backup", "PodDisruptionBudget/respkv", "PodMonitor/respkv",
        "Secret/respkv", "Service/respkv", "Service/respkv-http", "Service/respkv-nodes",
        "StatefulSet/respkv",
        "ValidatingAdmissionPolicy/respkv.shop.poddisruptionbudget",
        "ValidatingAdmissionPolicy/respkv.shop.statefulset",
        "ValidatingAdmissionPolicyBinding/respkv.shop.poddisruptionbudget",
        "ValidatingAdmissionPolicyBinding/respkv.shop.statefulset",
    ]  # fmt: skip
    selector = objects["Service/respkv"]["spec"]["selector"]
    assert objects["StatefulSet/respkv"]["spec"]["template"]["metadata"]["labels"] == selector
    http = objects["Service/respkv-http"]["spec"]
    assert (http["selector"], http["sessionAffinity"]) == (selector, "ClientIP")
    assert [each["port"] for each in objects["Service/respkv"]["spec"]["ports"]] == [6379, 8080]
    backup = objects["Deployment/respkv-backup"]["spec"]["template"]["metadata"]["labels"]
    assert not selector.items() <= backup.items()


@pytest.mark.parametrize(
    ("mode", "pod", "peers"), [("replicated", 1, [0, 1, 2]), ("cluster", 10, [0, 1, 2, 10])]
)
def test_the_server_accepts_a_pods_options(
    render: Render, tmp_path: Path, mode: str, pod: int, peers: list[int]
) -> None:
    directives = {"maxmemory": 1 << 30, "replica-reads": True, "latency-tracking": False}
    objects = render(mode=mode, config=directives)
    arguments = server_arguments(objects, f"respkv-{pod}", tmp_path)
    config = parse_arguments([each for each in arguments if "secret-file" not in each])
    assert {name: config[name] for name in directives} == directives
    assert config["cluster-enabled"] == (mode == "cluster")
    names = [f"respkv-{number}.respkv-nodes.shop.svc.cluster.local" for number in peers]
    assert config["cluster-peers"] == tuple((name, 6379) for name in names)


@pytest.mark.parametrize(
    ("values", "seconds"),
    [({}, 10), ({"mode": "cluster"}, 70), ({"mode": "cluster", "minReadySeconds": 0}, 0)],
)
def test_an_update_in_cluster_mode_waits_for_dns(
    render: Render, values: dict[str, Any], seconds: int
) -> None:
    assert render(**values)["StatefulSet/respkv"]["spec"]["minReadySeconds"] == seconds


@pytest.mark.parametrize(("config", "seconds"), [({}, 10), ({"tls-auto-reload-interval": 0}, 0)])
def test_nodes_reload_a_renewed_secret(
    render: Render, tmp_path: Path, config: dict[str, int], seconds: int
) -> None:
    objects = render(tls={"existingSecret": "mine"}, config=config)
    arguments = server_arguments(objects, "respkv-0", tmp_path)
    parsed = parse_arguments([each for each in arguments if "secret-file" not in each])
    assert parsed["tls-auto-reload-interval"] == seconds


def test_values_stay_text(render: Render, tmp_path: Path) -> None:
    objects = render(
        image=HOSTILE,
        config={"logfile": HOSTILE},
        podAnnotations={"note": HOSTILE},
        backup={"url": f"s3://{HOSTILE}", "keep": HOSTILE, "existingSecret": "123"},
    )
    assert f"--logfile={HOSTILE}" in server_arguments(objects, "respkv-0", tmp_path)
    template = objects["StatefulSet/respkv"]["spec"]["template"]
    assert template["metadata"]["annotations"] == {"note": HOSTILE}
    backup = container_of(objects["Deployment/respkv-backup"])
    assert backup["image"] == HOSTILE
    assert backup["envFrom"] == [{"secretRef": {"name": "123"}}]
    arguments = [expand(word, {"POD_NAME": "expanded"}) for word in backup["args"]]
    assert arguments == ["backup", "follow", f"s3://{HOSTILE}", f"--keep={HOSTILE}"]


def test_an_existing_secret_replaces_the_generated_one(render: Render) -> None:
    objects = render("true", auth={"existingSecret": "mine"})
    assert not [name for name in objects if name.startswith("Secret/")]
    nodes = objects["StatefulSet/true-respkv"]
    assert nodes["metadata"]["labels"]["app.kubernetes.io/instance"] == "true"
    assert '"secretName": "mine"' in json.dumps(nodes)
    assert "cluster-secret-previous" not in json.dumps(nodes)


def test_a_rotation_passes_the_previous_cluster_secret(render: Render, tmp_path: Path) -> None:
    objects = render(auth={"existingSecret": "mine", "acceptPreviousClusterSecret": True})
    for key in ("cluster-secret", "cluster-secret-previous"):
        (tmp_path / key).write_text(key)
    arguments = server_arguments(objects, "respkv-0", tmp_path)
    config = parse_arguments(
        [each.replace("/etc/respkv/auth", str(tmp_path)) for each in arguments]
    )
    assert config["cluster-secret-previous"] == "cluster-secret-previous"


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        ({"image": ""}, "set image"),
        ({"auth": {"acceptPreviousClusterSecret": True}}, "needs auth.existingSecret"),
        ({"replicas": 2}, "replicas"),
        ({"replicaCount": 5}, "replicaCount"),
        ({"config": {"requirepass": "secret"}}, "remove config.requirepass"),
        ({"backup": {"url": "/backups/a"}}, "set backup.existingClaim"),
        ({"backup": {"url": "/tmp/a", "existingClaim": "a"}}, "url"),
    ],
    ids=str,
)
def test_unusable_values_are_refused(render: Render, values: dict[str, Any], reason: str) -> None:
    with pytest.raises(Refused, match=reason):
        render(**values)


def test_aliases_in_a_parent_chart_share_no_object_and_no_pod(
    render: Render, tmp_path: Path
) -> None:
    shutil.copytree(DEPLOY / "helm", tmp_path / "charts/respkv")
    aliases = ["respkv", "cache", "job_Queue", "unused"]
    dependencies = [
        {"name": "respkv", "version": "*", "alias": alias, "condition": f"{alias}.enabled"}
        for alias in aliases
    ]
    parent = {"apiVersion": "v2", "name": "app", "version": "1.0.0", "dependencies": dependencies}
    (tmp_path / "Chart.yaml").write_text(json.dumps(parent))
    common = {"image": "r", "podMonitor": {"enabled": True}, "backup": {"url": "s3://b/p"}}
    values = {alias: {**common, "enabled": alias != "unused"} for alias in aliases}
    objects = render("app", chart=tmp_path, **values)
    assert len(objects) == 3 * len(render(**common))
    names = ["app-respkv", "app-cache", "app-job-queue"]
    pods = {name: objects[f"StatefulSet/{name}"]["spec"]["template"]["metadata"] for name in names}
    for name in names:
        selector = objects[f"Service/{name}"]["spec"]["selector"].items()
        assert [each for each in names if selector <= pods[each]["labels"].items()] == [name]
        (endpoint,) = objects[f"PodMonitor/{name}"]["spec"]["podMetricsEndpoints"]
        assert endpoint["relabelings"][0]["replacement"] == name


def test_the_metrics_can_be_given_labels(render: Render) -> None:
    objects = render(podMonitor={"enabled": True, "targetLabels": {"backup": "none", "a": "$1"}})
    (endpoint,) = objects["PodMonitor/respkv"]["spec"]["podMetricsEndpoints"]
    labels = {each["targetLabel"]: each["replacement"] for each in endpoint["relabelings"]}
    assert labels == {"deployment": "respkv", "backup": "none", "a": "$$1"}
    with pytest.raises(Refused, match="no-label"):
        render(podMonitor={"targetLabels": {"no-label": "x"}})


@pytest.mark.parametrize(
    ("api", "user", "expected"),
    [
        ("v1", "auto", 999),
        ("security.openshift.io/v1", "auto", None),
        ("v1", "none", None),
        ("v1", 1000680000, 1000680000),
    ],
)
def test_the_platform_can_assign_the_user(
    render: Render, api: str, user: str | int, expected: int | None
) -> None:
    objects = render("respkv", f"--api-versions={api}", userId=user, backup={"url": "s3://b/p"})
    for name in ("StatefulSet/respkv", "Deployment/respkv-backup"):
        context = objects[name]["spec"]["template"]["spec"]["securityContext"]
        assert {context.get(key) for key in ("runAsUser", "runAsGroup", "fsGroup")} == {expected}
        assert context["runAsNonRoot"]


def test_the_claim_template_has_the_type_that_the_api_server_adds(render: Render) -> None:
    (claim,) = render()["StatefulSet/respkv"]["spec"]["volumeClaimTemplates"]
    assert (claim["apiVersion"], claim["kind"]) == ("v1", "PersistentVolumeClaim")


@pytest.mark.parametrize("flag", ["--kube-version=1.29.0", "--set=updatePolicy=false"])
def test_the_admission_policy_is_optional(render: Render, flag: str) -> None:
    assert not [name for name in render("respkv", flag) if "Admission" in name]


@pytest.mark.parametrize(
    ("values", "mebibytes"),
    [
        ({}, 768),
        ({"resources": {"limits": {"memory": "1.5G"}}}, 536),
        ({"resources": {"limits": {"memory": 1 << 32}}}, 1536),
        ({"resources": {"limits": {"memory": "256Mi"}}}, 128),  # which the server then lowers
        ({"resources": {"limits": None}}, 128),
        ({"config": {"cache-memory": "100mb"}}, 100),
    ],
)
def test_the_cache_follows_the_pods_limit(
    render: Render, tmp_path: Path, values, mebibytes
) -> None:
    arguments = server_arguments(render(**values), "respkv-0", tmp_path)
    config = parse_arguments([each for each in arguments if each.startswith("--cache-memory")])
    assert config["cache-memory"] == mebibytes << 20
