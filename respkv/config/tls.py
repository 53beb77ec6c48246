"""The directives of TLS: those of redis.conf, each with its meaning here."""

from typing import Final

from respkv.config import parsers
from respkv.config.option import Option

TLS_OPTIONS: Final = (
    Option(
        "tls-port", "0", parsers.number(0, 65535), True, "TCP port for clients with TLS; 0: none"
    ),
    Option(
        "tls-cert-file",
        "",
        parsers.plain,
        True,
        "this server's certificate, PEM, with those between it and the authority behind it",
    ),
    Option("tls-key-file", "", parsers.plain, True, "the certificate's private key, PEM"),
    Option("tls-key-file-pass", "", parsers.plain, True, "password of that key, if it has one"),
    Option(
        "tls-ca-cert-file",
        "",
        parsers.plain,
        True,
        "certificates of the authorities that are believed, PEM",
    ),
    Option(
        "tls-ca-cert-dir",
        "",
        parsers.plain,
        True,
        "directory of such certificates, with names that openssl rehash has made",
    ),
    Option(
        "tls-auth-clients",
        "yes",
        parsers.one_of("no", "yes", "optional"),
        True,
        "whether clients need a certificate; optional: one that is shown has to be right",
    ),
    Option(
        "tls-protocols",
        "",
        parsers.plain,
        True,
        "TLSv1, TLSv1.1, TLSv1.2, TLSv1.3, blank between; empty: the last two",
    ),
    Option("tls-ciphers", "", parsers.plain, True, "ciphers up to TLS 1.2, as OpenSSL writes them"),
    Option("tls-ciphersuites", "", parsers.plain, True, "ciphers of TLS 1.3, colon between"),
    Option(
        "tls-prefer-server-ciphers",
        "no",
        parsers.yes_no,
        True,
        "choose the cipher in this server's order, not the client's",
    ),
    Option("tls-dh-params-file", "", parsers.plain, True, "parameters for DH ciphers, PEM"),
    Option(
        "tls-cluster",
        "no",
        parsers.yes_no,
        True,
        "links between nodes have TLS, and so has MIGRATE; cluster-peers then names TLS ports",
    ),
    Option(
        "tls-replication",
        "no",
        parsers.yes_no,
        True,
        "links between nodes have TLS, and clients of sentinel-port are told tls-port",
    ),
    Option(
        "tls-client-cert-file",
        "",
        parsers.plain,
        True,
        "certificate to show to other nodes, if tls-cert-file is for servers only",
    ),
    Option("tls-client-key-file", "", parsers.plain, True, "its private key, PEM"),
    Option("tls-client-key-file-pass", "", parsers.plain, True, "password of that key"),
    Option(
        "cluster-announce-tls-port",
        "0",
        parsers.number(0, 65535),
        True,
        "told; 0: that of tls-port",
    ),
)
