"""Client-side TLS for the command-line tools and MIGRATE."""

import os
import ssl
from typing import Final

from respkv.server.network.tls.contexts import KeyPair, OptionValue, load_key_pair, load_trusted_cas
from respkv.server.network.tls.server import reason_of, with_advice

# Advice for each handshake failure, keyed by `reason_of`.
ADVICE: Final = {
    "tlsv13 alert certificate required": (
        "the server requires a client certificate: use --cert and --key"
    ),
    "sslv3 alert handshake failure": (
        "the server may require a client certificate (--cert and --key), or other protocols or "
        "ciphers"
    ),
    "tlsv1 alert unknown ca": "the server does not trust the CA of --cert",
    "sslv3 alert certificate expired": "--cert has expired: renew it",
    "wrong version number": (
        "that port does not use TLS: omit --tls, or connect to the server's tls-port"
    ),
}


def client_context(cacert: str, cacert_dir: str, cert: str, key: str) -> ssl.SSLContext:
    """Return the context for --cacert, --cacertdir, --cert and --key, as in redis-cli.

    With --cacert any certificate signed by that CA is trusted, without a host name check: cluster
    nodes are contacted at addresses that their certificates need not list. Without --cacert the
    certificate must match the host and be signed by a CA in the system trust store.

    Raises:
        OSError: one of the files cannot be used.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if cacert or cacert_dir:
        context.check_hostname = False
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # --cacert may be the server's own
        load_trusted_cas(
            context, OptionValue("--cacert", cacert), OptionValue("--cacertdir", cacert_dir)
        )
    else:
        context.load_default_certs()
    if cert or key:
        load_key_pair(context, key_pair_from_options("--cert", cert, "--key", key))
    return context


def key_pair_from_options(
    cert_option: str,
    cert: str,
    key_option: str,
    key: str,
    variable: str = "RESPKV_TLS_KEY_FILE_PASS",
) -> KeyPair:
    """Return the certificate and key options, with the key's password from the environment."""
    password = OptionValue(variable, os.environ.get(variable, ""))
    return KeyPair(OptionValue(cert_option, cert), OptionValue(key_option, key), password)


def failure_of(error: ssl.SSLError) -> str:
    """Return why the TLS handshake with a server failed, with advice."""
    if isinstance(error, ssl.SSLCertVerificationError):
        detail = error.verify_message.rstrip(".")
        if "expired" in detail:
            return f"{detail}: renew the server's certificate"
        return f"the server's certificate is not trusted ({detail}): specify its CA with --cacert"
    return with_advice(reason_of(error), ADVICE)
