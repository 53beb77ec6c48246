"""TLS contexts made from files, for those who listen and those who connect.

What OpenSSL says of a wrong file is seldom of use ("PEM lib"). So each file is looked at first, and
every error names the option, the file and what to do.
"""

import os
import ssl
import warnings
from typing import Final, NamedTuple

from respkv.config import Config
from respkv.network.tls.certificates import ends_of
from respkv.network.tls.ciphersuites import choose_suites
from respkv.network.tls.server import reason_of

_PROTOCOLS: Final = {
    "tlsv1": ssl.OP_NO_TLSv1,
    "tlsv1.1": ssl.OP_NO_TLSv1_1,
    "tlsv1.2": ssl.OP_NO_TLSv1_2,
    "tlsv1.3": ssl.OP_NO_TLSv1_3,
}
_CLIENTS_NEED: Final = {
    "yes": ssl.CERT_REQUIRED,
    "optional": ssl.CERT_OPTIONAL,
    "no": ssl.CERT_NONE,
}


class Named(NamedTuple):
    """A value, and the option that gave it."""

    option: str
    value: str

    def __str__(self) -> str:
        return f"{self.option} {self.value}"


class Own(NamedTuple):
    """What one side shows of itself: its certificate, the key, and the key's password."""

    certificate: Named
    key: Named
    password: Named


def server_context(config: Config, clients_show: str) -> ssl.SSLContext:
    """Return the context for listeners, by the tls directives of redis.conf.

    `clients_show` says whether those who connect have to show a certificate, as tls-auth-clients.

    Raises:
        OSError: one of them cannot be obeyed.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    show(context, _own(config, "tls-"))
    _limit(context, config)
    context.options |= ssl.OP_NO_RENEGOTIATION
    if not config["tls-prefer-server-ciphers"]:
        context.options &= ~ssl.OP_CIPHER_SERVER_PREFERENCE
    if config["tls-dh-params-file"]:
        parameters = named(config, "tls-dh-params-file")
        text_of(parameters)
        try:
            context.load_dh_params(parameters.value)
        except ssl.SSLError:
            raise OSError(f"{parameters}: there are no DH parameters in it") from None
    if clients_show != "no" and not has_authorities(config):
        raise OSError(
            "clients have to show a certificate, and no authority is named that they could have it "
            "from: name one with tls-ca-cert-file, or let clients in without: tls-auth-clients no"
        )
    believe(context, named(config, "tls-ca-cert-file"), named(config, "tls-ca-cert-dir"))
    context.verify_mode = _CLIENTS_NEED[clients_show]
    return context


def dialing_context(config: Config) -> ssl.SSLContext:
    """Return the context for connections to other nodes, whose names are not compared.

    Raises:
        OSError: one of the directives cannot be obeyed.
    """
    if not has_authorities(config):
        raise OSError(
            "other nodes have to show a certificate, and no authority is named that they could have "
            "it from: name one with tls-ca-cert-file"
        )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    show(context, _own(config, "tls-client-" if has_client_files(config) else "tls-"))
    _limit(context, config)
    believe(context, named(config, "tls-ca-cert-file"), named(config, "tls-ca-cert-dir"))
    return context


def has_client_files(config: Config) -> bool:
    """Return whether this node shows another certificate to nodes than to clients."""
    return bool(config["tls-client-cert-file"] and config["tls-client-key-file"])


def has_authorities(config: Config) -> bool:
    """Return whether an authority is named that others may have their certificates from."""
    return bool(config["tls-ca-cert-file"] or config["tls-ca-cert-dir"])


def _own(config: Config, prefix: str) -> Own:
    files = [
        named(config, f"{prefix}{name}") for name in ("cert-file", "key-file", "key-file-pass")
    ]
    return Own(*files)


def named(config: Config, option: str) -> Named:
    """Return an option's value with its name."""
    return Named(option, config[option])


def show(context: ssl.SSLContext, own: Own) -> None:
    """Have a context show a certificate.

    Raises:
        OSError: that or its key cannot be used.
    """
    certificate, key, password = own
    for file, meaning in ((certificate, "a certificate"), (key, "the certificate's key")):
        if not file.value:
            raise OSError(f"{file.option} is missing: TLS needs {meaning}, a file in PEM")
    if not expiries_of(certificate):
        raise OSError(f"{certificate}: there is no certificate in it; it has to be in PEM")
    text = text_of(key)
    if "PRIVATE KEY-----" not in text:
        raise OSError(f"{key}: there is no private key in it; it has to be in PEM")
    if "ENCRYPTED" in text and not password.value:
        raise OSError(f"{key}: the key has a password; name it with {password.option}")
    try:
        # Without a password OpenSSL would ask for one at the terminal.
        context.load_cert_chain(certificate.value, key.value, lambda: password.value)
    except ssl.SSLError as error:
        if error.reason == "KEY_VALUES_MISMATCH":
            why = f"it is not the key of {certificate}"
        elif "ENCRYPTED" in text:
            why = f"{password.option} is not its password"
        else:
            why = f"OpenSSL does not take it with {certificate}: {reason_of(error)}"
        raise OSError(f"{key}: {why}") from None
    except ValueError:  # OpenSSL takes 1,024 bytes
        raise OSError(f"{password.option} is too long") from None


def believe(context: ssl.SSLContext, file: Named, directory: Named) -> None:
    """Have a context believe certificates of these authorities; an empty name is none.

    Raises:
        OSError: a file cannot be used.
    """
    if file.value:
        if not expiries_of(file):
            raise OSError(f"{file}: there is no certificate in it; it has to be in PEM")
        try:
            context.load_verify_locations(file.value)
        except ssl.SSLError as error:
            raise OSError(f"{file}: OpenSSL does not take it: {reason_of(error)}") from None
    if directory.value:
        if not os.path.isdir(directory.value):
            raise OSError(f"{directory}: there is no such directory")
        context.load_verify_locations(capath=directory.value)


def expiries_of(file: Named) -> list[float]:
    """Return when each certificate in a file expires, Unix seconds.

    Raises:
        OSError: the file cannot be read, or is damaged.
    """
    try:
        return ends_of(text_of(file))
    except ValueError:
        raise OSError(f"{file}: a certificate in it is damaged; make the file again") from None


def text_of(file: Named) -> str:
    """Return a file's text.

    Raises:
        OSError: it cannot be read; the text names it.
    """
    try:
        with open(file.value, encoding="latin-1") as opened:
            return opened.read()
    except (OSError, ValueError) as error:
        why = getattr(error, "strerror", None) or str(error)
        raise OSError(f"{file}: {why}; it has to be a file that this user can read") from None


def _limit(context: ssl.SSLContext, config: Config) -> None:
    """Allow the protocols and ciphers that the options name."""
    wanted = (config["tls-protocols"].lower() or "tlsv1.2 tlsv1.3").split(" ")
    if not _PROTOCOLS.keys() >= set(wanted):
        raise OSError(
            f"tls-protocols {config['tls-protocols']}: it takes TLSv1, TLSv1.1, TLSv1.2 and TLSv1.3"
        )
    with warnings.catch_warnings():
        # Python would rather have the oldest and the newest, but redis.conf may leave one out.
        warnings.simplefilter("ignore", DeprecationWarning)
        context.minimum_version = ssl.TLSVersion.MINIMUM_SUPPORTED
        for name, without in _PROTOCOLS.items():
            if name not in wanted:
                context.options |= without
    try:
        context.set_ciphers(config["tls-ciphers"] or "DEFAULT")
    except ssl.SSLError:
        ciphers = named(config, "tls-ciphers")
        raise OSError(f"{ciphers}: OpenSSL knows none of them; see openssl ciphers -v") from None
    suites = named(config, "tls-ciphersuites")
    if suites.value:
        try:
            choose_suites(context, suites.value)
        except ValueError:
            raise OSError(
                f"{suites}: OpenSSL does not know all of them; see openssl ciphers -s -tls1_3"
            ) from None
        except NotImplementedError:
            raise OSError(f"{suites}: this Python cannot choose them; leave it out") from None
