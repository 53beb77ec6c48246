"""Runs every curl example of docs/http.md verbatim, and compares the JSON that it shows."""

import re
import subprocess
from pathlib import Path

import pytest

from tests.harness.http_server import HttpServer

pytestmark = pytest.mark.system

PAGE = Path(__file__).parents[3] / "docs" / "http.md"


@pytest.mark.parametrize("served", ["http_cluster"], indirect=True)
def test_the_curl_lines_of_the_page_work(served: HttpServer) -> None:
    lines = re.findall(r"^\$ (curl .*)\n([\[{].*)?", PAGE.read_text(), re.MULTILINE)
    assert len(lines) > 15
    for line, shown in lines:
        done = subprocess.run(
            ["bash", "-c", f"{line} -s -w '\\n%{{http_code}}'"],
            env={"H": served.address, "PATH": "/usr/bin:/bin"},
            capture_output=True, text=True, timeout=60,
        )  # fmt: skip
        answer, _, status = done.stdout.rpartition("\n")
        assert status in ("200", "201", "204"), (line, answer)
        assert not shown or answer == shown, line
