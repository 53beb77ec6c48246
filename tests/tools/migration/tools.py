"""Runs a live `respkv import` as a process. The other tools run through `tests.tools.backup.tools`."""

import json
import sys
from contextlib import closing
from functools import partial
from pathlib import Path

from respkv.replication.cluster.info_parser import parse_info
from respkv.tools.migration.target import deployment
from respkv.tools.remote.target import Target
from tests.harness.process import Process
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.tools.backup.deployment import Deployment
from tests.tools.migration.data import content


class LiveImport(Process):
    """A context manager, which kills the process at its end."""

    def __init__(self, directory: Path, url: str, target: Deployment, *options: str) -> None:
        self._words = "import", url, "--json", *options
        self._target = target
        super().__init__(directory / "import.log")

    def start(self):
        self.launch()

    def close(self):
        self.kill()

    def launch(self):
        """Start the process without waiting."""
        words = *self._words, "--port", str(self._target.port)
        self.spawn([sys.executable, "-P", "-m", "respkv", *words])

    def events(self, kind):
        """Return the events of one kind."""
        lines = self.log_text().splitlines(keepends=True)
        events = [json.loads(line) for line in lines if line[0] == "{" and line[-2:] == "}\n"]
        return [each for each in events if each.get("event") == kind]

    def wait_current(self, source: Deployment):
        """Wait until the target has committed what the masters have written so far."""
        for port in source.ports:
            with source.connect(port) as client:
                key = next(f"mark{n}" for n in range(99) if source.router()(f"mark{n}") == port)
                self.wait(partial(_has_backlog, client))
                client.call("INCR", key)
                info = parse_info(client.call("INFO", "replication").decode())
                self.wait(partial(self._has_committed, info))

    def _has_committed(self, info):
        seed = Target("127.0.0.1", self._target.port, "")
        with closing(deployment.Deployment(seed, WAIT_TIMEOUT_SECONDS)) as target:
            shards = target.positions().values()
        history, offset = info["master_replid"], int(info["master_repl_offset"])
        return any(
            all(each.replication_id == history and each.offset >= offset for each in positions)
            for positions in shards
        )

    def status(self):
        """Return the exit status."""
        return self.process.wait(WAIT_TIMEOUT_SECONDS)


def _has_backlog(client):
    """Return whether a replica is connected; before that, a write might not advance the offset."""
    return b"state=online" in client.call("INFO", "replication")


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
