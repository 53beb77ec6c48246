"""The disk of `faulty_server` is full while a file beside its directory says so."""

from pathlib import Path


def full_flag(directory: str | Path) -> Path:
    """Return the path whose existence makes a data directory's disk full."""
    return Path(f"{directory}.full")
