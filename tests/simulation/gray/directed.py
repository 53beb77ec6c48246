"""Provokes the events that random seeds reach too rarely for the coverage check.

python -m tests directed [--seed N | --seeds A..B]

Seeds take the scenarios in turn. Most seeds of a scenario reach its events, whatever their traces
are. An event of `MUST_HAPPEN` needs a scenario if fewer than one in ten random seeds reach it.
"""

import argparse

from tests.simulation.gray.blocking import served_before_unblock
from tests.simulation.gray.cluster import GrayCluster, expect
from tests.simulation.model.cluster import Cluster
from tests.simulation.model.faults import PROFILES, SHARES
from tests.simulation.report import Totals
from tests.simulation.runs import CPU_SECONDS, add_up, run_seeds

NAME = "tests directed"
SECONDS = 40
ROUNDS_MAX = 10
REPLICATED = [(3, 1, 2)]


def _with_few_faults(seed: int, share: str = "") -> Cluster:
    """Return a cluster of the `mixed` profile and this share, whose nodes stay up."""
    cluster = Cluster((seed * len(SHARES) + SHARES.index(share)) * len(PROFILES), 0, REPLICATED)
    faults = cluster.faults
    faults.crashes = faults.pauses = faults.cuts = faults.bootstrap_crashes = 0
    faults.disk_errors = faults.full_disks = faults.hung_disks = faults.destructions = 0
    faults.long_steps = faults.cuts_after_runs = faults.late_confirmations = 0
    faults.wipes = False
    return cluster


def unblock_race(seed: int) -> Cluster:
    return GrayCluster(seed, REPLICATED, served_before_unblock)


def blocked_during_transfers(seed: int) -> Cluster:
    cluster = _with_few_faults(seed, "waiting")
    cluster.faults.transfers = 1000
    return cluster


def killed_scripts(seed: int) -> Cluster:
    cluster = _with_few_faults(seed, "scripts")
    cluster.faults.long_steps, cluster.faults.kills_of_scripts = 300, 1000
    return cluster


def _confirm_read_after_script(cluster: GrayCluster) -> None:
    """A read gets its quorum after a script has overwritten its key, and that write is lost."""
    cluster.stop_workload()
    key = cluster.new_key()
    cluster.call(f"SET {key} old")
    cluster.sleep(200, 300)
    leader = cluster.leader()
    reader = cluster.connect(leader)
    with cluster.frozen(*cluster.others(leader)):
        reader.send(f"GET {key}")
        cluster.step_until(leader.partitions[0].read_queue.has_open_round, "no read round")
        cluster.sleep(5)
        cluster.faults.confirm_late(leader)
        cluster.connect(leader).send(f"EVAL redis.call('SET',KEYS[1],'lost') 1 {key}")
        cluster.sleep(5)
    reply = reader.reply()
    cluster.sleep(3000)
    cluster.settle()
    expect(reply != b"lost" or cluster.call(f"GET {key}") == reply, "a read returns a lost write")


def late_confirmations(seed: int) -> Cluster:
    without_leases = seed * 2 * len(PROFILES)
    return GrayCluster(without_leases, REPLICATED, _confirm_read_after_script)


def wiped_node(seed: int) -> Cluster:
    cluster = _with_few_faults(seed)
    cluster.faults.wipes = True
    return cluster


def destroyed_log(seed: int) -> Cluster:
    cluster = _with_few_faults(seed)
    cluster.faults.destructions = 200
    return cluster


def poison_entries(seed: int) -> Cluster:
    cluster = _with_few_faults(seed, "fatal")
    cluster.poison_entries.one_in = 50
    return cluster


def saves_under_faults(seed: int) -> Cluster:
    cluster = _with_few_faults(seed, "scripts")
    faults = cluster.faults
    faults.saves, faults.full_disks, faults.crashes, faults.cuts_after_runs = 700, 60, 60, 10
    return cluster


SCENARIOS = (
    (saves_under_faults, ("snapshots failed", "snapshots installed")),
    (unblock_race, ("blocked calls served before unblock",)),
    (blocked_during_transfers, ("calls blocked again",)),
    (killed_scripts, ("scripts killed", "scripts unkillable", "script-killed errors received")),
    (late_confirmations, ("reads confirmed late", "states lost", "states rebuilt")),
    (wiped_node, ("wiped nodes",)),
    (destroyed_log, ("logs destroyed", "destroyed logs refused")),
    (poison_entries, ("poison entries", "crashes on poison entries", "poison entries skipped")),
)


def build(seed: int) -> Cluster:
    """Return the cluster that runs a seed's scenario."""
    return SCENARIOS[(seed - 1) % len(SCENARIOS)][0](seed)


def add_rare_events(totals: Totals, jobs: int) -> None:
    """Run every scenario once, and again while one of its events is missing from the totals."""
    options = argparse.Namespace(
        cpu_seconds=CPU_SECONDS,
        command=f"python -m {NAME}",
        seconds=SECONDS,
        jobs=jobs,
        minutes=0,
        failures=0,
    )
    for round_ in range(ROUNDS_MAX):
        seeds = [
            seed
            for seed, (_, events) in enumerate(SCENARIOS, 1 + round_ * len(SCENARIOS))
            if round_ == 0 or not all(map(totals.counts.get, events))
        ]
        found = add_up(build, seeds, options, lambda _: "directed")
        totals.add(found.counts, found.violations, seeds=0)


def main() -> int:
    return run_seeds(NAME, build, SECONDS, [name for _, events in SCENARIOS for name in events])
