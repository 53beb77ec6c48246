"""Durable cluster identity, as bootstrap and join need it."""

from typing import Protocol

from respkv.replication.cluster.initial_cluster import InitialCluster
from respkv.replication.cluster.replacements import Replacement


class MembershipStore(Protocol):
    """A node's persistent membership state. Each change is durable once the method returns."""

    node_id: str
    initial_cluster: InitialCluster | None
    is_confirmed: bool
    replacements: list[Replacement]
    topology: str  # the newest known version, encoded; empty without a metadata group
    semantics: int  # the version in use

    @property
    def is_shared(self) -> bool:
        """Whether other nodes hold replicas of this node's data."""

    def current_topology(self) -> str:
        """Return `topology` with the addresses that members have moved to since it was decided."""

    def accept(self, initial_cluster: InitialCluster) -> bool:
        """Persist the first initial cluster offered; return whether the stored one equals this."""

    def confirm(self) -> None:
        """Record that all members have persisted the initial cluster, so elections may begin."""

    def join(
        self, initial_cluster: InitialCluster, replacements: list[Replacement], topology: str
    ) -> None:
        """Become a member of an existing cluster."""
