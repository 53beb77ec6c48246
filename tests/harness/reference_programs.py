"""Finds the servers that tests compare with, and the benchmarks' peers."""

import contextlib
import functools
import os
import subprocess
import sys
from pathlib import Path

from tests.tiers.conda_forge import cache_folder, conda_program

# By their argument of tests/reference-server: the conda-forge package, and its version.
CONDA_PEERS = {"valkey": ("valkey-server", "9.1.0"), "redis-8": ("redis-server", "8.8.0")}
UNPACK = Path(__file__).resolve().parents[1] / "reference-server"
REDIS_PROGRAMS = ("redis-server", "redis-cli", "redis-benchmark")


class NeedsMicromamba(RuntimeError):
    """A server cannot be fetched from conda-forge. A test that needs it is skipped."""


def _links() -> Path:
    """Return the folder of links to REDIS_PROGRAMS. Their own folder would also replace openssl."""
    return cache_folder() / f"redis-{CONDA_PEERS['redis-8'][1]}"


def prefer_unpacked() -> None:
    """Put the folder in which `reference_server` leaves Redis' programs first on the PATH."""
    os.environ["PATH"] = os.pathsep.join([str(_links()), os.environ["PATH"]])


@functools.cache
def reference_server() -> str:
    """Fetch REDIS_PROGRAMS if needed, and return the server's path; raises like `conda_server`."""
    server = Path(peer_server("redis-8"))
    _links().mkdir(exist_ok=True)
    for name in REDIS_PROGRAMS:
        with contextlib.suppress(FileExistsError):
            (_links() / name).symlink_to(server.with_name(name))
    return str(server)


def unpack_reference() -> None:
    """Fetch both reference servers and put Redis' programs on the PATH, or exit with the reason."""
    prefer_unpacked()
    try:
        reference_server()
        peer_server("valkey")
    except RuntimeError as error:
        raise SystemExit(str(error)) from None


@functools.cache
def redis_7_server() -> str:
    """Return the path of redis-server 7.0, a source of migrations, downloading it if needed."""
    return str(unpacked("redis-7") / "redis-server")


def unpacked(name: str) -> Path:
    """Return the folder of a Debian package that `tests/reference-server` knows."""
    done = subprocess.run([UNPACK, name], stdout=subprocess.PIPE, text=True)
    if done.returncode:
        raise RuntimeError(f"`tests/reference-server {name}` failed")
    return Path(done.stdout.strip())


def conda_server(package: str, version: str) -> str:
    """Return the path of a server from conda-forge, downloading it if needed.

    Raises:
        RuntimeError: micromamba is missing, or the download failed.
    """
    program = conda_program(package, version, package)
    if program is None:
        raise NeedsMicromamba(
            f"{package} {version} comes from conda-forge: put micromamba on the PATH"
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
    try:
        folder = unpacked("etcd")
    except RuntimeError:
        raise RuntimeError("bench runs without etcd if --builds does not name it") from None
    os.environ["PATH"] = os.pathsep.join([str(folder), os.environ["PATH"]])
    return "etcd"


if __name__ == "__main__":  # for tests/reference-server
    try:
        print(Path(peer_server(sys.argv[1])).parent)
    except RuntimeError as error:
        sys.exit(f"tests/reference-server: {error}")
