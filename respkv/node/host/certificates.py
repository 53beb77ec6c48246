"""The node's TLS certificates: loading, reloading on request, and expiry warnings."""

import asyncio
import logging
import time
from datetime import UTC, datetime
from typing import Final

from respkv.cluster.view import has_tls_links, is_multi_node
from respkv.config import Config
from respkv.network.peer.tls import PeerTls
from respkv.network.tls.contexts import (
    dialing_context,
    expiries_of,
    has_trusted_cas,
    named,
    server_context,
)
from respkv.network.tls.server import TlsAcceptor

logger = logging.getLogger("respkv")

DAY_SECONDS: Final = 86_400
WARNED_DAYS: Final = 30  # warn this many days before a certificate expires


class Certificates:
    """The TLS state of a node: `tls_server` for clients, and `links` for peers."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self.tls_server = TlsAcceptor()
        self.links = PeerTls()
        self.expiries: dict[str, float] = {}  # expiry by directive, in Unix seconds

    def read(self) -> None:
        """Load the certificate files if TLS is enabled. Only new connections use them.

        Raises:
            OSError: a file is unusable. The previous certificates stay in use.
        """
        config, links = self._config, self.links
        context = accepting = dialing = None
        ends: dict[str, float] = {}
        is_wanted = has_tls_links(config)
        if is_wanted and is_multi_node(config) and not config["tls-port"]:
            raise OSError("tls-cluster requires tls-port, where other nodes connect: set tls-port")
        if config["tls-port"] or is_wanted:
            context = server_context(config, config["tls-auth-clients"])
            if is_wanted or has_trusted_cas(config):
                dialing = dialing_context(config)
                accepting = server_context(config, "yes")
            for option in ("tls-cert-file", "tls-client-cert-file"):
                if config[option]:
                    ends[option] = min(expiries_of(named(config, option)))
            if config["tls-ca-cert-file"]:  # expired certificates in a CA bundle are harmless
                ends["tls-ca-cert-file"] = max(expiries_of(named(config, "tls-ca-cert-file")))
        self.tls_server.context, self.expiries = context, ends
        links.accepting, links.dialing, links.is_required = accepting, dialing, is_wanted
        self.warn()

    def reload(self) -> None:
        """Reload the certificates on SIGHUP, and log the outcome instead of raising."""
        try:
            self.read()
        except OSError as error:
            logger.error("cannot reload the certificates; the previous ones stay in use: %s", error)
        else:
            if self.expiries:
                logger.info("certificates reloaded")

    def warn(self) -> None:
        """Log a warning for each certificate that has expired or expires soon."""
        for option, expiry in self.expiries.items():
            days = (expiry - time.time()) / DAY_SECONDS
            if days > WARNED_DAYS:
                continue
            date = datetime.fromtimestamp(expiry, UTC).strftime("%Y-%m-%d %H:%M UTC")
            logger.warning(
                "%s %s %s: replace the certificate, and send SIGHUP to this process",
                named(self._config, option),
                "expires on" if days > 0 else "is rejected by clients, because it expired on",
                date,
            )

    async def watch(self) -> None:
        """Repeat the expiry warnings once a day."""
        while True:
            await asyncio.sleep(DAY_SECONDS)
            self.warn()
