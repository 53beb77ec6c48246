"""Installs the libraries into the user's cache, apart from those of the `test` extra."""

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.tiers.conda_forge import cache_folder

COMMON = Path(__file__).with_name("requirements.txt")
OVERRIDES = {  # by program
    "use_crawlee": COMMON.with_name("requirements-crawlee.txt"),
    **dict.fromkeys(
        ("use_langgraph", "use_langgraph_cluster"), COMMON.with_name("requirements-langgraph.txt")
    ),
    "use_llama_index": COMMON.with_name("requirements-llama-index.txt"),
    **dict.fromkeys(
        ("use_mem0", "use_haystack", "use_agent_framework"),
        COMMON.with_name("requirements-agents.txt"),
    ),
}
NO_TELEMETRY = {"MEM0_TELEMETRY": "False", "HAYSTACK_TELEMETRY_ENABLED": "False"}


def install_search_libraries() -> None:
    for requirements in (COMMON, *OVERRIDES.values()):
        installed(requirements)


def installed(requirements: Path) -> Path:
    """Return a folder with exactly these packages, installing them on first use."""
    digest = hashlib.sha256(requirements.read_bytes()).hexdigest()[:12]
    folder = cache_folder() / f"packages-{sys.implementation.cache_tag}-{digest}"
    folder.parent.mkdir(parents=True, exist_ok=True)
    with folder.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # parallel test workers share the cache
        if not (folder / ".complete").exists():
            shutil.rmtree(folder, ignore_errors=True)  # left by an interrupted installation
            pip = [sys.executable, "-m", "pip", "install", "-q", "--no-deps", "--no-compile"]
            pip.append("--ignore-requires-python")  # langchain-redis declares Python below 3.14
            if subprocess.call([*pip, "--target", folder, "-r", requirements]):
                raise SystemExit(f"pip could not install {requirements}; see its output above")
            (folder / ".complete").touch()
    return folder


def _environment(*requirements: Path) -> dict[str, str]:
    """Return the variables of a program that uses these packages; earlier files take precedence."""
    # These could turn on tracing, or name another server.
    ignored = ("LANGCHAIN_", "LANGSMITH_", "REDIS_")
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(ignored)}
    path = os.pathsep.join(str(installed(each)) for each in requirements)
    return inherited | NO_TELEMETRY | {"PYTHONPATH": path, "OPENBLAS_NUM_THREADS": "1"}


def run_program(name: str, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
    """Run a module of this folder, and capture its standard output."""
    requirements = (OVERRIDES[name], COMMON) if name in OVERRIDES else (COMMON,)
    return subprocess.run(
        [sys.executable, "-m", f"{__package__}.{name}", *arguments],
        env=_environment(*requirements) | variables,
        stdout=subprocess.PIPE,
        text=True,
        timeout=WAIT_TIMEOUT_SECONDS,
    )
