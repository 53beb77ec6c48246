"""Conditional requests (RFC 9110, section 13)."""

import re
from dataclasses import dataclass
from typing import Final

from starlette.responses import Response
from starlette.types import Scope

from respkv.tools.http.problems import Problem

_TAG: Final = re.compile(r"[0-9a-f]+")


@dataclass(frozen=True, slots=True)
class Conditions:
    """If-Match and If-None-Match: tags separated by spaces, "*" for any, "" for no condition."""

    match: str = ""
    none_match: str = ""

    def hold(self, tag: str | None) -> bool:
        """Return whether the preconditions hold; `tag` is None if the key does not exist."""
        return (not self.match or _names(self.match, tag)) and not _names(self.none_match, tag)

    def failed_read(self, tag: str, headers: dict[str, str]) -> Response | None:
        """Return the 412, or the 304 with `headers`, for a GET whose preconditions do not hold."""
        if self.match and not _names(self.match, tag):
            return Problem(412, "If-Match: the value has changed").response()
        return Response(status_code=304, headers=headers) if _names(self.none_match, tag) else None


ALWAYS: Final = Conditions()


def conditions_of(scope: Scope) -> Conditions:
    """Return the preconditions of a request.

    No modification times are kept. A read therefore counts as modified since any date, and gets
    the whole value for If-Range.

    Raises:
        Problem: any other condition on a date, unless one on an ETag takes precedence over it.
    """
    given: dict[bytes, list[str]] = {}
    for name, value in scope["headers"]:
        if name.startswith(b"if-"):
            given.setdefault(name, []).extend(value.decode("latin-1").split(","))
    if not given:
        return ALWAYS
    match = _tags(given.get(b"if-match", []), is_weak_allowed=False)
    none_match = _tags(given.get(b"if-none-match", []), is_weak_allowed=True)
    is_read = scope["method"] in ("GET", "HEAD")
    for name, is_settled in (
        ("If-Unmodified-Since", match),
        ("If-Modified-Since", is_read or none_match),
        ("If-Range", is_read),
    ):
        if name.lower().encode() in given and not is_settled:
            raise Problem(
                412,
                f"{name} cannot be checked, because no modification times are kept. Send the ETag "
                "in If-Match instead. Nothing was changed",
            )
    return Conditions(match, none_match) if match or none_match else ALWAYS


def _tags(listed: list[str], is_weak_allowed: bool) -> str:
    """Quotes are optional, as JSON responses omit them. A tag that can never match becomes "-"."""
    tags = []
    for tag in map(str.strip, listed):
        if tag == "*":
            return tag
        bare = (tag.removeprefix("W/") if is_weak_allowed else tag).strip('"')
        tags.append(bare if _TAG.fullmatch(bare) else "-")
    return " ".join(tags)


def _names(tags: str, tag: str | None) -> bool:
    return tag is not None and (tags == "*" or tag in tags.split())
