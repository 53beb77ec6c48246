"""TLS for those who connect to a server as its clients do: the tools, and MIGRATE."""

import os
import ssl
from typing import Final

from respkv.network.tls.contexts import Named, Own, believe, show
from respkv.network.tls.server import advised, reason_of

# What to do about what the other side says, in the words of `reason_of`.
ADVICE: Final = {
    "tlsv13 alert certificate required": "it wants a certificate: name yours with --cert and --key",
    "sslv3 alert handshake failure": (
        "it may want a certificate (--cert and --key), or other protocols and ciphers"
    ),
    "tlsv1 alert unknown ca": "it does not know the authority of --cert",
    "sslv3 alert certificate expired": "--cert has expired: have a new one made",
    "wrong version number": "it speaks without TLS there: leave --tls out, or name its tls-port",
}


def client_context(cacert: str, cacert_dir: str, cert: str, key: str) -> ssl.SSLContext:
    """Return the context of --cacert, --cacertdir, --cert and --key, as redis-cli has them.

    With --cacert the certificate has to be of that authority, and any of its servers will do: a
    cluster's nodes are asked at addresses that their certificates need not have. Without, it has to
    be that host's, of an authority that this machine believes.

    Raises:
        OSError: one of the files cannot be used.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if cacert or cacert_dir:
        context.check_hostname = False
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # --cacert may be the server's own
        believe(context, Named("--cacert", cacert), Named("--cacertdir", cacert_dir))
    else:
        context.load_default_certs()
    if cert or key:
        show(context, own_files("--cert", cert, "--key", key))
    return context


def own_files(
    cert_option: str,
    cert: str,
    key_option: str,
    key: str,
    variable: str = "RESPKV_TLS_KEY_FILE_PASS",
) -> Own:
    """Return a certificate and key of the command line; the environment has the key's password."""
    password = Named(variable, os.environ.get(variable, ""))
    return Own(Named(cert_option, cert), Named(key_option, key), password)


def failure_of(error: ssl.SSLError) -> str:
    """Return why TLS with a server has failed, and what to do."""
    if isinstance(error, ssl.SSLCertVerificationError):
        said = error.verify_message.rstrip(".")
        if "expired" in said:
            return f"{said}: have a new one made for the server"
        return f"its certificate is not believed ({said}): name its authority with --cacert"
    return advised(reason_of(error), ADVICE)
