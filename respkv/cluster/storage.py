"""What a node remembers for ever of its cluster, as forming and joining ask for it."""

from typing import Protocol

from respkv.cluster.initial_cluster import Genesis
from respkv.cluster.replacements import Replacement


class Kept(Protocol):
    """Each change is durable once the method returns."""

    node_id: str
    genesis: Genesis | None
    is_confirmed: bool
    replacements: list[Replacement]
    register: str  # the newest version that the node has heard of; empty without a metadata group
    semantics: int  # those in use

    def accept(self, genesis: Genesis) -> bool:
        """Keep a genesis if it is the first one; return whether the node now keeps this one."""

    def confirm(self) -> None:
        """Note that all members keep the genesis: elections may begin."""

    def join(self, genesis: Genesis, replacements: list[Replacement], register: str) -> None:
        """Become a member of a cluster that has formed before."""
