"""The nodes as one Sentinel client sees them: a master, its replicas, and their addresses."""

from typing import NamedTuple

from respkv.base.config.tokenizer import to_bytes
from respkv.replication.cluster.health import SERVE, VOTE
from respkv.replication.cluster.redirect import ClientEndpoint, address_of, endpoint_of
from respkv.replication.cluster.view import NodeInfo, announced_node
from respkv.server.node.node import Node


class Instance(NamedTuple):
    """One node, with the address that a particular client can use."""

    host: str
    port: int
    node_id: str
    up: bool  # its Sentinel answers
    serves: bool
    sentinel_port: int  # 0: it serves no Sentinel clients


class MonitoredGroup:
    """A snapshot of the nodes. Replies and messages take all their addresses from here."""

    def __init__(self, node: Node, endpoint: ClientEndpoint) -> None:
        config, cluster = node.config, node.cluster

        def instance(info: NodeInfo, serves: bool, sentinel_port: int) -> Instance:
            address = address_of(info, endpoint)
            # The Sentinel protocol has no way to leave the host out, as unknown-endpoint does.
            host = endpoint_of(address, config["cluster-preferred-endpoint-type"]) or address.host
            return Instance(host, address.port, info.node_id, info.up, serves, sentinel_port)

        self.name = to_bytes(config["sentinel-master-name"])
        own_info = announced_node(node.run_id, config) if cluster is None else cluster.view.own
        self.own = instance(
            own_info, not node.readiness.reason(node.loading), config["sentinel-port"]
        )
        self.peers: list[Instance] = []
        self.master: Instance | None = self.own  # None while there is no leader
        self.last_master: Instance | None = self.own  # stays during an election
        self.term = 0
        self.usable = 1  # the nodes that an election can count on
        if cluster is not None:
            view, health = cluster.view, cluster.view.health()
            serving, self.usable = health.can(SERVE), max(1, len(health.can(VOTE)))
            peers = {
                number: instance(info, number in serving, cluster.sentinel_port(number))
                for number, info in sorted(view.nodes.items())
                if number != view.own_number
            }
            self.peers = list(peers.values())
            instances = {view.own_number: self.own, **peers}
            self.master = instances.get(view.live_leader(0))
            self.last_master = instances.get(view.shown[0])
            self.term = view.terms[0]

    @property
    def has_quorum(self) -> bool:
        """Whether this node reaches a majority, and so would learn of a new leader."""
        return 2 * (1 + sum([peer.up for peer in self.peers])) > 1 + len(self.peers)

    @property
    def replicas(self) -> list[Instance]:
        """All nodes except the master."""
        return [each for each in (self.own, *self.peers) if each is not self.master]

    @property
    def other_sentinels(self) -> list[Instance]:
        """The other nodes that have a Sentinel port."""
        return [each for each in self.peers if each.sentinel_port]
