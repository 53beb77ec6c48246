"""Runs a pod's container, probes and hook as processes, and reports its status as a kubelet does."""

import base64
import re
import subprocess
import threading
import time
from datetime import UTC, datetime
from pathlib import Path

import httpx

from tests.deploy.control_plane import ControlPlane, Object
from tests.deploy.machines import Machine
from tests.manual.image import Image

RESTART_SECONDS = 10  # the kubelet's first back-off


def expand(text: str, variables: dict[str, str]) -> str:
    """Expand $(NAME) and $$, as Kubernetes does in commands, arguments and variables."""
    return re.sub(
        r"\$\$|\$\((\w+)\)",
        lambda match: variables.get(match[1], match[0]) if match[1] else "$",
        text,
    )


class Pod:
    """Runs a pod's sidecar or its only container: the source tree with the Dockerfile's settings."""

    def __init__(self, plane: ControlPlane, pod: Object, directory: Path, address: str) -> None:
        metadata = pod["metadata"]
        self.name: str = metadata["name"]
        self.is_ready = False
        self.liveness_problems: list[str] = []  # of each probe; empty if it passed
        self.exit_statuses: list[int] = []
        self.is_deleted = threading.Event()
        self.log = directory / f"{address}-{self.name}.log"
        self._plane = plane
        self._pod = pod
        self._directory = directory
        self._namespace = f"/api/v1/namespaces/{metadata['namespace']}"
        (self._container,) = pod["spec"].get("initContainers") or pod["spec"]["containers"]
        self._image = Image(Path("/data"))
        self._environment = {"RESPKV_DEFAULTS": self._image.defaults()}
        for variable in self._container.get("env", []):
            self._environment[variable["name"]] = self._value_of(variable)
        volumes = {volume["name"]: volume for volume in pod["spec"]["volumes"]}
        mounts = {
            mount["mountPath"]: self._prepare(volumes[mount["name"]])
            for mount in self._container["volumeMounts"]
        }
        is_read_only = self._container["securityContext"]["readOnlyRootFilesystem"]
        self.machine = Machine(directory / address, address, mounts, is_read_only)
        self.machine.add_program("tini", 'shift; exec "$@"')
        for name, line in self._image.scripts().items():
            self.machine.add_program(name, line)
        self._http = httpx.Client(verify=False, trust_env=False)  # as the kubelet's probes

    def _value_of(self, variable: Object) -> str:
        if "valueFrom" not in variable:
            return expand(variable["value"], self._environment)
        section, field = variable["valueFrom"]["fieldRef"]["fieldPath"].split(".")
        return self._pod[section][field]

    def _prepare(self, volume: Object) -> Path:
        """Return the real directory of a volume."""
        name = f"{self._pod['metadata']['uid']}-{volume['name']}"
        if claim := volume.get("persistentVolumeClaim"):
            path = f"{self._namespace}/persistentvolumeclaims/{claim['claimName']}"
            name = self._plane.get(path)["spec"]["volumeName"]
        folder = self._directory / "volumes" / name
        folder.mkdir(parents=True, exist_ok=True)
        if secret := volume.get("secret"):
            data = self._plane.get(f"{self._namespace}/secrets/{secret['secretName']}")["data"]
            for item in secret.get("items") or [{"key": key, "path": key} for key in data]:
                (folder / item["path"]).write_bytes(base64.b64decode(data[item["key"]]))
        return folder

    def command(self, words: list[str]) -> list[str]:
        """Return the command line that runs a program in the container."""
        return self.machine.command(words, self._environment)

    def port(self, name: str) -> int:
        ports = self._container["ports"]
        return next(port["containerPort"] for port in ports if port["name"] == name)

    def run(self) -> None:
        """Keep the container running until the pod is deleted, and then confirm the deletion."""
        self._report(False)
        while not self.is_deleted.is_set():
            self.exit_statuses.append(self._run_container())
            self._report(False)
            self.is_deleted.wait(RESTART_SECONDS)
        self.machine.close()
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self._pod["metadata"]["uid"]}}
        self._plane.api.request("DELETE", f"{self._namespace}/pods/{self.name}", json=options)

    def _run_container(self) -> int:
        container = self._container
        words = container.get("command", self._image.command("ENTRYPOINT")) + container["args"]
        command = self.command([expand(word, self._environment) for word in words])
        with self.log.open("ab") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        liveness, readiness = container.get("livenessProbe"), container.get("readinessProbe")
        liveness_due = time.monotonic() + (liveness["initialDelaySeconds"] if liveness else 0)
        failures = 0
        while not self.is_deleted.wait(readiness["periodSeconds"] if readiness else 1):
            if process.poll() is not None:
                return process.returncode
            failures = 0 if not (readiness and self.probe(readiness)) else failures + 1
            is_ready = not failures or (self.is_ready and failures < readiness["failureThreshold"])
            if is_ready != self.is_ready:
                self._report(is_ready)
            if liveness and time.monotonic() > liveness_due:
                self.liveness_problems.append(self.probe(liveness))
                recent = self.liveness_problems[-liveness["failureThreshold"] :]
                is_alive = len(recent) < liveness["failureThreshold"] or not all(recent)
                assert is_alive, f"a kubelet would restart {self.name}: {recent}"
                liveness_due = time.monotonic() + liveness["periodSeconds"]
        if "lifecycle" in container and process.poll() is None:
            hook = container["lifecycle"]["preStop"]["exec"]["command"]
            subprocess.run(self.command(hook), check=True)
        process.terminate()
        return process.wait(self._pod["spec"]["terminationGracePeriodSeconds"])

    def probe(self, probe: Object) -> str:
        """Return why a probe fails; empty if it passes."""
        seconds = probe["timeoutSeconds"]
        try:
            if "exec" in probe:
                command = self.command(probe["exec"]["command"])
                done = subprocess.run(command, capture_output=True, text=True, timeout=seconds)
                return f"status {done.returncode}: {done.stderr}" if done.returncode else ""
            get = probe["httpGet"]
            host = f"{self.machine.address}:{self.port(get['port'])}"
            url = f"{get['scheme'].lower()}://{host}{get['path']}"
            response = self._http.get(url, timeout=seconds, headers={"Connection": "close"})
            return "" if response.is_success else f"status {response.status_code}"
        except (subprocess.TimeoutExpired, httpx.TransportError) as error:
            return type(error).__name__

    def _report(self, is_ready: bool) -> None:
        self.is_ready = is_ready
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        status = {
            "phase": "Running",
            "podIP": self.machine.address,
            "podIPs": [{"ip": self.machine.address}],
            "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}],
        }
        self._plane.api.patch(
            f"{self._namespace}/pods/{self.name}/status",
            json={"status": status},
            headers={"Content-Type": "application/strategic-merge-patch+json"},
        ).raise_for_status()
