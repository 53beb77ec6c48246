"""Adds and removes a node under load while nodes are killed; no acknowledged write may be lost.

python -m tests growth-rounds --rounds 50 [--seed N] [--writers 16]

The checks are those of `cluster_rounds`.
"""

import asyncio
import itertools
import random
from collections.abc import Callable
from typing import Final

from tests.harness.local_cluster import LocalNode
from tests.processes.faults import Fault, FaultContext
from tests.processes.membership import logged, output_of, run_from_command_line, start_admin_command
from tests.replication.cluster.membership.admin import node_id

MOVING_SECONDS: Final = 1.0  # the fault comes within this time of the request

_numbers = itertools.count(1)


async def _finish(contact: LocalNode, words: tuple[str, ...], fault: Callable[[], None]) -> None:
    """Run an admin command during a fault; retry it once if the fault made it fail."""
    command = start_admin_command(contact, *words)
    await asyncio.sleep(MOVING_SECONDS * random.random())
    await asyncio.to_thread(fault)
    shown = await output_of(command)
    if command.returncode != 0:
        await asyncio.to_thread(contact.wait_ready)
        command = start_admin_command(contact, *words)
        again = await output_of(command)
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


def main() -> int:
    return run_from_command_line(FAULTS)
