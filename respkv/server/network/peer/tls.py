"""TLS on peer links, which can be enabled node by node in a running cluster.

A node that requires TLS dials with it and accepts nothing else. Its peers learn this from its
introduction, and from then on dial it with TLS if they have certificates. A node that does not
require TLS accepts both.
"""

import ssl
from collections.abc import Callable
from typing import Any, Final

from respkv.server.network.peer.protocol import HANDSHAKE_SECONDS, TLS_RECORD, PeerProtocol
from respkv.server.network.tls.server import reason_of, with_advice
from respkv.server.network.tls.transport import TlsTransport

ADVICE: Final = {
    "certificate verify failed": (
        "the peer's certificate has expired, or is not signed by a CA in tls-ca-cert-file or "
        "tls-ca-cert-dir"
    ),
    "connection closed by the other side": (
        "this is normal while the peer starts or stops. If it runs and stays unreachable, "
        "it has no certificate: set tls-cert-file there"
    ),
    "tlsv1 alert unknown ca": "the peer does not trust the CA of this node's certificate",
    "sslv3 alert certificate expired": "this node's certificate has expired",
}


class PeerTls:
    """The TLS contexts for peer links; both are None if the node has no certificate."""

    def __init__(self) -> None:
        self.is_required = False  # tls-cluster
        self.accepting: ssl.SSLContext | None = None
        self.dialing: ssl.SSLContext | None = None

    def dialed(self, protocol: PeerProtocol, peer_wants_it: bool) -> Any:
        """Return the protocol for an outbound connection, with TLS if either side requires it."""
        if self.dialing is None or not (self.is_required or peer_wants_it):
            return protocol
        return _secured(protocol, self.dialing, protocol, is_server=False)


class TlsDetector:
    """Inspects the first byte of an inbound peer connection to choose TLS or plaintext."""

    def __init__(self, protocol: PeerProtocol, tls: PeerTls) -> None:
        self._protocol = protocol
        self._tls = tls
        self._transport: Any = None

    def connection_made(self, transport: Any) -> None:
        """Start the peer handshake timeout."""
        self._transport = transport
        self._protocol.connection_made(transport)

    def data_received(self, data: bytes) -> None:
        """Install the TLS transport or the plain protocol, or refuse a plaintext connection."""
        transport, protocol, context = self._transport, self._protocol, self._tls.accepting
        if transport.is_closing():
            return
        if data[0] == TLS_RECORD and context is not None:
            secured = _secured(protocol, context, _TransportUpgrade(protocol), is_server=True)
            transport.set_protocol(secured)
            secured.connection_made(transport)
            secured.data_received(data)
        elif self._tls.is_required:
            protocol.refusals.refused(
                protocol.address,
                "no TLS",
                "the peer connected without TLS: set tls-cluster yes there as well",
            )
            transport.abort()
        else:
            transport.set_protocol(protocol)
            protocol.data_received(data)

    def eof_received(self) -> None:
        """Let the transport close the connection."""

    def connection_lost(self, error: Exception | None) -> None:
        """Report a connection that closed before it sent anything."""
        self._protocol.connection_lost(error)

    def pause_writing(self) -> None:
        """Do nothing: no data is written at this stage."""

    def resume_writing(self) -> None:
        """Do nothing: no data is written at this stage."""


class _TransportUpgrade:
    """Moves an already connected protocol onto the TLS transport after the TLS handshake."""

    def __init__(self, protocol: PeerProtocol) -> None:
        self._protocol = protocol

    def connection_made(self, transport: TlsTransport) -> None:
        self._protocol.transport = transport
        transport.protocol = self._protocol


def _secured(
    peer: PeerProtocol, context: ssl.SSLContext, protocol: Any, is_server: bool
) -> TlsTransport:
    def failed(host: str, error: OSError) -> None:
        is_silent = isinstance(error, TimeoutError)  # the peer may be paused
        if not is_silent and not (is_server and isinstance(error, ConnectionResetError)):
            reason = reason_of(error)
            message = f"TLS: {with_advice(reason, ADVICE)}"
            peer.refusals.refused(peer.address or host, reason, message)
        peer.connection_lost(error)

    return TlsTransport(protocol, context, failed, is_server, HANDSHAKE_SECONDS)


def accepting(protocol: Callable[[], PeerProtocol], tls: PeerTls) -> Callable[[], Any]:
    """Return the protocol factory for inbound peer connections."""
    return lambda: protocol() if tls.accepting is None else TlsDetector(protocol(), tls)
