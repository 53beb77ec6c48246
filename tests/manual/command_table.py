"""Generates the table of supported commands from declarations, tests and the reference servers.

python -m tests.manual.command_table           prints the table
python -m tests.manual.command_table --write   writes it into docs/commands.md

A command is *compared* when a differential test sends it to both a reference server and respkv.
"""

import re
import sys
import tempfile
from contextlib import closing
from itertools import pairwise
from pathlib import Path
from typing import Final

import respkv.server.daemon.commands  # noqa: F401  (declares the commands of connections as well)
from respkv.data.commands.table import lookup
from tests.data.commands.comparison import parse
from tests.data.commands.reference import REDIS_8, VALKEY, Reference
from tests.manual.generated import ROOT, print_or_write

PAGE: Final = ROOT / "docs" / "commands.md"
TESTS: Final = [
    ROOT / "tests" / name for name in ("data/acl", "data/commands", "replication/cluster", "server")
]
BEGIN: Final = "<!-- commands begin: python -m tests.manual.command_table --write -->"
END: Final = "<!-- commands end -->"
GROUPS: Final = (
    "generic string list hash set sorted-set bitmap hyperloglog geo stream pubsub transactions "
    "scripting connection server cluster array module"
).split()
SERVERS: Final = {
    VALKEY: "valkey-server 9.1.0",
    REDIS_8: "redis-server 8.8.0",
}
# Declared only so that clients get an error that explains the alternative.
REFUSED: Final = frozenset(
    (
        "FAILOVER PSYNC REPLICAOF SLAVEOF MODULE|LOAD MODULE|LOADEX MODULE|UNLOAD "
        "SCRIPT|DEBUG CLUSTER|BUMPEPOCH CLUSTER|DELSLOTS CLUSTER|DELSLOTSRANGE CLUSTER|FLUSHSLOTS "
        "CLUSTER|SAVECONFIG CLUSTER|SETSLOT"
    ).split()
)


def commands_of(kind: str) -> dict[str, str]:
    """Start a reference server, and return the group of each of its commands and subcommands."""
    groups = {}
    with (
        tempfile.TemporaryDirectory() as scratch,
        closing(Reference(Path(scratch), kind=kind)) as server,
    ):
        docs = parse(server.call([b"COMMAND", b"DOCS"]))
    assert isinstance(docs, list)
    for name, doc in zip(docs[::2], docs[1::2], strict=True):
        fields = dict(zip(doc[::2], doc[1::2], strict=True))
        group = fields[b"$group"][1:].decode()
        subcommands = fields.get(b"$subcommands", [])[::2]
        for full_name in subcommands or [name]:
            groups[full_name[1:].decode().upper()] = group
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


def table() -> str:
    """Return two tables in Markdown: the counts for each server, and the commands of each group."""
    by_server = {title: commands_of(kind) for kind, title in SERVERS.items()}
    groups = {name: group for each in by_server.values() for name, group in each.items()}
    supported = set(filter(is_declared, groups)) - REFUSED
    lines = ["| server | commands and subcommands | supported | refused |", "|---|---|---|---|"]
    for title, names in by_server.items():
        count = len(supported.intersection(names))
        lines.append(f"| {title} | {len(names)} | {count} | {len(names) - count} |")
    lines += [
        "",
        "An asterisk marks the commands that no test compares with one of these servers.",
        "",
        "| group | supported | [refused](#unsupported-commands) |",
        "|---|---|---|",
    ]
    compared = compared_names()
    for group in sorted(set(groups.values()), key=GROUPS.index):
        members = {name for name in groups if groups[name] == group}
        shown = [name if name in compared else f"{name}\\*" for name in sorted(members & supported)]
        cells = [
            " ".join(cell).replace("|", "&nbsp;") for cell in (shown, sorted(members - supported))
        ]
        lines.append(f"| {group} | {cells[0]} | {cells[1]} |")
    return "\n".join(lines)


def main() -> int:
    """Print the table, or write it into its page."""
    return print_or_write(__doc__, PAGE, BEGIN, table, END)


if __name__ == "__main__":
    sys.exit(main())
