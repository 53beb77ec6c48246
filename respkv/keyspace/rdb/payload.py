"""The DUMP/RESTORE payload: a serialized value, the RDB version, and a CRC-64 of both."""

from functools import cache
from typing import Any, Final

from respkv.errors import BadPayload

VERSION: Final = 10  # of RDB, in Redis 7.0
FOOTER_BYTES: Final = 10


def seal(body: bytes) -> bytes:
    """Return a payload that holds `body`."""
    version = VERSION.to_bytes(2, "little")
    checksum: int = _crc64()(version, _crc64()(body))  # continued, to copy the body only once
    return b"".join([body, version, checksum.to_bytes(8, "little")])


def body_bytes(payload: bytes) -> int:
    """Verify a payload without copying it, and return the size of its body.

    Raises:
        BadPayload: the RDB version is too new, or the checksum is wrong.
    """
    size = len(payload) - FOOTER_BYTES
    if (
        size < 0
        or int.from_bytes(payload[-10:-8], "little") > VERSION
        or _checksum(memoryview(payload)[:-8]) != payload[-8:]
    ):
        raise BadPayload
    return size


def _checksum(data: bytes | memoryview) -> bytes:
    checksum: int = _crc64()(data)
    return checksum.to_bytes(8, "little")


@cache
def _crc64() -> Any:
    from anycrc import Model  # slow to load, and seldom needed

    return Model("CRC64-REDIS").calc
