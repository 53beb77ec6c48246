"""Searches for calls that end the process that makes them, or keep it from ever going on.

So a child process makes them, with little memory, and says which seed it is at.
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
    """`run` takes the seeds one by one."""

    module: str
    calls_of_seed: int
    silence_max_s: int  # of the child, within one seed: it hangs
    run: Callable[[Iterator[int]], None]

    def search(self, first: int, calls: int) -> str | None:
        """Make as many calls, from a seed on; return what is wrong, if anything is."""
        last = first + max(calls // self.calls_of_seed, 1)
        command = [sys.executable, "-m", self.module, "--child", str(first), str(last)]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as child:
            assert child.stdout is not None
            seed = b""
            while select.select([child.stdout], [], [], self.silence_max_s)[0]:
                said = os.read(child.stdout.fileno(), 65536)
                if not said:
                    child.wait()
                    if child.returncode:
                        return f"it ended with {child.returncode}: --seed {seed.decode()} --calls 1"
                    return None
                seed = said.split()[-1]
            child.kill()
            return f"it hangs: --seed {seed.decode()} --calls 1"

    def main(self, description: str | None) -> None:
        """Read the command line, and search."""
        parser = argparse.ArgumentParser(description=description)
        parser.add_argument("--calls", type=int, default=100_000)
        parser.add_argument("--seed", type=int, default=1)
        parser.add_argument("--child", type=int, nargs=2)
        options = parser.parse_args()
        if options.child:
            resource.setrlimit(resource.RLIMIT_AS, (MEMORY_MAX, MEMORY_MAX))
            logging.disable()
            self.run(_said(range(*options.child)))
            return
        problem = self.search(options.seed, options.calls)
        if problem is not None:
            sys.exit(problem)
        print(f"{options.calls:,} calls from seed {options.seed} on: all ended as they should")


def _said(seeds: range) -> Iterator[int]:
    for seed in seeds:
        sys.stdout.write(f"{seed}\n")
        sys.stdout.flush()
        yield seed
