"""Runs the commands of `docs/migration.md` as printed; only the addresses are rewritten."""

import re
import shlex
import subprocess
import sys
from contextlib import ExitStack

from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.manual.pages import DOCS
from tests.tools.backup.tools import run
from tests.tools.migration.data import content, fill
from tests.tools.migration.sources import REDIS_7, Source


def commands_with(ports: dict[str, int]) -> list[list[str]]:
    text = "".join(re.findall(r"^\$ (.*\n)", (DOCS / "migration.md").read_text(), re.MULTILINE))
    for host, port in ports.items():
        text = text.replace(f"{host}:6379", f"127.0.0.1:{port}")
        text = text.replace(f"--bind {host}", f"--bind 127.0.0.1 --port {port}")
        text = text.replace(f"--host {host}", f"--port {port}").replace(f"-h {host}", f"-p {port}")
    assert "10.0.0." not in text
    assert all(any(str(port) in line for port in ports.values()) for line in text.splitlines())
    return list(map(shlex.split, text.splitlines()))


def test_the_runbook_moves_the_data_in_and_back(source, target, tmp_path, monkeypatch):
    fill(source.data, REDIS_7)
    expected, back = content(source.data, REDIS_7), Source(REDIS_7, tmp_path / "back")
    monkeypatch.chdir(source.saved().parent)
    ports = {"10.0.0.1": source.port, "10.0.0.2": target.port, "10.0.0.3": back.port}
    with ExitStack() as processes:

        def launch(*words):
            process = processes.enter_context(subprocess.Popen(words, stdout=subprocess.DEVNULL))
            processes.callback(process.kill)
            return process

        for program, *words in commands_with(ports):
            if words[0] == "import" and "--finish" not in words:
                target.clear()
            if program == "redis-server":
                back.process = launch(program, *words[:-1])
                back.wait_ready()
            elif program == "redis-cli":
                assert launch(program, "-e", *words).wait(WAIT_TIMEOUT_SECONDS) == 0
            elif words[-1] == "&":
                follower = launch(sys.executable, "-m", program, *words[:-1])
                wait_until(target.all_keys)
            else:
                result = run(*words)
                assert result.status == 0, result
                assert "--dry-run" in words or content(target, REDIS_7) == expected
                assert "--finish" not in words or follower.wait(WAIT_TIMEOUT_SECONDS) == 0
        assert content(back.data, REDIS_7) == expected
