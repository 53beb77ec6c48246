"""The certificates of `respkv http`: one for its node, and one for those who ask here."""

import argparse
import signal
import ssl
import sys

from respkv.cli.access import tls_of
from respkv.network.tls.client import own_files
from respkv.network.tls.contexts import Own, show
from respkv.system import system


class HttpCertificates:
    """`to_node` and `https` are contexts, None where there is no TLS; SIGHUP reads files again.

    Raises:
        ValueError, OSError: a file cannot be used.
    """

    def __init__(self, options: argparse.Namespace) -> None:
        self.to_node = tls_of(options)
        self.https: ssl.SSLContext | None = None
        self._shown: list[tuple[ssl.SSLContext, Own]] = []
        if self.to_node is not None and options.tls_cert:
            own = own_files("--cert", options.tls_cert, "--key", options.tls_key)
            self._shown.append((self.to_node, own))
        if options.https_cert or options.https_key:
            self.https = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            files = ("--https-cert", options.https_cert, "--https-key", options.https_key)
            own = own_files(*files, "RESPKV_HTTPS_KEY_PASS")
            self._shown.append((self.https, own))
            show(self.https, own)
        if system.hang_up:
            signal.signal(system.hang_up, self._read_again)

    def _read_again(self, *_: object) -> None:
        """Use what is in the files now for all later connections."""
        for context, own in self._shown:
            try:
                show(context, own)
            except OSError as error:
                print(f"respkv http: the certificate is that from before: {error}", file=sys.stderr)
