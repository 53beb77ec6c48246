"""The safety net frees reference cycles of any age, and does not scan a large cache again."""

import subprocess
import sys

import pytest

# Each scenario has its own process, because it freezes the heap. Its CPU clock follows the work of
# the scans, so that the speed of the machine does not decide what is frozen.
PRELUDE = """
import gc, time, weakref
from respkv.server.node.host.collector import Collector
spent = [0.0]
def charge(phase, _):
    if phase == "start":
        spent[0] += 1e-4 + 5e-8 * len(gc.get_objects())
gc.callbacks.append(charge)
time.thread_time = lambda: spent[0]
gc.disable()
gc.freeze()
class Cycle:
    def __init__(self):
        self.parts = [[self] for _ in range(1_000)]
collector, cycle, MIB = Collector(), Cycle(), 1 << 20
alive = weakref.ref(cycle)
def watch(seconds, megabytes):
    for _ in range(seconds):
        collector.watch(megabytes * MIB, 10 * MIB)
"""
SCENARIOS = {
    "a cycle that has survived collections is freed": """
del cycle.parts[1:]
for _ in range(10):
    collector.tick(True, False)
del cycle
while alive():
    collector.tick(True, False)
""",
    "a large cache is scanned once": """
cache = [[] for _ in range(500_000)]
collector.tick(False, False)
assert len(gc.get_objects()) < 100
""",
    "only lasting growth causes a full scan": """
gc.freeze()
del cycle
watch(1_000, 60), watch(30, 200), watch(1_000, 70)
assert alive()
watch(100, 200)
assert not alive()
""",
    "growth with another cause is scanned once": """
watch(1, 60), watch(100, 200)
del cycle
watch(10_000, 200)
assert alive()
""",
}


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_collections(scenario: str) -> None:
    subprocess.run([sys.executable, "-c", PRELUDE + SCENARIOS[scenario]], check=True, timeout=60)
