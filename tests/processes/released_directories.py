"""Do the directories of released versions open, whole, and take in one more node?

python -m tests.processes.released_directories FOLDER

The folder holds `fill.py HOST PORT check [--cluster]`, which compares what a server has with the
JSON on its input, and the archives that `REQUIRED` lists. `one.tar.xz` is a server's directory and
`three.tar.xz` that of a `respkv dev-cluster`, each with what must be read back (`one.json`,
`three.json`).
"""

import contextlib
import json
import socket
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path

from respkv.cluster.view import BUS_PORT_OFFSET
from tests.conftest import ServerProcess
from tests.harness.local_cluster import Trio, TrioProcess
from tests.harness.local_replicated import OneServer
from tests.harness.wait import PATIENCE_SECONDS, wait_until

WHOLE = "whole"
REQUIRED = (
    "fb1184d/one.tar.xz",
    "fb1184d/three.tar.xz",
    "403b70d/one.tar.xz",
    "403b70d/three.tar.xz",
    "403b70d/one-server/three.tar.xz",
)


def check(fill: Path, expected: Path, port: int, *options: str) -> str:
    """Return what the check says: `whole`, or what differs."""
    words = [sys.executable, str(fill), "127.0.0.1", str(port), "check", *options]
    with expected.open() as said:
        done = subprocess.run(
            words, stdin=said, capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False
        )
    return (done.stdout + done.stderr).strip().splitlines()[-1]


def check_one(fill: Path, folder: Path) -> str:
    """A single server on a released directory."""
    with ServerProcess(folder / "one") as server:
        said = check(fill, folder / "one.json", server.port)
        if said != WHOLE:
            return said
        _order(server.port, "grow")
        with _one_more(folder, server.port) as newcomer:
            return check(fill, folder / "one.json", newcomer.port)


def check_three(fill: Path, folder: Path) -> str:
    """Three nodes on theirs, at the ports that they have agreed on."""
    directory = folder / "three"
    kept = json.loads((directory / "dev-cluster.json").read_text())
    ports = [node["port"] for node in kept["nodes"]]
    is_replicated = kept.get("one_server", False)
    client_mode = () if is_replicated else ("--cluster",)
    node_mode = () if is_replicated else ("--cluster-enabled", "yes")
    log = folder / "dev-cluster.log"
    wait_until(
        lambda: all(map(_is_free, ports)), lambda: f"{ports} are in use", 2 * PATIENCE_SECONDS
    )
    words = [sys.executable, "-m", "respkv", "dev-cluster", "--dir", str(directory)]
    if is_replicated:
        words.append("--one-server")
    with log.open("wb") as out:
        process = subprocess.Popen([*words, "--port", str(ports[0])], stdout=out, stderr=out)
    try:
        trio = (OneServer if is_replicated else Trio)(folder, count=len(ports))
        for node, port in zip(trio.nodes, ports, strict=True):
            node.port, node.process = port, process
        wait_until(
            lambda: all(map(_answers, trio.nodes)),
            lambda: "".join(each.read_text() for each in (log, *directory.glob("*.log"))),
        )
        trio.wait_ready()
        said = check(fill, folder / "three.json", ports[0], *client_mode)
        if said != WHOLE:
            return said
        _order(ports[0], "upgrade")
        with _one_more(folder, ports[0], *node_mode) as newcomer:
            return check(fill, folder / "three.json", newcomer.port, *client_mode)
    finally:
        process.terminate()
        process.wait(PATIENCE_SECONDS)


@contextlib.contextmanager
def _one_more(folder: Path, port: int, *options: str) -> Iterator[ServerProcess]:
    """Start another node, which the one at this port takes in."""
    join = ("--cluster-join", f"127.0.0.1:{port}")
    newcomer = ServerProcess(folder / "newcomer", *join, *options)
    newcomer.launch()
    try:
        wait_until(lambda: "respkv cluster add" in newcomer.log.read_text(), newcomer.log.read_text)
        _order(port, "add", f"127.0.0.1:{newcomer.port}")
        newcomer.wait_ready()
        yield newcomer
    finally:
        newcomer.stop()


def _order(port: int, *words: str) -> None:
    command = [sys.executable, "-m", "respkv", "cluster", *words, "--port", str(port)]
    done = subprocess.run(
        command, capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False
    )
    if done.returncode != 0:
        raise RuntimeError(f"respkv cluster {words[0]}: {done.stdout}{done.stderr}")


def _is_free(port: int) -> bool:
    """Return whether a node may listen; a client's port is kept for a minute after its end."""
    with contextlib.suppress(OSError):
        for wanted in (port, port + BUS_PORT_OFFSET):
            with socket.socket() as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                probe.bind(("127.0.0.1", wanted))
        return True
    return False


def _answers(node: TrioProcess) -> bool:
    return node.ask(b"PING") == b"+PONG\r\n"


def main() -> int:
    """Print a line for each archive; 1 when one is missing or does not open whole."""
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
                packed.extractall(folder, filter="data")
            kind = check_one if archive.name.startswith("one") else check_three
            said = kind(source / "fill.py", folder)
        print(f"{archive.relative_to(source)}: {said}", flush=True)
        wrong = wrong or said != WHOLE
    return int(wrong)


if __name__ == "__main__":
    sys.exit(main())
