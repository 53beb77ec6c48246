"""The tools refuse a server before 0.9.0, whose replies they could misread, and the reverse."""

import subprocess
import sys

import pytest

from tests.harness.dev_cluster import respkv
from tests.harness.process import ServerProcess
from tests.harness.releases import unpack

pytestmark = pytest.mark.system


def test_each_tool_names_the_release_and_the_next_step(tmp_path):
    old = ServerProcess(tmp_path / "data")
    old.source = unpack("0.8.0", tmp_path / "release")
    with old:
        for words in (
            ("cluster", "status"),
            ("cluster", "upgrade"),
            ("backup", "create", str(tmp_path / "backup")),
            ("restore", "--from-dir", str(tmp_path / "data")),
            ("import", "--abort"),
            ("export", str(tmp_path / "dump.rdb")),
        ):
            result = respkv(*words, "--port", str(old.port))
            assert result.returncode, words
            assert "runs respkv 0.8.0, and this tool needs 0.9.0" in result.stderr, words


def test_an_old_tool_asks_for_its_upgrade_instead_of_misreading_data(tmp_path):
    source = unpack("0.8.0", tmp_path / "release")
    with ServerProcess(tmp_path / "data") as new:
        words = [sys.executable, "-m", "respkv", "export", "dump.rdb", "--port", str(new.port)]
        result = subprocess.run(words, cwd=source, capture_output=True, text=True, timeout=60)
    assert result.returncode
    assert "written by a newer release: upgrade respkv" in result.stderr
