"""Reads until when certificates are valid, which Python's ssl tells only of those in use."""

import re
import ssl
from datetime import UTC, datetime
from typing import Final

_CERTIFICATE: Final = re.compile(
    "-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----", re.ASCII
)
_VERSION: Final = 0xA0  # tags of DER
_UTC_TIME: Final = 0x17


def ends_of(text: str) -> list[float]:
    """Return when each certificate in a PEM file expires, Unix seconds, in their order.

    Raises:
        ValueError: one of them is damaged.
    """
    try:
        return [_end_of(ssl.PEM_cert_to_DER_cert(found)) for found in _CERTIFICATE.findall(text)]
    except IndexError:
        raise ValueError("a certificate that ends too early") from None


def _end_of(certificate: bytes) -> float:
    """Go through the fields up to the second date (RFC 5280, section 4.1)."""
    at, _ = _field(certificate, 0)  # Certificate
    at, _ = _field(certificate, at)  # its part that is signed
    if certificate[at] == _VERSION:
        _, at = _field(certificate, at)
    for _ in ("serial number", "signature's algorithm", "issuer"):
        _, at = _field(certificate, at)
    at, _ = _field(certificate, at)  # validity
    _, at = _field(certificate, at)  # its beginning
    start, end = _field(certificate, at)
    form = "%y%m%d%H%M%SZ" if certificate[at] == _UTC_TIME else "%Y%m%d%H%M%SZ"
    text = certificate[start:end].decode("ascii")
    return datetime.strptime(text, form).replace(tzinfo=UTC).timestamp()


def _field(data: bytes, at: int) -> tuple[int, int]:
    """Return where the content of the field that begins at `at` starts and ends."""
    size, start = data[at + 1], at + 2
    if size & 0x80:  # so many bytes hold the size
        start += size & 0x7F
        size = int.from_bytes(data[at + 2 : start], "big")
    return start, start + size
