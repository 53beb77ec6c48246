"""Reads the validity of certificates, which Python's ssl exposes only for a connection's peer."""

import re
from base64 import b64decode
from datetime import UTC, datetime
from typing import Final

_CERTIFICATE: Final = re.compile(
    "-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----([^-]+)-----END [^-]+-----", re.ASCII
)
_VERSION: Final = 0xA0  # DER tags
_UTC_TIME: Final = 0x17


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
