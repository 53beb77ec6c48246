"""Finds the servers that tests and benchmarks compare with: redis-server 7.0.15, Valkey, etcd."""

import functools
import os
import subprocess
from pathlib import Path

VERSION = "7.0.15"
UNPACK = Path(__file__).resolve().parents[1] / "reference-server"


def prefer_unpacked() -> None:
    """Put the directory into which `tests/reference-server` unpacks first on the PATH."""
    cache = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    folder = f"{cache}/respkv/redis-{VERSION}"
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


def other_server(name: str) -> str:
    """Put `valkey` or `etcd` on the PATH, downloading it if needed; return the program's name.

    Raises:
        RuntimeError: the download failed; the script has printed the reason.
    """
    done = subprocess.run([UNPACK, name], stdout=subprocess.PIPE, text=True)
    if done.returncode:
        raise RuntimeError(f"bench runs without {name} if --builds does not name it")
    os.environ["PATH"] = os.pathsep.join([done.stdout.strip(), os.environ["PATH"]])
    return "etcd" if name == "etcd" else f"{name}-server"
