"""The source of a released version, taken from this clone's history."""

import subprocess
import tarfile
from io import BytesIO
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def unpack(commit: str, directory: Path) -> Path:
    """Extract the package `respkv` at a commit into a directory, and return the directory.

    It runs with the installed dependencies, which include those of all earlier versions.

    Raises:
        SystemExit: this clone lacks the commit.
    """
    words = ["git", "archive", commit, "respkv"]
    packed = subprocess.run(words, cwd=ROOT, capture_output=True, check=False)
    if packed.returncode:
        raise SystemExit(f"this clone lacks commit {commit}: run `git fetch --unshallow`")
    with tarfile.open(fileobj=BytesIO(packed.stdout)) as archive:
        extract(archive, directory)
    return directory


def extract(archive: tarfile.TarFile, folder: Path | str) -> None:
    """Unpack an archive, with the `data` filter if Python has it: Debian 12's 3.11.2 does not."""
    archive.extraction_filter = getattr(tarfile, "data_filter", None)
    archive.extractall(folder)
