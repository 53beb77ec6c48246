"""TLS on the links between nodes, which can be switched on node by node while the cluster runs.

A node that wants TLS dials with it, and accepts nothing else. Its peers learn that with its
introduction, and dial it with TLS from then on, if they have certificates. A node that does not want
it accepts both.
"""

import ssl
from collections.abc import Callable
from typing import Any, Final

from respkv.network.peer.protocol import HANDSHAKE_SECONDS, TLS_RECORD, PeerProtocol
from respkv.network.tls.server import advised, reason_of
from respkv.network.tls.transport import TlsTransport

ADVICE: Final = {
    "certificate verify failed": (
        "its certificate has expired, or is of no authority in tls-ca-cert-file and tls-ca-cert-dir"
    ),
    "it hung up": "if it goes on running, it has no certificates: give it some (tls-cert-file)",
    "tlsv1 alert unknown ca": "it does not know the authority of this node's certificate",
    "sslv3 alert certificate expired": "this node's certificate has expired",
}


class PeerTls:
    """The certificates in use; both contexts are None while there are none."""

    def __init__(self) -> None:
        self.is_wanted = False  # tls-cluster
        self.accepting: ssl.SSLContext | None = None
        self.dialing: ssl.SSLContext | None = None

    def dialed(self, protocol: PeerProtocol, peer_wants_it: bool) -> Any:
        """Return the protocol for a new connection to a peer, with TLS if one of the two wants it."""
        if self.dialing is None or not (self.is_wanted or peer_wants_it):
            return protocol
        return _secured(protocol, self.dialing, protocol, is_server=False)


class FirstBytes:
    """A connection of a peer, until it has shown whether it speaks TLS."""

    def __init__(self, protocol: PeerProtocol, tls: PeerTls) -> None:
        self._protocol = protocol
        self._tls = tls
        self._transport: Any = None

    def connection_made(self, transport: Any) -> None:
        """The time to say who it is begins now."""
        self._transport = transport
        self._protocol.connection_made(transport)

    def data_received(self, data: bytes) -> None:
        """Leave the connection to those who understand it."""
        transport, protocol, context = self._transport, self._protocol, self._tls.accepting
        if transport.is_closing():
            return
        if data[0] == TLS_RECORD and context is not None:
            secured = _secured(protocol, context, _Switch(protocol), is_server=True)
            transport.set_protocol(secured)
            secured.connection_made(transport)
            secured.data_received(data)
        elif self._tls.is_wanted:
            protocol.refusals.refused(
                protocol.address,
                "no TLS",
                "it speaks without TLS: set tls-cluster yes there as well",
            )
            transport.abort()
        else:
            transport.set_protocol(protocol)
            protocol.data_received(data)

    def eof_received(self) -> None:
        """It hangs up: so does this side."""

    def connection_lost(self, error: Exception | None) -> None:
        """It said nothing."""
        self._protocol.connection_lost(error)

    def pause_writing(self) -> None:
        """Nothing is written yet."""

    def resume_writing(self) -> None:
        """Nothing is written yet."""


class _Switch:
    """Gives a protocol that knows of its connection already another transport."""

    def __init__(self, protocol: PeerProtocol) -> None:
        self._protocol = protocol

    def connection_made(self, transport: TlsTransport) -> None:
        self._protocol.transport = transport
        transport.protocol = self._protocol


def _secured(
    peer: PeerProtocol, context: ssl.SSLContext, protocol: Any, is_server: bool
) -> TlsTransport:
    def failed(host: str, error: OSError) -> None:
        is_silent = isinstance(error, TimeoutError)  # perhaps it is suspended
        if not is_silent and not (is_server and isinstance(error, ConnectionResetError)):
            reason = reason_of(error)
            text = f"TLS: {advised(reason, ADVICE)}"
            peer.refusals.refused(peer.address or host, reason, text)
        peer.connection_lost(error)

    return TlsTransport(protocol, context, failed, is_server, HANDSHAKE_SECONDS)


def accepting(protocol: Callable[[], PeerProtocol], tls: PeerTls) -> Callable[[], Any]:
    """Return the factory of protocols for connections that peers open."""
    return lambda: protocol() if tls.accepting is None else FirstBytes(protocol(), tls)
