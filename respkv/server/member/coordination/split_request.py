"""Checks an operator's request for more partitions, on the node that has received it.

The check needs no leader, so it refuses at once when there is none. An obstacle that appears later
makes the split wait.
"""

import json
from collections.abc import Callable

from respkv.base.errors import CommandError
from respkv.data.wire.run import Argv
from respkv.replication.cluster.planner import NodeReport, missing_quorum
from respkv.replication.cluster.topology import refusal
from respkv.server.member.coordination.coordinator import ClusterCoordinator
from respkv.server.member.multiraft.node_rpc import Answered


def check_split(
    cluster: ClusterCoordinator, args: Argv, answered: Answered, submit: Callable[[], None]
) -> None:
    """Refuse `number [CHECK]`, or else submit it; with CHECK, answer with the plan as JSON."""
    try:
        count = _reachable_count(cluster, args)
    except CommandError as error:
        refused = error.without_frames()
        cluster.node.call_soon(lambda: answered(refused))
        return

    def decide(reports: dict[int, NodeReport]) -> None:
        topology, up = cluster.topology, cluster.view.health().up().intersection(reports)
        obstacle = missing_quorum(topology, topology.placements, up)
        obstacle = obstacle or max([each.split_obstacle for each in reports.values()])
        if obstacle:
            answered(refusal(f"partitions cannot split now: {obstacle}"))
        elif len(args) == 1:
            submit()
        else:
            has_feed = any([each.has_feed for each in reports.values()])
            plan = {"from": topology.partitions, "to": count, "feed": has_feed}
            plan["indexes"] = any([each.has_indexes for each in reports.values()])
            answered(json.dumps(plan).encode())

    cluster.metadata.planning.reports.collect(decide)


def _reachable_count(cluster: ClusterCoordinator, args: Argv) -> int:
    if not (args and args[0].isdigit() and b" ".join(args[1:]).upper() in (b"", b"CHECK")):
        raise refusal("expected a positive number of partitions")
    count = int(args[0][:18])
    cluster.topology.copy().plan_splits(count)
    return count
