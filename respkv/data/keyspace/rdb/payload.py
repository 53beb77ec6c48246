"""The DUMP/RESTORE payload: a serialized value, the RDB version, and a CRC-64 of both."""

from functools import cache
from typing import Any, Final

from respkv.base.errors import BadPayload
from respkv.data.keyspace.rdb.versions import REDIS_7_0, REDIS_8_10, VALKEY_9

FOOTER_BYTES: Final = 10


def seal(body: bytes, version: int = REDIS_7_0) -> bytes:
    """Return a payload that holds `body`."""
    number = version.to_bytes(2, "little")
    checksum = crc64(number, crc64(body))  # continued, to copy the body only once
    return b"".join([body, number, checksum.to_bytes(8, "little")])


def version_of(payload: bytes) -> int:
    """Return the RDB version of a payload."""
    return int.from_bytes(payload[-10:-8], "little")


def body_bytes(payload: bytes) -> int:
    """Verify a payload without copying it, and return the size of its body.

    Redis 8.10 leaves the checksum zero in the payloads that it replicates.

    Raises:
        BadPayload: the checksum is wrong.
    """
    size = len(payload) - FOOTER_BYTES
    if size < 0:
        raise BadPayload
    stored = int.from_bytes(payload[-8:], "little")
    is_omitted = not stored and REDIS_8_10 <= version_of(payload) < VALKEY_9
    if not is_omitted and crc64(memoryview(payload)[:-8]) != stored:
        raise BadPayload
    return size


def crc64(data: bytes | memoryview, previous: int = 0) -> int:
    """Return the checksum of payloads and files, continued from that of the preceding bytes."""
    checksum: int = _crc64()(data, previous)
    return checksum


@cache
def _crc64() -> Any:
    from anycrc import Model  # slow to load, and seldom needed

    return Model("CRC64-REDIS").calc
