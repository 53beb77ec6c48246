"""The measured figures in the prose of the README and the manual follow bench/results."""

from pathlib import Path

import pytest

from tests.manual.figures_table import PHRASES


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
