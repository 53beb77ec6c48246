"""Splits text into words, in the same way for documents and queries."""

import re
from typing import Final

from respkv.data.search.schema import Schema

WORD: Final = rb"(?:[\w\x80-\xff]++|\\[\s\S])++"
_WORD: Final = re.compile(WORD)
_ESCAPE: Final = re.compile(rb"\\([\s\S])")
_SPACES: Final = bytes([code if _WORD.match(bytes([code])) else 32 for code in range(256)])
_STOPWORDS: Final = frozenset(
    b"a an and are as at be but by for if in into is it no not of on or such that the their then "
    b"there these they this to was will with".split()
)


def lowercase(text: bytes) -> bytes:
    if text.isascii():
        return text.lower()
    # A prefix must not end in a different letter than it has inside a word.
    lowered = text.decode(errors="surrogateescape").lower().replace("ς", "σ")
    return lowered.encode(errors="surrogateescape")


def unescape(text: bytes) -> bytes:
    return b"".join(_ESCAPE.split(text)) if 92 in text else text


def has_separator(word: bytes) -> bool:
    return 32 in word.translate(_SPACES)


def split_words(text: bytes) -> list[bytes]:
    text = lowercase(text)
    return (
        list(map(unescape, _WORD.findall(text))) if 92 in text else text.translate(_SPACES).split()
    )


def stopwords_of(schema: Schema) -> frozenset[bytes]:
    return _STOPWORDS if schema.stopwords is None else frozenset(map(lowercase, schema.stopwords))
