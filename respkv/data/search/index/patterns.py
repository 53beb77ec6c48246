"""Finds all terms of a dictionary that match a prefix, a wildcard pattern or a fuzzy word."""

import re
from itertools import compress
from typing import Any, Final

from rapidfuzz.distance import Levenshtein
from rapidfuzz.process import extract

from respkv.data.search.index.matching import Context
from respkv.data.search.index.structures.dictionary import Dictionary
from respkv.data.search.query.tree import Fuzzy, Pattern, Wildcard

_CHARACTER: Final = rb"[^\x80-\xbf][\x80-\xbf]*+"  # in UTF-8
_ADVICE: Final = "use fewer patterns, or start them with a longer prefix"


def expand(context: Context, terms: Dictionary, pattern: Pattern) -> list[int]:
    if isinstance(pattern, bytes):
        term = terms.find(pattern)
        return [term] if term else []
    if isinstance(pattern, Fuzzy):
        return _similar(context, terms, pattern)
    found: list[int] = []
    expression, length = None, sum(map(len, pattern.parts))
    if pattern.parts[1:] != [b"*", b""]:
        context.charge(100_000 * len(pattern.parts) + 20_000 * length, _ADVICE)
        expression = _compile(pattern)
    for strings, ids in terms.with_prefix(pattern.parts[0]):
        if expression is None:
            context.charge(400 * len(ids), _ADVICE)
            found += ids
        else:
            per_byte = 10 + length + 4 * len(pattern.parts)
            context.charge(150 * len(ids) + per_byte * sum(map(len, strings)), _ADVICE)
            found += compress(ids, map(expression.fullmatch, strings))
    return found


def _compile(pattern: Wildcard) -> re.Pattern[bytes]:
    """Translate a pattern. Atomic groups keep several `*` from backtracking exponentially."""
    pieces = [re.escape(pattern.parts[0])]
    for symbol, literal in zip(pattern.parts[1::2], pattern.parts[2::2], strict=True):
        if symbol == b"*":
            pieces.append(re.escape(literal))
        else:
            pieces[-1] += _CHARACTER + re.escape(literal)
    middle = b"".join([b"(?>.*?%b)" % piece for piece in pieces[1:-1]])
    end = b".*" + pieces[-1] if len(pieces) > 1 else b""
    return re.compile(pieces[0] + middle + end, re.DOTALL)


def _similar(context: Context, terms: Dictionary, pattern: Fuzzy) -> list[int]:
    """Return the terms within a Levenshtein distance, which counts characters."""
    word = pattern.word.decode(errors="surrogateescape")
    found: list[int] = []
    for strings, ids in terms.with_prefix(b""):
        text = b"".join(strings)
        context.charge(100 * len(ids) + 4 * len(text) + 20 * len(word), _ADVICE)
        choices: list[Any] = strings
        if not text.isascii():
            choices = [string.decode(errors="surrogateescape") for string in strings]
        near = extract(
            word, choices, scorer=Levenshtein.distance, score_cutoff=pattern.distance, limit=None
        )
        found += [ids[at] for choice, _, at in near if choice]
    return found
