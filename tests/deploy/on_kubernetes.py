"""Follows docs/deploy/kubernetes.md in both modes, while an application writes."""

import base64
import contextlib
import json
import os
import re
import ssl
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import redis
import yaml
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.deploy.control_plane import ControlPlane
from tests.deploy.kubelet import Kubelet
from tests.deploy.machines import output_of
from tests.deploy.pages import DEPLOY, blocks
from tests.deploy.writer import Writer, assert_stored
from tests.harness.wait import wait_until

PAGE = "kubernetes.md"
UPGRADE = "helm upgrade respkv docs/deploy/helm --reset-then-reuse-values"
HOSTILE = "$(POD_NAME)$$HOME`id`;'\"{{.Release.Name}}#\\"  # must reach the server as it is
RESTRICTED = {  # what the namespace demands of every container
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "readOnlyRootFilesystem": True,
    "runAsNonRoot": True,
    "seccompProfile": {"type": "RuntimeDefault"},
}
_STEP_SECONDS = 180
_POLL_SECONDS = 1


def _wait(condition: Callable[[], object]) -> None:
    """Wait for a condition that is costly to check."""
    wait_until(lambda: condition() or time.sleep(_POLL_SECONDS), seconds=_STEP_SECONDS)


class Release:
    """The page's release in one mode, in a namespace that has the mode's name."""

    def __init__(self, plane: ControlPlane, kubelet: Kubelet, home: Path, mode: str) -> None:
        self._plane = plane
        self._kubelet = kubelet
        self._home = home
        self._mode = mode
        self._has_tls = mode == "replicated"  # the other mode covers the chart without TLS
        self._namespace = f"/api/v1/namespaces/{mode}"
        self._host = f"respkv.{mode}.svc.cluster.local"
        (home / "docs").mkdir(parents=True)
        (home / "docs/deploy").symlink_to(DEPLOY)

    def run(self, line: str) -> str:
        """Run a line of the page. `kubectl exec` needs a kubelet, so it enters the pod directly."""
        line = line.replace(".default.", f".{self._mode}.")
        if match := re.fullmatch(r"kubectl exec (?:deployment/)?(\S+) -- (.*)", line):
            command = self._kubelet.pod(match[1]).command(["bash", "-c", match[2]])
            return output_of(command, _STEP_SECONDS)
        environment = {**os.environ, "HOME": str(self._home)}
        return output_of(["bash", "-ec", line], _STEP_SECONDS, cwd=self._home, env=environment)

    def follow(self, heading: str, block: int = 0) -> None:
        for line in blocks(PAGE, heading)[block].splitlines():
            self.run(line)

    def _refuses(self, line: str, reason: str) -> None:
        assert reason in self.run(f"! {line}")

    def _secret(self, name: str, key: str) -> str:
        data = self._plane.get(f"{self._namespace}/secrets/{name}")["data"]
        return base64.b64decode(data[key]).decode()

    def client(self) -> redis.Redis | redis.RedisCluster:
        options = {"password": self._secret("respkv", "password"), "socket_timeout": 3}
        if self._has_tls:
            ca = self._secret("respkv-tls", "ca.crt")
            options.update(ssl=True, ssl_ca_data=ca, ssl_check_hostname=True)
        kind = redis.RedisCluster if self._mode == "cluster" else redis.Redis
        return kind(host=self._host, port=6379, **options)

    def expect_nodes(self, count: int) -> None:
        """Wait until that many pods are ready, and are exactly the members of a healthy cluster."""
        _wait(lambda: all(self._kubelet.pod(f"respkv-{n}").is_ready for n in range(count)))

        def is_healthy() -> bool:
            output = self.run("kubectl exec respkv-0 -- respkv cluster status --json || true")
            if not output.startswith("{"):
                return False
            status = json.loads(output)
            return (status["health"], status["nodes"], status["nodes_up"]) == ("ok", count, count)

        _wait(is_healthy)

    def _config(self, pod: str, directive: str) -> str:
        address = self._kubelet.pod(pod).machine.address
        password = self._secret("respkv", "password")
        tls = {"ssl": True, "ssl_cert_reqs": "none"} if self._has_tls else {}
        with redis.Redis(address, password=password, **tls) as client:
            return client.config_get(directive)[directive]

    def install(self) -> None:
        restricted = {"pod-security.kubernetes.io/enforce": "restricted"}
        self._plane.create("/api/v1/namespaces", self._mode, restricted)
        self.run(f"kubectl config set-context --current --namespace {self._mode}")
        values = yaml.safe_load(*blocks(PAGE, "Install", "yaml"))
        values.update(mode=self._mode, minReadySeconds=1)
        values["config"]["sentinel-master-name"] = HOSTILE
        if self._has_tls:
            self.follow("TLS")
        else:
            del values["tls"]
        (self._home / "values.yaml").write_text(yaml.safe_dump(values))
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        claims = f"{self._namespace}/persistentvolumeclaims"
        self._plane.create(claims, values["backup"]["existingClaim"], spec=claim)
        self.run("helm lint --strict docs/deploy/helm --values values.yaml")
        self.follow("Install")
        self.expect_nodes(3)
        assert self._config("respkv-0", "sentinel-master-name") == HOSTILE

    @contextlib.contextmanager
    def application_with_sidecar(self) -> Iterator[None]:
        """Run a writer in a pod with the page's sidecar. It must see no error."""
        (text,) = blocks(PAGE, "The proxy as a sidecar", "yaml")
        spec = yaml.safe_load(text.replace(".default.", f".{self._mode}."))
        (sidecar,) = spec["initContainers"]
        sidecar["securityContext"] = RESTRICTED
        spec["containers"] = [{"name": "app", "image": "app", "securityContext": RESTRICTED}]
        manifest = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "app"}, "spec": spec}
        (self._home / "app.yaml").write_text(yaml.safe_dump(manifest))
        self.run("kubectl create --validate=strict -f app.yaml")
        _wait(lambda: any(pod.name == "app" for pod in list(self._kubelet.pods.values())))
        pod = self._kubelet.pod("app")
        _wait(lambda: not pod.probe(sidecar["startupProbe"]))
        password, never = self._secret("respkv", "password"), Retry(NoBackoff(), 0)
        client = redis.Redis("127.0.0.1", password=password, retry=never)
        with client, contextlib.ExitStack() as stack:
            with ThreadPoolExecutor(1, initializer=pod.machine.enter_network) as in_pod:
                writer = in_pod.submit(stack.enter_context, Writer(client, 0.25)).result()
            yield
        assert writer.errors == []
        with self.client() as direct:
            assert_stored(direct, writer.keys)
        print(f"  sidecar: ok; {len(writer.keys)} writes without an error", flush=True)
        self.run("kubectl delete pod app")

    def update(self) -> None:
        password = self._secret("respkv", "password")
        other_mode = "cluster" if self._mode == "replicated" else "replicated"
        self._refuses(f"{UPGRADE} --set mode={other_mode}", f"this release has mode {self._mode}")
        old = [self._kubelet.pod(f"respkv-{number}") for number in range(3)]
        self.follow("Update")
        self.expect_nodes(3)
        assert [pod.exit_statuses for pod in old] == [[0]] * 3
        assert self._secret("respkv", "password") == password
        assert {self._config(pod.name, "maxmemory") for pod in old} == {str(800 << 20)}

    def scale_up(self) -> None:
        self.follow("Scale up")
        if self._mode == "replicated":  # the first release has only three Kubernetes nodes
            _wait(lambda: "anti-affinity" in json.dumps(self._plane.get("/api/v1/pods")))
            for number in (3, 4):
                self._plane.add_node(f"node-{number}")
        nodes = "kubectl exec respkv-0 -- respkv cluster nodes"
        _wait(lambda: self.run(nodes).count("waits to become a member") == 2)
        self.follow("Scale up", 1)
        self.expect_nodes(5)

    def reschedule(self) -> None:
        """Evict a pod that joined later, as a drain does. The budget protects the other pods."""

        def evict(name: str) -> int:
            eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
            path = f"{self._namespace}/pods/{name}/eviction"
            return self._plane.api.post(path, json=eviction).status_code

        old = self._kubelet.pod("respkv-4")
        _wait(lambda: evict("respkv-4") == 201)
        assert evict("respkv-1") == 429
        _wait(lambda: self._kubelet.pod("respkv-4") is not old)
        assert self._kubelet.pod("respkv-4").machine.address != old.machine.address
        self.expect_nodes(5)

    def scale_down(self) -> None:
        self._refuses(f"{UPGRADE} --set replicas=3", "respkv cluster remove respkv-3.")
        self.follow("Scale down")
        self.expect_nodes(3)

    def replace_volume(self) -> None:
        old = self._kubelet.pod("respkv-1")
        self.follow("Replace a lost volume")
        _wait(lambda: self._kubelet.pod("respkv-1") is not old)
        new = self._kubelet.pod("respkv-1")
        advice = re.compile(r"respkv cluster replace [0-9a-f]+ --with [0-9a-f]+")
        _wait(lambda: new.log.exists() and advice.search(new.log.read_text()))
        assert not new.is_ready
        self.run(f"kubectl exec respkv-0 -- {advice.search(new.log.read_text())[0]}")
        self.expect_nodes(3)

    def scrape(self) -> None:
        """Request each pod's metrics as the PodMonitor says."""
        monitors = f"/apis/monitoring.coreos.com/v1/namespaces/{self._mode}/podmonitors"
        spec = self._plane.get(f"{monitors}/respkv")["spec"]
        (endpoint,) = spec["podMetricsEndpoints"]
        selector = ",".join(map("=".join, spec["selector"]["matchLabels"].items()))
        pods = self._plane.get(f"{self._namespace}/pods?labelSelector={selector}")["items"]
        assert [pod["metadata"]["labels"][spec["jobLabel"]] for pod in pods] == ["respkv"] * 3
        tls = endpoint.get("tlsConfig")
        context = ssl.create_default_context(cadata=tls and self._secret(**tls["ca"]["secret"]))
        token = self._secret(**endpoint["authorization"]["credentials"])
        with httpx.Client(verify=context, trust_env=False, timeout=30) as client:
            for pod in [self._kubelet.pods[each["metadata"]["uid"]] for each in pods]:
                host = f"{pod.machine.address}:{pod.port(endpoint['port'])}"
                response = client.get(
                    f"{endpoint.get('scheme', 'http')}://{host}{endpoint['path']}",
                    headers={"Authorization": f"Bearer {token}"},
                    extensions={"sni_hostname": tls["serverName"]} if tls else {},
                )
                assert "\nrespkv_ready 1" in response.text

    def restore(self, key: str) -> None:
        """Delete a key, and restore it in the backup's pod."""
        self.follow("Backups")
        in_pod = "kubectl exec deployment/respkv-backup -- respkv"
        with self.client() as client:
            assert client.delete(key) == 1
        deletions = f"{in_pod} backup log /backups/production --command DEL"
        _wait(lambda: key in self.run(deletions))
        write = re.search(r"^\d+-\d+-\d+", self.run(deletions), re.MULTILINE)[0]
        self.run(f"{in_pod} restore /backups/production --before {write} --match {key}")

    def uninstall(self) -> None:
        self.run("helm uninstall respkv")
        _wait(lambda: not self._plane.get(f"{self._namespace}/pods")["items"])
        assert self._secret("respkv", "password")


@contextlib.contextmanager
def _reported(name: str, writer: Writer) -> Iterator[None]:
    errors = len(writer.errors)
    yield
    ended = time.monotonic()
    _wait(lambda: writer.seconds_to_write(ended))
    print(f"  {name}: ok; the client saw {len(writer.errors) - errors} errors", flush=True)


def run(directory: Path) -> None:
    plane = ControlPlane(directory)
    plane.add_pod_monitors()
    for number in range(3):
        plane.add_node(f"node-{number}")
    for number in range(14):
        plane.add_volume(f"volume-{number}")
    kubelet = Kubelet(plane, directory)
    for mode in ("replicated", "cluster"):
        release = Release(plane, kubelet, directory / mode, mode)
        release.install()
        print(f"{mode} mode: installed", flush=True)
        sidecar = (
            release.application_with_sidecar if mode == "replicated" else contextlib.nullcontext
        )
        with sidecar(), release.client() as client, Writer(client, 0.25) as writer:
            for change in (
                release.update, release.scale_up, release.reschedule, release.scale_down,
                release.replace_volume, release.scrape,
            ):  # fmt: skip
                with _reported(change.__name__.replace("_", " "), writer):
                    change()
        release.restore(writer.keys[-1])
        with release.client() as client:
            assert_stored(client, writer.keys)
        print(f"  restore: ok; all {len(writer.keys)} acknowledged writes are stored", flush=True)
        release.uninstall()
    results = Counter(each for pod in kubelet.pods.values() for each in pod.liveness_problems)
    passed = results.pop("")
    print(f"{passed} liveness probes passed; failures: {dict(results)}", flush=True)
