"""Checks the README and the manual: links resolve, and generated tables and plots are current."""

import re
from pathlib import Path

import pytest

from respkv.config.options import OPTIONS
from tests.manual import divisions_table, figures_table, options_table
from tests.manual.generated import ROOT, between

README = ROOT / "README.md"
MANUAL = sorted((ROOT / "docs").glob("*.md"))
DEPLOY = sorted((ROOT / "docs/deploy").glob("*.md"))
OTHERS = [ROOT / "CHANGELOG.md", ROOT / "tests/README.md", figures_table.RESULTS / "README.md"]
PAGES = [README, *OTHERS, *MANUAL, *DEPLOY]


def anchors(page: Path) -> set[str]:
    """Return the link anchors of a page: its headings, and those kept for sections that moved."""
    headings = re.findall(r"^#+ (.+)$", page.read_text(), re.MULTILINE)
    kept = set(re.findall(r'<a id="([^"]+)">', page.read_text()))
    return kept | {
        re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings
    }


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.relative_to(ROOT).as_posix())
def test_links_lead_to_files_and_headings(page: Path) -> None:
    for link in re.findall(r"\]\(([^)\s]+)\)", page.read_text()):
        path, _, anchor = link.partition("#")
        target = page.parent / path if path else page
        assert target.exists(), link
        assert not anchor or anchor in anchors(target), link


def test_the_readme_links_to_every_page() -> None:
    table = README.read_text().partition("## Documentation")[2]
    assert [page.name for page in MANUAL if f"(docs/{page.name})" not in table] == []


def test_the_option_tables_are_current() -> None:
    written = between(options_table.PAGE, options_table.BEGIN, options_table.END)
    assert written == options_table.tables(), "python -m tests.manual.options_table --write"


def test_the_table_of_divisions_is_current() -> None:
    written = between(divisions_table.PAGE, divisions_table.BEGIN, divisions_table.END)
    assert written == divisions_table.table(), "python -m tests.manual.divisions_table --write"


def test_every_documented_option_names_its_values() -> None:
    documented = [option for option in OPTIONS.values() if option.description]
    missing = [option.name for option in documented if not options_table.values_of(option)]
    assert not missing, "add them to KINDS in tests/manual/options_table.py"


@pytest.mark.parametrize("name", figures_table.TABLES)
def test_the_tables_of_figures_are_current(name: str) -> None:
    page = figures_table.TABLES[name].page
    written = between(page, figures_table.begin(name), figures_table.END)
    assert written == figures_table.markdown(name), "python -m tests.manual.figures_table --write"


def test_the_plots_are_current() -> None:
    for path, content in figures_table.plots().items():
        assert path.read_text() == content, "python -m tests.manual.figures_table --write"
