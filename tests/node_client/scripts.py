"""Runs the Node.js scripts of the tests."""

import subprocess
from pathlib import Path

HERE = Path(__file__).parent


def run_script(script: Path, *arguments: int | str) -> None:
    """Run a script with node; fail with its output if it fails."""
    run = subprocess.run(
        ["node", str(script), *map(str, arguments)],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert run.returncode == 0, run.stdout + run.stderr
