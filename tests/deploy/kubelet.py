"""Stands in for the kubelets and the DNS server of a Kubernetes cluster."""

import subprocess
import threading
import time
from pathlib import Path

from tests.deploy.control_plane import ControlPlane
from tests.deploy.pod import Pod

_POLL_SECONDS = 1
_HOSTS_BYTES = 4096


class Kubelet:
    """Runs each scheduled pod at a new address, and publishes the names of the Services."""

    def __init__(self, plane: ControlPlane, directory: Path) -> None:
        self.pods: dict[str, Pod] = {}  # by UID, in the order of their start; also deleted ones
        self._plane = plane
        self._directory = directory
        self._hosts = directory / "hosts"
        self._hosts.touch()
        subprocess.run(["mount", "--bind", self._hosts, "/etc/hosts"], check=True)
        threading.Thread(target=self._run, daemon=True).start()

    def pod(self, prefix: str) -> Pod:
        """Return the newest pod whose name starts with `prefix`."""
        return [pod for pod in list(self.pods.values()) if pod.name.startswith(prefix)][-1]

    def _run(self) -> None:
        while True:
            for pod in self._plane.get("/api/v1/pods")["items"]:
                uid = pod["metadata"]["uid"]
                if uid not in self.pods and "nodeName" in pod["spec"]:
                    address = f"10.0.0.{len(self.pods) + 1}"
                    self.pods[uid] = Pod(self._plane, pod, self._directory, address)
                    threading.Thread(target=self.pods[uid].run, daemon=True).start()
                if uid in self.pods and "deletionTimestamp" in pod["metadata"]:
                    self.pods[uid].is_deleted.set()
            self._publish(self._records())
            time.sleep(_POLL_SECONDS)

    def _records(self) -> str:
        """Return a hosts file. A Service's name leads straight to its ready pods."""
        lines = ["127.0.0.1 localhost"]
        for group in self._plane.get("/apis/discovery.k8s.io/v1/endpointslices")["items"]:
            metadata = group["metadata"]
            service = metadata["labels"]["kubernetes.io/service-name"]
            name = f"{service}.{metadata['namespace']}.svc.cluster.local"
            for endpoint in group["endpoints"] or []:
                if endpoint["conditions"]["ready"]:
                    own = f"{endpoint['hostname']}.{name}" if "hostname" in endpoint else ""
                    lines.append(f"{endpoint['addresses'][0]} {own or name}")
        return "\n".join(lines) + "\n"

    def _publish(self, records: str) -> None:
        with self._hosts.open("r+") as file:  # in place, as it is mounted; never truncated
            file.write(records.ljust(_HOSTS_BYTES, "\n"))
        for pod in self.pods.values():
            if not pod.is_deleted.is_set():
                pod.machine.write("/etc/hosts", records)
