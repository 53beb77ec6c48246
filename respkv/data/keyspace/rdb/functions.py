"""The payload of FUNCTION DUMP and FUNCTION RESTORE: the source code of libraries."""

from collections.abc import Iterable

from respkv.base.errors import BadDataFormat, CommandError
from respkv.data.keyspace.rdb.file_format import FUNCTION, FUNCTION_BEFORE_RELEASE
from respkv.data.keyspace.rdb.payload import body_bytes, seal
from respkv.data.keyspace.rdb.primitives import Reader, pack_string


def dump_libraries(codes: Iterable[bytes]) -> bytes:
    """Return a payload with the code of libraries."""
    return seal(b"".join([b"%c%b" % (FUNCTION, pack_string(code)) for code in codes]))


def load_libraries(payload: bytes) -> list[bytes]:
    """Return the sources of the libraries in a payload.

    Raises:
        CommandError: the payload is corrupt, or holds something other than libraries.
    """
    reader = Reader(payload, body_bytes(payload))
    codes = []
    while reader.left():
        kind = reader.byte()
        if kind == FUNCTION_BEFORE_RELEASE:
            raise CommandError(b"ERR Pre-GA function format not supported")
        if kind != FUNCTION:
            raise CommandError(b"ERR given type is not a function")
        try:
            codes.append(reader.string())
        except BadDataFormat:
            raise CommandError(b"ERR Failed loading library payload") from None
    return codes
