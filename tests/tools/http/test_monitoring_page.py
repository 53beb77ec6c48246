"""Runs every curl example of docs/monitoring.md and docs/dashboard.md verbatim."""

import re
import subprocess

import pytest

from respkv.tools.admin.dev_state import control_path
from tests.harness.dev_cluster import DevCluster
from tests.harness.http_server import HttpServer
from tests.manual.pages import DOCS

pytestmark = pytest.mark.system

PAGES = ("monitoring.md", "dashboard.md")  # in this order: the last examples kill a node


def test_the_curl_lines_of_the_pages_work() -> None:
    text = "".join((DOCS / page).read_text() for page in PAGES)
    lines = re.findall(r"^(?:\$ )?(curl [^#\n]*)", text, re.MULTILINE)
    assert len(lines) > 16
    with (
        DevCluster("--ephemeral") as cluster,
        HttpServer(cluster.port, "--dev-control", control_path(cluster.port)) as http,
    ):
        for line in lines:
            done = subprocess.run(
                ["bash", "-c", f"{line} -s -w '\\n%{{http_code}}'"],
                env={"H": http.address, "PATH": "/usr/bin:/bin"},
                capture_output=True, text=True, timeout=60,
            )  # fmt: skip
            answer, _, status = done.stdout.rpartition("\n")
            assert answer, line
            assert status == "200", (line, answer)
