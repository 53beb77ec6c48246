"""Running totals over a node's clients, so that INFO need not visit each of them.

Clients report when they block, subscribe or get a name. Their buffers change too often for that, so
a client is only marked while its buffers may differ from what was counted. A reader of the totals
counts the marked clients again, and unmarks those that are settled. A client that answers requests
without keeping anything is never marked.
"""

from respkv.replication.cluster.client_ids import OWN_CLIENT_NAMES
from respkv.replication.replica.client import BlockedCallHandle
from respkv.server.node.clients.memory import idle_bytes
from respkv.server.node.clients.session import Session

_Key = tuple[int, bytes]  # a database and a name


class KeyCounts:
    """How many clients have each key."""

    def __init__(self) -> None:
        self.by_key: dict[_Key, int] = {}

    def add(self, key: _Key, change: int) -> None:
        """Add 1 or -1."""
        count = self.by_key.get(key, 0) + change
        if count:
            self.by_key[key] = count
        else:
            del self.by_key[key]


class ClientTotals:
    """The totals of the clients in `clients`. Those of buffers and watches need a `recount` first."""

    def __init__(self, clients: dict[int, Session]) -> None:
        self.blocked: dict[int, BlockedCallHandle] = {}  # by client id
        self.blocked_with_timeout = 0
        self.blocking_keys = KeyCounts()
        self.bound_keys = KeyCounts()  # of XREADGROUP
        self.subscribers: set[int] = set()  # client ids
        self.own: set[int] = set()  # of respkv's HTTP process and tools
        self.memory_bytes = 0
        self.watching: dict[int, set[_Key]] = {}  # by client id
        self.watched_keys = KeyCounts()
        self.marked: dict[int, Session] = {}  # they include all clients with unsent output
        self._clients = clients

    def add(self, client: Session) -> None:
        """Count a client that has just joined `clients`."""
        self.memory_bytes += idle_bytes(client)
        if client.socket.is_tls:  # the end of its handshake may be unsent
            self.mark(client)

    def remove(self, client: Session) -> None:
        """Uncount a client that has just left `clients`."""
        self.memory_bytes -= idle_bytes(client) + client.counted_bytes
        self.subscribers.discard(client.id)
        self.own.discard(client.id)
        self.marked.pop(client.id, None)
        self._forget_watches(client)
        self.blocked_changed(client)

    def blocked_changed(self, client: Session) -> None:
        """Handle the beginning or the end of a client's blocked call."""
        if client.id in self.blocked:
            self._count_call(self.blocked.pop(client.id), -1)
        call = client.blocked
        if call is not None and client.id in self._clients:
            self.blocked[client.id] = call
            self._count_call(call, 1)

    def _count_call(self, call: BlockedCallHandle, change: int) -> None:
        if call.timeout_ms > 0:
            self.blocked_with_timeout += change
        db, is_bound = call.db, call.is_bound
        for key in call.keys:
            self.blocking_keys.add((db, key), change)
            if is_bound:
                self.bound_keys.add((db, key), change)

    def subscriptions_changed(self, client: Session) -> None:
        """Handle a subscription that was added or removed."""
        self._include(self.subscribers, client, client.subscriptions is not None)
        self.mark(client)

    def name_changed(self, client: Session) -> None:
        """Handle a client's new name."""
        self._include(self.own, client, client.name in OWN_CLIENT_NAMES)

    def _include(self, ids: set[int], client: Session, is_member: bool) -> None:
        if is_member and client.id in self._clients:
            ids.add(client.id)
        else:
            ids.discard(client.id)

    def mark(self, client: Session) -> None:
        """Note that a client's buffers or watched keys may have changed."""
        if client.id in self._clients:
            self.marked[client.id] = client

    def recount(self, running: object) -> None:
        """Update the totals. `running` is the client whose requests are being dispatched, if any."""
        if isinstance(running, Session):
            self.mark(running)
        unsettled: dict[int, Session] = {}  # iterating the old one would pass its deleted entries
        for client in self.marked.values():
            size = client.buffer_bytes()
            self.memory_bytes += size - client.counted_bytes
            client.counted_bytes = size
            self._forget_watches(client)
            if client.watch_count():
                self.watching[client.id] = client.watched_keys()
                for key in self.watching[client.id]:
                    self.watched_keys.add(key, 1)
            if not client.is_settled():
                unsettled[client.id] = client
        self.marked = unsettled

    def _forget_watches(self, client: Session) -> None:
        if client.id in self.watching:
            for key in self.watching.pop(client.id):
                self.watched_keys.add(key, -1)
