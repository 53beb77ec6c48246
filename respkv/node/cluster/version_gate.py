"""Which semantics a cluster uses: what its nodes write and say to each other (replica/DESIGN.md).

The semantics in use only rise. Nodes tell each other, and the highest ones count. A cluster that a
release before has formed goes on with its own until an operator switches the newer ones on. So the
nodes can be upgraded one after the other, and go back.
"""

import contextlib
import logging
from collections.abc import Callable
from typing import Any, Final

from respkv import __version__
from respkv.cluster.initial_cluster import Member
from respkv.cluster.view import ClusterView
from respkv.config.tokenizer import to_bytes
from respkv.entry import SEMANTICS, UNTOLD_SEMANTICS
from respkv.errors import CommandError
from respkv.network.peer.transport import PeerNetwork
from respkv.node.multiraft.cluster_file import Membership

logger = logging.getLogger("respkv")

UNTOLD_RELEASE: Final = "0.1.0"  # it does not say which one it is

TOLD: Final = {"release": __version__, "knows": SEMANTICS}  # what each node says of itself


class Upgrading:
    """One node's part in it."""

    def __init__(
        self,
        membership: Membership,
        view: ClusterView,
        members: Callable[[], dict[int, Member]],
        network: PeerNetwork,
        tell_peers: Callable[[], None],
    ) -> None:
        """`members` are those of now; `tell_peers` tells all peers the semantics in use."""
        self._membership = membership
        self._view = view
        self._members = members
        self._network = network
        self._tell_peers = tell_peers
        view.semantics = membership.semantics
        network.use_semantics(view.semantics)

    def learn(self, semantics: int) -> None:
        """A peer uses these semantics, so every member knows them."""
        if self._view.semantics < semantics <= SEMANTICS:
            with contextlib.suppress(OSError):  # a full disk: the peers will tell it again
                self._membership.keep_semantics(semantics)
            self._use(semantics)

    def switch_on(self) -> dict[str, Any]:
        """Use the newest semantics from now on; return what `facts` returns then.

        Raises:
            CommandError: not every member is there and knows them.
        """
        behind = [
            f"{node['address']} " + (f"runs {node['release']}" if node["up"] else "is not reached")
            for node in self._nodes()
            if not node["up"] or node["knows"] < SEMANTICS
        ]
        if behind:
            text = f"ERR not every node can use semantics {SEMANTICS} yet: {', '.join(behind)}"
            raise CommandError(to_bytes(text))
        if self._view.semantics < SEMANTICS:
            try:
                self._membership.keep_semantics(SEMANTICS)
            except OSError as error:
                raise CommandError(to_bytes(f"ERR {error}")) from None
            self._use(SEMANTICS)
        return self.facts()

    def facts(self) -> dict[str, Any]:
        """Return the semantics in use, the newest that this node knows, and each node's release."""
        return {"semantics": self._view.semantics, "newest": SEMANTICS, "nodes": self._nodes()}

    def _use(self, semantics: int) -> None:
        self._view.semantics = semantics
        self._network.use_semantics(semantics)
        logger.info("the cluster uses semantics %d from now on", semantics)
        self._tell_peers()

    def _nodes(self) -> list[dict[str, Any]]:
        found = []
        for number, member in self._members().items():
            own = number == self._view.own_number
            said = TOLD if own else self._membership.peers.get(member.node_id, {})
            node = self._view.nodes[number]
            found.append(
                {
                    "id": member.node_id,
                    "address": f"{node.host or member.peer_host}:{node.port}",
                    "up": node.up,
                    "release": said.get("release", UNTOLD_RELEASE),
                    "knows": said.get("knows", UNTOLD_SEMANTICS),
                }
            )
        return found
