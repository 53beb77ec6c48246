"""Memory that one of a node's threads has freed is available to the others."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")

BUFFER_BYTES = 8 << 20
PROGRAM = f"""
import os, sys
from concurrent.futures import ThreadPoolExecutor
from respkv.base.config import Config
from respkv.server.daemon.serve import serve
from respkv.base.system import system

def use_buffers(node):
    threads = [ThreadPoolExecutor(1) for _ in range(8)]
    before = system.resident_bytes()
    for thread in threads:
        thread.submit(lambda: len(os.urandom({BUFFER_BYTES}))).result()
    print(system.resident_bytes() - before)
    sys.exit()

serve(Config(), begun=use_buffers)
"""


@pytest.mark.slow
def test_idle_threads_keep_no_buffers() -> None:
    growth = subprocess.check_output([sys.executable, "-c", PROGRAM], timeout=60)
    assert int(growth) < 3 * BUFFER_BYTES
