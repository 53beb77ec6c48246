"""The memory estimate behind `cache-memory` is within 15 % of the process's actual growth."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.system

# Type, elements per value, total elements. The totals dwarf the memory that Python had free before.
CASES = ["string 64 100000", "deadline 64 100000"]
CASES += ["flags 40 200000", "documents 1 30000", "tokens 50 600000", "set 40 200000"]
for kind in ("hash", "list", "set", "zset", "stream"):
    large = 1_600_000 if kind == "list" else 400_000  # a long list takes 17 bytes an element
    CASES += [f"{kind} 8 400000", f"{kind} 100000 {large}"]


@pytest.mark.parametrize("case", CASES)
def test_estimate_is_close_to_process_growth(case: str) -> None:
    run = subprocess.run(
        [sys.executable, "-m", "tests.data.keyspace.memory.growth", *case.split()],
        capture_output=True,
        text=True,
        check=True,
    )
    percent = float(run.stdout.split()[-2])
    assert 85 <= percent <= 115, run.stdout
