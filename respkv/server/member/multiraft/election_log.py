"""Logs each election with its term and cause, and each change of a partition's leader."""

import logging
from typing import Final

from respkv.replication.cluster.topology import METADATA
from respkv.replication.cluster.view import ClusterView
from respkv.replication.consensus.raft import BY_REQUEST, BY_TRANSFER, Raft

logger = logging.getLogger("respkv")

_NEVER_SEEN: Final = (0, 0)


class ElectionLog:
    """Only the candidate knows why it campaigns, so the cause is in the candidate's log."""

    def __init__(self, view: ClusterView) -> None:
        self._view = view
        self._last_leaders: dict[int, tuple[int, int]] = {}  # by partition: the node and its term
        self._campaigns: dict[int, int] = {}  # by partition: the last term that was logged

    def leader_changed(self, partition: int, raft: Raft) -> None:
        """Log the election or leader change of a local replica whose leader or term has changed."""
        name = "metadata group" if partition == METADATA else f"partition {partition}"
        own, term, leader = self._view.own_number, raft.term, raft.leader_id
        last = self._last_leaders.get(partition, _NEVER_SEEN)
        has_campaigned = raft.elections_started and raft.vote == own
        if has_campaigned and self._campaigns.get(partition) != term and last != (own, term):
            self._campaigns[partition] = term
            cause = self._cause(raft, *last)
            fields = {"event": "election", "partition": partition, "term": term, "cause": cause}
            logger.info("%s: election for term %d: %s", name, term, cause, extra={"fields": fields})
        if leader and (leader, term) != last:
            self._last_leaders[partition] = (leader, term)
            logger.info("%s: %s is the leader in term %d", name, self._name(leader), term)
        elif not leader and last == (own, term):
            logger.warning("%s: this node stepped down as the leader of term %d", name, term)

    def _cause(self, raft: Raft, last_leader: int, last_term: int) -> str:
        if raft.election_trigger == BY_TRANSFER:
            return f"leadership transfer from {self._name(last_leader)}"
        if raft.election_trigger == BY_REQUEST:
            return (
                "a split has created it"
                if raft.term == 1 and raft.log.base_index
                else "forced failover"
            )
        if not last_leader:
            return "no leader is known since this node started"
        if last_term < raft.term - 1:
            return f"no leader is known for term {raft.term - 1}"
        if last_leader == self._view.own_number:
            return "this node had stepped down, and no other has taken over"
        node = self._view.nodes.get(last_leader)
        if node is None or not node.up:
            return f"the leader, {self._name(last_leader)}, is unreachable"
        return f"no heartbeat from the leader, {self._name(last_leader)}"

    def _name(self, number: int) -> str:
        if number == self._view.own_number:
            return "this node"
        node = self._view.nodes.get(number)
        return "a removed node" if node is None else f"node {node.host}:{node.port}"
