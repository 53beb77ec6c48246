"""Declares the TLS options, named as in redis.conf."""

from typing import Final

from respkv.base.config import parsers
from respkv.base.config.option import Option

TLS_OPTIONS: Final = (
    Option(
        "tls-port", "0", parsers.number(0, 65535), True, "TCP port for TLS clients; 0 disables it"
    ),
    Option(
        "tls-cert-file",
        "",
        parsers.plain,
        True,
        "the server certificate followed by any intermediate certificates (PEM)",
    ),
    Option("tls-key-file", "", parsers.plain, True, "private key for tls-cert-file (PEM)"),
    Option(
        "tls-key-file-pass", "", parsers.plain, True, "password of tls-key-file, if it is encrypted"
    ),
    Option(
        "tls-ca-cert-file",
        "",
        parsers.plain,
        True,
        "CA certificates used to verify clients and other nodes (PEM)",
    ),
    Option(
        "tls-ca-cert-dir",
        "",
        parsers.plain,
        True,
        "directory of trusted CA certificates, indexed with openssl rehash",
    ),
    Option(
        "tls-auto-reload-interval",
        "0",
        parsers.number(0, 2**31 - 1),
        True,
        "seconds between checks for changed TLS files, which are then reloaded; 0 disables it",
    ),
    Option(
        "tls-auth-clients",
        "yes",
        parsers.one_of("no", "yes", "optional"),
        True,
        "require a client certificate; optional verifies one only if the client sends it",
        affects_clients=True,
    ),
    Option(
        "tls-auth-clients-user",
        "off",
        parsers.one_of("CN", "URI", "off"),
        True,
        "log a client in as the user that this field of its certificate names",
        affects_clients=True,
    ),
    Option(
        "tls-session-caching",
        "yes",
        parsers.yes_no,
        True,
        "let a client resume a TLS session, without a new check of its certificate",
    ),
    Option(
        "tls-session-cache-timeout",
        "300",
        parsers.number(0, parsers.INT32_MAX),
        True,
        "seconds for which a TLS session can be resumed",
    ),
    Option(
        "tls-protocols",
        "",
        parsers.plain,
        True,
        "allowed versions, separated by spaces: TLSv1, TLSv1.1, TLSv1.2, TLSv1.3; empty means "
        "TLSv1.2 and TLSv1.3",
        affects_clients=True,
    ),
    Option(
        "tls-ciphers",
        "",
        parsers.plain,
        True,
        "allowed ciphers for TLS 1.2 and earlier, as an OpenSSL cipher list",
        affects_clients=True,
    ),
    Option(
        "tls-ciphersuites",
        "",
        parsers.plain,
        True,
        "allowed TLS 1.3 cipher suites, separated by colons",
        affects_clients=True,
    ),
    Option(
        "tls-prefer-server-ciphers",
        "no",
        parsers.yes_no,
        True,
        "use the server's cipher preference instead of the client's",
    ),
    Option("tls-dh-params-file", "", parsers.plain, True, "Diffie-Hellman parameters (PEM)"),
    Option(
        "tls-cluster",
        "no",
        parsers.yes_no,
        True,
        "use TLS between nodes and for MIGRATE; cluster-peers must then list TLS ports",
    ),
    Option(
        "tls-replication",
        "no",
        parsers.yes_no,
        True,
        "use TLS between nodes, and advertise tls-port to Sentinel clients",
    ),
    Option(
        "tls-client-cert-file",
        "",
        parsers.plain,
        True,
        "client certificate for connections to other nodes (PEM); empty means tls-cert-file",
    ),
    Option(
        "tls-client-key-file", "", parsers.plain, True, "private key for tls-client-cert-file (PEM)"
    ),
    Option(
        "tls-client-key-file-pass",
        "",
        parsers.plain,
        True,
        "password of tls-client-key-file, if it is encrypted",
    ),
    Option(
        "cluster-announce-tls-port",
        "0",
        parsers.number(0, 65535),
        True,
        "TLS port to advertise to clients; 0 means the value of tls-port",
    ),
)

TLS_PATHS: Final = [each.name for each in TLS_OPTIONS if each.name.endswith(("-file", "-dir"))]
