"""Base protocol of peer connections: frame parsing, refusals and the handshake timeout.

A connection is read in slices of at most 256 KiB, one per turn. Client sockets are polled between
slices, so a peer that floods this node cannot starve them.
"""

import asyncio
import logging
import socket
import sys
import time
from typing import Any, Final

from respkv import __version__
from respkv.base.errors import FrameError, PeerCodecError
from respkv.base.semantics import LIVE_SEMANTICS_MIN, TOO_OLD
from respkv.data.wire.frames import FrameSplitter, pack_frame
from respkv.server.network.addresses import remote_address
from respkv.server.network.peer.handshake import (
    REASONS,
    HandshakeFailed,
    Identity,
    Malformed,
    WrongVersion,
)

logger = logging.getLogger("respkv")

HELLO: Final = 1  # frame types of the handshake
CHALLENGE: Final = 2
PROOF: Final = 3
WELCOME: Final = 4
REFUSAL: Final = 5
ANNOUNCEMENT: Final = 6  # after the handshake: small, infrequent node-level updates

TLS_RECORD: Final = 0x16  # the first byte of a TLS handshake; no frame starts with it
WANTS_TLS: Final = "the peer requires TLS: give this node a certificate (tls-cert-file)"
SLICE_BYTES: Final = 128 << 10  # loops read up to 256 KiB at a time
UNSENT_BYTES_MAX: Final = 256 << 10  # kernel and transport buffers, before backpressure
_TCP_NOTSENT_LOWAT: Final = 25  # a Python that was built for an old glibc lacks the name
HANDSHAKE_BYTES_MAX: Final = 4096  # frame size limit until the other side is authenticated
HANDSHAKE_SECONDS: Final = 2.0
# Timeout for one frame. A corrupted length is detected only at the frame's end, which would take
# minutes if only heartbeats arrive.
FRAME_SECONDS: Final = 10.0
# TCP_USER_TIMEOUT: drop a connection whose data stays unacknowledged this long. After a network
# partition heals, a new connection is then used, not one whose retransmissions have backed off to
# minutes.
UNACKNOWLEDGED_MS_MAX: Final = 3_000
KEEPALIVE_SECONDS: Final = 5  # for the side that only reads

REFUSALS_REMEMBERED_MAX: Final = 1_024


class PeerCounters:
    """Peer link statistics for INFO."""

    def __init__(self) -> None:
        self.bytes_sent = 0
        self.bytes_received = 0
        self.messages_sent = 0
        self.messages_received = 0
        self.messages_dropped = 0  # queue full or link lost; Raft resends them
        self.publications_sent = 0  # counted once per peer
        self.publications_received = 0
        self.publications_dropped = 0  # queue full or link down; never resent
        self.reconnects = 0  # links that came up again
        self.refused = 0  # connections that either side has refused


class RefusalLog:
    """Counts refusals and logs each (address, reason) once."""

    def __init__(self, counters: PeerCounters) -> None:
        self._counters = counters
        self._logged: set[tuple[str, str]] = set()

    def refused(self, address: str, reason: str, message: str) -> None:
        """Count a connection that either side refused, and log it the first time."""
        self._counters.refused += 1
        if (address, reason) not in self._logged:
            if len(self._logged) >= REFUSALS_REMEMBERED_MAX:
                self._logged.clear()
            self._logged.add((address, reason))
            logger.warning("peer connection with %s refused: %s", address, message)


class PeerProtocol:
    """A duck-typed asyncio protocol; the two directions implement `handle_frame`."""

    def __init__(self, identity: Identity, refusals: RefusalLog, counters: PeerCounters) -> None:
        self.identity = identity
        self.refusals = refusals
        self.counters = counters
        self.address = ""  # for the log; inbound connections omit the ephemeral port
        self.peer_id = ""  # unproven until `authenticated`
        self.authenticated = False
        self.since_ms = 0  # connect time, Unix milliseconds
        self.transport: Any = None
        self._loop = asyncio.get_running_loop()
        self._splitter = FrameSplitter(HANDSHAKE_BYTES_MAX)
        self._frameless_since = 0.0  # since when a frame is incomplete; 0: none is
        self._deadline: asyncio.TimerHandle | None = None
        self.closed: asyncio.Future[None] = self._loop.create_future()

    def connection_made(self, transport: Any) -> None:
        """Set the socket options and start the handshake timeout."""
        self.transport = transport
        self.since_ms = int(time.time() * 1000)
        if not self.address:
            self.address = remote_address(transport)[0]
        connected = transport.get_extra_info("socket")
        connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connected.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in (
            ("TCP_KEEPIDLE", KEEPALIVE_SECONDS),
            ("TCP_KEEPINTVL", KEEPALIVE_SECONDS),
            ("TCP_USER_TIMEOUT", UNACKNOWLEDGED_MS_MAX),
        ):
            if hasattr(socket, name):  # Linux
                connected.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        if sys.platform == "linux":
            connected.setsockopt(socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT, UNSENT_BYTES_MAX)
        transport.set_write_buffer_limits(high=UNSENT_BYTES_MAX)
        self._deadline = self._loop.call_later(HANDSHAKE_SECONDS, self.handshake_timed_out)

    def data_received(self, data: bytes) -> None:
        """Parse and handle frames; after a large read, pause reading until the next turn."""
        if self.transport.is_closing():
            return
        self.counters.bytes_received += len(data)
        if len(data) >= SLICE_BYTES:
            # Otherwise libuv reads up to 32 more times before it polls any other socket.
            self.transport.pause_reading()
            self._loop.call_soon(self._resume_reading)
        try:
            frames = self._splitter.feed(data)
        except FrameError as error:
            wants_tls = data[0] == TLS_RECORD and not self.authenticated
            self.protocol_error(FrameError(WANTS_TLS) if wants_tls else error)
            return
        if frames:
            self._frameless_since = 0.0
        elif not self._frameless_since:
            self._frameless_since = time.monotonic()
        elif time.monotonic() - self._frameless_since > FRAME_SECONDS:
            self.protocol_error(FrameError("timed out waiting for the end of a frame"))
        for kind, flags, body in frames:
            try:
                if kind == REFUSAL and not self.authenticated:
                    self.handle_refusal(body)
                else:
                    self.handle_frame(kind, flags, body)
            except HandshakeFailed as refusal:
                self.refuse(refusal)
            if self.transport.is_closing():
                return

    def eof_received(self) -> None:
        """Let the transport close the connection."""

    def pause_writing(self) -> None:
        """Handle a full write buffer; nothing to do by default."""

    def resume_writing(self) -> None:
        """Handle a drained write buffer; nothing to do by default."""

    def handle_frame(self, kind: int, flags: int, body: bytes) -> None:
        """Handle one frame.

        Raises:
            HandshakeFailed: the handshake failed.
        """
        raise NotImplementedError

    def connection_lost(self, error: Exception | None) -> None:
        """Resolve the `closed` future."""
        self._cancel_deadline()
        if not self.closed.done():
            self.closed.set_result(None)

    def send_frame(self, kind: int, body: bytes) -> None:
        """Write one small handshake or announcement frame immediately."""
        frame = pack_frame(kind, 0, body)
        self.counters.bytes_sent += len(frame)
        self.transport.write(frame)

    def mark_authenticated(self) -> None:
        """Mark the connection authenticated, and lift the handshake's size and time limits."""
        self.authenticated = True
        self._splitter = FrameSplitter()
        self._cancel_deadline()

    def refuse(self, refusal: HandshakeFailed) -> None:
        """Send the refusal code and close the connection."""
        self.refusals.refused(self.address, refusal.reason, str(refusal))
        self.send_frame(REFUSAL, bytes([refusal.code]) + refusal.signature)
        self.transport.close()

    def handle_refusal(self, body: bytes) -> None:
        """Log a REFUSAL frame from the other side, and abort."""
        code = body[0] if body else 0
        reason = REASONS.get(code, "unknown reason")
        message = f"the peer replied '{reason}'"
        if code == WrongVersion.code and self.identity.semantics == LIVE_SEMANTICS_MIN:
            message = f"{reason}: node {self.peer_id} {TOO_OLD}"
        elif code == WrongVersion.code:
            message = (
                f"{reason}: node {self.peer_id} does not know semantics {self.identity.semantics}, "
                f"which this cluster uses; install respkv {__version__} there, or a later release"
            )
        self.refusals.refused(self.address, f"theirs {reason}", message)
        self.transport.abort()

    def handshake_timed_out(self) -> None:
        """Abort a connection whose handshake has timed out."""
        late = Malformed(f"not finished in {HANDSHAKE_SECONDS:g} s")
        self.refusals.refused(self.address, late.reason, str(late))
        self.transport.abort()

    def protocol_error(self, error: FrameError | PeerCodecError) -> None:
        """Abort after a protocol error, without a reply."""
        self.refusals.refused(self.address, type(error).__name__, str(error))
        self.transport.abort()

    def _resume_reading(self) -> None:
        if not self.transport.is_closing():
            self.transport.resume_reading()

    def _cancel_deadline(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None
