"""Advice from the reply to RESPKV.MEMBERS: on absent members, and on unfinished changes."""

from typing import Any

from respkv.tools.admin.formatting import plural
from respkv.tools.admin.health import Problem, member_condition
from respkv.tools.admin.membership import is_settled
from respkv.tools.admin.quorum import QUORUM_PAGE, has_all_quorums
from respkv.tools.remote.client import ErrorReply
from respkv.tools.remote.target import Target

_IF_RUNNING = "If it runs, check the network, and its log for a wrong cluster secret or a TLS error"


def pending_steps(target: Target, membership: dict[str, Any]) -> list[Problem]:
    """Return the changes of membership, placement or version that wait for the operator.

    Raises:
        Unreachable: `target` does not respond.
    """
    problems: list[Problem] = []

    def report(what: str, do: str) -> None:
        problems.append({"what": what, "do": do})

    members = membership["members"]
    joining = [
        {
            "what": f"node {node['id']} at {node['address']} is waiting to join",
            "do": joining_advice(node, membership),
        }
        for node in membership["waiting"]
    ]
    if not has_all_quorums(membership):  # the remedies below all need a quorum
        return joining
    active = [node for node in members if node["duty"] == "holding"]
    if len(active) < membership["copies"]:
        report(
            f"the cluster has {plural(len(active), 'active node')} for a replication factor of "
            f"{membership['copies']}",
            "add a new or drained node, or lower the factor with respkv cluster replication-factor",
        )
    if membership["crowded"]:
        report(
            f"replicas of {plural(membership['crowded'], 'partition')} share a zone although "
            "more zones are available",
            "run respkv cluster rebalance",
        )
    problems += joining
    has_failures = any(member_condition(node).has_failed for node in members)
    if not membership["version"]:
        report("the new features of this release are not enabled", "run respkv cluster upgrade")
    elif is_settled(membership) and not has_failures and _is_misplaced(target):
        report(
            "replica placement differs from the hash ring",
            "preview the moves with respkv cluster rebalance --dry-run",
        )
    return problems


def joining_advice(node: dict[str, Any], membership: dict[str, Any]) -> str:
    """Return the next step for a node that is waiting to join."""
    if not has_all_quorums(membership):
        return f"it cannot be added without a quorum; see {QUORUM_PAGE}"
    lost = unreachable_at(node["address"], membership)
    if lost:
        return _replacement_advice(lost[0], node["id"])
    return f"run respkv cluster add {node['id']}"


def unreachable_at(address: str, membership: dict[str, Any]) -> list[str]:
    """Return the ids of the unreachable members that have this address."""
    members = membership["members"]
    return [each["id"] for each in members if each["address"] == address and not each["up"]]


def _replacement_advice(old_id: str, new_id: str) -> str:
    return (
        "if the data of the member at this address is permanently lost, run "
        f"respkv cluster replace {old_id} --with {new_id}"
    )


def unreachable_advice(node_id: str, membership: dict[str, Any] | None) -> str:
    """Return the next step for a node that is down; it is more specific with the membership."""
    listed = [each for each in (membership or {}).get("members", []) if each["id"] == node_id]
    if membership is None or not listed:
        return f"start the node, or restart it if it is hung. {_IF_RUNNING}"
    node = listed[0]
    if not has_all_quorums(membership):  # replace and remove need a quorum
        if node["id"] in membership.get("wiped", []):
            return "it restarted with an empty directory; start it on the original, if that exists"
        return f"start the node on its data directory, or restart it if it is hung. {_IF_RUNNING}"
    for joining in membership["waiting"]:
        if joining["address"] == node["address"]:
            return _replacement_advice(node["id"], joining["id"])
    if any(each["up"] and each["address"] == node["address"] for each in membership["members"]):
        return (
            "another member now has its address. If its data is permanently lost, run "
            f"respkv cluster remove {node['id']}"
        )
    return (
        f"start the node, or restart it if it is hung. {_IF_RUNNING}. "
        "If its data is permanently lost, start a "
        "node with --cluster-join and an empty directory and run "
        f"respkv cluster replace {node['id']}, or run "
        f"respkv cluster remove {node['id']}"
    )


def _is_misplaced(target: Target) -> bool:
    try:
        plan = target.call_json("RESPKV.MEMBERS", "PLAN")
    except ErrorReply:
        return False
    return bool(plan["needed"])
