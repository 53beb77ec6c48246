"""Fetches the programs that a tier needs and the `test` extra does not install."""

import os
import re
import shutil
import subprocess
from glob import glob

from packaging.version import Version

from tests.applications.clients.programs import build_drivers
from tests.applications.search.packages import install_search_libraries, installed
from tests.harness.reference_programs import unpack_reference, unpacked
from tests.manual.generated import ROOT
from tests.tools.backup.store.seaweedfs import MISSING, find_weed
from tests.tools.migration.sources import REDIS_6, REDIS_7, program_of

DEBIAN_PACKAGES = {  # by tier: a program or a pattern of files, and the package that has it
    "reference": {"openssl": "openssl"},
    "system": {
        "openssl": "openssl",
        "ip": "iproute2",
        "curl": "curl",
        "strace": "strace",
        "systemd-analyze": "systemd",
    },
    "ecosystem": {
        "openssl": "openssl",
        "chromium": "chromium",
        "nginx": "nginx",
        "prometheus-redis-exporter": "prometheus-redis-exporter",
        "sidekiq": "ruby-sidekiq",
        "php": "php-cli",
        "/usr/lib/php/*/redis.so": "php-redis",
        "/usr/share/php/Symfony/Component/Messenger/Bridge/Redis": "php-symfony-redis-messenger",
    },
}
TOOLCHAINS = {  # of the ecosystem tier, by their command for the version; Debian's are too old
    "node --version": ("Node.js", "26"),
    "javac -version": ("JDK", "25"),
    "mvn --version": ("Maven", "3.10"),
    "go version": ("Go", "1.27"),
}


class MissingProgram(SystemExit):
    """A program is not installed, and could not be."""


def fetch_for(tier: str) -> None:
    """Install what is missing.

    Raises:
        SystemExit: something cannot be installed; the text says what to do.
    """
    if tier == "ecosystem":
        _require_toolchains()
    needed = DEBIAN_PACKAGES.get(tier, {})
    missing = [package for name, package in needed.items() if not _is_installed(name)]
    if missing:
        _install(missing)
    if tier == "system":
        _fetch_seaweedfs()
    if tier in ("reference", "ecosystem"):
        if not shutil.which("micromamba"):
            raise MissingProgram("this tier needs micromamba, to fetch Valkey and Redis")
        unpack_reference()
    if tier == "reference":
        _fetch_migration_sources()
    if tier == "ecosystem":
        for folder in ("tests/node_client", "tests/applications/search/node"):
            prefix = str(ROOT / folder)
            if not _succeeds("npm", "ci", "--prefix", prefix, "--no-audit", "--no-fund"):
                raise SystemExit("that command failed, so no test was run")
        build_drivers()
        unpacked("sidekiq")
        install_search_libraries()
        installed(ROOT / "tests/client/requirements-monitoring.txt")


def _require_toolchains() -> None:
    for command, (name, oldest) in TOOLCHAINS.items():
        status, output = subprocess.getstatusoutput(command)
        found = re.search(r"\d+\.\d+", output)
        if status or not found or Version(found[0]) < Version(oldest):
            raise MissingProgram(f"this tier needs {name} {oldest} or later: put it on the PATH")


def _is_installed(name: str) -> bool:
    path = os.pathsep.join([os.environ["PATH"], "/usr/sbin", "/sbin"])
    return bool(glob(name) if os.path.isabs(name) else shutil.which(name, path=path))


def _fetch_migration_sources() -> None:
    try:
        program_of(REDIS_6)
        program_of(REDIS_7)
    except RuntimeError as error:
        raise SystemExit(str(error)) from None


def _fetch_seaweedfs() -> None:
    try:
        if find_weed() is None:
            print(f"{MISSING}. The S3 tests are skipped.", flush=True)
    except RuntimeError as error:
        raise SystemExit(str(error)) from None


def _install(packages: list[str]) -> None:
    sudo = () if os.geteuid() == 0 else ("sudo",)
    apt = (*sudo, "env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "-qq")
    if not (
        all(map(shutil.which, (*sudo, "apt-get")))
        and _succeeds(*apt, "update")
        and _succeeds(*apt, "install", "--yes", "--no-install-recommends", *packages)
    ):
        names = ", ".join(packages)
        raise MissingProgram(f"this tier needs {names}: install that, and run it again")


def _succeeds(*command: str) -> bool:
    print(" ".join(command), flush=True)
    return not subprocess.run(command, stdout=subprocess.DEVNULL, check=False).returncode
