"""What a script costs the nodes of a cluster: its leader, and the followers that copy its writes."""

import math
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import islice

from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.harness.steady import steady_bursts
from bench.harness.three_nodes import RedisNodes, RespkvNodes, home_of, running_nodes
from bench.lua.calls import EVAL, SET
from bench.report import REDIS, Asked, Figure, of_both

BURST = 200  # commands in a pipeline
BURST_SECONDS = 0.05  # from one to the next
NOISE = 1.1  # "no more than": two runs of the same load differ by that
ATTEMPTS = 5  # on a busy machine leaders change
NOT_THE_LEADER = ("MOVED", "CLUSTERDOWN")


@dataclass
class Used:
    """CPU seconds of a leader and of a follower, in some seconds."""

    seconds: float
    leader: float
    follower: float


def followers(bench: Bench) -> list[Figure]:
    """CPU of a SET on each side, sent as such and called by a script.

    Both come in the same bursts at the same rate: followers copy what came together at once, and
    more of it at a time costs less. What idle nodes use is taken off.
    """
    leader = Figure("leader's CPU of an EVAL of SET, 3 nodes", "µs", of_both(Asked("≤", 3, REDIS)))
    copied = Figure("follower's CPU of a SET, 3 nodes", "µs")
    called = Figure("follower's CPU of an EVAL of SET, 3 nodes", "µs")
    share = Figure("the same, of the SET's", "×", of_both(Asked("≤", NOISE)))

    def measure(build: Build) -> None:
        with home_of(bench.scratch) as home:
            nodes = (RedisNodes if build.is_redis else RespkvNodes)(build, home)
            with running_nodes(nodes):
                _, plain_us = _cost_us(bench, nodes, SET.alone)
                leader_us, called_us = _cost_us(bench, nodes, lambda tag: SET.by(EVAL, tag))
        leader.add(build.name, leader_us)
        copied.add(build.name, plain_us)
        called.add(build.name, called_us)
        share.add(build.name, called_us / plain_us if plain_us else math.inf)
        leader.commands[build.name] = nodes.shown()

    bench.each("followers of scripts", measure)
    return [leader, copied, called, share]


def _cost_us(
    bench: Bench, nodes: RedisNodes | RespkvNodes, command: Callable[[str], list[str]]
) -> tuple[float, float]:
    """Return the µs of a command on a node that stays its leader, and on a follower."""
    bursts = max(1, int(bench.seconds / BURST_SECONDS))
    for _ in range(ATTEMPTS):
        port, _, tags = nodes.endpoints()[0].partition(":")
        words = command(f"{{{tags.partition(',')[0]}}}")
        idle = _used(nodes, int(port), lambda: time.sleep(bench.seconds))
        load = steady_bursts(int(port), words, BURST, BURST_SECONDS)
        try:
            next(load)  # connected, and the script compiled
            busy = _used(nodes, int(port), partial(list, islice(load, bursts)))
        except RuntimeError as error:
            if not any(word in str(error) for word in NOT_THE_LEADER):
                raise
            bench.say("another node leads now: measured again")
            nodes.wait_ready()
            continue
        longer = busy.seconds / idle.seconds
        commands = bursts * BURST
        return (
            (busy.leader - idle.leader * longer) / commands * 1e6,
            (busy.follower - idle.follower * longer) / commands * 1e6,
        )
    raise RuntimeError(f"no node led for {bench.seconds} s, {ATTEMPTS} times")


def _used(nodes: RedisNodes | RespkvNodes, leader: int, run: Callable[[], object]) -> Used:
    """Return what the nodes use meanwhile; `leader` is a port."""
    before = [node.cpu_seconds() for node in nodes.nodes]
    started = time.perf_counter()
    run()
    seconds = time.perf_counter() - started
    used = {
        node.port: node.cpu_seconds() - cpu for node, cpu in zip(nodes.nodes, before, strict=True)
    }
    of_leader = used.pop(leader)
    return Used(seconds, of_leader, sum(used.values()) / len(used))
