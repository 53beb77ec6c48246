"""What a tool has learnt from the nodes, and the conditions and leaders that follow from it."""

from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from respkv.replication.cluster.health import DOWN, Condition
from respkv.replication.cluster.info_parser import partitions_in
from respkv.tools.admin.health import Fields, conditions_of, members_in


@dataclass
class Survey:
    """All mappings are by node id. A member in neither `infos` nor `unchecked` is unreachable."""

    addresses: dict[str, str]  # of all members
    infos: dict[str, Fields]
    unchecked: dict[str, str] = field(default_factory=dict)  # the errors of nodes that do run
    options: dict[str, dict[str, str]] = field(default_factory=dict)  # from CONFIG GET, if asked
    membership: dict[str, Any] | None = None  # the reply to RESPKV.MEMBERS, if asked

    @cached_property
    def unreachable(self) -> list[str]:
        """The ids of the members that are down, as far as the tool can tell."""
        return [at for at in self.addresses if at not in self.infos and at not in self.unchecked]

    @cached_property
    def conditions(self) -> dict[str, Condition]:
        """The condition of each node in `infos`."""
        return conditions_of(self.infos)

    @cached_property
    def _ids(self) -> dict[str, str]:
        members = [members_in(fields) for fields in self.infos.values()]
        return {str(number): each["id"] for listed in members for number, each in listed.items()}

    @cached_property
    def _replicas(self) -> dict[int, list[tuple[str, dict[str, Any]]]]:
        replicas: dict[int, list[tuple[str, dict[str, Any]]]] = {}
        for node_id, fields in self.infos.items():
            for row in partitions_in(fields):
                replicas.setdefault(row["partition"], []).append((node_id, row))
        return replicas

    def replicas_of(self, partition: int) -> list[tuple[str, dict[str, Any]]]:
        """Return each replica's node id and row of INFO; the newest term's leader comes first."""
        return sorted(
            self._replicas.get(partition, []),
            key=lambda each: (each[1]["term"], self.leads(*each), each[0]),
            reverse=True,
        )

    def leads(self, node_id: str, row: dict[str, Any]) -> bool:
        """Return whether a node leads one of its partitions, and may still have a quorum.

        A leader that has lost its quorum keeps the role for an election timeout, but serves nothing.
        """
        if row["role"] != "leader":
            return False
        replicas = {str(row["leader"]), *row["lag"]}
        reachable = {number for number in replicas if not self._is_down(number, node_id)}
        voters = self.infos[node_id].get("voter_sets", "")
        voter_sets = [set(each.split("/")) for each in voters.split(",")]
        quorums = [2 * len(each & reachable) > len(each) for each in voter_sets if each <= replicas]
        return not quorums or any(quorums)

    def _is_down(self, number: str, seen_by: str) -> bool:
        condition = self.conditions.get(self._ids.get(number, ""))
        unreached = self.infos[seen_by].get("unreachable_nodes", "").split("/")
        return number in unreached or (condition is not None and condition.rank == DOWN)

    @cached_property
    def partitions(self) -> int:
        """Their number. A node that has missed a split, or is not a member yet, reports too few."""
        counts = [int(each.get("cluster_partitions", 0)) for each in self.infos.values()]
        return max(counts, default=0)

    @cached_property
    def leaderless(self) -> list[int]:
        """The partitions that have no leader. One that an unchecked node may lead is left out."""
        return [number for number in range(self.partitions) if not self._may_be_led(number)]

    def _may_be_led(self, partition: int) -> bool:
        replicas = self.replicas_of(partition)
        if not replicas:
            return bool(self.unchecked)
        node_id, row = replicas[0]
        leader = str(row["leader"])
        is_unchecked = self._ids.get(leader) in self.unchecked
        return self.leads(node_id, row) or (is_unchecked and not self._is_down(leader, node_id))
