"""Starts each kind of update while a pod is down. No node runs: this sets the pods' status."""

import time
from pathlib import Path

from tests.deploy.control_plane import ControlPlane, Object
from tests.deploy.machines import output_of
from tests.harness.wait import wait_until

PODS = "/api/v1/namespaces/default/pods"
NODES = "/apis/apps/v1/namespaces/default/statefulsets/respkv"
INSTALL = "helm install respkv docs/deploy/helm --set image=r:1,minReadySeconds=0"
UPGRADE = "helm upgrade respkv docs/deploy/helm --reuse-values"
_POLL_SECONDS = 0.2


def shell(line: str) -> str:
    return output_of(["bash", "-ec", line], 120)


class Pods:
    """The three pods of the release."""

    def __init__(self, plane: ControlPlane) -> None:
        self._plane = plane

    def uids(self) -> list[str]:
        return [pod["metadata"]["uid"] for pod in self._plane.get(PODS)["items"]]

    def status(self) -> Object:
        """Return the StatefulSet's status; empty until the controller has acted on its spec."""
        time.sleep(_POLL_SECONDS)
        nodes = self._plane.get(NODES)
        is_current = nodes["status"].get("observedGeneration") == nodes["metadata"]["generation"]
        return nodes["status"] if is_current else {}

    def report(self, number: int, is_ready: bool) -> None:
        self._plane.api.patch(
            f"{PODS}/respkv-{number}/status",
            json={
                "status": {
                    "phase": "Running",
                    "conditions": [{"type": "Ready", "status": str(is_ready)}],
                }
            },
            headers={"Content-Type": "application/merge-patch+json"},
        )

    def fail(self, number: int, ready_left: int = 2) -> list[str]:
        self.report(number, False)
        wait_until(lambda: self.status().get("readyReplicas") == ready_left)
        return self.uids()

    def finish_update(self) -> None:
        def is_done() -> bool:
            for number in range(3):
                self.report(number, True)
            status = self.status()
            return status.get("readyReplicas") == status.get("updatedReplicas") == 3

        wait_until(is_done)

    def is_protected(self, number: int) -> bool:
        time.sleep(_POLL_SECONDS)
        return "is not ready" in self._plane.api.delete(f"{PODS}/respkv-{number}?dryRun=All").text


def run(directory: Path) -> None:
    pods = Pods(ControlPlane(directory))
    shell(INSTALL)
    pods.finish_update()
    pods.fail(0)
    assert "while respkv-0 is not ready" in shell(f"! {UPGRADE} --set image=r:2")
    pods.finish_update()
    shell(f"{UPGRADE} --set image=r:2")
    pods.finish_update()
    print("a new image: ok", flush=True)

    for down, line in (
        (0, f"! {UPGRADE} --set config.maxmemory=1gb"),
        (0, UPGRADE),  # changes no pod, as when a parent chart is upgraded
        (1, f"{UPGRADE} --set image=r:3,updateCheck=false"),
        (0, "helm rollback respkv"),
        (1, "kubectl rollout restart statefulset/respkv"),
    ):
        before = pods.fail(down)
        wait_until(lambda: pods.is_protected(2))
        shell(line)
        wait_until(pods.status)
        assert pods.uids() == before, line
        pods.finish_update()
        print(f"{line}: ok", flush=True)

    pods.fail(2)  # the first to be updated, so a bad value can be corrected
    shell(f"{UPGRADE} --set image=r:4")
    wait_until(lambda: pods.status().get("updatedReplicas") == 1)
    before = pods.fail(0, ready_left=1)
    pods.report(2, True)
    wait_until(lambda: pods.status().get("readyReplicas") == 2)
    assert pods.uids() == before
    shell("kubectl delete pod respkv-0 --wait=false")
    wait_until(lambda: pods.status().get("updatedReplicas") == 2)
    assert pods.uids()[1:] == before[1:]
    print("a failure during an update: ok", flush=True)

    shell("kubectl delete pod respkv-1 --dry-run=server")
    shell("kubectl scale statefulset/respkv --replicas=0")
    wait_until(lambda: not pods.uids())
    shell("helm uninstall respkv")
    assert "respkv" in shell("kubectl get validatingadmissionpolicybindings")
    shell(INSTALL)
    pods.finish_update()
    wait_until(lambda: not pods.is_protected(2))
    shell("""kubectl patch pod respkv-0 -p '{"metadata": {"finalizers": ["test/stopping"]}}'""")
    shell("kubectl delete pod respkv-0 --wait=false")
    wait_until(lambda: pods.is_protected(2))
    print("a pod that is still stopping, after a reinstallation: ok", flush=True)
