"""README.md and the pages in docs: links lead somewhere, tables and figures are those of today."""

import re
from pathlib import Path
from types import ModuleType

import pytest

from tests.manual import figures_table, options_table
from tests.manual.generated import ROOT, between

README = ROOT / "README.md"
PAGES = [README, ROOT / "CHANGELOG.md", *sorted((ROOT / "docs").glob("*.md"))]


def anchors(page: Path) -> set[str]:
    """Return what the headings of a page are called in links."""
    headings = re.findall(r"^#+ (.+)$", page.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_links_lead_to_files_and_headings(page: Path) -> None:
    for link in re.findall(r"\]\(([^)\s]+)\)", page.read_text()):
        path, _, anchor = link.partition("#")
        target = page.parent / path if path else page
        assert target.exists(), link
        assert not anchor or anchor in anchors(target), link


def test_the_readme_quotes_the_reports_that_it_names() -> None:
    rows = [line for line in README.read_text().splitlines() if "[report](" in line]
    assert rows
    for row in rows:
        report = re.findall(r"\[report\]\((.+?)\)", row)[0]
        for figure in re.findall(r"[\d,]*\d(?:\.\d+)?(?=/s| MB| ms)", row):
            assert f"| {figure} |" in (ROOT / report).read_text(), row


@pytest.mark.parametrize("source", [options_table, figures_table], ids=["options", "figures"])
def test_tables_are_what_their_command_writes(source: ModuleType) -> None:
    written = between(source.PAGE, source.BEGIN, source.END)
    assert written == source.tables(), f"python -m {source.__name__} --write"
