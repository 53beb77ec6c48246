"""A node joins and leaves again under load, while others are killed: nothing acknowledged is lost.

python -m tests.processes.growth_rounds --rounds 50 [--seed N] [--writers 16]

See `cluster_rounds` for what is looked at.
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

from tests.harness.local_cluster import Trio, TrioProcess
from tests.processes.cluster_rounds import Round, Rounds
from tests.processes.faults import Fault, Scene
from tests.processes.replace_rounds import PARTITIONS, REPLACED_BY_SECONDS, logged, node_id

MOVING_SECONDS: Final = 1.0  # in which the trouble comes

_numbers = itertools.count(1)


def _order(asked: TrioProcess, *words: str) -> "subprocess.Popen[str]":
    command = [sys.executable, "-m", "respkv", "cluster", *words, "--port", str(asked.port)]
    command += ["--timeout", str(REPLACED_BY_SECONDS)]
    return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


async def _finish(asked: TrioProcess, words: tuple[str, ...], trouble: Callable[[], None]) -> None:
    """Give an order and have trouble meanwhile; repeat it if the node that was asked died of that."""
    command = _order(asked, *words)
    await asyncio.sleep(MOVING_SECONDS * random.random())
    await asyncio.to_thread(trouble)
    shown, _ = await asyncio.to_thread(command.communicate, timeout=REPLACED_BY_SECONDS + 10)
    if command.returncode != 0:
        await asyncio.to_thread(asked.wait_ready)
        command = _order(asked, *words)
        again, _ = await asyncio.to_thread(command.communicate, timeout=REPLACED_BY_SECONDS + 10)
        if command.returncode != 0:
            raise RuntimeError(f"respkv cluster {' '.join(words)}: {shown}, then {again}")


async def _join_and_leave(
    scene: Scene, choose: Callable[[TrioProcess], TrioProcess | None]
) -> None:
    """Kill and restart whom `choose` names, given the newcomer, while it joins and while it leaves."""
    asked = scene.chance.choice(scene.nodes)
    directory = asked.directory.parent / f"new{next(_numbers)}"
    newcomer = TrioProcess(
        directory, "--cluster-join", f"127.0.0.1:{asked.port}", default_timeout=True
    )

    def trouble() -> None:
        killed = choose(newcomer)
        if killed is not None:
            killed.kill()
            killed.launch()

    newcomer.launch()
    try:
        await logged(newcomer, "respkv cluster add")
        name = f"127.0.0.1:{newcomer.port}"
        await _finish(asked, ("add", name), trouble)
        scene.trio.nodes.append(newcomer)
        await asyncio.to_thread(scene.trio.wait_ready)
        own_id = await asyncio.to_thread(node_id, newcomer)
        scene.trio.nodes.remove(newcomer)
        await _finish(asked, ("remove", own_id), trouble)
        await asyncio.to_thread(scene.trio.wait_ready)
    finally:
        newcomer.kill()
        if "Traceback" in newcomer.log_text():  # then it has left the move standing
            raise RuntimeError(f"the newcomer has failed:\n{newcomer.log_text()}")


async def nobody_dies(scene: Scene) -> None:
    """A node joins and leaves."""
    await _join_and_leave(scene, lambda _: None)


async def newcomer_dies(scene: Scene) -> None:
    """It is killed itself."""
    await _join_and_leave(scene, lambda newcomer: newcomer)


async def another_dies(scene: Scene) -> None:
    """A leader, the node that was asked, or the one that decides is killed."""
    await _join_and_leave(scene, lambda _: scene.chance.choice(scene.nodes[:3]))


FAULTS: Final[list[Fault]] = [another_dies, newcomer_dies, another_dies, nobody_dies]


def run(directory: Path, rounds: int, seed: int, writers: int, show: bool = False) -> list[Round]:
    """Run the rounds; stops after one that found something."""
    done: list[Round] = []
    with Trio(directory, "--cluster-partitions", PARTITIONS, default_timeout=True) as trio:
        cluster = Rounds(trio, writers, seed, "plain")
        for number in range(1, rounds + 1):
            done.append(cluster.run(number, FAULTS[(number - 1 + seed) % len(FAULTS)]))
            if show:
                print(done[-1], flush=True)
            if done[-1].errors:
                break
    return done


def main() -> int:
    """Print the table; 1 when a round found something."""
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
