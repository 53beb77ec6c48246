"""The node's TLS certificates: loading, reloading, and expiry warnings."""

import asyncio
import contextlib
import logging
import os
import time
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final

from respkv.base.config import Config
from respkv.base.config.tls import TLS_PATHS
from respkv.replication.cluster.view import has_tls_links, is_multi_node
from respkv.server.network.peer.tls import PeerTls
from respkv.server.network.tls.contexts import (
    dialing_context,
    expiries_of,
    has_trusted_cas,
    named,
    server_context,
    validities_of,
)
from respkv.server.network.tls.file_versions import FileVersions, file_versions
from respkv.server.network.tls.server import TlsAcceptor

logger = logging.getLogger("respkv")

DAY_SECONDS: Final = 86_400
WARNED_DAYS: Final = 30  # warn this many days before a certificate expires
_OWN_CERTIFICATES: Final = ("tls-cert-file", "tls-client-cert-file")
_RELOAD_FAILED: Final = "cannot reload the certificates; the previous ones stay in use: %s"


class Certificates:
    """The TLS state of a node: `tls_server` for clients, and `links` for peers."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self.tls_server = TlsAcceptor()
        self.links = PeerTls()
        self.expiries: dict[str, float] = {}  # expiry by directive, in Unix seconds
        self.on_loaded: Callable[[], None] = lambda: None
        self._loaded_versions: FileVersions = {}
        self._logged_failure = ""

    def read(self) -> None:
        """Load the certificate files if TLS is enabled. Only new connections use them.

        Raises:
            OSError: a file is unusable. The previous certificates stay in use.
        """
        config, links = self._config, self.links
        context = accepting = dialing = None
        ends: dict[str, float] = {}
        versions = self._file_versions()  # first, so that a change during the load is seen later
        is_wanted = has_tls_links(config)
        if is_wanted and is_multi_node(config) and not config["tls-port"]:
            raise OSError("tls-cluster requires tls-port, where other nodes connect: set tls-port")
        if config["tls-port"] or is_wanted:
            context = server_context(config, config["tls-auth-clients"])
            if is_wanted or has_trusted_cas(config):
                dialing = dialing_context(config)
                accepting = server_context(config, "yes")
            for option in _OWN_CERTIFICATES:
                if config[option]:
                    ends[option] = min(expiries_of(named(config, option)))
            if config["tls-ca-cert-file"]:  # expired certificates in a CA bundle are harmless
                ends["tls-ca-cert-file"] = max(expiries_of(named(config, "tls-ca-cert-file")))
        self.tls_server.context, self.expiries = context, ends
        links.accepting, links.dialing, links.is_required = accepting, dialing, is_wanted
        self._loaded_versions, self._logged_failure = versions, ""
        self.warn()
        self.on_loaded()

    def reload(self) -> None:
        """Reload the certificates on SIGHUP, and log the outcome instead of raising."""
        try:
            self.read()
        except OSError as error:
            logger.error(_RELOAD_FAILED, error)
        else:
            if self.expiries:
                logger.info("certificates reloaded")

    def _reload_if_changed(self) -> None:
        """Reload changed files. A failure is retried by each call, but logged only once."""
        if not self.expiries or self._file_versions() == self._loaded_versions:
            return
        try:
            self._require_valid_now()
            self.read()
        except OSError as error:
            if str(error) != self._logged_failure:
                self._logged_failure = str(error)
                logger.error(_RELOAD_FAILED, error)
        else:
            logger.info("certificates reloaded")

    def _require_valid_now(self) -> None:
        """Raise an OSError for a certificate that clients would reject because of its dates."""
        for option in _OWN_CERTIFICATES:
            file = named(self._config, option)
            for start, end in validities_of(file)[:1] if file.value else []:
                if time.time() < start:
                    raise OSError(f"{file}: the certificate is valid only from {_date(start)}")
                if time.time() > end:
                    raise OSError(f"{file}: the certificate expired on {_date(end)}; renew it")

    def _file_versions(self) -> FileVersions:
        paths = [self._config.tls_path(option) for option in TLS_PATHS if self._config[option]]
        if directory := self._config.tls_path("tls-ca-cert-dir"):
            with contextlib.suppress(OSError, ValueError):
                paths += [os.path.join(directory, name) for name in os.listdir(directory)]
        return file_versions(paths)

    def warn(self) -> None:
        """Log a warning for each certificate that has expired or expires soon."""
        for option, expiry in self.expiries.items():
            days = (expiry - time.time()) / DAY_SECONDS
            if days > WARNED_DAYS:
                continue
            logger.warning(
                "%s %s %s: replace the certificate, and send SIGHUP to this process",
                named(self._config, option),
                "expires on" if days > 0 else "is rejected by clients, because it expired on",
                _date(expiry),
            )

    async def watch(self) -> None:
        """Follow `tls-auto-reload-interval`, and repeat the expiry warnings once a day."""
        seconds = 0
        while True:
            await asyncio.sleep(1)
            seconds += 1
            interval: int = self._config["tls-auto-reload-interval"]
            if interval and seconds % interval == 0:
                self._reload_if_changed()
            if seconds % DAY_SECONDS == 0:
                self.warn()


def _date(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%d %H:%M UTC")
