"""Runs a live `respkv import` as a process. The other tools run through `tests.backup.tools`."""

import json
import subprocess
from functools import partial
from pathlib import Path

from tests.backup.deployment import Deployment
from tests.conftest import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.migration.data import content


class LiveImport:
    """A context manager, which kills the process at its end."""

    def __init__(self, directory: Path, url: str, target: Deployment, *options: str) -> None:
        self._words = "import", url, "--json", *options
        self._target = target
        self._log = directory / "import.log"

    def __enter__(self):
        self.launch()
        return self

    def __exit__(self, *_):
        self.kill()

    def launch(self):
        """Start the process without waiting."""
        words = *self._words, "--port", str(self._target.port)
        with self._log.open("ab") as log:
            command = [ServerProcess.python, "-P", "-m", "respkv", *words]
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def kill(self):
        """Send SIGKILL."""
        self.process.kill()
        self.process.wait()

    def output(self):
        """Return what all runs have printed."""
        return self._log.read_text()

    def events(self, kind):
        """Return the events of one kind."""
        lines = self.output().splitlines(keepends=True)
        events = [json.loads(line) for line in lines if line[0] == "{" and line[-2:] == "}\n"]
        return [each for each in events if each.get("event") == kind]

    def wait(self, condition):
        """Wait for a condition; the process must keep running."""
        wait_until(lambda: self.process.poll() is not None or condition(), self.output)
        assert self.process.poll() is None, self.output()

    def wait_current(self, source: Deployment):
        """Wait until the target has committed what the masters have written so far."""
        for port in source.ports:
            with source.connect(port) as client:
                key = next(f"mark{n}" for n in range(99) if source.router()(f"mark{n}") == port)
                self.wait(partial(_is_acknowledged, client, key))

    def status(self):
        """Return the exit status."""
        return self.process.wait(WAIT_TIMEOUT_SECONDS)


def _is_acknowledged(client, key):
    if b"connected_slaves:0" in client.call("INFO", "replication"):
        return False  # a write might not advance the offset
    return client.pipeline(f"INCR {key}", "WAIT 1 500")[1] == 1


def assert_equal(source: Deployment, target: Deployment, kind: str) -> None:
    """Check that both sides are equal, once the short TTLs have passed."""
    different = {}

    def is_equal():
        one, other = content(source, kind), content(target, kind)
        different.clear()
        for key in {*one, *other}:
            if one.get(key) != other.get(key):
                different[key] = one.get(key), other.get(key)
        return not different

    wait_until(is_equal, lambda: str(different)[:3_000], seconds=10)
