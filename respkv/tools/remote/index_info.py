"""Rebuilds the arguments of FT.CREATE from a RESP2 reply to FT.INFO, of Redis or Valkey.

An unknown option is passed on, so that `parse_schema` refuses it by name.
"""

from collections.abc import Iterator
from typing import Any, Final

_NAMES: Final = {
    b"KEY_TYPE": b"ON",
    b"PREFIXES": b"PREFIX",
    b"DEFAULT_LANGUAGE": b"LANGUAGE",
    b"DEFAULT_SCORE": b"SCORE",
    b"INDEXES_ALL": b"INDEXALL",
    b"DATA_TYPE": b"TYPE",
    b"DIMENSIONS": b"DIM",
    b"REDUCED_DIM": b"REDUCE",
    b"NAME": b"ALGORITHM",
    b"NO_STEM": b"NOSTEM",
    b"WITH_SUFFIX_TRIE": b"WITHSUFFIXTRIE",
}
# What servers report of an index that was created without these options
_DEFAULTS: Final = {
    b"LANGUAGE_FIELD": b"__language",
    b"SCORE_FIELD": b"__score",
    b"PAYLOAD_FIELD": b"__payload",
    b"INDEXALL": b"false",
}
_VALKEY_PUNCTUATION: Final = rb""",.<>{}[]"':;!@#$%^&*()-+=~/\|?"""
_STATISTICS: Final = (b"SIZE", b"CAPACITY", b"USER_INDEXED_MEMORY")


def definition_from_info(reply: list[Any]) -> list[bytes]:
    """Return the arguments that follow the index's name."""
    info, words = _by_name(reply), []
    for name, value in _by_name(info.get(b"INDEX_DEFINITION", [])).items():
        if isinstance(value, list):
            words += [name, *_counted(value)] if value else []
        elif value not in (b"", _DEFAULTS.get(name)):
            words += name, _word(value)
    if isinstance(options := info.get(b"INDEX_OPTIONS"), list):
        words += map(_word, options)
    if isinstance(stopwords := info.get(b"STOPWORDS_LIST", info.get(b"STOP_WORDS")), list):
        words += b"STOPWORDS", *_counted(stopwords)
    words += _text_options(info)
    words.append(b"SCHEMA")
    for attribute in info.get(b"ATTRIBUTES", []):
        words += _field(list(_flattened(attribute)))
    return words


def _text_options(info: dict[bytes, Any]) -> list[bytes]:
    """Return the options for text that Valkey reports outside the definition, unless default."""
    words: list[bytes] = []
    if (language := _word(info.get(b"LANGUAGE", b"english"))).lower() != b"english":
        words += [b"LANGUAGE", language]
    punctuation = _word(info.get(b"PUNCTUATION", _VALKEY_PUNCTUATION))
    if set(punctuation + b"?") != set(_VALKEY_PUNCTUATION):  # some releases lack the "?"
        words += [b"PUNCTUATION", punctuation]
    if (size := _word(info.get(b"MIN_STEM_SIZE", 4))) != b"4":
        words += [b"MINSTEMSIZE", size]
    if _word(info.get(b"WITH_OFFSETS", 1)) == b"0":
        words.append(b"NOOFFSETS")
    return words


def _field(items: list[bytes]) -> list[bytes]:
    """Convert an attribute, which mixes flags with pairs of a name and a value."""
    head = {b"IDENTIFIER": b"", b"ATTRIBUTE": b"", b"TYPE": b"", b"ALGORITHM": b""}
    options: list[bytes] = []
    flags = []
    while items:
        name, value = _name(items.pop(0)), b"".join(items[:1])
        if name in head and not head[name]:
            head[name] = value
        elif name in _STATISTICS:
            pass
        elif name in (b"WEIGHT", b"SEPARATOR") or (
            head[b"TYPE"] == b"VECTOR" and name != b"INDEXMISSING"
        ):
            options += (name, value) if value.strip(b"\0") else ()
        elif value in (b"0", b"1"):  # a flag as Valkey reports it
            flags += [name] * int(value)
        else:
            flags.append(name)
            continue
        del items[:1]
    if head[b"TYPE"] == b"VECTOR":
        options = [head[b"ALGORITHM"] or b"FLAT", *_counted(options)]
    return [head[b"IDENTIFIER"], b"AS", head[b"ATTRIBUTE"], head[b"TYPE"], *options, *flags]


def _flattened(items: list[Any]) -> Iterator[bytes]:
    """Yield the items, with those of a nested list in place of that list and its name."""
    for item, following in zip(items, [*items[1:], None], strict=False):
        if isinstance(item, list):
            yield from _flattened(item)
        elif not isinstance(following, list):
            yield _word(item)


def _by_name(items: list[Any]) -> dict[bytes, Any]:
    return dict(zip(map(_name, items[::2]), items[1::2], strict=False))


def _name(item: Any) -> bytes:
    name = _word(item).upper()
    return _NAMES.get(name, name)


def _counted(items: list[Any]) -> list[bytes]:
    return [_word(item) for item in (len(items), *items)]


def _word(item: Any) -> bytes:
    return item if isinstance(item, bytes) else str(item).encode()
