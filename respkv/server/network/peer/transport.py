"""The peer transport: multiplexes all partitions' messages, with one write per peer and turn.

Each node dials every peer and only sends on that connection. It only reads from connections that it
has accepted. One connection per direction costs a few more sockets than a shared one, but needs no
tie-break for simultaneous connects. Each side repairs its own direction, and a network that fails
in one direction still works in the other.
"""

import asyncio
import os
import socket
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from respkv.base.errors import FrameError, PeerCodecError
from respkv.base.semantics import LIVE_SEMANTICS_MIN
from respkv.base.steps import Waits
from respkv.data.wire.frames import ChunkJoiner
from respkv.replication.replica.protocol.codec import (
    PeerMessage,
    decode_message,
    decode_single_entry,
    single_entry_head,
)
from respkv.server.network.listener import ListeningPorts
from respkv.server.network.peer.fault_hook import FaultHook
from respkv.server.network.peer.handshake import (
    NONCE_BYTES,
    Acceptor,
    Identity,
    Malformed,
    ReplacedNode,
    TakenOverNode,
)
from respkv.server.network.peer.link import PeerLink
from respkv.server.network.peer.protocol import (
    ANNOUNCEMENT,
    CHALLENGE,
    HELLO,
    PROOF,
    WELCOME,
    PeerCounters,
    PeerProtocol,
    RefusalLog,
)
from respkv.server.network.peer.publish_queue import (
    PUBLISHED,
    decode_publications,
    encode_publication,
)
from respkv.server.network.peer.send_queue import CHUNK, COMPRESSED, MESSAGES, message_bounds
from respkv.server.network.peer.tls import PeerTls, accepting
from respkv.server.network.peer.word_table import WordTable
from respkv.server.network.resolver import NameResolver, Resolve

DRAIN_ROUNDS_MAX: Final = 64  # each reads a slice of every connection; clients wait meanwhile
_monotonic: Final = time.monotonic  # compiled code would look it up each time
UNAUTHENTICATED_MAX: Final = 64  # connections that are not authenticated yet


class AcceptedProtocol(PeerProtocol):
    """An inbound peer connection. After the handshake it only receives."""

    def __init__(self, network: PeerNetwork) -> None:
        super().__init__(network.identity, network.refusals, network.counters)
        self.number = 0  # the peer's node number, once authenticated
        self.introduction = b""
        self._network = network
        self._acceptor = Acceptor(network.identity, network.is_peer, os.urandom(NONCE_BYTES))
        self._expected = HELLO
        self._joiner = ChunkJoiner()
        self._head: bytes | None = None  # of the message that is being joined
        self._publication_joiner = ChunkJoiner()
        self._words = WordTable()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Wait for HELLO, unless too many connections are unauthenticated."""
        super().connection_made(transport)
        self._network.accepted(self)

    def handle_frame(self, kind: int, flags: int, body: bytes) -> None:
        """Deliver a frame of an authenticated peer, or advance the handshake."""
        if self.number:
            if kind == COMPRESSED:  # before the hook, which may drop the frame
                try:
                    kind, body = MESSAGES, self._words.expand(body)
                except FrameError as error:
                    self.protocol_error(error)
                    return
            intercept = self._network.fault_hook.intercept
            if intercept is None:
                self._handle_messages(kind, flags, body)
            else:
                intercept(self, partial(self._handle_messages, kind, flags, body))
            return
        if kind != self._expected:
            raise Malformed(f"unexpected frame type {kind}")
        if kind == HELLO:
            self.send_frame(CHALLENGE, self._acceptor.challenge(body))
            self.peer_id = self._acceptor.peer_id
            self._expected = PROOF
        else:
            welcome = self._acceptor.welcome(body, self._network.is_protected_from(self.address))
            self.introduction = self._acceptor.introduction
            self._network.introduced(self._acceptor.peer_id, self.introduction, self.address)
            if self._acceptor.peer_semantics < LIVE_SEMANTICS_MIN:
                self.transport.close()  # see `handshake.py`
                return
            self.send_frame(WELCOME, welcome)
            self.mark_authenticated()
            self._network.authenticated(self, self._acceptor.peer_id)

    def _handle_messages(self, kind: int, flags: int, body: bytes) -> None:
        if self.peer_id in self._network.replaced:
            return  # `forget_peer` closes the connection some turns later
        if kind == ANNOUNCEMENT:
            self._network.on_announcement(body)
            return
        if kind == PUBLISHED:
            self._handle_publications(flags, body)
            return
        try:
            if kind == MESSAGES:
                messages = [self._decode(body, start, end) for start, end in message_bounds(body)]
            elif kind == CHUNK:
                messages = self._add_chunk(flags, body)
            else:
                raise FrameError(f"unexpected frame type {kind}")
        except (FrameError, PeerCodecError) as error:
            self.protocol_error(error)
            return
        self.counters.messages_received += len(messages)
        self._network.last_received[self.number] = _monotonic()
        on_message = self._network.on_message
        for partition, message in messages:
            on_message(partition, message)

    def _add_chunk(self, flags: int, body: bytes) -> list[tuple[int, PeerMessage]]:
        """Join the payload of a large entry on its own. Slicing it out later would copy it."""
        head = self._head
        if head is None:
            head = self._head = single_entry_head(body)
            body = body[len(head) :]
        joined = self._joiner.add(flags, body)
        if joined is None:
            self._network.on_chunk(len(body))
            return []
        self._head = None
        return [self._decode(joined, 0, len(joined), head)]

    def _handle_publications(self, flags: int, body: bytes) -> None:
        try:
            joined = self._publication_joiner.add(flags, body)
            publications = [] if joined is None else decode_publications(joined)
        except FrameError as error:
            self.protocol_error(error)
            return
        self.counters.publications_received += len(publications)
        for channel, message in publications:
            self._network.on_publication(channel, message)

    def _decode(
        self, data: bytes, start: int, end: int, head: bytes = b""
    ) -> tuple[int, PeerMessage]:
        partition, message = (
            decode_single_entry(head, data) if head else decode_message(data, start, end)
        )
        if message.sender != self.number or message.recipient != self._network.node_number:
            raise PeerCodecError(
                f"node {self.number} sent a message of {message.sender} to {message.recipient}"
            )
        return partition, message

    def connection_lost(self, error: Exception | None) -> None:
        """Unregister the connection; reconnecting is up to the peer."""
        super().connection_lost(error)
        self._network.disconnected(self)


class PeerNetwork:
    """All links to and from peers. The node calls `flush` once at the end of each turn.

    `on_message(partition, message)`, `on_state(number, up)`, `on_announcement(body)` and
    `on_publication(channel, message)` are called from the event loop and must not raise. `secret`
    is never logged. `resolve` resolves host names. `grace_seconds` returns how long a lost link may
    take to reopen before `on_state` reports it down. `older_secrets` are accepted besides `secret`.
    `on_reopened(number)` is called when a link reopens within that time; it may have lost messages.
    `on_chunk(size)` is called for each part of a large message that is kept until the rest arrives.
    `on_removal(node_id)` is called when that peer proves that this node is no longer a member,
    or `on_takeover(node_id, survivors)` if a takeover is the cause.
    `on_introduction` gets a node id, its introduction, that of a process with the same id that is
    connected already (empty: none), and the host that it connects from. It may raise `HandshakeFailed`.
    `is_protected_from(host)` returns whether a peer there must prove a secret that is not empty.
    """

    def __init__(
        self,
        node_number: int,
        node_id: str,
        cluster_id: str,
        secret: bytes,
        on_message: Callable[[int, PeerMessage], None],
        on_state: Callable[[int, bool], None],
        queue_bytes_max: int,
        grace_seconds: Callable[[], float],
        introduction: bytes = b"",
        resolve: Resolve = socket.getaddrinfo,
        tls: PeerTls | None = None,
        older_secrets: Sequence[bytes] = (),
        *,
        on_removal: Callable[[str], None],
        on_introduction: Callable[[str, bytes, bytes, str], None],
        on_announcement: Callable[[bytes], None],
        on_publication: Callable[[bytes, bytes], object],
        fault_hook: FaultHook,
        on_reopened: Callable[[int], None] = lambda _: None,
        on_chunk: Callable[[int], None] = lambda _: None,
        on_takeover: Callable[[str, list[int]], None] = lambda *_: None,
        is_protected_from: Callable[[str], bool] = lambda _: False,
    ) -> None:
        self.node_number = node_number
        self.identity = Identity(
            node_id, cluster_id, secret, introduction=introduction, older_secrets=older_secrets
        )
        self._on_removal = on_removal
        self._on_takeover = on_takeover
        self.is_protected_from = is_protected_from
        self.on_introduction = on_introduction
        self.on_announcement = on_announcement
        self.on_publication = on_publication
        self.fault_hook = fault_hook
        self.announcement = b""  # sent to each peer when its link opens
        self.replaced: set[str] = set()  # ids of nodes that have been replaced
        # For those of them that a takeover has removed: the survivors; empty: do not tell them yet
        self.taken_over: dict[str, list[int]] = {}
        self._names = NameResolver(resolve)
        self._tls = PeerTls() if tls is None else tls
        self.on_message = on_message
        self.on_chunk = on_chunk
        self.counters = PeerCounters()
        self.refusals = RefusalLog(self.counters)
        self.links: dict[int, PeerLink] = {}  # by the peer's number
        self._on_state = on_state
        self._on_reopened = on_reopened
        self._queue_bytes_max = queue_bytes_max
        self._grace_seconds = grace_seconds
        self._unflushed: list[PeerLink] = []
        self._closing = False
        self._ports = ListeningPorts(
            accepting(lambda: AcceptedProtocol(self), self._tls), "--cluster-port or --bind"
        )
        self._accepted: dict[int, AcceptedProtocol] = {}
        self.last_received: dict[
            int, float
        ] = {}  # time of each peer's last frame, monotonic seconds
        self._unauthenticated: set[AcceptedProtocol] = set()

    def listen(self, bind: str, port: int) -> int:
        """Listen for peers on the addresses in `bind`, and return the port; 0 picks a free one.

        Raises:
            OSError: the address cannot be used.
        """
        self._ports.listen(bind.split(), port)
        return self._ports.port

    def set_peer(
        self,
        number: int,
        node_id: str,
        host: str,
        port: int,
        *others: str,
        wants_tls: bool = False,
    ) -> None:
        """Create the link to a peer, or update its address.

        `host` is resolved at each connect; `others` are fallback hosts.
        """
        link = self.links.get(number)
        if link is None:
            link = PeerLink(
                self.identity,
                self.refusals,
                self.counters,
                self._queue_bytes_max,
                lambda up: self._on_state(number, up),
                self._names,
                lambda: self.announcement,
                self._tls,
                self._grace_seconds,
                self._removed,
                lambda: self._on_reopened(number),
            )
            self.links[number] = link
        hosts = dict.fromkeys([known for known in (host, *others) if known])
        link.set_target(node_id, tuple(hosts), port, wants_tls)

    def _removed(self, witness_id: str, survivors: list[int]) -> None:
        if survivors:
            self._on_takeover(witness_id, survivors)
        else:
            self._on_removal(witness_id)

    def introduce(self, introduction: bytes) -> None:
        """Set this node's introduction; a change reopens every link."""
        if introduction != self.identity.introduction:
            self.identity.introduction = introduction
            for link in self.links.values():
                link.disconnect()

    def use_semantics(self, semantics: int) -> None:
        """Set the semantics that peers must support in future handshakes."""
        self.identity.semantics = semantics

    def announce(self, announcement: bytes) -> None:
        """Send an announcement to all peers: now, or when their links open."""
        self.announcement = announcement
        for link in self.links.values():
            link.send_announcement(announcement)

    def send_announcement(self, number: int, announcement: bytes) -> None:
        """Send an announcement to one peer, if its link is open now."""
        link = self.links.get(number)
        if link is not None:
            link.send_announcement(announcement)

    async def forget_peer(self, number: int) -> None:
        """Close both connections with a removed member, and refuse it from now on."""
        self.last_received.pop(number, None)
        link = self.links.pop(number, None)
        if link is not None:
            self._unflushed = [each for each in self._unflushed if each is not link]
            await link.close()
        accepted = self._accepted.pop(number, None)
        if accepted is not None:
            accepted.transport.abort()

    def send(self, partition: int, message: PeerMessage) -> None:
        """Queue a message for the peer with number `message.recipient`, until `flush`."""
        link = self.links.get(message.recipient)
        if link is None:
            self.counters.messages_dropped += 1
            return
        link.send(partition, message)
        self._flush_later(link)

    def publish(
        self, channel: bytes, message: bytes, recipient: int = 0, is_counted: bool = True
    ) -> None:
        """Queue a pub/sub message for one peer or, by default, for all, until `flush`."""
        encoded = encode_publication(channel, message)
        for number, link in self.links.items():
            if recipient in (0, number):
                if is_counted:
                    link.publish(encoded)
                else:
                    link.publish_uncounted(encoded)
                self._flush_later(link)

    def _flush_later(self, link: PeerLink) -> None:
        if not link.is_unflushed:
            link.is_unflushed = True
            self._unflushed.append(link)

    def connections(self) -> list[tuple[int, bool, int, int]]:
        """Return (peer, is outbound, open since, queued bytes) for each open connection."""
        dialed = [
            (number, True, link.open_since_ms, link.waiting_bytes)
            for number, link in self.links.items()
            if link.open_since_ms
        ]
        inbound = [(number, False, each.since_ms, 0) for number, each in self._accepted.items()]
        return dialed + inbound

    def flush(self) -> None:
        """Write what was queued in this turn: one write for each peer."""
        if self._unflushed:
            for link in self._unflushed:
                link.is_unflushed = False
                link.flush()
            self._unflushed.clear()

    def draining(self, seconds_max: float) -> Waits:
        """Read the backlog that peers sent while this process was paused.

        No round begins after `seconds_max`: during a slow turn, peers always send something new.
        """
        deadline = _monotonic() + seconds_max
        for _ in range(DRAIN_ROUNDS_MAX):
            received = self.counters.bytes_received
            for _ in range(2):  # one turn polls the sockets, and the next one reads them
                yield 0.0
            if self.counters.bytes_received == received or _monotonic() >= deadline:
                return

    async def close(self) -> None:
        """Close all connections; no callbacks follow."""
        self._closing = True
        self._ports.close()
        for link in self.links.values():
            await link.close()
        for accepted in [*self._unauthenticated, *self._accepted.values()]:
            accepted.transport.abort()

    # --- callbacks of inbound connections ----------------------------------------------------

    def is_peer(self, node_id: str) -> bool:
        """Return whether a node id belongs to another member.

        Raises:
            ReplacedNode: the node was a member, and has been removed or replaced.
        """
        if node_id in self.taken_over:
            refusal = TakenOverNode(node_id)
            refusal.survivors = b" ".join([b"%d" % at for at in self.taken_over[node_id]])
            if refusal.survivors:
                raise refusal
            return False
        if node_id in self.replaced:
            raise ReplacedNode(node_id)
        return any(link.node_id == node_id for link in self.links.values())

    def introduced(self, node_id: str, introduction: bytes, host: str) -> None:
        """Check the introduction of a peer that has proved that it knows the secret.

        Raises:
            HandshakeFailed: another process has the same node id.
        """
        other = b""
        for accepted in self._accepted.values():
            link = self.links.get(accepted.number)
            if link is not None and link.node_id == node_id:
                other = accepted.introduction
        self.on_introduction(node_id, introduction, other, host)

    def accepted(self, connection: AcceptedProtocol) -> None:
        """Register a new, unauthenticated connection, or abort it if there are too many."""
        if self._closing:
            connection.transport.abort()
        elif len(self._unauthenticated) >= UNAUTHENTICATED_MAX:
            self.refusals.refused(
                connection.address, "unauthenticated", "too many unauthenticated connections"
            )
            connection.transport.abort()
        self._unauthenticated.add(connection)

    def authenticated(self, connection: AcceptedProtocol, node_id: str) -> None:
        """Register an authenticated connection, and abort any older one from the same peer."""
        for number, link in self.links.items():
            if link.node_id == node_id:
                connection.number = number
                older = self._accepted.get(number)
                if older is not None:
                    older.transport.abort()
                self._unauthenticated.discard(connection)
                self._accepted[number] = connection
                link.dial_soon()  # the peer is alive
                return
        connection.transport.abort()  # the peer was removed during the handshake

    def disconnected(self, connection: AcceptedProtocol) -> None:
        """Unregister a closed inbound connection."""
        self._unauthenticated.discard(connection)
        if self._accepted.get(connection.number) is connection:
            del self._accepted[connection.number]
            link = self.links.get(connection.number)
            if link is not None and link.up is False and not self._closing:
                # A dead peer's last messages may have been read after the first report.
                self._on_state(connection.number, False)
