"""Prepares a workload's requests, and runs the load generator (replay.c) on them."""

import json
import struct
from collections.abc import Callable
from pathlib import Path
from random import Random

from bench.applications.workloads import Unit, Workload
from bench.harness.driver import DriverProcess, Run
from bench.harness.loads import compiled_program
from respkv.wire.run import encode_command

SOURCE = Path(__file__).with_name("replay.c")
UNITS = 100_000  # of all clients together; each client then repeats its own


class Replay:
    """The requests of one workload, in a file, and the program that sends them."""

    def __init__(self, scratch: Path, workload: Workload, clients: int, seed: int) -> None:
        self._program = compiled_program(SOURCE, scratch)
        self._path = scratch / f"{workload.name}, {clients} clients.units"
        rng = Random(seed)
        with self._path.open("wb") as file:
            file.write(struct.pack("I", clients))
            for client in range(clients):
                setup = [workload.server_setup] if client == 0 else []
                setup = [unit for unit in (*setup, workload.client_setup) if unit]
                units = [workload.unit(rng, number) for number in range(UNITS // clients)]
                file.write(struct.pack("II", len(setup), len(units)))
                file.writelines(map(_encode, setup + units))

    def run(self, port: int, seconds: float, cpu_seconds: Callable[[], float]) -> Run:
        """Send units for `seconds`; `cpu_seconds` returns the CPU time of all server processes.

        Raises:
            RuntimeError: the server replied with an error.
        """
        before = cpu_seconds()
        text, own_cpu = DriverProcess(
            [self._program, str(self._path), str(seconds), str(port)]
        ).end()
        server_cpu = cpu_seconds() - before
        found = json.loads(text)
        figures = {f"{name}_latency_ms": found[f"{name}_ms"] for name in ("p50", "p99", "max")}
        figures["rps"] = found["requests"] / found["seconds"]
        return Run(figures, found["seconds"], own_cpu, server_cpu, found["requests"])


def _encode(unit: Unit) -> bytes:
    data = b"".join(map(encode_command, unit))
    return struct.pack("III", 0, len(unit), len(data)) + data
