"""Reads and writes the generated sections of pages, which lie between two marker lines."""

import argparse
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[2]


def between(page: Path, begin: str, end: str) -> str:
    """Return the text between two marker lines of a page."""
    return page.read_text().partition(begin)[2].partition(end)[0].strip()


def print_or_write(
    description: str | None, page: Path, begin: str, generate: Callable[[], str], end: str
) -> int:
    """Print a section, or with --write store it in its page; return the exit status."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--write", action="store_true")
    if parser.parse_args().write:
        return replace_between(page, begin, generate(), end)
    print(generate())
    return 0


def replace_between(page: Path, begin: str, text: str, end: str) -> int:
    """Replace the text between two marker lines; return 1 if the page lacks them."""
    before, has_begin, rest = page.read_text().partition(begin)
    _, has_end, after = rest.partition(end)
    if not has_begin or not has_end:
        print(f"{page.relative_to(ROOT)} has no {begin} ... {end}", file=sys.stderr)
        return 1
    page.write_text(f"{before}{begin}\n\n{text}\n\n{end}{after}")
    return 0
