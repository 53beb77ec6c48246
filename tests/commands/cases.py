"""Collects the command cases and session scripts that the test modules here declare."""

from importlib import import_module
from pathlib import Path

from tests.commands.comparison import COMPARED

SESSION_MODULES = ("test_sessions_against_reference", "test_pubsub")
NOT_SEARCHED = "test_recorded_replies"  # imports this module


def command_cases() -> list[tuple[str, str]]:
    """Return the name and lines of every `replies_test` case, in a fixed order."""
    folder = Path(__file__).parent
    for path in folder.rglob("test_*.py"):
        if path.stem != NOT_SEARCHED:
            import_module(".".join([__package__, *path.relative_to(folder).with_suffix("").parts]))
    return sorted({case for cases in COMPARED for case in cases.items()})


def session_scripts() -> list[tuple[str, str]]:
    """Return the name and lines of every multi-connection script."""
    modules = [import_module(f"tests.commands.{name}") for name in SESSION_MODULES]
    return [script for module in modules for script in module.SCRIPTS.items()]
