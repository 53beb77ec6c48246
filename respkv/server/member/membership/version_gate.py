"""Version gate for rolling upgrades: selects the semantics of log entries and peer messages.

The active semantics only rise. Nodes announce theirs, and the highest wins. A cluster that an
earlier release bootstrapped stays on its semantics until an operator enables the newer ones. Until
then nodes can be upgraded one at a time, and downgraded again. See base/SEMANTICS.md.
"""

import contextlib
import logging
from collections.abc import Callable
from typing import Any, Final

from respkv import __version__
from respkv.base.config.tokenizer import to_bytes
from respkv.base.errors import CommandError
from respkv.base.semantics import SEMANTICS
from respkv.replication.cluster.initial_cluster import Member
from respkv.replication.cluster.signing import FIRST_SECRET, MAKE_SECRET, lacks_secret
from respkv.replication.cluster.view import ClusterView
from respkv.server.member.membership.member_options import needs_secret
from respkv.server.member.multiraft.cluster_file import Membership
from respkv.server.network.peer.transport import PeerNetwork
from respkv.server.node.node import Node

logger = logging.getLogger("respkv")

VERSION_INFO: Final = {"release": __version__, "knows": SEMANTICS}  # part of each introduction
LACKS_SECRET: Final = "lacks_secret"  # a key of the introduction


class VersionGate:
    """Tracks the cluster's active semantics, and raises them once all members support that."""

    def __init__(
        self,
        node: Node,
        membership: Membership,
        view: ClusterView,
        members: Callable[[], dict[int, Member]],
        network: PeerNetwork,
        on_raised: Callable[[], None],
    ) -> None:
        """`members` returns the current members; `on_raised` applies and announces a change."""
        self._node = node
        self._membership = membership
        self._view = view
        self._members = members
        self._network = network
        self._on_raised = on_raised
        view.semantics = membership.semantics
        network.use_semantics(view.semantics)

    def learn(self, semantics: int) -> None:
        """Adopt a peer's higher semantics: if one node uses them, every member supports them."""
        if self._view.semantics < semantics <= SEMANTICS:
            with contextlib.suppress(OSError):  # a full disk: peers will announce them again
                self._membership.persist_semantics(semantics)
            self._use(semantics)

    def upgrade(self) -> dict[str, Any]:
        """Enable the newest semantics permanently, and return the new `status`.

        Raises:
            CommandError: a member is unreachable, does not support them, or needs a secret.
        """
        behind = [
            f"{node['address']} " + (f"runs {node['release']}" if node["up"] else "is unreachable")
            for node in self._nodes()
            if not node["up"] or node["knows"] < SEMANTICS
        ]
        if behind:
            message = f"ERR not every node can use semantics {SEMANTICS} yet: {', '.join(behind)}"
            raise CommandError(to_bytes(message))
        if self._view.semantics < SEMANTICS:
            self._check_secrets()
            try:
                self._membership.persist_semantics(SEMANTICS)
            except OSError as error:
                raise CommandError(to_bytes(f"ERR {error}")) from None
            self._use(SEMANTICS)
        return self.status()

    def status(self) -> dict[str, Any]:
        """Return the active semantics, the newest supported here, and each node's release, if known."""
        return {"semantics": self._view.semantics, "newest": SEMANTICS, "nodes": self._nodes()}

    def _check_secrets(self) -> None:
        """Refuse to finish an upgrade that leaves a way around the password."""
        own_id, nodes = self._membership.node_id, self._nodes()
        known = {**self._membership.peers, own_id: {LACKS_SECRET: lacks_secret(self._node.config)}}
        introductions = {each["address"]: known[each["id"]] for each in nodes}
        lacking = [address for address, each in introductions.items() if each.get(LACKS_SECRET)]
        has_password = any([each.get("requirepass") for each in introductions.values()])
        if lacking and (has_password or needs_secret(self._node, len(nodes))):
            message = (
                "ERR the upgrade waits for a cluster secret: clients need a password, but "
                f"cluster-secret is empty at {', '.join(lacking)}, so anyone can pose as a node "
                f"and get all data. {MAKE_SECRET}. {FIRST_SECRET}. To accept the risk instead, "
                "restart those nodes with only cluster-secret-optional yes"
            )
            raise CommandError(to_bytes(message))

    def _use(self, semantics: int) -> None:
        self._view.semantics = semantics
        self._network.use_semantics(semantics)
        logger.info("the cluster now uses semantics %d", semantics)
        self._on_raised()

    def _nodes(self) -> list[dict[str, Any]]:
        found = []
        for number, member in self._members().items():
            own = number == self._view.own_number
            peer_info = VERSION_INFO if own else self._membership.peers.get(member.node_id, {})
            node = self._view.nodes[number]
            found.append(
                {
                    "id": member.node_id,
                    "address": f"{node.host or member.peer_host}:{node.port}",
                    "up": node.up,
                    "release": peer_info.get("release", ""),
                    "knows": peer_info.get("knows", 0),
                }
            )
        return found
