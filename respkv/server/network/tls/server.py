"""Server-side TLS for clients: the current context, and logging of failed handshakes."""

import asyncio
import logging
import ssl
import time
from collections.abc import Callable, Mapping
from typing import Any, Final

from respkv.server.network.tls.handshake_queue import HandshakeQueue
from respkv.server.network.tls.transport import TlsTransport

logger = logging.getLogger("respkv")

LOG_INTERVAL_SECONDS: Final = 60.0  # between log lines with the same reason
ADVICE: Final = {
    "peer did not return a certificate": (
        "the client must present one, or set tls-auth-clients to optional or no"
    ),
    "certificate verify failed": (
        "the client's certificate has expired, or is not signed by a CA in tls-ca-cert-file or "
        "tls-ca-cert-dir"
    ),
    "http request": "the client sent plain HTTP",
    "wrong version number": (
        "the client connected without TLS; plaintext clients must use port, not tls-port"
    ),
    "unsupported protocol": "the client supports none of tls-protocols",
    "no shared cipher": "the client supports none of tls-ciphers",
    "tlsv1 alert unknown ca": "the client does not trust the CA of tls-cert-file",
    "sslv3 alert certificate expired": "tls-cert-file has expired",
}


class TlsAcceptor:
    """Accepts TLS connections. Replacing `context` affects only later connections."""

    def __init__(self) -> None:
        self.context: ssl.SSLContext | None = None
        self._handshakes = HandshakeQueue()
        self._logged: dict[str, float] = {}  # reason → when it was last logged

    def wrap_factory(self, factory: Callable[[], Any]) -> Callable[[], asyncio.BaseProtocol]:
        """Wrap a protocol factory so that its connections use TLS."""

        def protocol() -> Any:
            if self.context is None:  # TLS was disabled after the connection was accepted
                raise ConnectionAbortedError("TLS has been disabled")
            return TlsTransport(
                factory(), self.context, self._log_failure, handshakes=self._handshakes
            )

        return protocol

    def _log_failure(self, host: str, error: OSError) -> None:
        """Log a failed handshake, at most once a minute for each reason."""
        if isinstance(error, ConnectionResetError):
            return  # port scans and TCP health checks do this
        reason = reason_of(error)
        now = time.monotonic()
        if now - self._logged.get(reason, -LOG_INTERVAL_SECONDS) >= LOG_INTERVAL_SECONDS:
            self._logged[reason] = now
            logger.warning("TLS with a client at %s failed: %s", host, with_advice(reason, ADVICE))


def reason_of(error: OSError) -> str:
    """Return OpenSSL's reason for a failed handshake, in lower case."""
    reason = getattr(error, "reason", None)
    return str(reason or error).lower().replace("_", " ")


def with_advice(reason: str, advice: Mapping[str, str]) -> str:
    """Return a reason followed by its advice, if there is any."""
    return f"{reason}; {advice[reason]}" if reason in advice else reason
