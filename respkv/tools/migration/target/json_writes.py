"""Makes the JSON writes of a source act as they did there, and names those that may not.

A source replicates these commands verbatim. Where all releases of RedisJSON agree, the write is
rewritten to have their effect. Where they disagree, it keeps the meaning that it has in respkv, and
gets a *doubt*: a phrase that the import prints as a warning.
"""

import re
from collections.abc import Callable
from itertools import pairwise
from typing import Any, Final

from respkv.base.errors import CommandError
from respkv.data.commands.table import resolve
from respkv.data.modules.json.budget import Budget
from respkv.data.modules.json.decorators import JSON_WRITES
from respkv.data.modules.json.paths import Location, Path, PlainPath, compile_path, is_plain
from respkv.data.modules.json.updates import IMPORTED_OPERAND
from respkv.data.modules.json.value import Document, print_json
from respkv.data.wire.run import Argv
from respkv.tools.migration.target.json_numbers import as_redis_stores
from respkv.tools.migration.unsupported import Unsupported

_SET, _MERGE = b"JSON.SET", b"JSON.MERGE"
_ARITHMETIC: Final = (b"JSON.NUMINCRBY", b"JSON.NUMMULTBY", b"JSON.NUMPOWBY")
_VALUES: Final = {  # the arguments that are JSON texts with numbers
    **dict.fromkeys((_SET, _MERGE, *_ARITHMETIC), slice(3, 4)),
    b"JSON.ARRAPPEND": slice(3, None),
    b"JSON.ARRINSERT": slice(4, None),
}
# These take only the outermost of their matches. The others change each match in turn.
_REPLACING: Final = (_SET, b"JSON.DEL", b"JSON.FORGET", b"JSON.CLEAR")
_RESHAPING: Final = (_MERGE, b"JSON.ARRINSERT", b"JSON.ARRPOP", b"JSON.ARRTRIM")

_STRING: Final = re.compile(r""""(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'""", re.DOTALL)
_FAR_INDEX: Final = re.compile(r"[\[,] *-(?:[2-9]|[0-9]{2,}) *[\],]")  # -1 misses no element
_FILTER: Final = re.compile(r"\[ *\?")
_UNUSUAL_COMPARISON: Final = re.compile(
    r"[@$][^&|]*= *[@$]|[<>]=? *(?:true|false)|(?:true|false) *[<>]"
)


class JsonWrites:
    """Translates the JSON writes of one source, and adds to `unsupported` and `doubts`.

    `is_redis`: the source's module is RedisJSON, and not Valkey's.
    """

    def __init__(self, is_redis: bool, unsupported: Unsupported, doubts: Unsupported) -> None:
        self._is_redis = is_redis
        self._unsupported = unsupported
        self._doubts = doubts

    def translate(self, argv: Argv) -> list[Argv]:
        """Return the calls that replace a write, each with one key."""
        try:
            calls = list(map(self._rewritten, self._split(argv)))
            resolve(calls[0])  # checks the number of arguments
        except ValueError, IndexError, CommandError:
            self._unsupported.add(f"{argv[0].decode()} with unknown arguments", *argv[1:2])
            return []
        return calls

    def _split(self, argv: Argv) -> list[Argv]:
        if argv[0] != b"JSON.MSET":
            return [argv]
        # RedisJSON skips a part whose parent is missing, as JSON.SET does.
        calls = [[_SET, *part] for part in zip(argv[1::3], argv[2::3], argv[3::3], strict=True)]
        paths: dict[bytes, list[bytes]] = {}
        for _, key, path, _ in calls:
            paths.setdefault(key, []).append(path)
        for key in [key for key, own in paths.items() if len(own) > 1 and _may_overlap(own)]:
            self._doubts.add("JSON.MSET with a path into a value that it has just set", key)
        return calls

    def _rewritten(self, argv: Argv) -> Argv:
        name = argv[0]
        if name in (_SET, _MERGE):
            argv = self._without_own_options(argv) if len(argv) > 4 else argv
            if b"\\" in argv[2]:
                self._doubt(argv, "an escape in its path")
        has_null = name == _MERGE and b"null" in argv[3] and argv[2] not in (b"$", b".")
        if has_null and not self._is_redis:
            self._doubt(argv, "null")
        if self._is_redis and name in _VALUES:
            argv[_VALUES[name]] = map(as_redis_stores, argv[_VALUES[name]])
            if name in _ARITHMETIC:
                argv[3] = IMPORTED_OPERAND + argv[3]
        return argv

    def _without_own_options(self, argv: Argv) -> Argv:
        """Remove the options that only RedisJSON has."""
        kept, words = argv[:4], iter(argv[4:])
        for word in words:
            if word.upper() == b"FPHA":
                self._unsupported.add(f"the option FPHA of {argv[0].decode()}", argv[1])
                next(words, None)
            elif word.upper() != b"FORMAT":
                kept.append(word)
            elif next(words, None) not in (b"JSON", b"STRING"):  # both mean JSON text
                raise ValueError
        return kept

    def needs_document(self, argv: Argv) -> bool:
        """Return whether a translated call must pass through `resolved`."""
        text = _path_of(argv)
        if not is_plain(text):
            return True
        if not self._is_redis or (b"*" not in text and b"-" not in text):
            return False
        steps = _steps_of(text)
        return (None in steps and argv[0] in _REPLACING) or any(
            [isinstance(step, int) and step < -1 for step in steps]
        )

    def resolved(self, argv: Argv, find: Callable[[bytes], Document | None]) -> Argv | None:
        """Return the call for a batch, given the documents before it; None if it has no effect.

        Raises:
            CommandError: respkv refuses the path.
        """
        document, path = find(argv[1]), compile_path(_path_of(argv))
        tree = None if document is None else document.holder()[0]
        if isinstance(path, PlainPath) and None not in path.steps:
            return [*argv[:2], _clamped(path, tree), *argv[3:]]
        locations = [location for location, _ in path.matches(tree, Budget())]
        if doubt := _doubt_about_path(path, tree) or self._doubt_about_matches(argv, locations):
            self._doubt(argv, doubt)
        return JSON_WRITES[argv[0]].resolved(argv, lambda _: document) if locations else None

    def _doubt_about_matches(self, argv: Argv, locations: list[Location]) -> str:
        if not locations:
            return "a path that matches nothing in respkv"
        ordered = sorted(set(locations))
        if len(ordered) < len(locations):
            return "a path that matches a value twice"
        outermost = ordered[:1]
        for location in ordered[1:]:
            if location[: len(outermost[-1])] != outermost[-1]:
                outermost.append(location)
        if self._is_redis and argv[0] in _REPLACING:
            # RedisJSON before 8.2.2 takes a match for a part of another if its name begins alike.
            names = sorted([",".join(map(str, location)) for location in outermost])
            if any([later.startswith(one) for one, later in pairwise(names)]):
                return "matches whose names or indexes begin alike, as 1 and 10 do"
        if argv[0] in _RESHAPING and len(outermost) < len(ordered):
            return "matches that contain each other"
        return ""

    def _doubt(self, argv: Argv, reason: str) -> None:
        self._doubts.add(f"{argv[0].decode()} with {reason}", argv[1])


def _path_of(argv: Argv) -> bytes:
    return argv[2] if len(argv) > (3 if argv[0] == b"JSON.STRAPPEND" else 2) else b"$"


def _steps_of(text: bytes) -> list[Any]:
    """Return the steps of a plain path, and one wildcard for any other."""
    path = compile_path(text) if is_plain(text) else None
    return path.steps if isinstance(path, PlainPath) else [None]


def _may_overlap(texts: list[bytes]) -> bool:
    """Return whether a path may lead to or into what an earlier one has set.

    Older releases of RedisJSON evaluate all paths of JSON.MSET before they change anything.
    """
    earlier: set[Location] = set()
    for text in texts:
        steps = _steps_of(text)
        # A path is known only up to its first wildcard or negative index.
        vague = [step is None or (isinstance(step, int) and step < 0) for step in steps]
        known = tuple(steps[: vague.index(True)] if any(vague) else steps)
        if steps and any([known[:length] in earlier for length in range(len(known) + 1)]):
            return True
        if any(vague) and any([each[: len(known)] == known for each in earlier]):
            return True
        earlier.add(known)
    return False


def _clamped(path: PlainPath, tree: Any) -> bytes:
    """Return the path with 0 for each index before the start of its array, as RedisJSON reads it.

    A release that finds no element there changes nothing, and so does not replicate the command.
    """
    parts = [b"$"]
    for step in path.steps:
        if isinstance(tree, list) and isinstance(step, int):
            step = max(0, len(tree) + step) if step < 0 else step
            tree = tree[step] if step < len(tree) else None
        else:
            tree = tree.get(step) if isinstance(tree, dict) else None
        parts.append(print_json([step]))
    return b"".join(parts)


def _doubt_about_path(path: Path, tree: Any) -> str:
    outline = _STRING.sub(lambda match: "_" * len(match[0]), path.jsonpath)
    if _FAR_INDEX.search(outline):
        return "a negative index in a path with several matches"
    for start in [each.start() for each in _FILTER.finditer(outline)]:
        if _UNUSUAL_COMPARISON.search(outline, start):
            return "a filter that compares two paths, or orders booleans"
        if not _selects_only_arrays(path.jsonpath[:start], tree):
            return "a filter on something other than an array"
    return ""


def _selects_only_arrays(jsonpath: str, tree: Any) -> bool:
    try:
        values = compile_path(jsonpath.removesuffix(".").encode()).values(tree)
    except CommandError:  # it ends in `..`, or inside another filter
        return False
    return all([isinstance(value, list) for value in values])
