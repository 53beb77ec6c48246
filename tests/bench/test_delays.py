"""The simulated delays of `python -m bench`."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from bench.harness.delays import namespace_command
from tests.harness.releases import ROOT

pytestmark = pytest.mark.system

RTT_MS, SYNC_MS = 20, 30


def run_bench(*arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "bench", *arguments]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--only latency", "set the delays"),
        ("--only throughput --rtt-ms 1", "no delays for throughput"),
    ],
)
def test_a_scenario_and_the_delays_must_match(arguments: str, message: str) -> None:
    done = run_bench(*arguments.split())
    assert done.returncode == 2
    assert message in done.stderr


MEASURE = """
import json, random, sys
from pathlib import Path
from bench.harness import delays
from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.latency.loads import Mix, deployed, read, write

scratch, build = Path(sys.argv[1]), Build("respkv", sys.argv[2], False)
bench = Bench([build], None, scratch, 1, 1, 1, random.Random(0), print)
with delays.simulated(*map(float, sys.argv[3:]), scratch), deployed(bench, build) as nodes:
    found = Mix(scratch / "units", [write, read]).send(bench, nodes, 200)
print(json.dumps([[found.of(kind, zone) for zone in range(3)] for kind in range(2)]))
"""


def test_the_requests_of_each_zone_see_the_delays(tmp_path: Path) -> None:
    try:
        unshare = namespace_command()
    except SystemExit as error:
        pytest.skip(str(error))
    program = Path(sys.executable).with_name("respkv")
    arguments = map(str, (tmp_path, program, RTT_MS, SYNC_MS))
    output = subprocess.check_output(
        [*unshare, sys.executable, "-c", MEASURE, *arguments], cwd=ROOT
    )
    writes, reads = json.loads(output)
    assert 150 < sum(map(len, writes + reads)) < 250
    assert all(zone[0] >= RTT_MS + SYNC_MS for zone in writes)
    assert all(zone[0] >= RTT_MS for zone in reads)
