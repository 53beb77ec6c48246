"""Runs every curl example of docs/http.md verbatim."""

import re
import subprocess
from pathlib import Path

import pytest

from tests.harness.http_server import HttpServer

pytestmark = pytest.mark.system

PAGE = Path(__file__).parents[2] / "docs" / "http.md"


def test_the_curl_lines_of_the_page_work(http_cluster: HttpServer) -> None:
    lines = re.findall(r"^curl .*", PAGE.read_text(), re.MULTILINE)
    assert len(lines) > 15
    for line in lines:
        done = subprocess.run(
            ["bash", "-c", f"{line} -s -w '\\n%{{http_code}}'"],
            env={"H": http_cluster.address, "PATH": "/usr/bin:/bin"},
            capture_output=True, text=True, timeout=60,
        )  # fmt: skip
        answer, _, status = done.stdout.rpartition("\n")
        assert status in ("200", "201", "204"), (line, answer)
