"""The scenario `containers`: commands on large collections."""

import json
import subprocess
from pathlib import Path

from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.report import Figure

CONTAINERS = Path(__file__).parent / "micro" / "containers.py"


def containers(bench: Bench) -> list[Figure]:
    """Time commands on a sorted set and a stream of a million elements, in process."""
    figures: dict[str, Figure] = {}

    def measure(build: Build) -> None:
        if build.is_redis:
            return
        program = str(Path(build.program).with_name("python"))
        command = [program, str(CONTAINERS), "--json"]
        done = subprocess.run(
            command, check=True, capture_output=True, text=True, cwd=bench.scratch
        )
        for call, cost_us in json.loads(done.stdout).items():
            if call not in figures:
                figures[call] = Figure(f"{call}, of 1,000,000, in process", "µs")
            figures[call].add(build.name, cost_us)
            figures[call].commands[build.name] = "python bench/micro/containers.py"

    bench.run_rounds("containers", measure)
    return list(figures.values())
