"""Follows docs/tutorial.md: saves its files, types its commands, and compares their output.

Only the ports are rewritten, and the ID of the write becomes the one that `backup log` printed.
"""

import contextlib
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis

from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.manual.pages import DOCS, files
from tests.manual.terminal import Terminal, steps_in

WRITE_ID = r"\b0-\d+-\d+ +"
VARYING = rf"{WRITE_ID}|[\d-]+T[\d:.]+Z|127\.0\.0\.1:\d+|node \d|[\d,]+ ms|in [\d.]+s"


@pytest.mark.system
def test_the_tutorial_prints_what_it_shows(tmp_path: Path) -> None:
    steps = steps_in((DOCS / "tutorial.md").read_text())
    assert "1 passed" in steps[-1][1]
    with ThreadPoolExecutor() as background, contextlib.closing(Terminal(tmp_path)) as terminal:
        for name, text in files("tutorial.md").items():
            (tmp_path / name).write_text(terminal.localize(text))
        write_id = ""
        for command, shown in steps:
            output = ""
            if re.fullmatch("respkv .*&", command):
                terminal.start(command.removesuffix("&"))
            elif command.endswith("&"):
                program = background.submit(
                    terminal.run, command.removesuffix("&"), 2 * WAIT_TIMEOUT_SECONDS
                )
                with redis.Redis("127.0.0.1", terminal.port) as client:
                    wait_until(lambda: client.exists("orders"))
            elif command == "wait $!":
                output = program.result()
            else:
                output = terminal.run(re.sub(WRITE_ID, write_id, command))
            print(f"$ {command}\n{output}", end="")
            assert re.sub(VARYING, "*", shown) in re.sub(VARYING, "*", output), command
            if command.startswith("respkv backup log"):
                (write_id,) = re.findall(WRITE_ID, output)
