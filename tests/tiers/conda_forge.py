"""Fetches programs from conda-forge into the user's cache, if micromamba is installed."""

import fcntl
import os
import shutil
import subprocess
from pathlib import Path


def cache_folder() -> Path:
    """Return the folder in the user's cache for whatever tests and benchmarks fetch."""
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "respkv"


def conda_program(package: str, version: str, program: str) -> str | None:
    """Return the path of a package's program, fetching it if needed; None without micromamba.

    Raises:
        RuntimeError: the download failed.
    """
    cache = cache_folder()
    folder = cache / f"conda-{package}-{version}"
    complete = folder / ".complete"
    if not complete.exists():
        if not shutil.which("micromamba"):
            return None
        cache.mkdir(parents=True, exist_ok=True)
        with (cache / "conda.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)  # parallel test workers share the cache
            if not complete.exists():
                _create(folder, f"{package}={version}")
                complete.touch()
    return str(folder / "bin" / program)


def _create(folder: Path, requirement: str) -> None:
    shutil.rmtree(folder, ignore_errors=True)  # left by an interrupted download
    command = ["micromamba", "create", "-q", "-y", "-p", str(folder), "-c", "conda-forge"]
    done = subprocess.run([*command, requirement], capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"micromamba could not fetch {requirement}:\n{done.stderr}")
