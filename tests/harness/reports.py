"""Writes the Markdown report of a test program: its results, date, commit and machine."""

import os
import platform
import shlex
import subprocess
import sys
from datetime import date
from pathlib import Path


def _git(*arguments: str) -> str:
    found = subprocess.run(["git", *arguments], capture_output=True, text=True, check=False)
    return found.stdout.strip()


def commit() -> str:
    """Return the name of the commit that is checked out, "unknown" outside of a repository."""
    return _git("describe", "--always", "--dirty") or "unknown"


def _product_commit() -> str:
    """Return the last commit that changed `respkv/`, ignoring tests and documentation."""
    changed = " with changes" if _git("status", "--porcelain", "--", "respkv") else ""
    return (_git("log", "-1", "--format=%h", "--", "respkv") or "unknown") + changed


def write_report(path: Path, program: str, title: str, lines: list[str]) -> None:
    """Write a report: a table that describes the run, followed by `lines` of Markdown."""
    words = sys.argv[1:]
    if "--report" in words:
        at = words.index("--report")
        words[at : at + 2] = []
    memory_bytes = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    about = [
        f"# {title}",
        "",
        "| | |",
        "|---|---|",
        f"| command | `{shlex.join([*program.split(), *words])}` |",
        f"| date | {date.today().isoformat()} |",
        f"| commit of `respkv/` | {_product_commit()} |",
        f"| machine | {os.cpu_count()} cores, {memory_bytes / (1 << 30):.0f} GiB of memory |",
        f"| Python | {platform.python_version()} |",
        "",
    ]
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("\n".join([*about, *lines]) + "\n")
