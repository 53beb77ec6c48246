"""Recognizes an RDB file that Valkey 9.2 has compressed: a short header, then one frame."""

from contextlib import suppress
from pathlib import Path
from types import ModuleType
from typing import Final

MAGIC: Final = b"VCS"
ENVELOPE_BYTES: Final = 7
# After the magic: the version, the codec, a reserved byte, and the kind of stream, which is RDB
_CODECS: Final = {MAGIC + b"\1\1\0\1": "lz4", MAGIC + b"\1\2\0\1": "zstd"}
_HEAD_BYTES: Final = 256
_BLOCK_BYTES_MAX: Final = 5 << 20  # LZ4's largest block, with room for its framing


def codec_of(envelope: bytes) -> ModuleType | None:
    """Return the module of cramjam that decompresses what follows; None for any other bytes."""
    if envelope not in _CODECS:
        return None
    import cramjam  # most servers never meet such a file

    codec: ModuleType = getattr(cramjam, _CODECS[envelope])
    return codec


def head_of(path: Path) -> bytes:
    """Return the start of a file's contents, which has the first auxiliary fields of an RDB file."""
    with path.open("rb") as file:
        envelope = file.read(ENVELOPE_BYTES)
        if (codec := codec_of(envelope)) is None:
            return envelope + file.read(_HEAD_BYTES - ENVELOPE_BYTES)
        from cramjam import DecompressionError

        head = bytearray(_HEAD_BYTES)
        with suppress(DecompressionError):  # also raised once `head` is full
            codec.decompress_into(file.read(_BLOCK_BYTES_MAX), head)
        return bytes(head)
