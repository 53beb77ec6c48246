"""Founds the metadata group, which a cluster lacks after its bootstrap.

The leader of partition 0 commits a Raft configuration that names the group's founders (its initial
voters). It includes the replacements of nodes that a log of release 0.1.0 may hold.
"""

from typing import Final

from respkv.replication.cluster.replacements import (
    decode_founders,
    decode_replacements,
    encode_replacements,
)
from respkv.replication.cluster.topology import founders_of
from respkv.replication.consensus.configuration import Configuration
from respkv.replication.replica.replica import Replica
from respkv.server.member.membership.member import ClusterMember

DECIDING_PARTITION: Final = 0  # the partition whose log names the founders


class Founding:
    """Commits the founders of the metadata group in partition 0, and learns them from there."""

    def __init__(self, member: ClusterMember) -> None:
        self._own = member
        self._partitions = member.partitions
        self._seen: dict[int, Configuration] = {}  # by partition: the last committed one applied

    def tick(self) -> None:
        """Adopt the committed founders, or propose them."""
        if self._own.topology.version:
            return
        for partition, replica in self._partitions.replicas.items():
            self._learn(partition, replica)
        topology = self._own.topology
        deciding = self._partitions.replicas.get(DECIDING_PARTITION)
        if deciding is not None and deciding.serving and not topology.version:
            self._propose_founders(deciding, founders_of(topology))

    def _learn(self, partition: int, replica: Replica) -> None:
        raft = replica.raft
        configuration = raft.configuration
        if self._seen.get(partition) is configuration or not raft.configuration_is_committed:
            return
        encoded = configuration.replacements
        if self._own.apply_replacements(decode_replacements(encoded), decode_founders(encoded)):
            self._seen[partition] = configuration

    def _propose_founders(self, replica: Replica, founders: list[int]) -> None:
        current = replica.raft.configuration
        encoded = encode_replacements(self._own.member_list.replacements, founders)
        configuration = Configuration(current.voters, current.learners, encoded)
        self._own.rebalancer.propose(DECIDING_PARTITION, replica, configuration)
