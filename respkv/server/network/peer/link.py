"""The outbound link to one peer: its send queues, and a send-only connection that reconnects."""

import asyncio
import contextlib
import os
from collections.abc import Callable
from typing import Final

from respkv.base.buffers import concatenate
from respkv.replication.replica.protocol.codec import PeerMessage
from respkv.server.network.peer.handshake import (
    NONCE_BYTES,
    Dialer,
    Identity,
    Malformed,
    WrongSecret,
)
from respkv.server.network.peer.protocol import (
    ANNOUNCEMENT,
    CHALLENGE,
    HELLO,
    PROOF,
    WELCOME,
    PeerCounters,
    PeerProtocol,
    RefusalLog,
    logger,
)
from respkv.server.network.peer.publish_queue import PublicationQueue
from respkv.server.network.peer.send_queue import PeerQueue
from respkv.server.network.peer.tls import PeerTls
from respkv.server.network.resolver import NameResolver
from respkv.server.network.socket_writer import SocketWriter
from respkv.server.network.tls.transport import TlsTransport

RECONNECT_SECONDS_MIN: Final = 0.01
RECONNECT_SECONDS_MAX: Final = 0.5
CONNECT_SECONDS: Final = 1.0
LOOKUP_SECONDS: Final = 1.0  # then the next host is tried; a later attempt gets the answer
WRITE_BYTES_MAX: Final = 512 << 10  # per write
# The queue is short while the link is down: most messages would be stale by the time it is up.
DOWN_QUEUE_BYTES_MAX: Final = 256 << 10


def link_grace_ms(election_timeout_ms: int) -> int:
    """Return how long a lost link may take to reopen before its peer counts as down."""
    return election_timeout_ms // 6


class DialingProtocol(PeerProtocol):
    """An outbound peer connection. After the handshake it only sends."""

    def __init__(self, link: PeerLink, address: str, peer_id: str, secret_number: int) -> None:
        super().__init__(link.identity, link.refusals, link.counters)
        self.address = address
        self.peer_id = peer_id
        self.paused = False
        self.needs_next_secret = False  # the peer has refused this one, and there is another
        self._is_last_secret = secret_number + 1 == link.identity.secret_count
        self._writer: SocketWriter | None = None
        self._link = link
        self._dialer = Dialer(link.identity, peer_id, os.urandom(NONCE_BYTES), secret_number)
        self._expected = CHALLENGE

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start the handshake."""
        super().connection_made(transport)
        self._writer = SocketWriter(transport)
        self.send_frame(HELLO, self._dialer.hello())

    def handle_frame(self, kind: int, flags: int, body: bytes) -> None:
        """Advance the handshake; after it the peer sends nothing on this connection."""
        if kind != self._expected:
            raise Malformed(f"unexpected frame type {kind}")
        if kind == CHALLENGE:
            self.send_frame(PROOF, self._dialer.proof(body))
            self._expected = WELCOME
        else:
            self._dialer.finish(body)
            self._expected = 0
            self.mark_authenticated()
            self._link.opened(self)

    def handle_refusal(self, body: bytes) -> None:
        """Abort; log the refusal, unless another secret remains to be tried."""
        if body == bytes([WrongSecret.code]) and not self._is_last_secret:
            self.needs_next_secret = True
            self.transport.abort()
            return
        super().handle_refusal(body)
        if self._dialer.proves_removal(body):
            self._link.on_removal(self.peer_id, [])
        elif survivors := self._dialer.proved_survivors(body):
            self._link.on_removal(self.peer_id, survivors)

    def send(self, parts: list[bytes]) -> None:
        """Write to the socket immediately."""
        if self._writer is not None:
            self.counters.bytes_sent += self._writer.send(concatenate(parts))

    def pause_writing(self) -> None:
        """Backpressure: leave messages in the queue, where heartbeats can overtake them."""
        self.paused = True

    def resume_writing(self) -> None:
        """Resume flushing the queue."""
        self.paused = False
        self._link.flush()

    def handshake_timed_out(self) -> None:
        """Abort without counting a refusal: a paused peer accepts connections but never replies."""
        self.transport.abort()

    def connection_lost(self, error: Exception | None) -> None:
        """Notify the link, which reconnects."""
        super().connection_lost(error)
        self._link.lost(self)


class PeerLink:
    """Maintains the outbound connection to one peer until `close`.

    A lost link stays `up` until a reconnect fails, or for `grace_seconds()`. For a new link `up` is
    None for the same period, so a peer that was never reached is reported as down too.
    """

    def __init__(
        self,
        identity: Identity,
        refusals: RefusalLog,
        counters: PeerCounters,
        queue_bytes_max: int,
        on_state: Callable[[bool], None],
        names: NameResolver,
        announcement: Callable[[], bytes],
        tls: PeerTls,
        grace_seconds: Callable[[], float],
        on_removal: Callable[[str, list[int]], None],
        on_reopened: Callable[[], None],
    ) -> None:
        self._on_reopened = on_reopened
        self.identity = identity
        self.on_removal = on_removal
        self.refusals = refusals
        self.counters = counters
        self.up: bool | None = None
        self.is_unflushed = False  # `PeerNetwork` flushes it when the turn ends
        self.queue = PeerQueue(DOWN_QUEUE_BYTES_MAX)
        self.publications = PublicationQueue(queue_bytes_max)
        self._queue_bytes_max = queue_bytes_max
        self._on_state = on_state
        self._names = names
        self._tls = tls
        self._grace_seconds = grace_seconds
        self.announcement = announcement
        self._loop = asyncio.get_running_loop()
        # Node id, hosts, port, and whether the peer requires TLS.
        self._target: tuple[str, tuple[str, ...], int, bool] = ("", (), 0, False)
        self._connection: DialingProtocol | None = None  # authenticated
        self._dialed: DialingProtocol | None = None  # the newest, perhaps not authenticated yet
        self._down_timer: asyncio.TimerHandle | None = None
        self._flush_soon = False
        self._publications_first = False  # in the next write
        self._closing = False
        self._opened_before = False
        self._dial_now = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    @property
    def node_id(self) -> str:
        """The id that the peer must have."""
        return self._target[0]

    def set_target(
        self, node_id: str, hosts: tuple[str, ...], port: int, wants_tls: bool = False
    ) -> None:
        """Set the peer's id and address. The hosts are tried in order.

        An open connection is kept if only the fallback hosts have changed.
        """
        target = (node_id, hosts, port, wants_tls)
        if target != self._target:
            known_id, known_hosts, *known = self._target
            same = (node_id, hosts[:1], [port, wants_tls]) == (known_id, known_hosts[:1], known)
            if self._connection is None or not same:
                self.disconnect()
            self._target = target
        if self._task is None:
            self._down_timer = self._loop.call_later(self._grace_seconds(), self._down)
            self._task = self._loop.create_task(self._reconnect_loop())
            self._task.add_done_callback(_report_failure)
        self.dial_soon()

    def dial_soon(self) -> None:
        """Skip the reconnect backoff, because there is evidence that the peer is up."""
        self._dial_now.set()

    def send(self, partition: int, message: PeerMessage) -> None:
        """Queue a message; if the queue is full, drop and count it."""
        if not self.queue.add(partition, message):
            self.counters.messages_dropped += 1

    def publish(self, encoded: bytes) -> None:
        """Queue a Pub/Sub message; if the queue is full or the link is down, drop and count it."""
        if self._connection is not None and self.publications.add(encoded):
            self.counters.publications_sent += 1
        else:
            self.counters.publications_dropped += 1

    def publish_uncounted(self, encoded: bytes) -> None:
        """Like `publish`, for what nodes tell each other in order with the Pub/Sub messages.

        Unless it waits behind such messages, no Raft message that is queued later overtakes it.
        """
        if self._connection is not None:
            self._publications_first |= not self.publications.bytes
            self.publications.add(encoded)

    @property
    def open_since_ms(self) -> int:
        """When the connection was opened, in Unix milliseconds; 0 if there is none."""
        return self._connection.since_ms if self._connection is not None else 0

    @property
    def waiting_bytes(self) -> int:
        """Bytes queued and not yet written."""
        return self.queue.bytes + self.publications.bytes

    def flush(self) -> None:
        """Write queued messages unless the socket is congested; one write per turn."""
        connection = self._connection
        if connection is None or connection.paused or not self.waiting_bytes:
            return
        sent_before = self.queue.messages_dequeued
        parts = self.queue.pop_frames(WRITE_BYTES_MAX)
        self.counters.messages_sent += self.queue.messages_dequeued - sent_before
        if self.publications.bytes:
            frame = self.publications.pop_frame()
            parts = frame + parts if self._publications_first else parts + frame
            self._publications_first = False
        connection.send(parts)
        if self.waiting_bytes and not connection.paused and not self._flush_soon:
            self._flush_soon = True
            self._loop.call_soon(self._flush_more)

    def _flush_more(self) -> None:
        self._flush_soon = False
        self.flush()

    def send_announcement(self, announcement: bytes) -> None:
        """Send an announcement ahead of all queued messages; send nothing if it is empty."""
        if self._connection is not None and announcement:
            self._connection.send_frame(ANNOUNCEMENT, announcement)

    async def close(self) -> None:
        """Stop reconnecting, and close the connection after its buffered data is sent."""
        self._closing = True
        if self._down_timer is not None:
            self._down_timer.cancel()
        if self._task is not None:
            self._task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._task
        if self._connection is not None:
            self._connection.transport.close()
        else:
            self.disconnect()

    def disconnect(self) -> None:
        """Abort the connection. Unless closed, the link reconnects with a new introduction."""
        if self._dialed is not None and self._dialed.transport is not None:
            self._dialed.transport.abort()

    # --- connection callbacks ----------------------------------------------------------------

    def opened(self, connection: DialingProtocol) -> None:
        """Start using a connection whose handshake has succeeded."""
        if self._closing:
            connection.transport.abort()
            return
        self._connection = connection
        self.send_announcement(self.announcement())
        self.queue.bytes_max = self._queue_bytes_max
        if self._opened_before:
            self.counters.reconnects += 1
        self._opened_before = True
        if self._down_timer is not None:
            self._down_timer.cancel()
            self._down_timer = None
        if not self.up:
            self.up = True
            self._on_state(True)
        else:
            self._on_reopened()
        self.flush()

    def lost(self, connection: DialingProtocol) -> None:
        """Handle a closed connection. Queued messages are dropped: Raft resends what it needs."""
        if connection is self._dialed:
            self._dialed = None
        if connection is not self._connection:
            return
        self._connection = None
        self.counters.messages_dropped += self.queue.messages
        self.queue.clear()
        unsent = min(self.publications.messages, self.counters.publications_sent)
        self.counters.publications_sent -= unsent
        self.counters.publications_dropped += unsent
        self.publications.clear()
        self.queue.bytes_max = DOWN_QUEUE_BYTES_MAX
        if not self._closing and self._down_timer is None:
            self._down_timer = self._loop.call_later(self._grace_seconds(), self._down)

    def _down(self) -> None:
        self._down_timer = None
        if self._connection is None and self.up is not False:
            self.up = False
            self._on_state(False)

    # --- dialing -----------------------------------------------------------------------------

    async def _reconnect_loop(self) -> None:
        delay = RECONNECT_SECONDS_MIN
        while not self._closing:
            self._dial_now.clear()
            if await self._run_connection():
                delay = 0.0  # redial at once, to learn whether the peer is still up
            elif self._down_timer is not None:
                self._down_timer.cancel()
                self._down()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(delay):  # `wait_for` may swallow a cancellation
                    await self._dial_now.wait()
            delay = min(max(delay * 2, RECONNECT_SECONDS_MIN), RECONNECT_SECONDS_MAX)

    async def _run_connection(self) -> bool:
        """Connect and wait until the connection closes; return whether it was authenticated."""
        target = self._target
        _, hosts, port, _ = target
        for host in hosts:
            try:
                async with asyncio.timeout(LOOKUP_SECONDS):
                    addresses = await self._names.addresses(host, port)
            except OSError, UnicodeError:  # TimeoutError is an OSError
                continue
            for address in addresses:
                if self._target != target:
                    return False
                if await self._run_at(host, address):
                    return True
        return False

    async def _run_at(self, host: str, address: str) -> bool:
        """Do what `_run_connection` does at one address, with each secret in turn."""
        target = self._target
        for secret_number in range(self.identity.secret_count):
            connection = await self._connect(host, address, secret_number)
            if connection is None:
                return False
            if self._closing or self._target != target:
                connection.transport.abort()  # the link was closed or retargeted meanwhile
            await connection.closed
            if not connection.needs_next_secret or self._target != target:
                return connection.authenticated
        return False

    async def _connect(self, host: str, address: str, secret_number: int) -> DialingProtocol | None:
        node_id, _, port, wants_tls = self._target
        with contextlib.suppress(OSError, TimeoutError):
            async with asyncio.timeout(max(CONNECT_SECONDS, self._grace_seconds())):
                _, made = await self._loop.create_connection(
                    lambda: self._tls.dialed(
                        self._new_protocol(host, port, node_id, secret_number), wants_tls
                    ),
                    address,
                    port,
                )
                is_secured = isinstance(made, TlsTransport)
                connection: DialingProtocol | None = made.protocol if is_secured else made
                if is_secured and connection is not None:  # None: it has closed already
                    connection.transport = made  # so it can be aborted during the TLS handshake
                return connection
        return None

    def _new_protocol(
        self, host: str, port: int, node_id: str, secret_number: int
    ) -> DialingProtocol:
        self._dialed = DialingProtocol(self, f"{host}:{port}", node_id, secret_number)
        return self._dialed


def _report_failure(dialing: asyncio.Task[None]) -> None:
    if not dialing.cancelled() and dialing.exception() is not None:
        logger.error("dialing a peer has stopped after an error", exc_info=dialing.exception())
