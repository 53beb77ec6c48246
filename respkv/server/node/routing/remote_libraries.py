"""The function libraries of a node without replicas, which asks for them before each use."""

from collections.abc import Callable
from typing import Final

from respkv.data.keyspace.cluster_wide.functions import Libraries
from respkv.data.keyspace.cluster_wide.versioned import ALL
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Argv
from respkv.replication.cluster.view import ClusterView
from respkv.server.node.routing.propagation import SOURCE_PARTITION

# A node RPC with the caller's version; see `Propagator.answer_fetch`.
FETCH_LIBRARIES: Final = b"LIBRARIES"

CallNodes = Callable[[list[int], Argv, Callable[[dict[int, Reply]], None]], object]


class RemoteLibraries:
    """A copy of the libraries of the partition that orders their changes."""

    def __init__(self, view: ClusterView, call: CallNodes) -> None:
        self._view = view
        self._call = call
        self._libraries = Libraries()

    def fetch(self, done: Callable[[Libraries | None], None]) -> None:
        """Call `done` in a later turn with the current libraries; None if no leader has answered."""
        leader = self._view.live_leader(SOURCE_PARTITION)

        def answered(replies: dict[int, Reply]) -> None:
            reply = replies.get(leader)
            if isinstance(reply, list) and int(reply[0]) > self._libraries.version:
                self._libraries = Libraries()  # a running function keeps the old ones
                self._libraries.change(int(reply[0]), ALL, reply[1:])
            done(self._libraries if isinstance(reply, list) else None)

        argv = [FETCH_LIBRARIES, b"%d" % self._libraries.version]
        self._call([leader] if leader else [], argv, answered)
