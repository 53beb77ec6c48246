"""Checks that data directories of released versions restore and open intact, and can then grow.

python -m tests.processes.released_directories FOLDER

The folder holds the archives that `REQUIRED` lists, and `fill.py HOST PORT check [--cluster]`,
which compares a server's data with the JSON on its input. `one.tar.xz` is the directory of a
standalone server, and `three.tar.xz` that of a `respkv dev-cluster`. Each includes the expected
data (`one.json`, `three.json`).
"""

import contextlib
import json
import socket
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from respkv.cluster.view import BUS_PORT_OFFSET
from tests.conftest import ServerProcess
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.local_replicated import LocalReplicated
from tests.harness.releases import extract
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

INTACT = "whole"
REQUIRED = (
    "fb1184d/one.tar.xz",
    "fb1184d/three.tar.xz",
    "403b70d/one.tar.xz",
    "403b70d/three.tar.xz",
    "403b70d/one-server/three.tar.xz",
)


def check(fill: Path, expected: Path, port: int, *options: str) -> str:
    """Run the check, and return its last line: "whole", or the difference."""
    words = [sys.executable, str(fill), "127.0.0.1", str(port), "check", *options]
    with expected.open() as expected_file:
        done = subprocess.run(
            words,
            stdin=expected_file,
            capture_output=True,
            text=True,
            timeout=WAIT_TIMEOUT_SECONDS,
            check=False,
        )
    return (done.stdout + done.stderr).strip().splitlines()[-1]


def check_restore(fill: Path, folder: Path, name: str) -> str:
    """Restore a standalone server's directory, or those of a cluster, and check the result."""
    directories = sorted({path.parent for path in (folder / name).rglob("wal-*")})
    with ServerProcess(folder / "restored") as server:
        restore = [sys.executable, "-m", "respkv", "restore", "--port", str(server.port)]
        done = subprocess.run(
            [*restore, "--from-dir", *directories],
            capture_output=True,
            text=True,
            timeout=WAIT_TIMEOUT_SECONDS,
            check=False,
        )
        if done.returncode != 0:
            return done.stderr.strip()
        return check(fill, folder / f"{name}.json", server.port)


def check_one(fill: Path, folder: Path) -> str:
    """Check a standalone server's directory, then add a node and check that too."""
    with ServerProcess(folder / "one") as server:
        verdict = check(fill, folder / "one.json", server.port)
        if verdict != INTACT:
            return verdict
        _run_admin_command(server.port, "grow")
        with _added_node(folder, server.port) as joining_node:
            return check(fill, folder / "one.json", joining_node.port)


def check_three(fill: Path, folder: Path) -> str:
    """Check a dev-cluster's directory on its stored ports, then add a node and check that too."""
    stored = json.loads((folder / "three" / "dev-cluster.json").read_text())
    ports = [node["port"] for node in stored["nodes"]]
    with _reserved([port + offset for port in ports for offset in (0, BUS_PORT_OFFSET)]):
        return _check_dev_cluster(fill, folder, ports, stored.get("one_server", False))


def _check_dev_cluster(fill: Path, folder: Path, ports: list[int], is_replicated: bool) -> str:
    directory = folder / "three"
    client_mode = () if is_replicated else ("--cluster",)
    node_mode = () if is_replicated else ("--cluster-enabled", "yes")
    log = folder / "dev-cluster.log"
    words = [sys.executable, "-m", "respkv", "dev-cluster", "--dir", str(directory)]
    if is_replicated:
        words.append("--one-server")
    with log.open("wb") as out:
        process = subprocess.Popen([*words, "--port", str(ports[0])], stdout=out, stderr=out)
    try:
        local_cluster = (LocalReplicated if is_replicated else LocalCluster)(
            folder, count=len(ports)
        )
        for node, port in zip(local_cluster.nodes, ports, strict=True):
            node.port, node.process = port, process
        wait_until(
            lambda: all(map(_answers, local_cluster.nodes)),
            lambda: "".join(each.read_text() for each in (log, *directory.glob("*.log"))),
        )
        local_cluster.wait_ready()
        verdict = check(fill, folder / "three.json", ports[0], *client_mode)
        if verdict != INTACT:
            return verdict
        _run_admin_command(ports[0], "upgrade")
        with _added_node(folder, ports[0], *node_mode) as joining_node:
            return check(fill, folder / "three.json", joining_node.port, *client_mode)
    finally:
        process.terminate()
        process.wait(WAIT_TIMEOUT_SECONDS)


@contextlib.contextmanager
def _added_node(folder: Path, port: int, *options: str) -> Iterator[ServerProcess]:
    """Start another node, and add it through the node at `port`."""
    join = ("--cluster-join", f"127.0.0.1:{port}")
    joining_node = ServerProcess(folder / "joining-node", *join, *options)
    joining_node.launch()
    try:
        wait_until(
            lambda: "respkv cluster add" in joining_node.log.read_text(), joining_node.log.read_text
        )
        _run_admin_command(port, "add", f"127.0.0.1:{joining_node.port}")
        joining_node.wait_ready()
        yield joining_node
    finally:
        joining_node.stop()


def _run_admin_command(port: int, *words: str) -> None:
    command = [sys.executable, "-m", "respkv", "cluster", *words, "--port", str(port)]
    done = subprocess.run(
        command, capture_output=True, text=True, timeout=WAIT_TIMEOUT_SECONDS, check=False
    )
    if done.returncode != 0:
        raise RuntimeError(f"respkv cluster {words[0]}: {done.stdout}{done.stderr}")


@contextlib.contextmanager
def _reserved(ports: list[int]) -> Iterator[None]:
    """Keep outgoing connections off these ports; the stored peer ports are ephemeral ones.

    A bound socket that does not listen lets a node bind the same port. A closed connection may
    still hold a port for a minute.
    """

    def bind(holder: socket.socket, port: int) -> bool:
        with contextlib.suppress(OSError):
            holder.bind(("127.0.0.1", port))
            return True
        return False

    with contextlib.ExitStack() as stack:
        for port in ports:
            holder = stack.enter_context(socket.socket())
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            explain = partial("port {} is in use".format, port)
            wait_until(partial(bind, holder, port), explain, 2 * WAIT_TIMEOUT_SECONDS)
        yield


def _answers(node: LocalNode) -> bool:
    return node.ask(b"PING") == b"+PONG\r\n"


def main() -> int:
    """Print a line for each archive; return 1 if one is missing or not intact."""
    source = Path(sys.argv[1])
    missing = [name for name in ("fill.py", *REQUIRED) if not (source / name).is_file()]
    if missing:
        print(f"missing in {source}: {', '.join(missing)}")
        return 1
    wrong = False
    for archive in sorted(source.rglob("*.tar.xz")):
        with tempfile.TemporaryDirectory() as scratch:
            folder = Path(scratch)
            with tarfile.open(archive) as packed:
                extract(packed, folder)
            name = archive.name.partition(".")[0]
            verdict = check_restore(source / "fill.py", folder, name)
            if verdict == INTACT:
                verdict = (check_one if name == "one" else check_three)(source / "fill.py", folder)
        print(f"{archive.relative_to(source)}: {verdict}", flush=True)
        wrong = wrong or verdict != INTACT
    return int(wrong)


if __name__ == "__main__":
    sys.exit(main())
