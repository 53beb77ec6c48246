"""`respkv compare`: checks that two servers hold the same data. Exit codes are those of diff."""

import argparse
from contextlib import closing
from functools import partial
from typing import Any

from respkv.cli.backup import common
from respkv.cli.migration.common import SOURCE_PASSWORD, TARGET_PASSWORD, URL_HELP, parse_server
from respkv.cli.suggestions import parse_options
from respkv.tools.migration.compare import Comparison, Difference
from respkv.tools.migration.key_reader import KeyReader
from respkv.tools.migration.server import Server


def compare(arguments: list[str]) -> int:
    """Return 0 if the two sides are equal, 1 if they differ, and 2 if they cannot be compared."""
    parser = argparse.ArgumentParser(
        prog="respkv compare",
        description="Compare the keys, values, deadlines, functions and search indexes of two "
        "servers or clusters: respkv, Redis or Valkey. Exit with 0 if they are equal, 1 if they "
        "differ, 2 on an error.",
        epilog=f"{URL_HELP} The passwords may also be in {SOURCE_PASSWORD} and {TARGET_PASSWORD}.",
    )
    add = parser.add_argument
    add("first", metavar="A", help="a URL, or HOST:PORT")
    add("second", metavar="B", help="another")
    add("--limit", type=int, default=100, metavar="N", help="differences to list (default: 100)")
    add("--skip-unsupported", action="store_true", help="B may lack what an import skips")
    add("--json", action="store_true", help="print the result as JSON")
    options = parse_options(parser, arguments)
    first = parse_server(parser, options.first, SOURCE_PASSWORD)
    second = parse_server(parser, options.second, TARGET_PASSWORD)
    return common.run_reporting_errors("respkv compare", options, partial(_run, first, second), 2)


def _run(first: Server, second: Server, options: argparse.Namespace) -> int:
    named = [db for db in (first.db, second.db) if db is not None]
    listed: list[Difference] = []
    count = 0
    with closing(KeyReader(first)) as one, closing(KeyReader(second)) as other:
        comparison = Comparison(one, other, options.skip_unsupported)
        for difference in comparison.differences((named[0], named[-1]) if named else None):
            count += 1
            if count <= options.limit:
                listed.append(difference)
        warnings = one.warnings() + other.warnings() + comparison.warnings + comparison.unrevealed
        for reader, db in zip((one, other), named[:1] + named[-1:], strict=False):
            if reader.databases().keys() - {db}:
                warnings.append(
                    f"the keys of {reader.server.name} outside database {db} were left out"
                )
    if comparison.skipped:
        warnings.append(f"keys of unsupported types that were skipped: {comparison.skipped:,}")
    lines = [each.describe(first.name, second.name) for each in listed]
    if count > len(listed):
        lines.append(f"... and {count - len(listed):,} more; raise --limit to list them")
    if not comparison.has_compared_functions:
        lines.append("Functions were not compared: a server refuses FUNCTION DUMP.")
    lines += [f"Warning: {each}." for each in warnings]
    verdict = f"{count:,} difference{'s' * (count != 1)}" if count else _verdict(comparison)
    lines.append(f"Compared {comparison.keys:,} key{'s' * (comparison.keys != 1)}: {verdict}.")
    result = {
        "equal": not count,
        "keys": comparison.keys,
        "functions_compared": comparison.has_compared_functions,
        "difference_count": count,
        "differences": list(map(_fields, listed)),
        "warnings": warnings,
    }
    common.show(options, result, lines)
    return 1 if count else 0


def _verdict(comparison: Comparison) -> str:
    if comparison.skipped or comparison.skipped_indexes:
        return "the sides differ only in what was skipped"
    is_partial = comparison.is_partial or bool(comparison.unrevealed)
    return "both sides are equal" + " in what could be compared" * is_partial


def _fields(difference: Difference) -> dict[str, Any]:
    key, is_rounded = difference.key.decode(errors="backslashreplace"), bool(difference.rounded)
    return vars(difference) | {"key": key, "rounded": is_rounded}
