"""Every curl line of docs/monitoring.md, as it stands."""

import re
import subprocess
from pathlib import Path

import pytest

from respkv.admin.dev_state import control_path
from tests.harness.dev_cluster import DevCluster
from tests.harness.http_server import HttpServer

pytestmark = pytest.mark.system

PAGE = Path(__file__).parents[2] / "docs" / "monitoring.md"
REFUSED = ("/cluster/nodes",)  # nothing is lost here, and OLD_NODE_ID is nobody's


def test_the_curl_lines_of_the_page_work() -> None:
    lines = re.findall(r"^curl .*", PAGE.read_text(), re.MULTILINE)
    assert len(lines) > 13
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
            if any(path in line for path in REFUSED):
                assert status in ("400", "404"), (line, answer)
            else:
                assert status == "200", (line, answer)
