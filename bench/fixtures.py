"""Startup costs of the pytest plugin: its import, its fixtures, and the `simulate` example."""

import json
import subprocess
import time
from pathlib import Path

from bench.harness.bench import Bench
from bench.report import Figure
from tests.manual.pages import examples

PROBE = Path(__file__).with_name("fixtures_probe.py")
STEPS = (
    "import of the plugin",
    "respkv_server ready",
    "respkv_server emptied",
    "respkv_cluster ready",
    "respkv_cluster emptied",
    "respkv_cluster, kill_leader_of",
    "respkv_replicated ready",
    "respkv_replicated emptied",
    "respkv_replicated, kill_leader_of",
)


def fixtures(bench: Bench) -> list[Figure]:
    """Time the fixtures in a fresh interpreter each round; run the simulation example once."""
    figures = {name: Figure(name, "ms") for name in STEPS}
    floor = Figure("beside them: Python starts and imports uvloop", "ms")
    seeds = Figure("simulate(): 1,000 seeds of the manual's lock", "s")
    for build in bench.respkv_builds():
        python = [str(Path(build.program).with_name("python")), "-I"]
        subprocess.run([*python, "-m", "pip", "install", "-q", "pytest"], check=True)
        for number in range(bench.rounds):
            bench.say(f"fixtures, {build.name}, round {number + 1} of {bench.rounds}")
            floor.add(build.name, 1000 * _seconds([*python, "-c", "import uvloop"]))
            for name, ms in json.loads(subprocess.check_output([*python, PROBE])).items():
                figures[name].add(build.name, ms)
        lock = examples("simulate.md") + "test_no_deposit_is_lost()"
        seeds.add(build.name, _seconds([*python, "-c", lock]))
    return [*figures.values(), floor, seeds]


def _seconds(command: list[str]) -> float:
    began = time.perf_counter()
    subprocess.run(command, check=True)
    return time.perf_counter() - began
