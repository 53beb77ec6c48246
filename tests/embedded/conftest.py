"""Child programs of these tests run this source tree, with an observable temporary directory."""

import contextlib
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture
def left_behind(tmp_path, monkeypatch):
    """Return a function that lists the directories and processes started since this fixture."""
    temporary = tmp_path / "temporary"
    temporary.mkdir()
    monkeypatch.setenv("TMPDIR", str(temporary))
    monkeypatch.setattr("tempfile.tempdir", str(temporary))
    monkeypatch.setenv("PYTHONPATH", str(ROOT))

    def list_leftovers():
        found = list(temporary.glob("respkv-*"))
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if f"TMPDIR={temporary}\0".encode() in (process / "environ").read_bytes():
                    found.append((process / "cmdline").read_bytes())
        return found

    return list_leftovers
