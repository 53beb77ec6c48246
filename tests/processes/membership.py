"""The rounds and admin commands that `growth_rounds` and `replace_rounds` share."""

import argparse
import asyncio
import random
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.processes.cluster_rounds import Round, Rounds
from tests.processes.faults import Fault

ADMIN_SECONDS: Final = 120.0
LOGGED_BY_SECONDS: Final = 30.0
PARTITIONS: Final = "8"  # each starts its own process for a snapshot


async def output_of(command: subprocess.Popen[str]) -> str:
    """Wait for an admin command to exit, and return what it printed."""
    return (await asyncio.to_thread(command.communicate, timeout=ADMIN_SECONDS + 10))[0]


def start_admin_command(contact: LocalNode, *words: str) -> subprocess.Popen[str]:
    command = [sys.executable, "-m", "respkv", "cluster", *words, "--port", str(contact.port)]
    command += ["--timeout", str(ADMIN_SECONDS)]
    return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


async def logged(node: LocalNode, text: str) -> None:
    async with asyncio.timeout(LOGGED_BY_SECONDS):
        while text not in node.log_text():
            await asyncio.sleep(0.02)


def run(
    faults: list[Fault], directory: Path, rounds: int, seed: int, writers: int, show: bool = False
) -> list[Round]:
    """Run the rounds; stop after the first round with errors."""
    done: list[Round] = []
    with LocalCluster(
        directory, "--cluster-partitions", PARTITIONS, default_timeout=True
    ) as local_cluster:
        cluster = Rounds(local_cluster, writers, seed, "plain")
        for number in range(1, rounds + 1):
            done.append(cluster.run(number, faults[(number - 1 + seed) % len(faults)]))
            if show:
                print(done[-1], flush=True)
            if done[-1].errors:
                break
    return done


def run_from_command_line(faults: list[Fault]) -> int:
    """Print the table; return 1 if a round found an error."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--writers", type=int, default=16)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16))
    options = parser.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="respkv-rounds-"))
    print(f"seed {options.seed}; if a round fails, the logs stay in {directory}\n{Round.HEAD}")
    done = run(faults, directory, options.rounds, options.seed, options.writers, show=True)
    if not done[-1].errors:
        shutil.rmtree(directory)
    for round_ in done:
        for error in round_.errors:
            print(error)
    total = sum(round_.acknowledged for round_ in done)
    lost = sum(round_.lost for round_ in done)
    print(f"{len(done)} rounds, {total} acknowledged, {lost} keys lost")
    return int(any(round_.errors for round_ in done))
