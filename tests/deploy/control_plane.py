"""A real Kubernetes control plane on loopback: etcd, the API server, controllers and scheduler."""

import contextlib
import json
import os
import secrets
import ssl
import subprocess
import time
from pathlib import Path
from typing import Any

import httpx

from tests.deploy.machines import OWN_ADDRESS
from tests.harness.certificates import Authority
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

SERVER = "https://127.0.0.1:6443"
CONTROLLERS = (
    "statefulset", "deployment", "replicaset", "disruption", "endpointslice", "garbagecollector",
    "serviceaccount", "persistentvolume-binder", "pvc-protection",
)  # fmt: skip

Object = dict[str, Any]


class ControlPlane:
    """Starts the processes, and points KUBECONFIG at them."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        authority = Authority(directory)
        issued = authority.issue("api")
        token = secrets.token_hex()
        (directory / "tokens").write_text(f"{token},admin,admin,system:masters\n")
        config = directory / "kubeconfig"
        config.touch(0o600)
        cluster = {"server": SERVER, "certificate-authority": authority.cert}
        settings = {
            "current-context": "test",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        }
        config.write_text(json.dumps({"apiVersion": "v1", "kind": "Config", **settings}))
        os.environ["KUBECONFIG"] = str(config)
        self.api = httpx.Client(
            base_url=SERVER,
            headers={"Authorization": f"Bearer {token}"},
            verify=ssl.create_default_context(cafile=authority.cert),
            trust_env=False,
            timeout=WAIT_TIMEOUT_SECONDS,
        )
        self._start("etcd", f"--data-dir={directory}/etcd", "--unsafe-no-fsync")
        self._start(
            "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1",
            f"--advertise-address={OWN_ADDRESS}", "--service-cluster-ip-range=10.96.0.0/24",
            f"--tls-cert-file={issued.cert}", f"--tls-private-key-file={issued.key}",
            f"--token-auth-file={directory}/tokens", f"--service-account-issuer={SERVER}",
            f"--service-account-key-file={issued.cert}",
            f"--service-account-signing-key-file={issued.key}",
            "--disable-admission-plugins=TaintNodesByCondition",  # no kubelet would lift the taint
        )  # fmt: skip
        wait_until(self._is_ready)
        client = (f"--kubeconfig={config}", "--leader-elect=false", "--secure-port=0")
        self._start("kube-controller-manager", *client, f"--controllers={','.join(CONTROLLERS)}")
        self._start("kube-scheduler", *client)

    def _start(self, *command: str) -> None:
        with (self._directory / f"{command[0]}.out").open("wb") as log:
            subprocess.Popen(command, stdout=log, stderr=log)

    def _is_ready(self) -> bool:
        with contextlib.suppress(httpx.TransportError):
            if self.api.get("/readyz").is_success:
                return True
        time.sleep(0.5)  # each request costs the starting server CPU time
        return False

    def get(self, path: str) -> Object:
        return self.api.get(path).raise_for_status().json()

    def create(self, path: str, name: str, labels: Object | None = None, **fields: Any) -> None:
        response = self.api.post(
            path, json={"metadata": {"name": name, "labels": labels}, **fields}
        )
        assert response.is_success, response.text

    def add_node(self, name: str) -> None:
        room = {"cpu": "8", "memory": "16Gi", "pods": "10"}
        status = {"capacity": room, "allocatable": room}
        self.create("/api/v1/nodes", name, {"kubernetes.io/hostname": name}, status=status)

    def add_volume(self, name: str) -> None:
        spec = {
            "capacity": {"storage": "10Gi"},
            "accessModes": ["ReadWriteOnce"],
            "hostPath": {"path": f"/volumes/{name}"},
        }
        self.create("/api/v1/persistentvolumes", name, spec=spec)

    def add_pod_monitors(self) -> None:
        """Define the Prometheus Operator's PodMonitor, without its schema."""
        schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
        version = {"name": "v1", "served": True, "storage": True}
        self.create(
            "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
            "podmonitors.monitoring.coreos.com",
            spec={
                "group": "monitoring.coreos.com",
                "scope": "Namespaced",
                "names": {"kind": "PodMonitor", "plural": "podmonitors"},
                "versions": [{**version, "schema": {"openAPIV3Schema": schema}}],
            },
        )
