"""The longest delay to other clients during a SET of many MB in a three-node cluster.

    python bench/micro/large_values.py [path of respkv] [MB] [times]

One client per node sends a PING every millisecond. A node serves no requests while it copies,
checksums or writes the value. Elections are counted too; there should be none.
"""

import contextlib
import shutil
import sys
import tempfile
import threading
import time
from pathlib import Path

from bench.harness.client import Client
from bench.harness.processes import Build
from bench.harness.three_nodes import RespkvNodes, running_nodes
from respkv.keyspace.slots import slot_of

SETTLING_SECONDS = 0.7
KEY = b"large"


class Pinger(threading.Thread):
    """Sends PINGs to a node until `stopping` is set, and records the worst latency."""

    def __init__(self, port: int) -> None:
        super().__init__(daemon=True)
        self.worst_seconds = 0.0
        self.stopping = False
        self._port = port

    def run(self) -> None:
        with Client(self._port) as client:
            while not self.stopping:
                started = time.perf_counter()
                client.call(b"PING")
                self.worst_seconds = max(self.worst_seconds, time.perf_counter() - started)
                time.sleep(0.001)


def main(respkv: str, megabytes: int, times: int) -> None:
    """Print a line for each SET."""
    value = b"x" * (megabytes << 20)
    with contextlib.ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        nodes = RespkvNodes(Build("respkv", respkv, False), home)
        stack.enter_context(running_nodes(nodes))
        print("SET of   took ms   worst PING ms at its leader, elsewhere   elections")
        for _ in range(times):
            leader = nodes.slot_leaders()[slot_of(KEY)]
            before = nodes.elections()
            pingers = {node.port: Pinger(node.port) for node in nodes.nodes}
            for pinger in pingers.values():
                pinger.start()
            started = time.perf_counter()
            with Client(leader) as client:
                client.call(b"SET", KEY, value)
            took = time.perf_counter() - started
            time.sleep(SETTLING_SECONDS)
            for pinger in pingers.values():
                pinger.stopping = True
                pinger.join()
            worst = {port: round(pinger.worst_seconds * 1000) for port, pinger in pingers.items()}
            at_leader = worst.pop(leader)
            print(
                f"{megabytes} MB {took * 1000:10.0f} {at_leader:26} {max(worst.values()):11} "
                f"{nodes.elections() - before:11}",
                flush=True,
            )


if __name__ == "__main__":
    defaults = [shutil.which("respkv") or "respkv", "10", "5"]
    path, megabytes, times = sys.argv[1:] + defaults[len(sys.argv) - 1 :]
    main(path, int(megabytes), int(times))
