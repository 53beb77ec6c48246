"""The time until a fixture of the pytest plugin is ready."""

import json
import subprocess
from pathlib import Path

from bench.harness.bench import Bench
from bench.report import Figure

PROBE = Path(__file__).with_name("fixtures_probe.py")
STEPS = ("respkv_server ready", "respkv_cluster ready")


def fixtures(bench: Bench) -> list[Figure]:
    """Time the fixtures in a fresh interpreter each round."""
    figures = {name: Figure(name, "ms") for name in STEPS}
    for build in bench.respkv_builds():
        python = [str(Path(build.program).with_name("python")), "-I"]
        subprocess.run([*python, "-m", "pip", "install", "-q", "pytest"], check=True)
        for number in range(bench.rounds):
            bench.say(f"fixtures, {build.name}, round {number + 1} of {bench.rounds}")
            for name, ms in json.loads(subprocess.check_output([*python, PROBE])).items():
                figures[name].add(build.name, ms)
    return list(figures.values())
