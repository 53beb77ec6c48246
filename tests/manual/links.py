"""Finds the relative links and the anchors of Markdown files, as GitHub reads them."""

import re
from collections import Counter
from functools import cache
from pathlib import Path
from typing import Final

FENCE: Final = r"^ *```(?s:.*?)^ *```"
# Code matches too, without the group `link`, so that nothing inside it counts as a link.
CODE_OR_LINK: Final = re.compile(
    FENCE + r"|(`+)(?:[^\n]|\n(?!\n))+?\1|\]\((?![a-z]+:)(?P<link>[^)\s]+)\)", re.MULTILINE
)


def links(page: Path) -> list[str]:
    """Return the destinations of a page's relative links and images."""
    matches = CODE_OR_LINK.finditer(page.read_text("utf-8"))
    return [match["link"] for match in matches if match["link"]]


@cache
def anchors(page: Path) -> set[str]:
    """Return the link anchors of a page: its headings, and its `<a id>` elements."""
    text = re.sub(FENCE, "", page.read_text("utf-8"), flags=re.MULTILINE)
    found = set(re.findall(r'<a id="([^"]+)">', text))
    seen: Counter[str] = Counter()
    for heading in re.findall(r"^#+ (.+)$", text, re.MULTILINE):
        name = re.sub(r"\]\(.*?\)|</?a\b.*?>|[^\w\- ]", "", heading.lower()).replace(" ", "-")
        found.add(f"{name}-{seen[name]}" if seen[name] else name)
        seen[name] += 1
    return found


def target_of(page: Path, link: str) -> Path:
    """Return the file or folder that a link on a page leads to."""
    return (page.parent / (link.partition("#")[0] or page.name)).resolve()


def resolves(page: Path, link: str) -> bool:
    """Return whether a link's target exists, and has the link's anchor."""
    target, anchor = target_of(page, link), link.partition("#")[2]
    return target.is_file() and anchor in anchors(target) if anchor else target.exists()


def broken_links(page: Path) -> list[str]:
    """Return the links of a page that do not resolve."""
    return [link for link in links(page) if not resolves(page, link)]
