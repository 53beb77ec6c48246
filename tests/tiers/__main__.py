"""Runs test tiers, after fetching what they need.

python -m tests.tiers reference system ecosystem [OPTIONS OF PYTEST]

With CI=true, a `system` or `ecosystem` test that timed out is run once more, alone.
The exit status is 77 if a program that a tier needs cannot be installed.
"""

import argparse
import json
import subprocess
import sys
import tempfile
from itertools import takewhile
from pathlib import Path

from tests.tiers.needs import MissingProgram, fetch_for
from tests.tiers.plugin import RETRIED_TIERS, TIERS, in_ci

PYTEST = (sys.executable, "-m", "pytest", "-q")
SKIPPED = 77  # the exit status that .ci/full, like Automake, reports as a skip


def run_tier(tier: str, options: list[str]) -> bool:
    """Return whether the tier passed, on the second try for tests that timed out in CI."""
    # The tests of a file share their servers, so they go to one worker.
    workers = ("-n", "auto", "--dist", "loadfile" if tier in RETRIED_TIERS else "load")
    order = "--no-loadscope-reorder"  # keeps the plugin's order, with the longest tests first
    with tempfile.TemporaryDirectory() as scratch:
        listed = Path(scratch) / "timed-out.json"
        command = [*PYTEST, f"--tier={tier}", *workers, order, f"--timed-out={listed}", *options]
        if subprocess.run(command, check=False).returncode == 0:
            return True
        if not (in_ci() and listed.exists()):
            return False
        timed_out = json.loads(listed.read_text())
    for test in timed_out:
        print(f"\nRETRY after a timeout: {test}", flush=True)
        if subprocess.run([*PYTEST, test], check=False).returncode:
            return False
    return True


def main() -> int:
    """Run the tiers in turn; 1 at the first that fails."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.tiers",
        epilog="Options and files after the tiers are passed to pytest.",
    )
    parser.add_argument("tiers", nargs="+", choices=("default", *TIERS))
    words = sys.argv[1:]
    count = len(list(takewhile(lambda word: word in ("default", *TIERS), words)))
    arguments, options = parser.parse_args(words[: count or 1]), words[count:]
    for tier in arguments.tiers:
        try:
            fetch_for(tier)
        except MissingProgram as error:
            print(error, file=sys.stderr)
            return SKIPPED
        if not run_tier(tier, options):
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
