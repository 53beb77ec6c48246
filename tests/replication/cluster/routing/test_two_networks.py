"""Nodes on two networks, where each network reaches only its own addresses of the nodes."""

import contextlib
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness.dev_cluster import environment
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

pytestmark = pytest.mark.system

INSIDE, OUTSIDE = "10.1.0", "10.2.0"
NODES = (1, 2, 3)
OWN_NETWORK = ("unshare", "--user", "--map-root-user", "--net")
CLIENT = """
import sys
from redis.cluster import RedisCluster
client = RedisCluster(host=sys.argv[1], port=int(sys.argv[2]))
for number in range(50):
    client.set(f"key:{number}", number)
assert [int(client.get(f"key:{number}")) for number in range(50)] == [*range(50)]
print(*sorted(f"{node.host}:{node.port}" for node in client.get_nodes()))
"""


class Host:
    """A network namespace, which lasts as long as its process."""

    def __init__(self, *command: str) -> None:
        holds = ("sh", "-c", "echo; exec sleep 600")
        self.process = subprocess.Popen([*command, *holds], stdout=subprocess.PIPE)
        assert self.process.stdout is not None
        self.process.stdout.readline()  # the process has entered its namespace

    def command(self, *words: str) -> list[str]:
        """Return the command line that runs a command in this namespace."""
        namespaces = ("--user", "--net", "--preserve-credentials")
        return ["nsenter", "--target", str(self.process.pid), *namespaces, *words]

    def run(self, line: str) -> None:
        subprocess.run(self.command(*line.split()), check=True)

    def neighbour(self, name: str, network: str) -> Host:
        """Return a new host that is connected only to this one, by a veth pair."""
        other = Host(*self.command("unshare", "--net"))
        self.run(f"ip link add {name} type veth peer name cable netns {other.process.pid}")
        other.run(f"ip address add {network}.100/24 dev cable")
        other.run("ip link set cable up")
        for number in NODES:
            self.run(f"ip address add {network}.{number}/24 dev {name}")
        self.run(f"ip link set {name} up")
        return other

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()


@pytest.fixture
def nodes_host() -> Iterator[Host]:
    tools = shutil.which("ip") and shutil.which("unshare") and shutil.which("nsenter")
    if not tools or subprocess.run([*OWN_NETWORK, "true"], check=False).returncode:
        pytest.skip("network namespaces are not allowed here, or ip (iproute2) is missing")
    with contextlib.closing(Host(*OWN_NETWORK)) as host:
        host.run("ip link set lo up")
        yield host


def test_a_client_in_each_network_reaches_every_node(nodes_host: Host, tmp_path: Path) -> None:
    peers = " ".join(f"{INSIDE}.{number}:6379" for number in NODES)
    with contextlib.ExitStack() as stack:
        inside = stack.enter_context(contextlib.closing(nodes_host.neighbour("in", INSIDE)))
        outside = stack.enter_context(contextlib.closing(nodes_host.neighbour("out", OUTSIDE)))

        def ask(host: Host, network: str, port: int) -> subprocess.CompletedProcess[str]:
            line = host.command(sys.executable, "-c", CLIENT, f"{network}.1", str(port))
            return subprocess.run(
                line,
                capture_output=True,
                text=True,
                env=environment(),
                timeout=WAIT_TIMEOUT_SECONDS,
            )

        logs = [tmp_path / f"{number}.log" for number in NODES]
        for number, log in zip(NODES, logs, strict=True):
            options = {
                "bind": f"{INSIDE}.{number} {OUTSIDE}.{number}",
                "dir": str(tmp_path / f"{number}"),
                "protected-mode": "no",
                "cluster-enabled": "yes",
                "cluster-peers": peers,
                "client-listener": f"7001 {OUTSIDE}.{number}:7001",
            }
            words = [word for name, value in options.items() for word in (f"--{name}", value)]
            line = nodes_host.command(sys.executable, "-m", "respkv", "server", *words)
            with log.open("wb") as file:
                node = subprocess.Popen(line, stdout=file, stderr=file, env=environment())
            stack.callback(node.wait, WAIT_TIMEOUT_SECONDS)
            stack.callback(node.terminate)
        wait_until(lambda: all("ready on" in log.read_text() for log in logs))
        for host, network, port in ((inside, INSIDE, 6379), (outside, OUTSIDE, 7001)):
            done = ask(host, network, port)
            assert done.returncode == 0, done.stderr
            assert done.stdout.split() == [f"{network}.{number}:{port}" for number in NODES]
        # The main port announces inside addresses
        assert ask(outside, OUTSIDE, 6379).returncode != 0
