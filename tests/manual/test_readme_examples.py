"""Runs the README's examples, apart from the installation and the test line.

The commands are read from the README, and those of the three modes from docs/concepts.md. They run
verbatim except for their ports, which are replaced with free ones.
"""

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest
import redis

from respkv import Cluster
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.manual.generated import ROOT
from tests.manual.pages import DOCS, examples
from tests.manual.terminal import Terminal, steps_in

README = (ROOT / "README.md").read_text()
CONCEPTS = (DOCS / "concepts.md").read_text()
MODE_COMMANDS = dict(re.findall(r"\*\*(\w+) mode\*\* \(`(respkv [^`]+)`\)", CONCEPTS))
VARYING = r"127\.0\.0\.1:\d+|node \d|\d+ ms"


@pytest.fixture
def terminal(tmp_path: Path) -> Iterator[Terminal]:
    with contextlib.closing(Terminal(tmp_path)) as opened:
        yield opened


@pytest.mark.system
@pytest.mark.parametrize("page", ["README.md", "docs/README.md"])
def test_the_demo_prints_what_the_page_shows(terminal: Terminal, page: str) -> None:
    steps = steps_in((ROOT / page).read_text())
    assert any(shown.startswith("killed node") and shown.endswith("\n5000\n") for _, shown in steps)
    for command, shown in steps:
        if command.endswith("&"):
            terminal.start(command.removesuffix("&"))
        else:
            # The order of the lines shows that the kill came before the loop's end.
            output = terminal.run(command, 2 * WAIT_TIMEOUT_SECONDS)
            output = re.sub("restarted node 1,.*\n", "", output)
            assert not shown or re.sub(VARYING, "*", output) == re.sub(VARYING, "*", shown), command


@pytest.mark.system
def test_the_python_examples_pass() -> None:
    names: dict[str, Any] = {}
    exec(examples("../README.md"), names)
    with Cluster(replicated=True) as cluster:
        names["test_the_balance_survives_a_failover"](cluster)


@pytest.mark.system
def test_the_server_of_the_install_line_serves_the_dashboard(terminal: Terminal) -> None:
    (command,) = re.findall(r"&& \.venv/bin/(respkv server.*)", README)
    terminal.start(command)

    def serves_dashboard() -> bool:
        with contextlib.suppress(httpx.TransportError):
            return httpx.get(f"http://127.0.0.1:{terminal.http_port}", trust_env=False).is_success
        return False

    wait_until(serves_dashboard, terminal.log)


@pytest.mark.system
@pytest.mark.parametrize("mode", ["standalone", "replicated", "cluster"])
def test_each_mode_starts_with_its_command(terminal: Terminal, mode: str) -> None:
    terminal.start(MODE_COMMANDS[mode.title()])
    with redis.Redis("127.0.0.1", terminal.port, socket_timeout=WAIT_TIMEOUT_SECONDS) as client:
        assert client.info("cluster")["cluster_enabled"] == (mode == "cluster")
    assert ("node 3" in terminal.log()) == (mode != "standalone")
