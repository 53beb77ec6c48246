"""Paths into a document. One that starts with `$` is JSONPath; any other is a legacy path.

A *plain* path has only names, indexes and `*`, and is walked here. Any other is a *query*, which a
library evaluates. Logs hold no queries, so which paths are plain must never change.
"""

import re
from functools import lru_cache
from typing import Any, Final

from respkv.base.errors import CommandError, quoted
from respkv.data.modules.json.budget import TOO_MUCH_WORK, Budget
from respkv.data.modules.json.value import check_depth, parse_json, print_json

PATH_BYTES_MAX: Final = 4096
QUERIES_BYTES_MAX: Final = 32 << 10  # of one command; compiling takes microseconds a byte
WRITTEN_MATCHES_MAX: Final = 200_000  # each replica changes them in one step
RESOLVED: Final = b"\0"  # starts a query that the leader has replaced by its matches

Step = str | int | None  # None is the wildcard
Location = tuple[Any, ...]  # the names and indexes that lead to a value
Match = tuple[Location, Any]

NAME: Final = r"""[^\x00-\x20.\[\]()*?'",]+"""
_PLAIN_STEP: Final = re.compile(
    rf"\.({NAME})|\.\*|\.?\[ *(?:\*|(0|-?[1-9][0-9]{{0,14}})"
    r"""|"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)') *\]"""
)
_ESCAPES: Final = re.compile(r"(?:\\u[0-9a-fA-F]{4})+|\\.")


class Path:
    """A compiled path. A legacy path replies with one value, and fails if it has no match."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.is_legacy = not (text == "$" or text.startswith(("$.", "$[")))
        self.jsonpath = _as_jsonpath(text) if self.is_legacy else text
        self.is_root = self.jsonpath == "$"

    def matches(self, tree: Any, budget: Budget) -> list[Match]:
        """Return the matches in order, or raise CommandError if that is too much work."""
        raise NotImplementedError

    def values(self, tree: Any, budget: Budget | None = None) -> list[Any]:
        """Like `matches`, without the locations."""
        return [match[1] for match in self.matches(tree, budget or Budget())]

    def new_member(self, tree: Any) -> Location | None:
        """Return where a path without matches adds a member; None if there is no such object."""
        raise CommandError(b"ERR wrong static path: only names and indexes can add a member")

    def resolved(self, tree: Any, budget: Budget) -> bytes:
        """Return a path for the log, which has the same matches in this tree."""
        locations = []
        matches = self.matches(tree, budget)
        if len(matches) > WRITTEN_MATCHES_MAX:
            raise CommandError(TOO_MUCH_WORK)
        for location, _ in matches:
            locations.append(print_json(location))
            budget.charge(len(locations[-1]) // 16)
        return b"%b[%b,[%b]]" % (RESOLVED, print_json(self.text), b",".join(locations))

    def error(self, problem: str) -> CommandError:
        """Return an error about this path."""
        return CommandError(
            b"ERR Path '%b' %b" % (quoted(self.jsonpath[:128].encode()), problem.encode())
        )


class PlainPath(Path):
    def __init__(self, text: str, steps: list[Step]) -> None:
        super().__init__(text)
        self.steps = steps

    def matches(self, tree: Any, budget: Budget) -> list[Match]:
        return _walk(tree, self.steps, budget)

    def new_member(self, tree: Any) -> Location | None:
        if None in self.steps:
            return super().new_member(tree)
        name = self.steps[-1]
        for location, parent in _walk(tree, self.steps[:-1], Budget()):
            if isinstance(parent, dict) and isinstance(name, str):
                return (*location, name)
            if isinstance(parent, list) and isinstance(name, int):
                raise CommandError(b"ERR array index out of range; use JSON.ARRAPPEND")
        return None


class QueryPath(Path):
    def __init__(self, text: str) -> None:
        from respkv.data.modules.json.queries import (
            Query,  # slow to import, and tools seldom need it
        )

        super().__init__(text)
        self._query = Query(self.jsonpath, NAME)

    def matches(self, tree: Any, budget: Budget) -> list[Match]:
        return self._query.matches(tree, budget)


class ResolvedPath(Path):
    def __init__(self, text: str, locations: list[list[Step]]) -> None:
        super().__init__(text)
        self._locations = locations

    def matches(self, tree: Any, budget: Budget) -> list[Match]:
        return [match for steps in self._locations for match in _walk(tree, steps, budget)]


def _as_jsonpath(legacy: str) -> str:
    if legacy == ".":
        return "$"
    return ("$" if legacy.startswith((".", "[")) else "$.") + legacy


def _walk(tree: Any, steps: list[Step], budget: Budget) -> list[Match]:
    found: list[Match] = [((), tree)]
    for step in steps:
        parents, found = found, []
        for location, parent in parents:
            if not isinstance(parent, (dict, list)):
                continue
            if step is None:
                budget.charge(len(parent) * len(steps) // 2)
                children: Any = parent.items() if isinstance(parent, dict) else enumerate(parent)
                found += [(location + (at,), child) for at, child in children]
            elif isinstance(parent, dict):
                if step in parent:
                    found.append((location + (step,), parent[step]))
            elif isinstance(step, int) and -len(parent) <= step < len(parent):
                found.append((location + (step % len(parent),), parent[step]))
    return found


ROOT: Final = PlainPath("$", [])
LEGACY_ROOT: Final = PlainPath(".", [])


def compile_path(text: bytes) -> Path:
    """Return a path that a client has sent, or raise CommandError."""
    path = _plain_path(text)
    if path is not None:
        return path
    if len(text) > PATH_BYTES_MAX:
        raise CommandError(b"ERR a path may have at most %d bytes" % PATH_BYTES_MAX)
    return _query_path(text)


def compile_paths(texts: list[bytes]) -> list[Path]:
    """Like `compile_path`, for all paths of a command."""
    if sum([len(text) for text in set(texts) if not is_plain(text)]) > QUERIES_BYTES_MAX:
        raise CommandError(b"ERR the paths of one command may have at most 32 KiB together")
    compiled = {text: compile_path(text) for text in dict.fromkeys(texts)}
    return [compiled[text] for text in texts]


def is_plain(text: bytes) -> bool:
    """Return whether a path may be logged as it is."""
    return _plain_path(text) is not None


def logged_path(text: bytes) -> Path:
    """Return a path that is plain or resolved, or raise CommandError."""
    path = _plain_path(text)
    if path is not None:
        return path
    if not text.startswith(RESOLVED):
        raise CommandError(b"ERR this path cannot be logged; send the command by itself")
    check_depth(text, 0)
    query, locations = parse_json(text[1:])
    return ResolvedPath(query, locations)


def _plain_path(text: bytes) -> Path | None:
    if text == b"$":
        return ROOT
    return _parse_plain(text) if len(text) <= PATH_BYTES_MAX else None


@lru_cache(maxsize=1024)
def _parse_plain(text: bytes) -> Path | None:
    try:
        decoded = text.decode()
    except UnicodeDecodeError:
        return None
    jsonpath, at = Path(decoded).jsonpath, 1
    steps: list[Step] = []
    while step := _PLAIN_STEP.match(jsonpath, at):
        if step[2]:
            steps.append(int(step[2]))
        elif step.lastindex in (3, 4):
            try:
                steps.append(_ESCAPES.sub(_unescaped, step[3] or step[4] or ""))
            except CommandError:
                return None
        else:
            steps.append(step[1])
        at = step.end()
    return PlainPath(decoded, steps) if at == len(jsonpath) else None


def _unescaped(escape: re.Match[str]) -> str:
    return "'" if escape[0] == "\\'" else str(parse_json(b'"%b"' % escape[0].encode()))


@lru_cache(maxsize=128)
def _query_path(text: bytes) -> Path:
    try:
        return QueryPath(text.decode())
    except UnicodeDecodeError:
        raise CommandError(b"ERR a path must be UTF-8") from None
