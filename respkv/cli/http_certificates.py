"""TLS contexts of `respkv http`: one to connect to the node, and one to serve HTTPS."""

import argparse
import signal
import ssl
import sys

from respkv.cli.connection_options import tls_context
from respkv.network.tls.client import key_pair_from_options
from respkv.network.tls.contexts import KeyPair, load_key_pair
from respkv.system import system


class HttpCertificates:
    """Holds `node_context` and `https`, each None without TLS. SIGHUP reloads the certificates.

    Raises:
        ValueError, OSError: a certificate or key file is unusable.
    """

    def __init__(self, options: argparse.Namespace) -> None:
        self.node_context = tls_context(options)
        self.https: ssl.SSLContext | None = None
        self._identities: list[tuple[ssl.SSLContext, KeyPair]] = []
        if self.node_context is not None and options.tls_cert:
            identity = key_pair_from_options("--cert", options.tls_cert, "--key", options.tls_key)
            self._identities.append((self.node_context, identity))
        if options.https_cert or options.https_key:
            self.https = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            files = ("--https-cert", options.https_cert, "--https-key", options.https_key)
            identity = key_pair_from_options(*files, "RESPKV_HTTPS_KEY_PASS")
            self._identities.append((self.https, identity))
            load_key_pair(self.https, identity)
        if system.sighup:
            signal.signal(system.sighup, self._reload)

    def _reload(self, *_: object) -> None:
        """Reload the certificate files; new connections use the new certificates."""
        for context, identity in self._identities:
            try:
                # A failure would leave a context with the new certificate and no key.
                load_key_pair(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), identity)
                load_key_pair(context, identity)
            except OSError as error:
                print(
                    f"respkv http: reload failed, keeping the previous certificate: {error}",
                    file=sys.stderr,
                )
