"""Finds all terms of a dictionary that match a prefix, a wildcard pattern or a fuzzy word."""

import re
from itertools import compress
from typing import Final

import numpy as np

from respkv.search.index.matching import Context
from respkv.search.index.structures.dictionary import Dictionary
from respkv.search.query.tree import Fuzzy, Pattern, Wildcard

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
    middle = b"".join(b"(?>.*?%b)" % piece for piece in pieces[1:-1])
    end = b".*" + pieces[-1] if len(pieces) > 1 else b""
    return re.compile(pieces[0] + middle + end, re.DOTALL)


def _similar(context: Context, terms: Dictionary, pattern: Fuzzy) -> list[int]:
    """Compute the Levenshtein distance to all terms of a similar length at once."""
    word = pattern.word.decode(errors="surrogateescape")
    candidates: dict[int, str] = {}
    for strings, ids in terms.with_prefix(b""):
        context.charge(500 * len(ids) + sum(map(len, strings)), _ADVICE)
        for string, term in zip(strings, ids, strict=True):
            text = string.decode(errors="surrogateescape")
            if text and abs(len(text) - len(word)) <= pattern.distance:
                candidates[term] = text
    count, width = len(candidates), len(word) + pattern.distance
    context.charge((len(word) + 1) * (15_000 + 10 * width * (count + 1)), _ADVICE)
    texts = list(candidates.values())
    letters = np.array(texts, f"U{width}").view(np.uint32).reshape(count, width)
    steps = np.arange(width + 1, dtype=np.int32)
    costs = np.tile(steps, (count, 1))
    for letter in word:
        costs[:, 1:] = np.minimum(costs[:, 1:] + 1, costs[:, :-1] + (letters != ord(letter)))
        costs[:, 0] += 1
        costs = np.minimum.accumulate(costs - steps, axis=1) + steps
    distances = costs[np.arange(count), list(map(len, texts))]
    return list(compress(candidates, (distances <= pattern.distance).tolist()))
