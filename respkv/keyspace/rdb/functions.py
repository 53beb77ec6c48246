"""The payload of FUNCTION DUMP and FUNCTION RESTORE: the source code of libraries."""

from collections.abc import Iterable
from typing import Final

from respkv.errors import BadDataFormat, CommandError
from respkv.keyspace.rdb.payload import body_bytes, seal
from respkv.keyspace.rdb.primitives import Reader, pack_string

_LIBRARY: Final = 0xF5
_BEFORE_RELEASE: Final = 0xF6  # only release candidates of Redis 7.0 wrote it


def dump_libraries(codes: Iterable[bytes]) -> bytes:
    """Return a payload with the code of libraries."""
    return seal(b"".join([b"%c%b" % (_LIBRARY, pack_string(code)) for code in codes]))


def load_libraries(payload: bytes) -> list[bytes]:
    """Return the sources of the libraries in a payload.

    Raises:
        CommandError: the payload is corrupt, or holds something other than libraries.
    """
    reader = Reader(payload, body_bytes(payload))
    codes = []
    while reader.left():
        kind = reader.byte()
        if kind == _BEFORE_RELEASE:
            raise CommandError(b"ERR Pre-GA function format not supported")
        if kind != _LIBRARY:
            raise CommandError(b"ERR given type is not a function")
        try:
            codes.append(reader.string())
        except BadDataFormat:
            raise CommandError(b"ERR Failed loading library payload") from None
    return codes
