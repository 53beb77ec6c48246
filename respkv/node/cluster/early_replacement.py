"""Before there is a metadata group, partition 0 decides who replaces a node whose data is lost.

On `RESPKV.REPLACE`, the leader of partition 0 commits a configuration that names the old node and
its successor. All nodes learn of it and refuse the old node id from then on. Once all members know
of the metadata group, the same leader commits a last list, which names the group's first voters.
"""

from collections.abc import Callable
from typing import Final

from respkv.cluster.initial_cluster import Member
from respkv.cluster.redirect import Entrance, redirect
from respkv.cluster.replacements import (
    Replacement,
    Roster,
    decode_founders,
    decode_replacements,
    encode_replacements,
)
from respkv.cluster.topology import founders_of, refusal
from respkv.consensus.configuration import Configuration
from respkv.errors import CommandError
from respkv.node.cluster.metadata_group import Metadata, newcomer_for
from respkv.node.cluster.rebalancer import Moving
from respkv.node.multiraft.partitions import Partitions
from respkv.replica.replica import Replica

DECIDED_BY: Final = 0  # the partition whose log records which node replaces which
METADATA_SEMANTICS: Final = 4  # from these on there is a metadata group


class Replacing:
    """One node's part in replacements."""

    def __init__(
        self,
        partitions: Partitions,
        roster: Roster,
        moving: Moving,
        metadata: Metadata,
        learn: Callable[[list[Replacement], list[int]], bool],
        newcomers: Callable[[], list[Member]],
    ) -> None:
        """`learn` takes decided replacements, and the metadata group's founders, if the disk has room.

        `newcomers` returns the nodes that wait to join.
        """
        self._partitions = partitions
        self._roster = roster
        self._moving = moving
        self._metadata = metadata
        self._learn_list = learn
        self._newcomers = newcomers
        self._seen: dict[int, Configuration] = {}  # by partition: committed, and learnt from

    def tick(self) -> None:
        """Learn what is committed; have the metadata group founded once all nodes know of it."""
        if self._metadata.register.version:
            return
        for partition, replica in self._partitions.replicas.items():
            self._learn(partition, replica)
        register = self._metadata.register
        deciding = self._partitions.replicas.get(DECIDED_BY)
        if (
            deciding is not None
            and deciding.serving
            and deciding.raft.semantics >= METADATA_SEMANTICS
            and not register.version
        ):
            self._commit_list(deciding, self._roster.replacements, founders_of(register))

    def _learn(self, partition: int, replica: Replica) -> None:
        raft = replica.raft
        configuration = raft.configuration
        if self._seen.get(partition) is configuration or not raft.configuration_is_committed:
            return
        text = configuration.replacements
        if self._learn_list(decode_replacements(text), decode_founders(text)):
            self._seen[partition] = configuration

    def _commit_list(
        self, replica: Replica, replacements: list[Replacement], founders: list[int]
    ) -> bool:
        now = replica.raft.configuration
        text = encode_replacements(replacements, founders)
        configuration = Configuration(now.voters, now.learners, text)
        return self._moving.propose(DECIDED_BY, replica, configuration)

    def decide(self, old_id: str, new_id: str, asked_at: Entrance) -> dict[str, str]:
        """Give a member's place to a newcomer; a repeated call tells how far that is.

        An empty `new_id` is the newcomer at the old node's address.

        Raises:
            CommandError: the nodes do not fit, another node decides, or a change is under way.
        """
        partitions, roster = self._partitions, self._roster
        replica = partitions.replicas.get(DECIDED_BY)
        if replica is not None:
            self._learn(DECIDED_BY, replica)
        successor = roster.successor_of(old_id)
        if successor is not None:
            if new_id not in ("", successor.node_id):
                raise refusal(f"node {old_id} was replaced by node {successor.node_id}")
            return {"state": "decided", "new": successor.node_id}
        number = roster.number_of(old_id)
        if not number:
            raise refusal(f"no node of this cluster has the id {old_id}")
        if replica is None or not replica.serving:
            raise redirect(
                partitions.view, partitions.view.partition_of_slot.index(DECIDED_BY), asked_at
            )
        link = partitions.network.links.get(number)
        if link is None or link.up:
            raise refusal(
                f"node {old_id} is connected; stop it first. This is for a node whose data is lost "
                "for ever: it is refused from then on"
            )
        waiting = [each for each in self._newcomers() if not roster.number_ever(each.node_id)]
        member = newcomer_for(roster.members()[number], new_id, waiting)
        if not self._commit_list(replica, [*roster.replacements, Replacement(old_id, member)], []):
            raise CommandError(b"TRYAGAIN another change of the members is under way")
        return {"state": "proposed", "new": member.node_id}
