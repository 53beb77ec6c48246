"""CPU cost of a script on the leader, and on the followers that replicate its writes."""

import math
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import islice

from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.harness.redis_nodes import RedisNodes
from bench.harness.steady import steady_bursts
from bench.harness.three_nodes import RespkvNodes, RespNodes, cluster_directory, running_nodes
from bench.lua.calls import EVAL, SET
from bench.report import Figure

BURST = 200  # commands in a pipeline
BURST_SECONDS = 0.05  # interval between bursts
ATTEMPTS = 5  # leadership can change on a busy machine
NOT_THE_LEADER = ("MOVED", "CLUSTERDOWN")


@dataclass
class CpuUsage:
    """CPU seconds of the leader and of an average follower, over `seconds` of wall time."""

    seconds: float
    leader: float
    follower: float


def followers(bench: Bench) -> list[Figure]:
    """Measure the CPU time of a SET on leader and follower, sent directly and through a script.

    Both variants use the same burst size and rate, because followers replicate in batches and
    larger batches cost less per command. Idle CPU usage is subtracted.
    """
    leader = Figure("leader's CPU of an EVAL of SET, 3 nodes", "µs")
    follower_set = Figure("follower's CPU of a SET, 3 nodes", "µs")
    follower_eval = Figure("follower's CPU of an EVAL of SET, 3 nodes", "µs")
    share = Figure("the same, of the SET's", "×")

    def measure(build: Build) -> None:
        with cluster_directory(bench.scratch) as home:
            nodes = (RedisNodes if build.is_redis else RespkvNodes)(build, home)
            with running_nodes(nodes):
                _, plain_us = _cost_us(bench, nodes, SET.plain)
                leader_us, script_us = _cost_us(bench, nodes, lambda tag: SET.scripted(EVAL, tag))
        leader.add(build.name, leader_us)
        follower_set.add(build.name, plain_us)
        follower_eval.add(build.name, script_us)
        share.add(build.name, script_us / plain_us if plain_us else math.inf)
        leader.commands[build.name] = nodes.command_line()

    bench.run_rounds("scripts on followers", measure)
    return [leader, follower_set, follower_eval, share]


def _cost_us(
    bench: Bench, nodes: RespNodes, command: Callable[[str], list[str]]
) -> tuple[float, float]:
    """Return a command's CPU µs on the leader and on a follower; retry if the leader changes."""
    bursts = max(1, int(bench.seconds / BURST_SECONDS))
    for _ in range(ATTEMPTS):
        port, _, tags = nodes.endpoints()[0].partition(":")
        argv = command(f"{{{tags.partition(',')[0]}}}")
        idle = _cpu_usage(nodes, int(port), lambda: time.sleep(bench.seconds))
        load = steady_bursts(int(port), argv, BURST, BURST_SECONDS)
        try:
            next(load)  # warm up: connect and compile the script
            busy = _cpu_usage(nodes, int(port), partial(list, islice(load, bursts)))
        except RuntimeError as error:
            if not any(word in str(error) for word in NOT_THE_LEADER):
                raise
            bench.say("the leader changed; repeating the measurement")
            nodes.wait_ready()
            continue
        time_ratio = busy.seconds / idle.seconds
        commands = bursts * BURST
        return (
            (busy.leader - idle.leader * time_ratio) / commands * 1e6,
            (busy.follower - idle.follower * time_ratio) / commands * 1e6,
        )
    raise RuntimeError(f"no stable leader for {bench.seconds} s in {ATTEMPTS} attempts")


def _cpu_usage(nodes: RespNodes, leader: int, run: Callable[[], object]) -> CpuUsage:
    """Return the nodes' CPU usage during `run`; `leader` is the leader's port."""
    before = [node.cpu_seconds() for node in nodes.nodes]
    started = time.perf_counter()
    run()
    seconds = time.perf_counter() - started
    used = {
        node.port: node.cpu_seconds() - cpu for node, cpu in zip(nodes.nodes, before, strict=True)
    }
    leader_cpu = used.pop(leader)
    return CpuUsage(seconds, leader_cpu, sum(used.values()) / len(used))
