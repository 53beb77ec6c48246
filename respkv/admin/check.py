"""Diagnosis for `respkv cluster check`: a cluster's problems, each with a remedy."""

from typing import Any

from respkv.admin.client import Refused
from respkv.admin.formatting import plural
from respkv.admin.health import Problem
from respkv.admin.target import Target


def diagnose(target: Target, membership: dict[str, Any], reported: list[Problem]) -> list[Problem]:
    """Return the cluster's problems, most severe first.

    `membership` is the reply to RESPKV.MEMBERS; `reported` comes from `collect_health`.

    Raises:
        Unreachable: `target` does not respond.
    """
    problems: list[Problem] = []

    def report(what: str, do: str) -> None:
        problems.append({"what": what, "do": do})

    members = membership["members"]
    down = [node for node in members if not node["up"]]
    without_quorum = membership["without_majority"]
    if without_quorum:
        report(
            f"{plural(without_quorum, 'partition')} cannot accept writes: quorum is lost",
            "start the nodes that are down",
        )
    for node in down:
        report(
            f"node {node['id']} at {node['address']} is unreachable",
            "start the node, or restart it if it is hung. If its data is permanently lost, start a "
            f"node with an empty directory and run respkv cluster replace {node['id']}, or run "
            f"respkv cluster remove {node['id']}",
        )
    problems += reported
    active = [node for node in members if node["duty"] == "holding"]
    if len(active) < membership["copies"]:
        report(
            f"the cluster has {plural(len(active), 'active node')} for a replication factor of "
            f"{membership['copies']}",
            "add a node, or lower the factor with respkv cluster replication-factor",
        )
    if membership["crowded"]:
        report(
            f"replicas of {plural(membership['crowded'], 'partition')} share a zone although "
            "more zones are available",
            "run respkv cluster rebalance",
        )
    for node in membership["waiting"]:
        report(
            f"node {node['id']} at {node['address']} waits to join",
            f"run respkv cluster add {node['id']}",
        )
    if not membership["version"]:
        report("the new features of this release are not enabled", "run respkv cluster upgrade")
    elif not (membership["moving"] or down) and _planned_moves(target):
        report(
            "replica placement differs from the hash ring",
            "preview the moves with respkv cluster rebalance --dry-run",
        )
    return problems


def _planned_moves(target: Target) -> int:
    try:
        return len(target.call_json("RESPKV.MEMBERS", "PLAN")["moves"])
    except Refused:
        return 0
