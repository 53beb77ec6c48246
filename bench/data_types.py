"""Data type benchmarks: redis-benchmark's default tests, and commands on large containers."""

import json
import subprocess
from pathlib import Path

from bench.harness.bench import Bench
from bench.harness.driver import drive, driver_command_line
from bench.harness.processes import Build, running
from bench.report import Figure

POLICY = "everysec"
OPTIONS = ["-P", "16", "-c", "50"]
RANDOM_KEYS = ["-r", "100000"]
REQUESTS = 200_000
LIST_LENGTH = 10_000  # elements of the list that LRANGE reads
TESTS = (
    "PING_INLINE PING_MBULK SET GET INCR LPUSH RPUSH LPOP RPOP SADD HSET SPOP ZADD ZPOPMIN MSET"
).split()
# Without -r these tests use a single element; with -r, a container of up to 100,000.
RANDOM_TESTS = ["INCR", "SADD", "HSET", "SPOP", "ZADD", "ZPOPMIN", "MSET"]
RANGES = {100: 50_000, 300: 20_000, 500: 15_000, 600: 10_000}  # number of requests, by range length
TYPES = "-P 16: "
CONTAINERS = Path(__file__).parent / "micro" / "containers.py"


def types(bench: Bench) -> list[Figure]:
    """Run redis-benchmark's default tests at -P 16; the CPU figures suffer less from noise."""
    plans: list[tuple[str, list[str], int, list[str]]] = []
    for test in TESTS:
        plans.append((test, ["-t", test.lower()], REQUESTS, []))
    for test in RANDOM_TESTS:
        plans.append((f"{test} -r", [*RANDOM_KEYS, "-t", test.lower()], REQUESTS, []))
    # An explicit command, because redis-benchmark's own LRANGE test refills the list on each run.
    for elements, requests in RANGES.items():
        command = ["LRANGE", "mylist", "0", str(elements - 1)]
        plans.append((f"LRANGE_{elements}", [], requests, command))
    rates = {test: Figure(TYPES + test, "requests/s") for test, *_ in plans}
    spent = {test: Figure(f"CPU of {test} at -P 16", "µs") for test, *_ in plans}

    def measure(build: Build) -> None:
        with running(build, bench.scratch, POLICY) as server:
            for test, more, requests, command in plans:
                if test == "LRANGE_100":
                    drive(server, [*OPTIONS, "-t", "lpush"], LIST_LENGTH)
                options = [*OPTIONS, *more]
                run = drive(server, options, requests, *command)
                rates[test].add_run(build.name, run, "rps")
                rates[test].commands[build.name] = build.command_line(POLICY)
                driver = [driver_command_line(options), "-n", str(requests), *command]
                rates[test].commands["driver"] = " ".join(driver)
                spent[test].add(build.name, run.server_cpu_us)

    bench.run_rounds("types", measure)
    return [*rates.values(), *spent.values()]


def containers(bench: Bench) -> list[Figure]:
    """Time commands on a sorted set and a stream of a million elements, in process."""
    figures: dict[str, Figure] = {}

    def measure(build: Build) -> None:
        if build.is_redis:
            return
        program = str(Path(build.program).with_name("python"))
        command = [program, str(CONTAINERS), "--json"]
        done = subprocess.run(
            command, check=True, capture_output=True, text=True, cwd=bench.scratch
        )
        for call, cost_us in json.loads(done.stdout).items():
            if call not in figures:
                figures[call] = Figure(f"{call}, of 1,000,000, in process", "µs")
            figures[call].add(build.name, cost_us)
            figures[call].commands[build.name] = "python bench/micro/containers.py"

    bench.run_rounds("containers", measure)
    return list(figures.values())
