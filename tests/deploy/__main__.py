"""Runs the deployments of docs/deploy, each in namespaces of its own.

python -m tests.deploy [hosts] [units] [kubernetes] [updates] [compose]
"""

import argparse
import importlib
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import traceback
from pathlib import Path

from tests.deploy.machines import ISOLATED, create_network
from tests.deploy.programs import find_program
from tests.harness.wait import TimedOut
from tests.manual.generated import ROOT

PARTS = {  # the module, and the programs that it needs
    "hosts": ("on_hosts", ["haproxy"]),
    "units": ("units", ["systemd-analyze", "strace"]),
    "kubernetes": ("on_kubernetes", ["helm", "kubectl", "kube-apiserver", "etcd"]),
    "updates": ("updates", ["helm", "kubectl", "kube-apiserver", "etcd"]),
    "compose": ("compose", ["docker-compose"]),
}
TIMED_OUT = 3  # the exit status after a timeout, which a busy machine may have caused
_LOG_LINES = 12


def _exit_at_once(failure: threading.ExceptHookArgs) -> None:
    """End the run when a thread fails, instead of waiting for what it would have done."""
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def run_inside(part: str, directory: Path) -> int:
    """Run a part in this process. After a failure, print the end of each log."""
    threading.excepthook = _exit_at_once
    create_network()
    try:
        importlib.import_module(f"tests.deploy.{PARTS[part][0]}").run(directory)
    except Exception as error:
        for log in sorted(directory.glob("*.log")):
            print(f"--- {log.name}", *log.read_text().splitlines()[-_LOG_LINES:], sep="\n")
        traceback.print_exc(file=sys.stdout)
        is_timeout = isinstance(error, (TimedOut, TimeoutError, subprocess.TimeoutExpired))
        return TIMED_OUT if is_timeout else 1
    return 0


def run_isolated(part: str) -> int:
    """Fetch a part's programs, and run it in new namespaces. Keep its files if it fails."""
    folders = []
    for name in PARTS[part][1]:
        program = find_program(name)
        if program is None:
            sys.exit(f"{name} is missing: put it on the PATH. micromamba fetches Kubernetes' tools")
        folders.append(str(program.parent))
    path = os.pathsep.join([*folders, os.environ["PATH"], "/usr/sbin", "/sbin"])
    directory = tempfile.mkdtemp(prefix="respkv-deploy-")
    command = [*ISOLATED, sys.executable, "-m", "tests.deploy", part, "--inside", directory]
    # Only PATH is passed on, so that the user's proxy, kubeconfig or RESPKV_* have no effect.
    status = subprocess.run(command, cwd=ROOT, env={"PATH": path, "HOME": directory}).returncode
    if status:
        print(f"{part} failed; its logs are in {directory}")
    else:
        shutil.rmtree(directory)
    return status


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.deploy")
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"of {', '.join(PARTS)}")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if unknown := set(options.parts) - PARTS.keys():
        parser.error(f"there is no part {min(unknown)}: name {', '.join(PARTS)}")
    if options.inside:
        return run_inside(options.parts[0], options.inside)
    for part in options.parts or PARTS:
        if status := run_isolated(part):
            return status
    return 0


if __name__ == "__main__":
    sys.exit(main())
