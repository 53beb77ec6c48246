"""Checks the Markdown files: links resolve, budgets hold, and generated parts are current."""

import re
import subprocess
from pathlib import Path

import pytest

from respkv.base import semantics
from respkv.base.config.options import OPTIONS
from tests.manual import divisions_table, figures_table, options_table, python_api, site
from tests.manual.generated import ROOT, between
from tests.manual.links import broken_links, links, resolves, target_of
from tests.manual.pages import DOCS

README = ROOT / "README.md"
INDEX = DOCS / "README.md"
MANUAL = set(DOCS.rglob("*.md"))
SOURCE = ROOT / "respkv"
# The other pages beside the source are for users: a tool's guide, and the format of backups.
NOTES = {page for page in SOURCE.rglob("*.md") if page.name not in ("README.md", "FORMAT.md")}
WORD_BUDGETS = {
    "README.md": ({README}, 840),
    "guarantees": ({DOCS / "guarantees.md"}, 1_260),
    "the manual and the design notes": (MANUAL | NOTES, 112_000),
}


def git_lines(*arguments: str) -> list[str]:
    """Return git's output. Skips the test in an archive."""
    if not (ROOT / ".git").exists():
        pytest.skip("this is not a git clone")
    done = subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, text=True)
    if done.stderr:
        pytest.skip(done.stderr)
    return done.stdout.splitlines()


def test_links_lead_to_files_and_headings() -> None:
    pages = git_lines("ls-files", "*.md")
    broken = [f"{page}: {link}" for page in pages for link in broken_links(ROOT / page)]
    assert pages
    assert not broken, "\n".join(broken)


def test_code_has_neither_links_nor_headings(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(
        "# A `title`\n\n```\n# comment\ncalls[0](x)\n```\n\n`calls[0](y)` [a](#a-title) "
        "[b](#comment) [`c`](gone.md) [d](https://example.org)"
    )
    assert broken_links(page) == ["#comment", "gone.md"]


def test_the_pages_that_messages_cite_exist() -> None:
    pattern = r"docs/[A-Za-z0-9/-]+\.md(#[a-z0-9_-]+)?"
    cited = set(git_lines("grep", "-hoE", pattern, "--", "respkv", "docs", ":!*.md"))
    assert [link for link in cited if not resolves(README, link)] == []


def test_the_index_links_to_every_page() -> None:
    assert MANUAL - {INDEX} - {target_of(INDEX, link) for link in links(INDEX)} == set()


def test_the_navigation_of_the_site_has_every_page() -> None:
    names = re.findall(r'"(\S+\.md)"', site.CONFIGURATION.read_text())
    assert {DOCS / name for name in names} == {*MANUAL, site.place_of(site.CHANGELOG)}


def test_links_that_leave_the_site_lead_to_the_commit_or_to_a_copy(tmp_path, monkeypatch) -> None:
    page, report = DOCS / "performance.md", "bench/results/zones/report.md"
    monkeypatch.setenv("GITHUB_SERVER_URL", "https://example.org")
    monkeypatch.setenv("GITHUB_REPOSITORY", "a/b")
    monkeypatch.setenv("GITHUB_SHA", "123")
    assert f"](https://example.org/a/b/blob/123/{report})" in site.site_text(page, tmp_path)
    monkeypatch.delenv("GITHUB_REPOSITORY")
    assert f"](repository/{report}.txt)" in site.site_text(page, tmp_path)
    assert (tmp_path / f"repository/{report}.txt").exists()


@pytest.mark.parametrize("name", WORD_BUDGETS)
def test_pages_stay_within_their_word_budgets(name: str) -> None:
    """Words are counted as by `wc -w`. To save some, say each thing once: never compress."""
    pages, budget = WORD_BUDGETS[name]
    assert 0 < sum(len(page.read_text().split()) for page in pages) <= budget


def test_the_manual_links_to_no_design_note() -> None:
    """Only the two indexes lead contributors to the map of the source."""
    allowed = {(page, SOURCE / "ARCHITECTURE.md") for page in (README, INDEX)}
    found = {(page, target_of(page, link)) for page in {README, *MANUAL} for link in links(page)}
    assert {(page, target) for page, target in found if target in NOTES} == allowed


def test_each_constant_of_the_semantics_has_its_row() -> None:
    table = (SOURCE / "base/SEMANTICS.md").read_text()
    rows = re.findall(r"^\| (\d+) \| `(\w+)` \|", table, re.MULTILINE)
    listed = [(f"{name}_SEMANTICS", int(number)) for number, name in rows]
    constants = [each for each in vars(semantics).items() if each[0].endswith("_SEMANTICS")]
    assert sorted(listed) == sorted(constants)


def test_the_python_reference_is_current() -> None:
    written = between(python_api.PAGE, python_api.BEGIN, python_api.END)
    assert written == python_api.reference(), "python -m tests.manual.python_api --write"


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
