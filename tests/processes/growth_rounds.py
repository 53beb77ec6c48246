"""Adds and removes a node under load while nodes are killed; no acknowledged write may be lost.

python -m tests.processes.growth_rounds --rounds 50 [--seed N] [--writers 16]

The checks are those of `cluster_rounds`.
"""

import argparse
import asyncio
import itertools
import random
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Final

from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.processes.cluster_rounds import Round, Rounds
from tests.processes.faults import Fault, FaultContext
from tests.processes.replace_rounds import PARTITIONS, REPLACED_BY_SECONDS, logged, node_id

MOVING_SECONDS: Final = 1.0  # the fault comes within this time of the request

_numbers = itertools.count(1)


def _start_admin_command(contact: LocalNode, *words: str) -> "subprocess.Popen[str]":
    command = [sys.executable, "-m", "respkv", "cluster", *words, "--port", str(contact.port)]
    command += ["--timeout", str(REPLACED_BY_SECONDS)]
    return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


async def _finish(contact: LocalNode, words: tuple[str, ...], fault: Callable[[], None]) -> None:
    """Run an admin command during a fault; retry it once if the fault made it fail."""
    command = _start_admin_command(contact, *words)
    await asyncio.sleep(MOVING_SECONDS * random.random())
    await asyncio.to_thread(fault)
    shown, _ = await asyncio.to_thread(command.communicate, timeout=REPLACED_BY_SECONDS + 10)
    if command.returncode != 0:
        await asyncio.to_thread(contact.wait_ready)
        command = _start_admin_command(contact, *words)
        again, _ = await asyncio.to_thread(command.communicate, timeout=REPLACED_BY_SECONDS + 10)
        if command.returncode != 0:
            raise RuntimeError(f"respkv cluster {' '.join(words)}: {shown}, then {again}")


async def _join_and_leave(
    context: FaultContext, choose: Callable[[LocalNode], LocalNode | None]
) -> None:
    """Add a node and remove it; during each step, restart the node that `choose` returns."""
    contact = context.rng.choice(context.nodes)
    directory = contact.directory.parent / f"new{next(_numbers)}"
    joining_node = LocalNode(
        directory, "--cluster-join", f"127.0.0.1:{contact.port}", default_timeout=True
    )

    def fault() -> None:
        killed = choose(joining_node)
        if killed is not None:
            killed.kill()
            killed.launch()

    joining_node.launch()
    try:
        await logged(joining_node, "respkv cluster add")
        name = f"127.0.0.1:{joining_node.port}"
        await _finish(contact, ("add", name), fault)
        context.local_cluster.nodes.append(joining_node)
        await asyncio.to_thread(context.local_cluster.wait_ready)
        own_id = await asyncio.to_thread(node_id, joining_node)
        context.local_cluster.nodes.remove(joining_node)
        await _finish(contact, ("remove", own_id), fault)
        await asyncio.to_thread(context.local_cluster.wait_ready)
    finally:
        joining_node.kill()
        # Such a failure leaves the replica move unfinished
        if "Traceback" in joining_node.log_text():
            raise RuntimeError(f"the joining node has failed:\n{joining_node.log_text()}")


async def no_fault(context: FaultContext) -> None:
    """Add and remove a node without a fault."""
    await _join_and_leave(context, lambda _: None)


async def kill_joining_node(context: FaultContext) -> None:
    """Kill the node that is being added or removed."""
    await _join_and_leave(context, lambda joining_node: joining_node)


async def kill_member(context: FaultContext) -> None:
    """Kill an original member: a leader, the contacted node, or the metadata leader."""
    await _join_and_leave(context, lambda _: context.rng.choice(context.nodes[:3]))


FAULTS: Final[list[Fault]] = [kill_member, kill_joining_node, kill_member, no_fault]


def run(directory: Path, rounds: int, seed: int, writers: int, show: bool = False) -> list[Round]:
    """Run the rounds; stop after the first round with errors."""
    done: list[Round] = []
    with LocalCluster(
        directory, "--cluster-partitions", PARTITIONS, default_timeout=True
    ) as local_cluster:
        cluster = Rounds(local_cluster, writers, seed, "plain")
        for number in range(1, rounds + 1):
            done.append(cluster.run(number, FAULTS[(number - 1 + seed) % len(FAULTS)]))
            if show:
                print(done[-1], flush=True)
            if done[-1].errors:
                break
    return done


def main() -> int:
    """Print the table; return 1 if a round found an error."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.processes.growth_rounds", description=__doc__
    )
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--writers", type=int, default=16)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16))
    options = parser.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="respkv-growth-"))
    print(f"seed {options.seed}; if a round fails, the logs stay in {directory}\n{Round.HEAD}")
    done = run(directory, options.rounds, options.seed, options.writers, show=True)
    if not done[-1].errors:
        shutil.rmtree(directory)
    for round_ in done:
        for error in round_.errors:
            print(error)
    total = sum(round_.acknowledged for round_ in done)
    lost = sum(round_.lost for round_ in done)
    print(f"{len(done)} rounds, {total} acknowledged, {lost} keys lost")
    return int(any(round_.errors for round_ in done))


if __name__ == "__main__":
    sys.exit(main())
