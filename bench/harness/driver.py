"""Runs redis-benchmark as the load generator, and records its results and the CPU usage."""

import csv
import os
import subprocess
import time
from typing import Protocol

from bench.harness.processes import die_with_parent

DRIVER = "redis-benchmark"


class Driven(Protocol):
    """A server or a proxy."""

    port: int

    def cpu_seconds(self) -> float: ...


class DriverProcess:
    """A running load generator, whose output and CPU time are collected when it exits."""

    def __init__(self, command: list[str]) -> None:
        self._command = command
        self._process = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            preexec_fn=die_with_parent,
        )

    def next_line(self) -> str:
        """Wait for a line of the output, which `end` then omits."""
        assert self._process.stdout is not None
        line: str = self._process.stdout.readline()
        return line

    def send_signal(self, number: int) -> None:
        """Signal the process. Unlike `Popen`, this leaves one that has exited to `end`."""
        os.kill(self._process.pid, number)

    def end(self) -> tuple[str, float]:
        """Wait for the process to exit; return its output and its CPU seconds.

        Raises:
            RuntimeError: the exit status is not 0.
        """
        assert self._process.stdout is not None
        try:
            text = self._process.stdout.read()
            _, status, usage = os.wait4(self._process.pid, 0)
            self._process.returncode = os.waitstatus_to_exitcode(status)
        except BaseException:
            self._process.kill()
            self._process.wait()
            raise
        if self._process.returncode:
            raise RuntimeError(f"{' '.join(self._command)}: {text[-500:]}")
        return text, usage.ru_utime + usage.ru_stime


class Run:
    """The results of one run of a load generator."""

    def __init__(
        self,
        figures: dict[str, float],
        elapsed: float,
        driver_cpu: float,
        server_cpu: float,
        requests: int,
    ) -> None:
        self.rps = figures["rps"]
        self.p50_ms = figures["p50_latency_ms"]
        self.p99_ms = figures["p99_latency_ms"]
        self.max_ms = figures["max_latency_ms"]
        self.requests = requests
        self.driver_cpu_share = driver_cpu / elapsed  # of one core
        self.server_cpu_us = server_cpu / requests * 1e6  # per request


def driver_command_line(options: list[str]) -> str:
    """Return the driver's command line as printed in reports."""
    argv = [DRIVER, "-p", "PORT", *options]
    return " ".join(f'"{word}"' if " " in word else word for word in argv)


def drive(server: Driven, options: list[str], requests: int, *command: str) -> Run:
    """Run one redis-benchmark test (named by `-t`, or `command`) with `requests` requests.

    Raises:
        RuntimeError: redis-benchmark failed or printed an error.
    """
    argv = [DRIVER, "-p", str(server.port), *options, "-n", str(requests), "--csv", *command]
    cpu_before = server.cpu_seconds()
    started = time.perf_counter()
    text, driver_cpu = DriverProcess(argv).end()
    elapsed = time.perf_counter() - started
    server_cpu = server.cpu_seconds() - cpu_before
    lines = text.splitlines()
    if len(lines) < 2 or any("rror" in line for line in lines):
        raise RuntimeError(f"{' '.join(argv)}: {' / '.join(lines)[-500:]}")
    names, values = csv.reader(lines[-2:])
    figures = {
        name: float(value) for name, value in zip(names, values, strict=True) if name != "test"
    }
    return Run(figures, elapsed, driver_cpu, server_cpu, requests)
