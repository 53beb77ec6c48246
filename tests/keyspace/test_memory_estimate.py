"""The memory estimate behind `maxmemory` is within 25 % of the process's actual growth."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.system

# Type, elements per value, total elements. The totals dwarf the memory that Python had free before.
CASES = ["string 64 100000", "deadline 64 100000"]
for kind in ("hash", "list", "set", "zset", "stream"):
    CASES += [f"{kind} 8 100000", f"{kind} 100000 400000"]


@pytest.mark.parametrize("case", CASES)
def test_estimate_is_close_to_process_growth(case: str) -> None:
    run = subprocess.run(
        [sys.executable, "-m", "bench.micro.memory", *case.split()],
        capture_output=True,
        text=True,
        check=True,
    )
    percent = float(run.stdout.split()[-2])
    assert 75 <= percent <= 125, run.stdout
