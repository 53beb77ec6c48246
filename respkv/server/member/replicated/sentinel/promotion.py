"""Tells the StackExchange.Redis clients of a node that it has become the leader.

That library rereads roles when it reconnects, at a message on its configuration channel, and
otherwise once a minute. Sentinel closes all clients of a promoted replica. Here they keep their
connections, so the node sends the message. It repeats it, because the library discards messages
while it waits for the lost node, for its `connectTimeout`.
"""

from typing import Final

from respkv.data.wire.reply import Push, encode
from respkv.server.node.clients.library_warnings import DOTNET
from respkv.server.node.node import Node
from respkv.server.pubsub.broker import CHANNEL

CONFIGURATION_CHANNEL: Final = b"__Booksleeve_MasterChanged"  # after the client's ChannelPrefix
NOTICE_TICKS: Final = 300  # `connectTimeout` is 5 s by default, and often set to 15 s
INTERVAL_TICKS: Final = 10
CLOSE_TICKS: Final = 20  # after this, a client is presumed not to use the channel


class PromotionNotice:
    """Sends each subscriber of the channel a message each second. Patterns do not match it."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._ticks = NOTICE_TICKS  # since the promotion
        self._uninformed: dict[str, list[int]] = {}  # the library's earlier connections, by host

    def tick(self) -> None:
        """Notify the clients, if this node has recently replaced another leader."""
        replica = self._node.replica
        if not replica.leads:
            if replica.raft.leader_id not in (0, replica.raft.node_id):
                self._ticks = 0
        elif self._ticks < NOTICE_TICKS:
            if self._ticks == 0:
                self._begin()
            if self._ticks % INTERVAL_TICKS == 0:
                self._notify_subscribers()
            if self._ticks == CLOSE_TICKS and not self._node.hides_role():
                self._close_uninformed()
            self._ticks += 1

    def _begin(self) -> None:
        self._uninformed = {}
        for client in self._node.clients.values():
            if client.library.name.startswith(DOTNET):
                self._uninformed.setdefault(client.host, []).append(client.id)

    def _notify_subscribers(self) -> None:
        for client in self._node.clients.values():
            if client.subscriptions is None:
                continue
            for channel in client.subscriptions.names[CHANNEL]:
                if channel.endswith(CONFIGURATION_CHANNEL):
                    client.push(encode(Push([CHANNEL.message, channel, b"*"]), client.resp))
                    self._uninformed.pop(client.host, None)

    def _close_uninformed(self) -> None:
        """The channel can be renamed, turned off, or denied by the ACL."""
        for ids in self._uninformed.values():
            for client in filter(None, map(self._node.clients.get, ids)):
                if not (client.subscriptions or client.is_tracking or client.is_waiting):
                    client.quit()
