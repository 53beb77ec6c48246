"""TLS contexts of `respkv http`: one to connect to the node, and one to serve HTTPS."""

import argparse
import signal
import ssl
import sys

from respkv.base.system import system
from respkv.cli.connection_options import tls_context
from respkv.server.network.tls.client import key_pair_from_options
from respkv.server.network.tls.contexts import load_key_pair
from respkv.tools.remote.reloading_tls import ReplaceableContext


def _https_context(options: argparse.Namespace) -> ssl.SSLContext | None:
    if not (options.https_cert or options.https_key):
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    files = ("--https-cert", options.https_cert, "--https-key", options.https_key)
    load_key_pair(context, key_pair_from_options(*files, "RESPKV_HTTPS_KEY_PASS"))
    return context


class HttpCertificates:
    """Holds `node_context` and `https`, each None without TLS. SIGHUP reloads all their files.

    Raises:
        ValueError, OSError: a certificate or key file is unusable.
    """

    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self.node_context, self.https = [
            ReplaceableContext(each) if each else None for each in self._load()
        ]
        if system.sighup:
            signal.signal(system.sighup, self._reload)

    def _load(self) -> tuple[ssl.SSLContext | None, ssl.SSLContext | None]:
        return tls_context(self._options), _https_context(self._options)

    def _reload(self, *_: object) -> None:
        """Replace both contexts for new connections, or neither."""
        try:
            loaded = self._load()
        except (OSError, ValueError) as error:
            print(
                f"respkv http: reload failed, keeping the previous certificate: {error}",
                file=sys.stderr,
            )
            return
        for replaceable, context in zip((self.node_context, self.https), loaded, strict=True):
            if replaceable is not None and context is not None:
                replaceable.context = context
