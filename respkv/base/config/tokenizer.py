"""Splits lines into words, quoted as in Redis: for inline commands and the configuration file."""

from typing import Final

_ESCAPES: Final = {0x6E: b"\n", 0x72: b"\r", 0x74: b"\t", 0x62: b"\b", 0x61: b"\a"}
_SPACES: Final = b" \t\n\r\v\f\0"  # skipped before a word; required after a closing quote
_WORD_ENDS: Final = b" \t\n\r\0"
_HEX: Final = b"0123456789abcdefABCDEF"


def split_words(line: bytes) -> list[bytes] | None:
    """Split a line as Redis' sdssplitargs does.

    Returns None if a quote is not closed, or if something follows a closing quote.
    """
    words: list[bytes] = []
    at = 0
    end = len(line)
    while True:
        while at < end and line[at] in _SPACES:
            at += 1
        if at >= end:
            return words
        word = bytearray()
        quote = 0
        while True:
            if at >= end:
                if quote:
                    return None
                break
            byte = line[at]
            if quote == 0x22 and byte == 0x5C and at + 1 < end:
                escape = line[at + 2 : at + 4]
                if line[at + 1] == 0x78 and len(escape) == 2 and all(c in _HEX for c in escape):
                    word.append(int(escape, 16))
                    at += 4
                else:
                    word += _ESCAPES.get(line[at + 1], line[at + 1 : at + 2])
                    at += 2
                continue
            if quote == 0x27 and line[at : at + 2] == b"\\'":
                word += b"'"
                at += 2
                continue
            if quote and byte == quote:
                at += 1
                if at < end and line[at] not in _SPACES:
                    return None
                break
            if not quote:
                if byte in _WORD_ENDS:
                    break
                if byte in (0x22, 0x27):
                    quote = byte
                    at += 1
                    continue
            word.append(byte)
            at += 1
        words.append(bytes(word))


def to_text(word: bytes) -> str:
    """Decode a word as UTF-8; invalid bytes round-trip through `to_bytes`."""
    return word.decode(errors="surrogateescape")


def to_bytes(text: str) -> bytes:
    """Encode a string that `to_text` returned."""
    return text.encode(errors="surrogateescape")


def quoted_word(word: str) -> str:
    """Quote a word if necessary, so that `split_words` reads it back unchanged.

    Unprintable characters are hex-escaped, so the result has no newline.
    """
    if word.isprintable() and word and not any([character in word for character in "\"'\\ #"]):
        return word
    return '"' + "".join(map(_escaped, word)) + '"'


def _escaped(character: str) -> str:
    if character in '\\"':
        return "\\" + character
    if character.isprintable():
        return character
    return "".join([f"\\x{byte:02x}" for byte in to_bytes(character)])
