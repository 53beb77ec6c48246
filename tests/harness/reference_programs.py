"""Finds the servers that tests compare with (redis-server 7.0.15), and the benchmarks' peers."""

import functools
import os
import subprocess
import sys
from pathlib import Path

from tests.tiers.conda_forge import cache_folder, conda_program

VERSION = "7.0.15"
# By their argument of tests/reference-server: the conda-forge package, and its version.
CONDA_PEERS = {"valkey": ("valkey-server", "9.1.0"), "redis-8": ("redis-server", "8.8.0")}
UNPACK = Path(__file__).resolve().parents[1] / "reference-server"


class NeedsMicromamba(RuntimeError):
    """A server cannot be fetched from conda-forge. A test that needs it is skipped."""


def prefer_unpacked() -> None:
    """Put the directory into which `tests/reference-server` unpacks first on the PATH."""
    folder = str(cache_folder() / f"redis-{VERSION}")
    os.environ["PATH"] = os.pathsep.join([folder, os.environ["PATH"]])


@functools.cache
def reference_server() -> str:
    """Return the name of the redis-server program on the PATH.

    Raises:
        RuntimeError: the program is missing, or has another version.
    """
    try:
        shown = subprocess.run(["redis-server", "--version"], capture_output=True, text=True).stdout
    except FileNotFoundError:
        shown = ""
    if f"v={VERSION} " not in shown:
        raise RuntimeError(
            f"redis-server {VERSION} is needed, and {shown.strip() or 'none'} is here: "
            "run tests/reference-server, which gets it on Debian 12 and 13"
        )
    return "redis-server"


def unpack_reference() -> None:
    """Download redis-server unless the right version is installed; the script reports failures."""
    prefer_unpacked()
    try:
        reference_server()
    except RuntimeError:
        if subprocess.run([UNPACK], stdout=subprocess.DEVNULL).returncode:
            raise SystemExit(f"put redis-server {VERSION} on the PATH, and try again") from None


def conda_server(package: str, version: str) -> str:
    """Return the path of a server from conda-forge, downloading it if needed.

    Raises:
        RuntimeError: micromamba is missing, or the download failed.
    """
    program = conda_program(package, version, package)
    if program is None:
        raise NeedsMicromamba(
            f"{package} {version} comes from conda-forge: put micromamba on the PATH. "
            f"bench runs without {package} if --builds does not name it"
        )
    return program


def peer_server(name: str) -> str:
    """Return the path of one of CONDA_PEERS; raises like `conda_server`."""
    return conda_server(*CONDA_PEERS[name])


def etcd_server() -> str:
    """Put etcd and h2load on the PATH, downloading them if needed; return the program's name.

    Raises:
        RuntimeError: the download failed; the script has printed the reason.
    """
    done = subprocess.run([UNPACK, "etcd"], stdout=subprocess.PIPE, text=True)
    if done.returncode:
        raise RuntimeError("bench runs without etcd if --builds does not name it")
    os.environ["PATH"] = os.pathsep.join([done.stdout.strip(), os.environ["PATH"]])
    return "etcd"


if __name__ == "__main__":  # for tests/reference-server
    try:
        print(Path(peer_server(sys.argv[1])).parent)
    except RuntimeError as error:
        sys.exit(f"tests/reference-server: {error}")
