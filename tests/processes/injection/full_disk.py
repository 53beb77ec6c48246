"""Makes the disk of `faulty_server` full while a flag file exists next to its data directory."""

from pathlib import Path

from respkv.data.log.spares import SPARES_TARGET
from tests.harness.wait import wait_until


def full_flag(directory: str | Path) -> Path:
    """Return the path whose existence makes a data directory's disk full."""
    return Path(f"{directory}.full")


def make_full(directory: Path) -> None:
    """Fill the disk once the log has its spare segments; earlier, a large write would wait."""
    wait_until(lambda: len(list(directory.glob("spare-*"))) >= SPARES_TARGET)
    full_flag(directory).touch()
