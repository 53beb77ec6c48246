"""Generates the table of supported commands from declarations, tests and a real redis-server.

python -m tests.manual.command_table           prints the table
python -m tests.manual.command_table --write   writes it into docs/commands.md

A command is *compared* when a differential test sends it to both redis-server and respkv.
"""

import re
import sys
import tempfile
from itertools import pairwise
from pathlib import Path
from typing import Final

import respkv.node.commands  # noqa: F401  (declares the commands of connections as well)
from respkv.commands.table import lookup
from tests.commands.comparison import parse
from tests.commands.reference import Reference
from tests.manual.generated import ROOT, print_or_write

PAGE: Final = ROOT / "docs" / "commands.md"
TESTS: Final = [ROOT / "tests" / name for name in ("acl", "cluster", "commands", "node")]
BEGIN: Final = "<!-- commands begin: python -m tests.manual.command_table --write -->"
END: Final = "<!-- commands end -->"
GROUPS: Final = (
    "generic string list hash set sorted-set bitmap hyperloglog geo stream pubsub transactions "
    "scripting connection server cluster"
).split()
# Declared only so that clients get an error that explains the alternative.
REFUSED: Final = frozenset(
    (
        "FAILOVER PSYNC REPLICAOF SLAVEOF MODULE|LOAD MODULE|LOADEX MODULE|UNLOAD "
        "SCRIPT|DEBUG CLUSTER|ADDSLOTS CLUSTER|ADDSLOTSRANGE CLUSTER|BUMPEPOCH CLUSTER|DELSLOTS "
        "CLUSTER|DELSLOTSRANGE CLUSTER|FLUSHSLOTS CLUSTER|REPLICATE CLUSTER|RESET "
        "CLUSTER|SAVECONFIG CLUSTER|SET-CONFIG-EPOCH CLUSTER|SETSLOT"
    ).split()
)


def commands_of_redis(reference: Reference) -> dict[str, list[str]]:
    """Return the names of Redis' commands and subcommands by group."""
    groups: dict[str, list[str]] = {group: [] for group in GROUPS}
    docs = parse(reference.call([b"COMMAND", b"DOCS"]))
    assert isinstance(docs, list)
    for name, doc in zip(docs[::2], docs[1::2], strict=True):
        fields = dict(zip(doc[::2], doc[1::2], strict=True))
        group = fields[b"$group"][1:].decode()
        subcommands = fields.get(b"$subcommands", [])[::2]
        for full_name in subcommands or [name]:
            groups[group].append(full_name[1:].decode().upper())
    return groups


def is_declared(name: str) -> bool:
    """Return whether respkv declares the command or subcommand."""
    parent, _, child = name.encode().partition(b"|")
    command = lookup(parent)
    return command is not None and (not child or child in command.subcommands)


def compared_names() -> set[str]:
    """Return all words, and pairs of adjacent words, in the tests that use redis-server."""
    found: set[str] = set()
    for folder in TESTS:
        for path in (*folder.rglob("test_*.py"), *folder.rglob("*_scripts.txt")):
            text = path.read_text().replace("pytest.mark.reference", "").upper()
            if path.suffix == ".py" and "REFERENCE" not in text:
                continue
            for line in text.splitlines():
                words = re.findall(r"[A-Z_-]+", line)
                found.update(words)
                found.update(f"{one}|{other}" for one, other in pairwise(words))
    return found


def table(reference: Reference) -> str:
    """Return the table in Markdown: a row for each group."""
    compared = compared_names()
    rows = []
    supported_count = total = 0
    for group, names in commands_of_redis(reference).items():
        supported = [name for name in sorted(names) if is_declared(name) and name not in REFUSED]
        unsupported = sorted(set(names) - set(supported))
        supported_count += len(supported)
        total += len(names)
        shown = [name if name in compared else f"{name}\\*" for name in supported]
        cells = [" ".join(cell).replace("|", "&nbsp;") for cell in (shown, unsupported)]
        rows.append(f"| {group} | {cells[0]} | {cells[1]} |")
    return "\n".join(
        [
            f"respkv supports {supported_count} of the {total} commands and subcommands of "
            "redis-server 7.0.15.",
            "An asterisk marks those that no test compares with redis-server.",
            "",
            "| group | supported | [unsupported](#unsupported-commands) |",
            "|---|---|---|",
            *rows,
        ]
    )


def compared() -> str:
    """Start redis-server, and return the table for its commands."""
    with tempfile.TemporaryDirectory() as directory:
        reference = Reference(Path(directory))
        text = table(reference)
        reference.close()
    return text


def main() -> int:
    """Print the table, or write it into its page."""
    return print_or_write(__doc__, PAGE, BEGIN, compared, END)


if __name__ == "__main__":
    sys.exit(main())
