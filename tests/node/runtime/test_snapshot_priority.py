"""The scheduling priority of the snapshot process."""

import os
import subprocess
import sys

import pytest

from respkv.node.runtime.snapshot_scheduler import niceness_of

pytestmark = pytest.mark.system

PROGRAM = """
import os, sys
from respkv.system import system
system.lower_priority(int(sys.argv[1]))
print(os.nice(0), os.sched_getscheduler(0), flush=True)
os._exit(0)  # on a busy machine an orderly end would take long
"""


@pytest.mark.parametrize(
    ("megabytes", "is_awaited", "is_cramped", "niceness", "policy"),
    [
        (128, False, False, 19, os.SCHED_IDLE),
        (128, True, False, os.nice(0), os.sched_getscheduler(0)),
        (1, False, False, 19, os.sched_getscheduler(0)),
        (128, False, True, os.nice(0), os.sched_getscheduler(0)),
    ],
)
def test_only_a_long_and_non_urgent_snapshot_gets_idle_priority(
    megabytes: int, is_awaited: bool, is_cramped: bool, niceness: int, policy: int
) -> None:
    requested = niceness_of(megabytes << 20, is_awaited, is_cramped)
    output = subprocess.check_output([sys.executable, "-c", PROGRAM, str(requested)])
    assert output.split() == [b"%d" % niceness, b"%d" % policy]
