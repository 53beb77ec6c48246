"""The faults of `cluster_rounds` on three real nodes; each is healed before it returns."""

import asyncio
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

import hiredis

from respkv.data.log.filesystem import RealFileSystem
from respkv.data.log.records import FIRST_BATCH_AT
from respkv.data.log.recovery import recover
from tests.harness.async_client import Connection
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, until
from tests.processes.injection.full_disk import full_flag
from tests.processes.injection.wrong_clock import set_clock
from tests.processes.load.cluster_writers import Observations

FAULT_SECONDS: Final = 1.5
CUT_SECONDS: Final = 2.5  # longer than an election, and than the timeout of a silent link
FREEZES: Final = 8
FREEZE_SECONDS: Final = (0.1, 0.6)  # around the ends of a lease, a promise and an election timeout
SERVED_WRITES: Final = 100  # that the other nodes must acknowledge while one is down
BULK: Final = b"x" * (1 << 18)
BULK_PIPELINE: Final = 8
BULK_WRITES_MAX: Final = 800
BULK_WRITES_BEYOND: Final = 160  # more than fit into the two spare segments
CLOCK_JUMPS: Final = 8
CLOCK_JUMP_SECONDS: Final = 0.25
WRONG_MS: Final = [
    sign * size for size in (1_500, 60_000, 3_600_000, 18_000_000) for sign in (1, -1)
]


class Unexpected(Exception):
    """A node did not react to a fault as it should."""


@dataclass
class FaultContext:
    """The context of a fault: the cluster, the load's history, and a random number generator."""

    local_cluster: LocalCluster
    rng: random.Random
    seen: Observations
    in_flight_at_kills: int = 0

    @property
    def nodes(self) -> list[LocalNode]:
        """The nodes of the cluster."""
        return self.local_cluster.nodes

    async def leader(self) -> LocalNode:
        """Return the leader of a random key."""
        key = b"{key:%d}" % self.rng.randrange(96)
        return await asyncio.to_thread(self.local_cluster.leader_of, key)

    async def leading_least(self) -> LocalNode:
        """Return the node that leads the fewest slots, and so is mostly a follower."""

        def count() -> LocalNode:
            slots = {node.port: 0 for node in self.nodes}
            for first, last, leader in self.nodes[0].led_slots():
                slots[leader] += last - first + 1
            return min(self.nodes, key=lambda node: slots[node.port])

        return await asyncio.to_thread(count)

    def kill(self, *nodes: LocalNode) -> None:
        """Kill these nodes simultaneously with SIGKILL; on lossy disks that is a power loss."""
        for node in nodes:
            self.in_flight_at_kills += self.seen.in_flight[node.port]
            node.kill_nowait()
        for node in nodes:
            node.process.wait()

    async def start(self, *nodes: LocalNode) -> None:
        """Start these nodes simultaneously, and wait until they answer."""
        for node in nodes:
            node.launch()
        for node in nodes:
            await asyncio.to_thread(node.wait_ready)

    async def stop(self, node: LocalNode) -> None:
        """Stop a node with SIGTERM, and check its exit code."""
        code = await asyncio.to_thread(node.stop)
        if code != 0:
            raise Unexpected(f"exit code after SIGTERM: {code}")

    async def served(self) -> None:
        """Wait until the cluster has acknowledged more writes."""
        enough = self.seen.acknowledged + SERVED_WRITES
        await until(
            lambda: self.seen.acknowledged >= enough,
            lambda: "the other nodes acknowledge no writes",
        )

    async def cut(self, *directions: tuple[int, int]) -> None:
        """Silently drop traffic in these directions for a while, then heal the links."""
        assert self.local_cluster.proxy is not None
        await asyncio.to_thread(self.local_cluster.proxy.cut, *directions)
        await asyncio.sleep(CUT_SECONDS)
        await asyncio.to_thread(self.local_cluster.proxy.cut)


# --- crashes, pauses and restarts --------------------------------------------------------------


async def kill_leader(context: FaultContext) -> None:
    """Kill a leader that has requests in flight, and restart it after a while."""
    node = await context.leader()
    await until(
        lambda: context.seen.in_flight[node.port] > 0, lambda: "the leader gets no requests"
    )
    context.kill(node)
    await asyncio.sleep(FAULT_SECONDS)
    await context.start(node)


async def kill_follower(context: FaultContext) -> None:
    """Kill the node that leads the fewest slots, and restart it immediately."""
    node = await context.leading_least()
    context.kill(node)
    await context.start(node)


async def kill_two(context: FaultContext) -> None:
    """Kill two nodes, so that there is no quorum for a while."""
    nodes = context.rng.sample(context.nodes, 2)
    context.kill(*nodes)
    await asyncio.sleep(FAULT_SECONDS)
    await context.start(*nodes)


async def kill_all(context: FaultContext) -> None:
    """Kill all nodes simultaneously, and restart them immediately."""
    context.kill(*context.nodes)
    await context.start(*context.nodes)


async def kill_again_and_again(context: FaultContext) -> None:
    """Kill and restart each node in turn, as soon as the previous one answers again."""
    for node in context.rng.sample(context.nodes, 3):
        context.kill(node)
        await context.start(node)


async def pause_leader(context: FaultContext) -> None:
    """Pause a leader beyond the election timeout, so that it resumes as a stale leader."""
    node = await context.leader()
    node.pause()
    await asyncio.sleep(CUT_SECONDS)
    node.resume()


async def pause_follower(context: FaultContext) -> None:
    """Pause the node that leads the fewest slots, so that it resumes with requests and old data."""
    node = await context.leading_least()
    node.pause()
    await asyncio.sleep(FAULT_SECONDS)
    node.resume()


async def pause_briefly(context: FaultContext) -> None:
    """Pause one random node after another, each for about as long as a lease lasts."""
    for _ in range(FREEZES):
        node = context.rng.choice(context.nodes)
        node.pause()
        await asyncio.sleep(context.rng.uniform(*FREEZE_SECONDS))
        node.resume()
        await asyncio.sleep(FREEZE_SECONDS[0])


async def stop_gracefully(context: FaultContext) -> None:
    """Restart a leader with SIGTERM, which transfers its leadership first."""
    node = await context.leader()
    await context.stop(node)
    await context.start(node)


async def move_leaders(context: FaultContext) -> None:
    """Run CLUSTER FAILOVER on each node in turn."""
    for node in context.nodes:
        await asyncio.to_thread(node.call, "CLUSTER", "FAILOVER")
        await asyncio.sleep(0.3)


# --- links -------------------------------------------------------------------------------------


async def cut_off_leader(context: FaultContext) -> None:
    """Isolate a leader in both directions."""
    cut = context.nodes.index(await context.leader())
    others = [number for number in range(3) if number != cut]
    await context.cut(*[(cut, other) for other in others], *[(other, cut) for other in others])


async def mute_leader(context: FaultContext) -> None:
    """Drop a leader's outbound messages."""
    cut = context.nodes.index(await context.leader())
    await context.cut(*[(cut, other) for other in range(3) if other != cut])


async def deafen_leader(context: FaultContext) -> None:
    """Drop a leader's inbound messages."""
    cut = context.nodes.index(await context.leader())
    await context.cut(*[(other, cut) for other in range(3) if other != cut])


async def cut_one_pair(context: FaultContext) -> None:
    """Cut the link between two nodes; the third still reaches both."""
    one, two = context.rng.sample(range(3), 2)
    await context.cut((one, two), (two, one))


async def cut_one_way(context: FaultContext) -> None:
    """Cut one direction of one link."""
    one, two = context.rng.sample(range(3), 2)
    await context.cut((one, two))


async def damage_links(context: FaultContext) -> None:
    """Flip bits between nodes; checksums must detect each, and the nodes must reconnect."""
    assert context.local_cluster.proxy is not None
    context.local_cluster.proxy.flip_bits(0.02)
    await asyncio.sleep(CUT_SECONDS)
    context.local_cluster.proxy.flip_bits(0)


# --- disks -------------------------------------------------------------------------------------


async def flip_bit(context: FaultContext) -> None:
    """Corrupt a durable batch: the node must report the location and refuse to start."""
    node = context.rng.choice(context.nodes)
    await context.stop(node)
    directory = str(node.directory)
    segments = recover(RealFileSystem(), directory).segments
    written = [segment for segment in segments if segment.end > FIRST_BATCH_AT]
    segment = context.rng.choice(written)
    offset = context.rng.randrange(FIRST_BATCH_AT, segment.end)
    mask = 1 << context.rng.randrange(8)
    path = node.directory / segment.name

    def flip() -> None:
        with path.open("r+b") as file:
            file.seek(offset)
            byte = file.read(1)[0]
            file.seek(offset)
            file.write(bytes([byte ^ mask]))

    flip()
    logged_before = len(node.log_text())
    node.launch()
    try:
        code = await asyncio.to_thread(node.process.wait, WAIT_TIMEOUT_SECONDS)
        logged = node.log_text()[logged_before:]
        if code == 0 or str(path) not in logged or "is damaged at byte " not in logged:
            raise Unexpected(f"{path} damaged at {offset}, status {code}:\n{logged}")
        await context.served()
    finally:
        flip()
    await context.start(node)


async def _fill_log(context: FaultContext, node: LocalNode, writes: int) -> None:
    """Write large values through a node, as long as it leads a partition."""
    connection = await Connection.open(node.port)
    try:
        key = await asyncio.to_thread(context.local_cluster.key_led_now, node, "bulk")
        for _ in range(0, writes, BULK_PIPELINE):
            replies = await connection.call(*[[b"SET", key, BULK]] * BULK_PIPELINE)
            if any(isinstance(reply, hiredis.ReplyError) for reply in replies):
                key = await asyncio.to_thread(context.local_cluster.key_led_now, node, "bulk")
    except LookupError, ConnectionError:
        pass  # the node leads nothing, or lost leadership with writes in flight
    finally:
        connection.close()


async def _lead_and_fill_log(context: FaultContext, node: LocalNode, writes: int) -> None:
    if node.port not in await asyncio.to_thread(context.local_cluster.leaders):
        await asyncio.to_thread(node.call, "CLUSTER", "FAILOVER")
    await _fill_log(context, node, writes)


async def fill_disk(context: FaultContext) -> None:
    """Fill one node's disk: it must transfer its leadership, and the others must continue."""
    full, other = context.rng.sample(context.nodes, 2)
    flag = full_flag(full.directory)
    logged_before = len(full.log_text())
    flag.touch()
    try:
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            while "writes: MISCONF No disk space" not in full.log_text()[logged_before:]:
                await _lead_and_fill_log(context, full, BULK_WRITES_MAX)
            while full.port in await asyncio.to_thread(context.local_cluster.leaders):
                await _fill_log(context, full, BULK_PIPELINE)
        await context.served()
        await _fill_log(context, other, BULK_WRITES_BEYOND)
        await context.served()
    finally:
        flag.unlink()
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while not await asyncio.to_thread(_writes_again, context.local_cluster, full):
            await asyncio.sleep(0.05)


def _writes_again(local_cluster: LocalCluster, node: LocalNode) -> bool:
    try:
        return bool(node.call("SET", local_cluster.key_led_now(node, "bulk"), "small") == b"OK")
    except LookupError:
        node.call("CLUSTER", "FAILOVER")
        return False


# --- clocks ------------------------------------------------------------------------------------


async def jump_clocks(context: FaultContext) -> None:
    """Move the nodes' clocks back and forth by seconds to hours, while leaders change."""
    for _ in range(CLOCK_JUMPS):
        set_clock(context.rng.choice(context.nodes).directory, context.rng.choice([0, *WRONG_MS]))
        if context.rng.random() < 0.3:
            node = context.rng.choice(context.nodes)
            await asyncio.to_thread(node.call, "CLUSTER", "FAILOVER")
        await asyncio.sleep(CLOCK_JUMP_SECONDS)
    for node in context.nodes:
        set_clock(node.directory, 0)


async def kill_leader_with_wrong_clock(context: FaultContext) -> None:
    """Kill a leader that has logged a wrong time, and restart it with another clock error."""
    node = await context.leader()
    set_clock(node.directory, context.rng.choice(WRONG_MS))
    await asyncio.sleep(FAULT_SECONDS / 2)
    context.kill(node)
    await asyncio.sleep(FAULT_SECONDS)
    set_clock(node.directory, context.rng.choice(WRONG_MS))
    await context.start(node)
    await context.served()
    set_clock(node.directory, 0)


Fault = Callable[[FaultContext], Awaitable[None]]
FAULTS: Final[list[Fault]] = [
    kill_leader, fill_disk, pause_leader, flip_bit, kill_two, jump_clocks, mute_leader, kill_all,
    cut_one_way, kill_leader_with_wrong_clock,  # the first seven are those of the tests
    stop_gracefully, move_leaders, kill_follower, kill_again_and_again, cut_off_leader,
    deafen_leader, cut_one_pair, damage_links,
]  # fmt: skip
LEASE_FAULTS: Final[list[Fault]] = [
    pause_briefly, kill_leader, pause_follower, kill_follower, pause_leader, kill_two,
    stop_gracefully, kill_again_and_again, cut_one_way, cut_off_leader,
]  # fmt: skip
