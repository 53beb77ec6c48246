"""Runs dramatiq's own tests of its Redis broker, results and rate limits on a local server.

The tests come from the PyPI source package of the installed version.
"""

import os
import shutil
import subprocess
import sys
import tarfile
from importlib.metadata import version
from pathlib import Path
from xml.etree import ElementTree

VERSION = version("dramatiq")
# Tests of the other rate limiters sleep for seconds; dramatiq's own CI skips them too.
FILES = ["test_redis.py", "test_results.py", "test_barrier.py", "test_concurrent_rate_limiter.py"]
# These two connect to port 6379, which may belong to an unrelated server.
EXCLUDED = ["test_redis_broker_can_connect_via_url", "test_redis_broker_can_connect_via_client"]
TEST_SECONDS = 900  # the longest sends and handles 16,000 messages
FIXTURES = Path(__file__).with_name("dramatiq_fixtures.py")


def fetch(folder: Path) -> Path:
    """Download the tests, add the fixtures, and return the tests' directory."""
    arguments = ["download", "-q", "--no-deps", "--no-binary", "dramatiq", f"dramatiq=={VERSION}"]
    subprocess.run([sys.executable, "-m", "pip", *arguments, "-d", str(folder)], check=True)
    with tarfile.open(folder / f"dramatiq-{VERSION}.tar.gz") as package:
        package.extractall(folder)
    tests = folder / f"dramatiq-{VERSION}" / "tests"
    shutil.copy(FIXTURES, tests / "common.py")
    (tests / "__init__.py").touch()
    (tests / "conftest.py").write_text("from .common import *\nfrom .common import _empty_server\n")
    return tests


def run(tests: Path, port: int, chosen: str = "") -> dict[str, float]:
    """Run the tests that match `chosen` (default: all), and return each one's seconds.

    Raises:
        RuntimeError: a test failed.
    """
    unwanted = " or ".join(EXCLUDED)
    report = tests.parent / "report.xml"
    done = subprocess.run(
        [
            sys.executable, "-m", "pytest", "-q", "--tb=short", "-p", "no:cacheprovider",
            "-c", os.devnull, "--rootdir", str(tests.parent), f"--timeout={TEST_SECONDS}",
            f"--junitxml={report}", "-k", f"({chosen or 'test'}) and not ({unwanted})", *FILES,
        ],
        cwd=tests, env={**os.environ, "REDIS_PORT": str(port)},
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    if done.returncode:
        raise RuntimeError(done.stdout[-5000:] + done.stderr[-1000:])
    cases = ElementTree.parse(report).iter("testcase")
    return {case.attrib["name"]: float(case.attrib["time"]) for case in cases}
