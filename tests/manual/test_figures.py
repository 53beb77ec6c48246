"""The measured figures of the README and the manual follow bench/results."""

import json
import shutil
from pathlib import Path

import pytest

from bench.latency.reads import LOCAL
from bench.publish import mark_as_draft
from bench.report import CACHE_SIZES, COMPILED, REDIS, VALKEY
from bench.throughput import POLICY, ROWS
from respkv import __version__
from tests.manual import figures_table
from tests.manual.figures_table import (
    PHRASES,
    PLOT_ROWS_MAX,
    README,
    TABLES,
    Cell,
    Table,
    markdown,
    svg,
)

THROUGHPUT = [f"{row.test.upper()} -P {row.pipeline}, {POLICY}" for row in ROWS]


@pytest.mark.parametrize("name", PHRASES)
def test_the_figures_in_prose_are_current(name: str) -> None:
    phrase = PHRASES[name]
    written = phrase.pattern().findall(phrase.page.read_text())
    assert written == [phrase.text()], "python -m tests.manual.figures_table --write"


@pytest.mark.parametrize("stale", ["70", "0.1 to 12.5"])
def test_writing_a_phrase_changes_only_its_figures(stale: str, tmp_path: Path) -> None:
    phrase = PHRASES["cpu"]._replace(page=tmp_path / "page.md")
    phrase.page.write_text(f"Version 2 {phrase.words.format(stale)} of 3 nodes.\n")
    assert phrase.write() == 0
    assert phrase.page.read_text() == f"Version 2 {phrase.text()} of 3 nodes.\n"


def test_a_reworded_phrase_is_reported(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    phrase = PHRASES["cpu"]._replace(page=tmp_path / "page.md")
    phrase.page.write_text("It needs about twice the CPU.\n")
    assert phrase.write() == 1
    assert phrase.words in capsys.readouterr().err


@pytest.fixture
def results(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A copy of the results of two runs, which the generator reads instead."""
    for run in "throughput", "zones":
        shutil.copytree(figures_table.RESULTS / run, tmp_path / run)
    monkeypatch.setattr(figures_table, "RESULTS", tmp_path)
    return tmp_path


def store_run(folder: Path, version: str, figures: list[str]) -> None:
    rounds = dict.fromkeys((COMPILED, COMPILED + LOCAL, REDIS, VALKEY), (1, 2, 3))
    stored = {
        "about": {"version": version, CACHE_SIZES: [1 << 30]},
        "figures": [{"name": name, "unit": "requests/s", "rounds": rounds} for name in figures],
    }
    (folder / "results.json").write_text(json.dumps(stored))


@pytest.mark.parametrize(("version", "count"), [("0.1.0", 2), (__version__, len(THROUGHPUT))])
def test_a_table_has_the_rows_that_its_release_measured(
    results: Path, version: str, count: int
) -> None:
    store_run(results / "throughput", version, THROUGHPUT[:count])
    text = markdown("standalone")
    assert text.count("| 2.00 | 2.00 | 2.00 |") == count
    assert f"Release build of {version}," in text
    assert svg(TABLES["standalone"]).count("bold") == min(count, PLOT_ROWS_MAX)


def test_rows_appear_once_their_run_is_published(results: Path) -> None:
    assert "GET" not in markdown("zones")
    (results / "reads").mkdir()
    names = [f"9 GETs for each SET: median {name}" for name in ("GET", "write")]
    store_run(results / "reads", __version__, names)
    assert "`read-consistency local` | 2.00 | 2.00 | 2.00 |" in markdown("zones")


def test_a_run_of_this_release_must_have_every_row(results: Path) -> None:
    store_run(results / "throughput", __version__, THROUGHPUT[:2])
    with pytest.raises(KeyError, match="SET -P 16"):
        markdown("standalone")


def test_a_caption_names_the_build_of_each_run(
    results: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store_run(results / "zones", "0.1.0", ["a"])
    store_run(results / "throughput", __version__, ["a"])
    mark_as_draft(results / "throughput")
    rows = {run: [Cell(run, "a")] for run in ("zones", "throughput")}
    monkeypatch.setitem(TABLES, "mixed", Table(README, "none", ("what", "respkv"), rows))
    assert markdown("mixed").splitlines()[-1] == (
        "Release build of 0.1.0, cache of 1,024 MiB ([zones](bench/results/zones/report.md)). "
        f"Development build of {__version__}, cache of 1,024 MiB "
        "([throughput](bench/results/throughput/report.md)). Settings: none."
    )
