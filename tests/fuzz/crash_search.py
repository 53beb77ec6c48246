"""Driver for fuzzers whose calls may crash or hang the process that makes them.

The calls run in a child process with a memory limit, which prints each seed before running it.
"""

import argparse
import logging
import os
import resource
import select
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

MEMORY_MAX: Final = 4 << 30


@dataclass(frozen=True)
class ChildSearch:
    """A fuzzer that runs in a child process; `run` consumes the seeds one by one."""

    name: str  # for `python -m tests`
    calls_per_seed: int
    silence_max_s: int  # a child that spends this long on one seed has hung
    run: Callable[[Iterator[int]], None]

    def search(self, first: int, calls: int) -> str | None:
        """Make `calls` calls, starting at seed `first`; describe the failure, if any."""
        last = first + max(calls // self.calls_per_seed, 1)
        command = [sys.executable, "-m", "tests", self.name, "--child", str(first), str(last)]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as child:
            assert child.stdout is not None
            seed = b""
            while select.select([child.stdout], [], [], self.silence_max_s)[0]:
                output = os.read(child.stdout.fileno(), 65536)
                if not output:
                    child.wait()
                    if child.returncode:
                        return f"exit code {child.returncode}: --seed {seed.decode()} --calls 1"
                    return None
                seed = output.split()[-1]
            child.kill()
            return f"the child hung: --seed {seed.decode()} --calls 1"

    def main(self, description: str | None) -> None:
        """Parse the command line and run the fuzzer."""
        parser = argparse.ArgumentParser(description=description)
        parser.add_argument("--calls", type=int, default=100_000)
        parser.add_argument("--seed", type=int, default=1)
        parser.add_argument("--child", type=int, nargs=2)
        options = parser.parse_args()
        if options.child:
            resource.setrlimit(resource.RLIMIT_AS, (MEMORY_MAX, MEMORY_MAX))
            logging.disable()
            self.run(_report_seeds(range(*options.child)))
            return
        problem = self.search(options.seed, options.calls)
        if problem is not None:
            sys.exit(problem)
        print(f"{options.calls:,} calls from seed {options.seed}: no failures")


def _report_seeds(seeds: range) -> Iterator[int]:
    for seed in seeds:
        sys.stdout.write(f"{seed}\n")
        sys.stdout.flush()
        yield seed
