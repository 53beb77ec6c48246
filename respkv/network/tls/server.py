"""Where connections come in with TLS: the certificate in use, and who could not come in."""

import asyncio
import logging
import ssl
import time
from collections.abc import Callable, Mapping
from typing import Any, Final

from respkv.network.tls.handshake_queue import Handshakes
from respkv.network.tls.transport import TlsTransport

logger = logging.getLogger("respkv")

SILENT_SECONDS: Final = 60.0  # between log lines of one reason
ADVICE: Final = {
    "peer did not return a certificate": (
        "it has to show one, or set tls-auth-clients to optional or no"
    ),
    "certificate verify failed": (
        "its certificate has expired, or is of no authority in tls-ca-cert-file and tls-ca-cert-dir"
    ),
    "http request": "it speaks HTTP without TLS",
    "wrong version number": "it speaks without TLS; port is for that",
    "unsupported protocol": "it knows none of tls-protocols",
    "no shared cipher": "it knows none of tls-ciphers",
    "tlsv1 alert unknown ca": "it does not know the authority of tls-cert-file",
    "sslv3 alert certificate expired": "tls-cert-file has expired",
}


class TlsDoor:
    """A new `context` holds for all connections that come later."""

    def __init__(self) -> None:
        self.context: ssl.SSLContext | None = None
        self._handshakes = Handshakes()
        self._logged: dict[str, float] = {}  # reasons: when they were logged last

    def leading_to(self, factory: Callable[[], Any]) -> Callable[[], asyncio.BaseProtocol]:
        """Return the same factory of protocols for connections with TLS."""

        def protocol() -> Any:
            if self.context is None:  # TLS has been switched off since the connection was accepted
                raise ConnectionAbortedError("there is no TLS any more")
            return TlsTransport(
                factory(), self.context, self._turned_away, handshakes=self._handshakes
            )

        return protocol

    def _turned_away(self, host: str, error: OSError) -> None:
        """Say why, once a minute for each reason."""
        if isinstance(error, ConnectionResetError):
            return  # as those do who only look whether a port is open
        reason = reason_of(error)
        now = time.monotonic()
        if now - self._logged.get(reason, -SILENT_SECONDS) >= SILENT_SECONDS:
            self._logged[reason] = now
            logger.warning("TLS with a client at %s failed: %s", host, advised(reason, ADVICE))


def reason_of(error: OSError) -> str:
    """Return why a handshake has failed, in OpenSSL's words."""
    reason = getattr(error, "reason", None)
    return str(reason or error).lower().replace("_", " ")


def advised(reason: str, advice: Mapping[str, str]) -> str:
    """Return a reason with what to do about it, if that is known."""
    return f"{reason}; {advice[reason]}" if reason in advice else reason
