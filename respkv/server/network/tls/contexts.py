"""Builds server and client TLS contexts from certificate files.

OpenSSL's errors for a bad file are seldom useful ("PEM lib"). So each file is validated first, and
every error names the option, the file and the fix.
"""

import os
import ssl
import warnings
from typing import Final, NamedTuple

from respkv.base.config import Config
from respkv.base.config.tls import TLS_PATHS
from respkv.server.network.tls.certificates import parse_validities
from respkv.server.network.tls.openssl import choose_suites, limit_sessions
from respkv.server.network.tls.server import reason_of

_PROTOCOLS: Final = {
    "tlsv1": ssl.OP_NO_TLSv1,
    "tlsv1.1": ssl.OP_NO_TLSv1_1,
    "tlsv1.2": ssl.OP_NO_TLSv1_2,
    "tlsv1.3": ssl.OP_NO_TLSv1_3,
}
_VERIFY_MODES: Final = {
    "yes": ssl.CERT_REQUIRED,
    "optional": ssl.CERT_OPTIONAL,
    "no": ssl.CERT_NONE,
}


class OptionValue(NamedTuple):
    """An option's name and value, for error messages."""

    option: str
    value: str

    def __str__(self) -> str:
        return f"{self.option} {self.value}"


class KeyPair(NamedTuple):
    """A certificate, its private key and the key's password."""

    certificate: OptionValue
    key: OptionValue
    password: OptionValue


def server_context(config: Config, auth_clients: str) -> ssl.SSLContext:
    """Return the context for listeners, from the `tls-*` directives.

    `auth_clients` is yes, no or optional, as in `tls-auth-clients`.

    Raises:
        OSError: a directive cannot be applied.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_key_pair(context, _key_pair(config, "tls-"))
    _restrict_protocols(context, config)
    context.options |= ssl.OP_NO_RENEGOTIATION
    limit_sessions(context, config["tls-session-caching"], config["tls-session-cache-timeout"])
    if not config["tls-prefer-server-ciphers"]:
        context.options &= ~ssl.OP_CIPHER_SERVER_PREFERENCE
    if config["tls-dh-params-file"]:
        parameters = named(config, "tls-dh-params-file")
        read_pem(parameters)
        try:
            context.load_dh_params(parameters.value)
        except ssl.SSLError:
            raise OSError(f"{parameters}: the file contains no DH parameters") from None
    if auth_clients != "no" and not has_trusted_cas(config):
        raise OSError(
            "client certificates are required, but no CA is configured to verify them: set "
            "tls-ca-cert-file, or tls-auth-clients no"
        )
    load_trusted_cas(context, named(config, "tls-ca-cert-file"), named(config, "tls-ca-cert-dir"))
    context.verify_mode = _VERIFY_MODES[auth_clients]
    return context


def dialing_context(config: Config) -> ssl.SSLContext:
    """Return the context for connections to other nodes; host names are not verified.

    Raises:
        OSError: a directive cannot be applied.
    """
    if not has_trusted_cas(config):
        raise OSError(
            "no CA is configured to verify the certificates of other nodes: set tls-ca-cert-file"
        )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    load_key_pair(context, _key_pair(config, "tls-client-" if has_client_files(config) else "tls-"))
    _restrict_protocols(context, config)
    load_trusted_cas(context, named(config, "tls-ca-cert-file"), named(config, "tls-ca-cert-dir"))
    return context


def has_client_files(config: Config) -> bool:
    """Return whether a separate client certificate is configured for outbound connections."""
    return bool(config["tls-client-cert-file"] and config["tls-client-key-file"])


def has_trusted_cas(config: Config) -> bool:
    """Return whether a CA file or directory is configured."""
    return bool(config["tls-ca-cert-file"] or config["tls-ca-cert-dir"])


def _key_pair(config: Config, prefix: str) -> KeyPair:
    files = [
        named(config, f"{prefix}{name}") for name in ("cert-file", "key-file", "key-file-pass")
    ]
    return KeyPair(*files)


def named(config: Config, option: str) -> OptionValue:
    """Return an option's value with its name."""
    return OptionValue(option, config.tls_path(option) if option in TLS_PATHS else config[option])


def load_key_pair(context: ssl.SSLContext, key_pair: KeyPair) -> None:
    """Load a certificate and its private key into a context.

    Raises:
        OSError: the certificate or the key cannot be used.
    """
    certificate, key, password = key_pair
    for file, meaning in ((certificate, "a certificate"), (key, "the certificate's key")):
        if not file.value:
            raise OSError(f"{file.option} is missing: TLS needs {meaning} in a PEM file")
    validities_of(certificate)  # its errors are clearer than those of OpenSSL
    pem = read_pem(key)
    if "PRIVATE KEY-----" not in pem:
        raise OSError(f"{key}: the file contains no PEM private key, or is not UTF-8")
    if "ENCRYPTED" in pem and not password.value:
        raise OSError(f"{key}: the key is encrypted; set its password with {password.option}")
    try:
        # Without a password OpenSSL would ask for one at the terminal.
        context.load_cert_chain(certificate.value, key.value, lambda: password.value)
    except ssl.SSLError as error:
        if error.reason == "KEY_VALUES_MISMATCH":
            why = f"the key does not match {certificate}"
        elif "ENCRYPTED" in pem:
            why = f"wrong password in {password.option}"
        else:
            why = f"OpenSSL rejects the key with {certificate}: {reason_of(error)}"
        raise OSError(f"{key}: {why}") from None
    except ValueError:  # OpenSSL accepts at most 1,024 bytes
        raise OSError(f"{password.option} is too long") from None


def load_trusted_cas(context: ssl.SSLContext, file: OptionValue, directory: OptionValue) -> None:
    """Load trusted CA certificates into a context; empty paths are skipped.

    Raises:
        OSError: a file cannot be used.
    """
    if file.value:
        validities_of(file)  # its errors are clearer than those of OpenSSL
        try:
            context.load_verify_locations(file.value)
        except ssl.SSLError as error:
            raise OSError(f"{file}: OpenSSL rejects the file: {reason_of(error)}") from None
    if directory.value:
        if not os.path.isdir(directory.value):
            raise OSError(f"{directory}: no such directory")
        context.load_verify_locations(capath=directory.value)


def expiries_of(file: OptionValue) -> list[float]:
    """Return when each certificate in a file expires; see `validities_of`."""
    return [end for _, end in validities_of(file)]


def validities_of(file: OptionValue) -> list[tuple[float, float]]:
    """Return when each certificate in a file begins and ends, in Unix seconds.

    Raises:
        OSError: the file cannot be read, is damaged, or has no certificate.
    """
    try:
        validities = parse_validities(read_pem(file))
    except ValueError:
        raise OSError(f"{file}: the file contains a corrupt certificate; regenerate it") from None
    if not validities:
        raise OSError(f"{file}: the file contains no PEM certificate, or is not UTF-8")
    return validities


def read_pem(file: OptionValue) -> str:
    """Return the content of a PEM file.

    Raises:
        OSError: the file cannot be read; the message names it.
    """
    try:
        with open(file.value, encoding="latin-1") as opened:
            return opened.read()
    except (OSError, ValueError) as error:
        why = getattr(error, "strerror", None) or str(error)
        raise OSError(f"{file}: {why}; the file must be readable by this user") from None


def _restrict_protocols(context: ssl.SSLContext, config: Config) -> None:
    """Apply `tls-protocols`, `tls-ciphers` and `tls-ciphersuites`."""
    wanted = (config["tls-protocols"].lower() or "tlsv1.2 tlsv1.3").split(" ")
    if not _PROTOCOLS.keys() >= set(wanted):
        raise OSError(
            f"tls-protocols {config['tls-protocols']}: valid values are TLSv1, TLSv1.1, TLSv1.2 "
            "and TLSv1.3"
        )
    with warnings.catch_warnings():
        # Python prefers a version range, but `tls-protocols` may leave a gap.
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
            raise OSError(
                f"{suites}: this Python build cannot set TLS 1.3 cipher suites; remove the option"
            ) from None
