"""Compresses the frames of forwarded scripts, which repeat the same key names with every call.

A body is split at the starts of RESP bulk strings. A word that the connection has carried recently
is replaced by its index in a table. As in HPACK (RFC 7541, section 7.1), only whole words match, so
the size of an encrypted frame does not tell whether a guess shares a prefix with a secret.

Each word begins with a 16-bit code. Below `_STORE` it is an index. Below `_LITERAL` it gives the
index at which to store the word, whose 8-bit length follows. Otherwise it gives the word's length.
"""

from typing import Final

from librt.strings import BytesWriter

from respkv.base.errors import FrameError

# Larger frames come from a busy node, which has no CPU to spare and sends few headers for each call.
COMPRESSED_BODY_BYTES_MAX: Final = 3 << 10
_WORDS: Final = 1024
_WORD_BYTES_MAX: Final = 96
_STORE: Final = _WORDS
_LITERAL: Final = 2 * _WORDS
_SEPARATOR: Final = b"\r\n$"
_ZEROS: Final = b"\0\0\0\0\0\0"  # the upper bytes of most 64-bit fields in message headers


class WordTable:
    """One end's table for one connection. Both ends must see the same bodies in the same order."""

    def __init__(self) -> None:
        self._words: list[bytes] = [b""] * _WORDS  # empty: unused

    def compress(self, body: bytes) -> bytes:
        """Encode any bytes, up to `COMPRESSED_BODY_BYTES_MAX`."""
        out = BytesWriter()
        for word in _shorten_zeros(body).split(_SEPARATOR):
            size = len(word)
            if size == 0 or size > _WORD_BYTES_MAX:
                _write_code(out, _LITERAL + size)
                out.write(word)
                continue
            index = hash(word) & (_WORDS - 1)  # the receiver is told the index, and needs no hash
            if self._words[index] == word:
                _write_code(out, index)
            else:
                self._words[index] = word
                _write_code(out, _STORE + index)
                out.append(size)
                out.write(word)
        return out.getvalue()

    def expand(self, data: bytes) -> bytes:
        """Decode the result of `compress`.

        Raises:
            FrameError: it is truncated, or refers to a word that was never sent.
        """
        words: list[bytes] = []
        at, end = 0, len(data)
        while at + 2 <= end:
            code = data[at] << 8 | data[at + 1]
            at += 2
            if code < _STORE:
                word = self._words[code]
                if len(word) == 0:
                    raise FrameError("a compressed frame refers to an unknown word")
            elif code < _LITERAL:
                start = at + 1
                at = start + (data[at] if at < end else 0)
                word = data[start:at]
                self._words[code - _STORE] = word
            else:
                start = at
                at += code - _LITERAL
                word = data[start:at]
            words.append(word)
        if at != end:
            raise FrameError("a compressed frame is truncated")
        return _restore_zeros(_SEPARATOR.join(words))


def _shorten_zeros(data: bytes) -> bytes:
    """Write `_ZEROS` as 0xFD, with 0xFE as the escape. UTF-8 has neither byte."""
    return data.replace(b"\xfe", b"\xfe1").replace(b"\xfd", b"\xfe2").replace(_ZEROS, b"\xfd")


def _restore_zeros(data: bytes) -> bytes:
    return data.replace(b"\xfd", _ZEROS).replace(b"\xfe2", b"\xfd").replace(b"\xfe1", b"\xfe")


def _write_code(out: BytesWriter, code: int) -> None:
    out.append(code >> 8)
    out.append(code & 0xFF)
