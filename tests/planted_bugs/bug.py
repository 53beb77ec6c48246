"""The definition of a planted bug, and how it is applied to the source."""

import re
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
GROWTH = "tests growth"
GRAY = "tests.simulation.gray"
PIPELINES = "tests pipelines"
UNDOS = "tests undos --cpu-seconds 30"
REVOKING = "tests.simulation --with users"

# Exceptions that point to a replacement text that no longer fits the source around it.
_CODING_ERROR = re.compile(
    r"\b(AttributeError|NameError|UnboundLocalError|TypeError|ImportError|ModuleNotFoundError"
    r"|SyntaxError|IndentationError): \S.*"
)


class InvalidBug(Exception):
    """A bug's definition is out of date, so a run with it proves nothing."""


@dataclass
class PlantedBug:
    """A bug, as (old, new) text replacements in a file under `respkv/`.

    Each old text must occur exactly once. Keep comments and docstrings out of it, so that
    rewording them does not break the bug.
    """

    name: str
    file: str
    replacements: list[tuple[str, str]]
    elsewhere: tuple[str, str, str] | None = None  # file, old, new: disables a second safeguard
    profile: str = ""  # run only the seeds of this fault profile, to save time
    share: str = ""  # run only the seeds of this share of each profile
    simulation: str = "tests.simulation"  # what follows `python -m` to run the seeds
    scenario: str = ""  # run the seeds of this scenario of `GRAY` instead
    test: str = ""  # a pytest id that must fail; used instead of seeds
    expected_error: str = ""  # an exception that `coding_error` accepts as this bug's real symptom

    def changes(self) -> list[tuple[str, str, str]]:
        """Return all replacements as (file, old, new)."""
        changes = [(self.file, old, new) for old, new in self.replacements]
        return changes if self.elsewhere is None else [*changes, self.elsewhere]

    def patched_sources(self) -> dict[str, str]:
        """Return the text of each changed file with the bug in it.

        Raises:
            InvalidBug: a file is missing, or an old text does not occur exactly once.
        """
        sources: dict[str, str] = {}
        for file, old, new in self.changes():
            path = ROOT / "respkv" / file
            if not path.is_file():
                raise InvalidBug(f"'{self.name}': respkv/{file} does not exist")
            source = sources.get(file) or path.read_text()
            count = source.count(old)
            if count != 1:
                raise InvalidBug(f"'{self.name}': {file} has {count} matches, not one, for {old!r}")
            sources[file] = source.replace(old, new)
        return sources

    def check_test_exists(self) -> None:
        """Raise InvalidBug if `test` names a file or a test function that does not exist."""
        if not self.test:
            return
        file, _, function = self.test.partition("[")[0].partition("::")
        path = ROOT / file
        if not path.is_file() or (function and f"def {function}(" not in path.read_text()):
            raise InvalidBug(f"'{self.name}': the test {self.test} does not exist")

    def coding_error(self, output: str) -> str:
        """Return the first exception in a run's output that suggests a stale replacement, or ""."""
        for match in _CODING_ERROR.finditer(output):
            if match[1] != self.expected_error:
                return match[0]
        return ""
