"""Reads RESPKV.MEMBERS from all nodes, since any one may be cut off, out of date or removed."""

from contextlib import suppress
from typing import Any

from respkv.replication.cluster.health import DISK_FULL, GOOD, condition_of
from respkv.replication.cluster.topology import LEAVING
from respkv.tools.admin.health import member_condition
from respkv.tools.admin.quorum import has_all_quorums
from respkv.tools.remote.client import ErrorReply, Unreachable
from respkv.tools.remote.slot_map import parse_members
from respkv.tools.remote.target import Target


class MembershipReader:
    """Remembers the nodes' addresses, so it outlasts the node that it began with."""

    def __init__(self, target: Target) -> None:
        self.target = target
        self.best = target  # the best-informed node of the last `read`
        self.nodes: dict[str, Target] = {}  # by node id
        self.is_target_behind = False
        self._responding: list[Target] = []  # the best-informed first

    def read(self) -> dict[str, Any]:
        """Return the merged reports; raise `ErrorReply` or `Unreachable` if no node gives one."""
        reports: dict[Target, dict[str, Any]] = {}
        errors: dict[Target, Exception] = {}
        untried = [self.best]
        while untried:
            node = untried[0]
            try:
                reports[node] = self._report_of(node)
            except (ErrorReply, Unreachable) as error:
                errors[node] = error
            best = max(reports.values(), key=_authority, default=None)
            ids = set(self.nodes)
            if best and has_all_quorums(best):  # a frozen node would delay every poll
                ids = {each["id"] for each in best["members"] if each["up"]}
            tried = {*reports, *errors}
            untried = [each for at, each in self.nodes.items() if at in ids and each not in tried]
        if not reports:
            raise errors[self.best]
        self._responding = sorted(reports, key=lambda at: _authority(reports[at]), reverse=True)
        self.best = self._responding[0]
        merged = merge_reports(list(reports.values()))
        self.is_target_behind = reports.get(self.target, merged)["version"] < merged["version"]
        return merged

    def best_informed(self) -> Target:
        """Return a node with the newest topology, or else the target, which explains its refusal."""
        with suppress(ErrorReply):
            self.read()
        return self.best

    def avoid(self, node_ids: list[str]) -> None:
        """Make another node the target, if it is one of these and another has responded."""
        avoided = list(map(self.nodes.get, node_ids))
        if self.target in avoided:
            self.target = next((at for at in self._responding if at not in avoided), self.target)

    def _report_of(self, node: Target) -> dict[str, Any]:
        report = node.call_json("RESPKV.MEMBERS")
        if self.nodes and not any(each["id"] in self.nodes for each in report["members"]):
            raise ErrorReply(f"{node.host}:{node.port} now belongs to another cluster")
        if node is self.best:
            with node.connect() as client:
                listed = parse_members(str(client.cluster("NODES")), node.host)
            for node_id, address, is_asked, *_ in listed:
                if self.nodes.get(node_id) is not self.target:
                    self.nodes[node_id] = node if is_asked else node.peer(*address)
        return report


def _authority(report: dict[str, Any]) -> tuple[int, int]:
    return report["version"], sum(each["up"] for each in report["members"])


def merge_reports(reports: list[dict[str, Any]]) -> dict[str, Any]:
    """Return the newest report, with the sizes and progress that only each leader knows."""
    merged = dict(max(reports, key=_authority))
    for report in sorted(reports, key=_authority):
        merged["moves"] = merged["moves"] | report["moves"]
        merged["bytes"] = merged["bytes"] | report["bytes"]
        split = report.get("split")
        if merged.get("split") and split and (split["keys"] or split["obstacle"]):
            merged["split"] = split
    for report in reports:  # a leader sees only that such a replica is behind
        for partition, node_id in report.get("lacks_space", {}).items():
            waits_for = merged["moves"].get(partition, {}).get("waits_for", {})
            if node_id in waits_for:
                waits_for[node_id] = DISK_FULL
    merged.pop("lacks_space", None)
    merged["connecting"] = sorted({at for each in reports for at in each.get("connecting", ())})
    return merged


def is_settled(membership: dict[str, Any]) -> bool:
    """Return whether nothing moves or splits, and no node is leaving."""
    duties = [each["duty"] for each in membership["members"]]
    return not (membership["moving"] or membership.get("split") or LEAVING in duties)


def delays(membership: dict[str, Any]) -> list[str]:
    """Describe the nodes that moves wait for or that are not healthy, and the planner's obstacle."""
    moves = membership["moves"].values()
    awaited = {at: name for move in moves for at, name in move.get("waits_for", {}).items()}
    found = []
    for each in membership["members"]:
        condition = member_condition(each)
        if each["id"] in membership.get("connecting", ()):
            found.append(f"waiting for {each['address']} to connect")
        elif each["id"] in awaited:
            description = condition_of(condition.name, awaited[each["id"]]).description
            found.append(f"waiting for {each['address']}, which {description}")
        elif condition.rank < GOOD:
            found.append(f"{each['address']} {condition.description}")
    obstacle = membership.get("obstacle")
    return [*found, f"held back: {obstacle}"] if obstacle else found
