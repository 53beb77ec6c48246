"""The measured figures of all reports in bench/results, with the command and the machine of each.

python -m tests.manual.figures_table           prints the tables
python -m tests.manual.figures_table --write   puts them into docs/performance.md
"""

import re
import sys
from pathlib import Path
from typing import Final

from bench.report import BUILDS, COMPILED, PURE
from tests.manual.generated import ROOT, print_or_write

PAGE: Final = ROOT / "docs" / "performance.md"
RESULTS: Final = ROOT / "bench" / "results"
BEGIN: Final = "<!-- figures begin: python -m tests.manual.figures_table --write -->"
END: Final = "<!-- figures end -->"
REPORTS: Final = {  # folder -> what it is about
    ".": "One node",
    "pauses": "Pauses of one node",
    "interpreted": "The interpreted build",
    "cluster": "Three nodes",
    "large": "Many keys, huge commands, idle nodes",
    "types": "Data types, one node",
    "scripts": "Lua scripts",
    "elements": "Memory of an element",
    "faults": "Faults under load, three nodes",
    "restarts": "Restarts under load, three nodes",
    "one-server": "Three nodes that look like one server",
    "growing": "Nodes that join and leave",
    "twenty-nodes": "Twenty nodes on one machine",
    "production": "TLS, records of slow commands, and functions",
    "fixtures": "Fixtures and simulate",
}
NO: Final = " NO"


def _typed(command: str) -> str:
    """Return the command as somebody types it, without the directories of one run."""
    command = re.sub(r" --(environments|out) \S+", "", command)
    return re.sub(r"--builds (.* compiled)", r'--builds "\1"', command)


def _cells(line: str) -> list[str]:
    return [cell.strip() for cell in line.strip().strip("|").split("|")]


def _row(heads: list[str], cells: list[str], builds: list[str]) -> str:
    """Return what one figure was for each build, and what was asked of respkv and not reached."""
    values = dict(zip(heads, cells, strict=True))
    measured = [head for head in heads if head in (PURE, COMPILED)]
    asked = [cell for head, cell in zip(heads, cells, strict=True) if head == "asked"]
    missed = [
        f"{build}: {wanted.removesuffix(NO)}"
        for build, verdicts in zip(measured, asked, strict=True)
        for wanted in verdicts.split(", ")
        if wanted.endswith(NO)
    ]
    shown = [values["what"], values["unit"], *(values[build] for build in builds)]
    return f"| {' | '.join([*shown, '; '.join(missed)])} |"


def _table(folder: str, title: str) -> list[str]:
    """Return a report's section: where it comes from, then a row for each figure."""
    report = RESULTS / folder / "report.md"
    about, _, rest = report.read_text().partition("\n\n")
    facts = dict(line.split(": ", 1) for line in about.splitlines())
    first, _, *rows = rest.partition("\n\n")[0].splitlines()
    heads = _cells(first)
    builds = [head for head in heads if head in BUILDS]
    link = Path("..", report.relative_to(ROOT)).as_posix()
    return [
        f"### {title}",
        "",
        f"`{_typed(facts['command'])}`, {facts['date']}, {facts['machine']}: [report]({link}).",
        "",
        f"| what | unit | {' | '.join(builds)} | asked and not reached |",
        f"|---|---|{'--:|' * len(builds)}---|",
        *(_row(heads, _cells(row), builds) for row in rows),
        "",
    ]


def tables() -> str:
    """Return the sections of all reports, in Markdown."""
    lines = [line for folder, title in REPORTS.items() for line in _table(folder, title)]
    return "\n".join(lines).strip()


def main() -> int:
    """Print the tables, or write them into their page."""
    return print_or_write(__doc__, PAGE, BEGIN, tables, END)


if __name__ == "__main__":
    sys.exit(main())
