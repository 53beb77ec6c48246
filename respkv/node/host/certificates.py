"""The certificates in use: read when they are told to be, and watched until they expire."""

import asyncio
import logging
import time
from datetime import UTC, datetime
from typing import Final

from respkv.cluster.view import has_others, has_tls_links
from respkv.config import Config
from respkv.network.peer.tls import PeerTls
from respkv.network.tls.contexts import (
    dialing_context,
    expiries_of,
    has_authorities,
    named,
    server_context,
)
from respkv.network.tls.server import TlsDoor

logger = logging.getLogger("respkv")

DAY_SECONDS: Final = 86_400
WARNED_DAYS: Final = 30  # before a certificate expires


class Certificates:
    """`door` is for clients, `links` for other nodes; `ends` says when each option's expires."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self.door = TlsDoor()
        self.links = PeerTls()
        self.ends: dict[str, float] = {}  # Unix seconds

    def read(self) -> None:
        """Read the files anew, if TLS is switched on; later connections use what is in them.

        Raises:
            OSError: one cannot be used; the text says why, and what was in use stays so.
        """
        config, links = self._config, self.links
        context = accepting = dialing = None
        ends: dict[str, float] = {}
        is_wanted = has_tls_links(config)
        if is_wanted and has_others(config) and not config["tls-port"]:
            raise OSError("tls-cluster: other nodes ask at tls-port, and there is none: name one")
        if config["tls-port"] or is_wanted:
            context = server_context(config, config["tls-auth-clients"])
            if is_wanted or has_authorities(config):
                dialing = dialing_context(config)
                accepting = server_context(config, "yes")
            for option in ("tls-cert-file", "tls-client-cert-file"):
                if config[option]:
                    ends[option] = min(expiries_of(named(config, option)))
            if config["tls-ca-cert-file"]:  # of several, those that have expired do no harm
                ends["tls-ca-cert-file"] = max(expiries_of(named(config, "tls-ca-cert-file")))
        self.door.context, self.ends = context, ends
        links.accepting, links.dialing, links.is_wanted = accepting, dialing, is_wanted
        self.warn()

    def read_again(self) -> None:
        """Do the same at a signal: there is nobody to tell but the log."""
        try:
            self.read()
        except OSError as error:
            logger.error("the certificates are those from before: %s", error)
        else:
            if self.ends:
                logger.info("the certificates have been read again")

    def warn(self) -> None:
        """Log which certificates expire soon, or have expired."""
        for option, end in self.ends.items():
            days = (end - time.time()) / DAY_SECONDS
            if days > WARNED_DAYS:
                continue
            date = datetime.fromtimestamp(end, UTC).strftime("%Y-%m-%d %H:%M UTC")
            logger.warning(
                "%s %s %s: put a new certificate there, and send this process SIGHUP",
                named(self._config, option),
                "expires on" if days > 0 else "is refused by clients, as it expired on",
                date,
            )

    async def watch(self) -> None:
        """Warn once a day."""
        while True:
            await asyncio.sleep(DAY_SECONDS)
            self.warn()
