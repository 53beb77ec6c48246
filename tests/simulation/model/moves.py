"""Checks each step of a move, and each plan, against what the deciding node knows."""

from functools import partial

from respkv.replication.cluster.repair.plan import REDIRECT_MS
from respkv.testing.simulation.violation import Violation


def watch_moves(node):
    """Check a node's proposals, as the leader of a partition and of the metadata group."""
    rebalancer, planning = node.member.rebalancer, node.coordinator.metadata.planning
    vars(rebalancer)["propose"] = partial(_checked_step, node, rebalancer.propose)
    vars(planning)["revise"] = partial(_checked_plan, node, planning.revise)


def _checked_step(node, propose, partition, replica, configuration):
    up, before = node.member.view.health().up(), replica.raft.configuration
    dropped = up.intersection(before.voters).difference(configuration.voters)
    if dropped and not up.issuperset(configuration.voters):
        raise Violation(f"partition {partition} drops {dropped} and keeps a voter that is down")
    return propose(partition, replica, configuration)


def _checked_plan(node, revise, before):
    known = {group: set(each.target()) for group, each in before.placements.items()}
    after, cluster = revise(before), node.coordinator
    if bad_plan := cluster.metadata.planning.bad_plan:
        raise Violation(bad_plan)
    for group, placement in after.moving().items():
        for number in set(placement.wanted) - set(placement.voters) - known[group]:
            if number in cluster.metadata.planning.reports.failed(REDIRECT_MS):
                raise Violation(f"partition {group} moves to node {number}, which has failed")
    return after
