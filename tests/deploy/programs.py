"""Fetches the programs that the deployment tests run. Nothing is installed, so no service starts."""

import shutil
import subprocess
from pathlib import Path

from tests.harness.reference_programs import UNPACK
from tests.tiers.conda_forge import conda_program

CONDA_PACKAGES = {  # by program: the package and its version
    "helm": ("kubernetes-helm", "4.2.0"),
    "kubectl": ("kubernetes-client", "1.34.3"),
    "kube-apiserver": ("kubernetes-server", "1.34.3"),
    "docker-compose": ("docker-compose", "5.5.1"),
}
DEBIAN_PROGRAMS = ("haproxy", "etcd", "promtool")


def find_program(name: str) -> Path | None:
    """Return the path of a program, fetching it if possible; None if it is missing.

    Raises:
        RuntimeError: a download from conda-forge failed.
    """
    if name in DEBIAN_PROGRAMS:
        done = subprocess.run([UNPACK, name], stdout=subprocess.PIPE, text=True)
        if not done.returncode:
            return Path(done.stdout.strip()) / name
    found = conda_program(*CONDA_PACKAGES[name], name) if name in CONDA_PACKAGES else None
    found = found or shutil.which(name)
    return Path(found) if found else None
