"""Collects the command cases and session scripts that the test modules here declare."""

import functools
from importlib import import_module
from pathlib import Path

from tests.data.commands.comparison import Compared

SESSION_MODULES = ("test_sessions_against_reference", "test_pubsub")
NOT_SEARCHED = ("test_recorded_replies", "test_comparison")  # these import this module


@functools.cache
def declared() -> list[tuple[str, Compared]]:
    """Return each set of cases, with the name of its module relative to this package."""
    folder = Path(__file__).parent
    found = []
    for path in sorted(folder.rglob("test_*.py")):
        if path.stem not in NOT_SEARCHED:
            name = ".".join(path.relative_to(folder).with_suffix("").parts)
            members = vars(import_module(f"{__package__}.{name}"))
            tests = [member for key, member in members.items() if key.startswith("test_")]
            found += [(name, test.compared) for test in tests if hasattr(test, "compared")]
            if name in SESSION_MODULES:
                found.append((name, Compared(members["SCRIPTS"], are_sessions=True)))
    return found


def command_cases() -> list[tuple[str, str]]:
    """Return the name and lines of every `replies_test` case, in a fixed order."""
    return [case for _, each in declared() if not each.are_sessions for case in each.cases.items()]


def session_scripts() -> list[tuple[str, str]]:
    """Return the name and lines of every multi-connection script."""
    return [case for _, each in declared() if each.are_sessions for case in each.cases.items()]
