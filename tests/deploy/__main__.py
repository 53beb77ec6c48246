"""Runs the deployments of docs/deploy, each in namespaces of its own.

python -m tests.deploy [hosts] [life] [life-haproxy] [units] [kubernetes] [updates] [compose]
                       [--program PATH]
python -m tests.deploy ageing [--minutes 120] [--program PATH]

`ageing` runs only if it is named. It keeps three hosts under load and failovers. No acknowledged
write may be lost, the backup must restore, and memory and descriptors must level off.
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

from tests.deploy.machines import ISOLATED, Machine, create_network
from tests.deploy.programs import find_program
from tests.harness.wait import TimedOut
from tests.manual.generated import ROOT

PARTS = {  # the module, and the programs that it needs
    "hosts": ("deploy.on_hosts", ["haproxy"]),
    "life": ("deploy.life", []),
    "life-haproxy": ("deploy.life", ["haproxy"]),
    "units": ("deploy.units", ["systemd-analyze", "strace"]),
    "kubernetes": ("deploy.on_kubernetes", ["helm", "kubectl", "kube-apiserver", "etcd"]),
    "updates": ("deploy.updates", ["helm", "kubectl", "kube-apiserver", "etcd"]),
    "compose": ("deploy.compose", ["docker-compose"]),
    "ageing": ("ageing.deployed", []),
}
TIMED_OUT = 3  # the exit status after a timeout, which a busy machine may have caused
_LOG_LINES = 12


def _exit_at_once(failure: threading.ExceptHookArgs) -> None:
    """End the run when a thread fails, instead of waiting for what it would have done."""
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def run_inside(part: str, directory: Path, minutes: float) -> int:
    """Run a part in this process. After a failure, print the end of each log."""
    threading.excepthook = _exit_at_once
    create_network()
    arguments = {"ageing": [minutes], "life-haproxy": ["haproxy"]}.get(part, [])
    try:
        importlib.import_module(f"tests.{PARTS[part][0]}").run(directory, *arguments)
    except Exception as error:
        for log in sorted(directory.glob("*.log")):
            print(f"--- {log.name}", *log.read_text().splitlines()[-_LOG_LINES:], sep="\n")
        traceback.print_exc(file=sys.stdout)
        is_timeout = isinstance(error, (TimedOut, TimeoutError, subprocess.TimeoutExpired))
        return TIMED_OUT if is_timeout else 1
    return 0


def run_isolated(part: str, options: list[str]) -> int:
    """Fetch a part's programs, and run it in new namespaces. Keep its files if it fails."""
    folders = []
    for name in PARTS[part][1]:
        program = find_program(name)
        if program is None:
            sys.exit(f"{name} is missing: put it on the PATH. micromamba fetches Kubernetes' tools")
        folders.append(str(program.parent))
    path = os.pathsep.join([*folders, os.environ["PATH"], "/usr/sbin", "/sbin"])
    directory = tempfile.mkdtemp(prefix="respkv-deploy-")
    command = [*ISOLATED, sys.executable, "-um", "tests.deploy", part, "--inside", directory]
    command += options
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
    parser.add_argument("--minutes", type=float, default=120, help="the length of ageing")
    parser.add_argument(
        "--program", help="the `respkv` of a virtual environment with the extra http"
    )
    parser.add_argument(
        "--mount", type=Path, action="append", default=[], help="another directory that it needs"
    )
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if unknown := set(options.parts) - PARTS.keys():
        parser.error(f"there is no part {min(unknown)}: name {', '.join(PARTS)}")
    passed_on = [f"--minutes={options.minutes}"]
    if options.program:
        path = shutil.which(options.program) or parser.error(f"cannot run {options.program}")
        program, mounts = Path(path).resolve(), [each.resolve() for each in options.mount]
        Machine.program, Machine.program_folders = program, (program.parents[1], *mounts)
        passed_on += [f"--program={program}", *[f"--mount={each}" for each in mounts]]
    if options.inside:
        return run_inside(options.parts[0], options.inside, options.minutes)
    for part in options.parts or [each for each in PARTS if each != "ageing"]:
        if status := run_isolated(part, passed_on):
            return status
    return 0


if __name__ == "__main__":
    sys.exit(main())
