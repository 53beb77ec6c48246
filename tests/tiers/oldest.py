"""Runs the default and slow tiers with the oldest versions that pyproject.toml allows, not compiled.

python -m tests.tiers.oldest [--environment DIR] [OPTIONS OF PYTEST]
"""

import argparse
import os
import subprocess
import sys
import tempfile
import tomllib
import venv
from pathlib import Path

from packaging.requirements import Requirement

from tests.manual.generated import ROOT
from tests.tiers.plugin import FILES_WITH_LIBRARIES


def oldest_versions() -> list[str]:
    """Return each requirement of the server and of its extras, pinned to its lower bound."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    pins = []
    for needed in map(
        Requirement, project["dependencies"] + extras["http"] + extras["s3"] + extras["search"]
    ):
        (oldest,) = [each.version for each in needed.specifier if each.operator == ">="]
        if needed.marker is None or needed.marker.evaluate():
            pins.append(f"{needed.name}=={oldest}")
    return pins


def run_in(environment: Path, options: list[str]) -> int:
    """Create the environment, and return the exit status of the tests."""
    venv.create(environment, symlinks=True)
    python = str(environment / "bin" / "python")
    pins = oldest_versions()
    print(f"installing {' '.join(pins)}", flush=True)
    pip = [sys.executable, "-m", "pip", "--python", python, "install", "-q"]
    subprocess.run([*pip, "-e", ".[http,s3,search]", *pins], cwd=ROOT, check=True)
    # The test tools come from this environment: pip would refuse those that ask for newer versions.
    (packages,) = environment.glob("lib/python*/site-packages")
    tools = [path for path in sys.path if path.endswith("-packages")]
    (packages / "test_tools.pth").write_text("\n".join([str(ROOT), *tools]))
    variables = os.environ | {"PATH": f"{environment / 'bin'}{os.pathsep}{os.environ['PATH']}"}
    variables["RESPKV_COMPILED"] = "no"
    left_out = "recent_redis_py or system or reference or ecosystem"
    pytest = [python, "-m", "pytest", "-q", "-m", f"not ({left_out})"]
    pytest += [f"--ignore={name}" for name in FILES_WITH_LIBRARIES]
    return subprocess.call([*pytest, *options], cwd=ROOT, env=variables)


def main() -> int:
    """Run the tests in a temporary environment, or in one that is kept."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.tiers.oldest",
        epilog="Other options and files are passed to pytest (default: -n auto).",
    )
    parser.add_argument(
        "--environment", type=Path, metavar="DIR", help="a new folder to keep it in"
    )
    arguments, options = parser.parse_known_args()
    with tempfile.TemporaryDirectory() as scratch:
        return run_in(Path(arguments.environment or scratch).resolve(), options or ["-n", "auto"])


if __name__ == "__main__":
    sys.exit(main())
