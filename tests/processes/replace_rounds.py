"""Replaces nodes that lose their data under load; no acknowledged write may be lost.

python -m tests replace-rounds --rounds 10 [--seed N] [--writers 16]

In each round, one node is wiped or finds its log damaged. It restarts empty and is readmitted with
`respkv cluster replace`, sometimes during a second fault. The checks are those of `cluster_rounds`.
"""

import asyncio
import shutil
import subprocess
from typing import Final

from tests.harness.local_cluster import LocalNode
from tests.processes.faults import Fault, FaultContext
from tests.processes.membership import logged, output_of, run_from_command_line, start_admin_command
from tests.replication.cluster.membership.admin import node_id

COPYING_SECONDS: Final = 0.4  # the second fault comes within this time of the replacement
SAVED_BY_SECONDS: Final = 150.0


async def _finish(command: subprocess.Popen[str]) -> None:
    shown = await output_of(command)
    if command.returncode != 0:
        raise RuntimeError(f"respkv cluster replace: {shown}")


async def _lose(context: FaultContext) -> tuple[LocalNode, list[LocalNode], str]:
    """Kill a node and restart it empty; return it, the other nodes, and its old id."""
    lost = context.rng.choice(context.nodes)
    others = [node for node in context.nodes if node is not lost]
    if context.rng.random() < 0.5:  # then the replacement receives snapshots
        await asyncio.gather(
            *(asyncio.to_thread(node.call, "SAVE", seconds=SAVED_BY_SECONDS) for node in others)
        )
    old_id = await asyncio.to_thread(node_id, lost)
    lost.kill()
    shutil.rmtree(lost.directory)
    lost.launch()
    await logged(lost, f"respkv cluster replace {old_id} --with ")
    return lost, others, old_id


async def lose_everything(context: FaultContext) -> None:
    """Wipe a node, and replace it."""
    lost, others, old_id = await _lose(context)
    await _finish(start_admin_command(others[0], "replace", old_id))
    await asyncio.to_thread(lost.wait_ready)


async def damage_log(context: FaultContext) -> None:
    """Flip a bit in the middle of a node's log, then wipe and replace the node."""
    node = context.rng.choice(context.nodes)
    old_id = await asyncio.to_thread(node_id, node)
    node.kill()
    segment = min(node.directory.glob("wal-*"))
    data = bytearray(segment.read_bytes())
    used = len(bytes(data).rstrip(b"\0"))
    data[context.rng.randrange(512, used // 2)] ^= 1 << context.rng.randrange(8)
    segment.write_bytes(data)
    node.launch()
    if await asyncio.to_thread(node.process.wait, 30) != 1:
        raise RuntimeError("a damaged log was not refused")
    await logged(node, f"respkv cluster replace {old_id}")
    shutil.rmtree(node.directory)
    node.launch()
    await logged(node, f"respkv cluster replace {old_id} --with ")
    other = next(other for other in context.nodes if other is not node)
    await _finish(start_admin_command(other, "replace", old_id))
    await asyncio.to_thread(node.wait_ready)


async def _begin_replacement(
    context: FaultContext,
) -> tuple[LocalNode, list[LocalNode], subprocess.Popen[str]]:
    """Return a replacement that is catching up, the other nodes, and the running command."""
    lost, others, old_id = await _lose(context)
    command = start_admin_command(others[0], "replace", old_id)
    await logged(others[1], f"node {old_id} was replaced by node ")
    await asyncio.sleep(context.rng.random() * COPYING_SECONDS)
    return lost, others, command


async def kill_replacement(context: FaultContext) -> None:
    """Kill and restart the replacement while it is a learner."""
    replacement, _, command = await _begin_replacement(context)
    replacement.kill()
    replacement.launch()
    await _finish(command)
    await asyncio.to_thread(replacement.wait_ready)


async def lose_replacement(context: FaultContext) -> None:
    """Wipe the replacement as well, and replace it in turn."""
    replacement, others, command = await _begin_replacement(context)
    # It may still be loading
    second_id = replacement.log_text().rpartition("--with ")[2].split()[0]
    replacement.kill()
    shutil.rmtree(replacement.directory)
    replacement.launch()
    await logged(replacement, f"respkv cluster replace {second_id} --with ")
    await _finish(start_admin_command(others[0], "replace", second_id))
    await _finish(command)
    await asyncio.to_thread(replacement.wait_ready)


async def kill_leader_meanwhile(context: FaultContext) -> None:
    """Kill another node while the replacement is a learner, so the quorum is lost for a while."""
    lost, others, old_id = await _lose(context)
    contact, killed = others
    command = start_admin_command(contact, "replace", old_id)
    await asyncio.sleep(context.rng.random() * 2 * COPYING_SECONDS)
    killed.kill()
    killed.launch()
    await asyncio.to_thread(killed.wait_ready)
    await _finish(command)
    await asyncio.to_thread(lost.wait_ready)


FAULTS: Final[list[Fault]] = [
    lose_everything, damage_log, kill_replacement, lose_replacement, kill_leader_meanwhile,
]  # fmt: skip


def main() -> int:
    return run_from_command_line(FAULTS)
