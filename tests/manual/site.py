"""Prepares a folder from which Zensical builds the manual's site; .ci/site runs both steps.

Only the manual's pages and images, and the changelog, become part of the site. On GitHub Actions, a
link to any other file leads to the commit that is built. Elsewhere the repository's address is
unknown, so it leads to a copy.
"""

import os
import re
import shutil
import sys
from functools import partial
from pathlib import Path
from typing import Final

from tests.manual.generated import ROOT
from tests.manual.links import CODE_OR_LINK, broken_links, target_of
from tests.manual.pages import DOCS

CONFIGURATION: Final = ROOT / ".ci" / "zensical.toml"
SUFFIXES: Final = (".md", ".png", ".svg")
CHANGELOG: Final = ROOT / "CHANGELOG.md"


def place_of(path: Path) -> Path:
    """Return where a file of the site would be in `docs/`, which is the site's root."""
    return DOCS / "changelog.md" if path == CHANGELOG else path


def _repository_url() -> str:
    server, name = map(os.environ.get, ("GITHUB_SERVER_URL", "GITHUB_REPOSITORY"))
    return f"{server}/{name}" if server and name else ""


def _copy_as_text(target: Path, copy: Path) -> None:
    text = "\n".join(sorted(os.listdir(target))) if target.is_dir() else target.read_text("utf-8")
    copy.parent.mkdir(parents=True, exist_ok=True)
    copy.write_text(text, "utf-8-sig")  # static servers name no encoding


def _site_link(page: Path, staged: Path, match: re.Match[str]) -> str:
    if not match["link"]:
        return match[0]
    target = target_of(page, match["link"])
    folder = place_of(page).parent
    _, mark, anchor = match["link"].partition("#")
    if place_of(target).is_relative_to(DOCS) and target.suffix in SUFFIXES:
        return f"]({os.path.relpath(place_of(target), folder)}{mark}{anchor})"
    path = target.relative_to(ROOT).as_posix()
    if repository := _repository_url():
        kind = "tree" if target.is_dir() else "blob"
        return f"]({repository}/{kind}/{os.environ['GITHUB_SHA']}/{path}{mark}{anchor})"
    copy = f"repository/{path.lstrip('.')}.txt"  # Zensical skips hidden folders
    _copy_as_text(target, staged / copy)
    return f"]({os.path.relpath(DOCS / copy, folder)})"


def site_text(page: Path, staged: Path) -> str:
    """Return a page with the links of the site. Copies of linked files are put under `staged`."""
    return CODE_OR_LINK.sub(partial(_site_link, page, staged), page.read_text("utf-8"))


def main(folder: Path) -> None:
    """Check the links, and write the pages and the configuration into a folder."""
    pages = [*sorted(DOCS.rglob("*.md")), CHANGELOG]
    broken = [f"{page.relative_to(ROOT)}: {link}" for page in pages for link in broken_links(page)]
    if broken:
        sys.exit("\n  ".join(["broken links:", *broken]))
    staged = folder / "docs"
    for path in [*DOCS.rglob("*"), CHANGELOG]:
        if path.suffix in SUFFIXES:
            copy = staged / place_of(path).relative_to(DOCS)
            copy.parent.mkdir(parents=True, exist_ok=True)
            content = site_text(path, staged).encode() if path in pages else path.read_bytes()
            copy.write_bytes(content)
    shutil.copy(CONFIGURATION.with_name("site.css"), staged)
    urls = {"site_url": os.environ.get("SITE_URL"), "repo_url": _repository_url()}
    settings = "".join(f'{name} = "{url}"\n' for name, url in urls.items() if url)
    text = CONFIGURATION.read_text().replace("[project]\n", f"[project]\n{settings}")
    (folder / CONFIGURATION.name).write_text(text)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
