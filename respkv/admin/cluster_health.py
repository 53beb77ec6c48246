"""Collects the health of all reachable nodes of a cluster, in parallel."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from respkv.admin.backup_status import BackupStatus, backup_status
from respkv.admin.health import (
    SECTIONS,
    Fields,
    Problem,
    client_warnings,
    cluster_problems,
    failures_tolerated,
    policy_warnings,
)
from respkv.admin.operations import operation_lines, repairs_of, split_of
from respkv.cluster.info_parser import parse_cluster_nodes, parse_info
from respkv.cluster.repair.status import RepairStatus
from respkv.remote.client import Refused, Unreachable
from respkv.remote.target import Target


@dataclass
class ClusterHealth:
    """A cluster's health. `problems` omits nodes that the queried node reports as unreachable."""

    problems: list[Problem]
    failures_tolerated: int | None
    backup: BackupStatus
    repairs: list[RepairStatus]
    split: dict[str, Any] | None
    operations: list[str]  # those two in words
    warnings: list[Problem]  # about options and clients; the cluster is healthy all the same


def fetch_infos(
    target: Target,
) -> tuple[dict[str, Fields], dict[str, Refused | Unreachable], dict[str, str]]:
    """Query `target` and every node that it reports as up.

    Return the INFO fields, the failures and the addresses, each by node id.

    Raises:
        Refused, Unreachable: `target` did not return the node list.
    """
    with target.connect() as client:
        members = parse_cluster_nodes(str(client.cluster("NODES")))
    nodes = [node for node in members if node["up"]]
    addresses = {node["id"]: f"{node['host']}:{node['port']}" for node in members}
    targets = [
        target if node["asked"] else target.peer(node["host"] or target.host, node["port"])
        for node in nodes
    ]
    with ThreadPoolExecutor(max(1, len(targets))) as pool:
        results = dict(
            zip([node["id"] for node in nodes], pool.map(_fetch_info, targets), strict=True)
        )
    infos = {node_id: result for node_id, result in results.items() if isinstance(result, dict)}
    failures = {at: result for at, result in results.items() if not isinstance(result, dict)}
    return infos, failures, addresses


def collect_health(target: Target) -> ClusterHealth:
    """Evaluate the result of `fetch_infos`; raises like that."""
    infos, failures, addresses = fetch_infos(target)
    unchecked = [
        {
            "what": f"{addresses[node_id]} could not be checked: {str(result).rstrip('.?')}",
            "do": "make sure that the node is running, and accepts this host and these credentials",
        }
        for node_id, result in failures.items()
    ]
    # A node that refuses this tool may still be healthy, so fault tolerance is unknown.
    is_unknown = any(isinstance(result, Refused) for result in failures.values())
    tolerated = None if is_unknown else failures_tolerated(infos)
    problems = unchecked + cluster_problems(infos, addresses)
    found = infos.values()
    return ClusterHealth(
        problems,
        tolerated,
        backup_status(found),
        repairs_of(found),
        split_of(found),
        operation_lines(found, addresses),
        policy_warnings(infos, addresses) + client_warnings(found),
    )


def _fetch_info(node: Target) -> Fields | Refused | Unreachable:
    try:
        with node.connect() as client:
            return parse_info(client.call_text("INFO", *SECTIONS))
    except (Refused, Unreachable) as error:
        return error
