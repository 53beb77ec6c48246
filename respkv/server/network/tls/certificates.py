"""Reads certificates: the names of a peer, and the validity of files, which ssl does not expose."""

import re
from base64 import b64decode
from datetime import UTC, datetime
from typing import Any, Final

_CERTIFICATE: Final = re.compile(
    "-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----([^-]+)-----END [^-]+-----", re.ASCII
)
_VERSION: Final = 0xA0  # DER tags
_UTC_TIME: Final = 0x17


def peer_names(transport: Any, field: str) -> list[bytes]:
    """Return the first CN of the verified certificate of a connection's peer, or all its URIs.

    `field` is a value of `tls-auth-clients-user`.
    """
    connection = None if field == "off" else transport.get_extra_info("ssl_object")
    try:
        certificate = (connection and connection.getpeercert()) or {}
    except ValueError, OSError:  # a name that cannot be decoded is no user's
        return []
    if field == "URI":
        names = [value for kind, value in certificate.get("subjectAltName", ()) if kind == "URI"]
    else:
        subject = [pair for part in certificate.get("subject", ()) for pair in part]
        names = [value for kind, value in subject if kind == "commonName"][:1]
    return [name.encode() for name in names if name]


def parse_expiries(pem: str) -> list[float]:
    """Return the expiry of each certificate in PEM data; see `parse_validities`."""
    return [end for _, end in parse_validities(pem)]


def parse_validities(pem: str) -> list[tuple[float, float]]:
    """Return when each certificate in PEM data begins and ends, in Unix seconds and in file order.

    Raises:
        ValueError: a certificate is corrupt.
    """
    try:
        return [_validity(b64decode(found)) for found in _CERTIFICATE.findall(pem)]
    except IndexError:
        raise ValueError("truncated certificate") from None


def _validity(certificate: bytes) -> tuple[float, float]:
    """Walk the DER fields up to the validity (RFC 5280, section 4.1)."""
    at, _ = _field(certificate, 0)  # Certificate
    at, _ = _field(certificate, at)  # tbsCertificate
    if certificate[at] == _VERSION:
        _, at = _field(certificate, at)
    for _ in ("serial number", "signature's algorithm", "issuer"):
        _, at = _field(certificate, at)
    at, _ = _field(certificate, at)  # validity
    _, not_after = _field(certificate, at)  # notBefore
    return _time(certificate, at), _time(certificate, not_after)


def _time(certificate: bytes, at: int) -> float:
    start, end = _field(certificate, at)
    form = "%y%m%d%H%M%SZ" if certificate[at] == _UTC_TIME else "%Y%m%d%H%M%SZ"
    date = certificate[start:end].decode("ascii")
    return datetime.strptime(date, form).replace(tzinfo=UTC).timestamp()


def _field(data: bytes, at: int) -> tuple[int, int]:
    """Return the start and end of the content of the DER field at offset `at`."""
    size, start = data[at + 1], at + 2
    if size & 0x80:  # long form: the low bits count the length bytes
        start += size & 0x7F
        size = int.from_bytes(data[at + 2 : start], "big")
    return start, start + size
