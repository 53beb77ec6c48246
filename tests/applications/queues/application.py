"""Workers and producers that use the files, commands and calls of docs/queues.md."""

import os
import re
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.harness.process import Process
from tests.harness.wait import wait_until
from tests.manual.pages import DOCS, files
from tests.node_client import scripts

RECOVERY_SECONDS = 180  # the libraries take a minute or two to deliver a job again
PRODUCERS = {  # each adds a job for every line of its input; all but BullMQ's then say so
    "Celery": (
        "python",
        "-c",
        "from tasks import *\nwhile name := input(): CALL; print('Added', name)",
    ),
    "RQ": ("python", "-c", "from jobs import *\nwhile name := input(): CALL; print('Added', name)"),
    "BullMQ": (
        *("node", "--input-type=module", "-e"),
        """import { createInterface } from "node:readline";
        import { submit } from "./jobs.mjs";
        for await (const name of createInterface(process.stdin)) name ? CALL : process.exit();""",
    ),
    "Sidekiq": (
        *("ruby", "-r./jobs.rb", "-e"),
        """$stdout.sync = true
        until (name = gets.chomp).empty?
          begin CALL; rescue Redis::ConnectionError; CALL end # it was half answered
          puts "Added #{name}"
        end""",
    ),
}
# A test cannot wait for Celery's default, an hour.
SHORT_VISIBILITY_TIMEOUT = """
app.conf.broker_transport_options.update(
    visibility_timeout=60, unacked_restore_throttle=1, unacked_mutex_expire=30
)
"""


def add_to_tasks(folder: Path, *lines: str) -> None:
    """Append lines to Celery's example."""
    with (folder / "tasks.py").open("a") as tasks:
        print(*lines, sep="\n", file=tasks)


class Application:
    """One library's example, in a folder."""

    def __init__(self, library: str, folder: Path) -> None:
        for name, text in files("queues.md").items():
            (folder / name).write_text(text)
        (folder / "node_modules").symlink_to(scripts.HERE / "node_modules")
        section = (DOCS / "queues.md").read_text().partition(f"## {library}\n")[2]
        self.command, call = re.findall(r"worker with `(.+)`, and add a job with `(.+)`", section)[
            0
        ]
        self.worker = Process(folder / "worker.log")
        self.producer = Process(folder / "producer.log")
        self._producer_command = [word.replace("CALL", call) for word in PRODUCERS[library]]
        self._folder = folder

    @contextmanager
    def working(self, url: str) -> Iterator[None]:
        """Run a worker."""
        with self._running(self.worker, self.command.split(), url):
            yield

    @contextmanager
    def producing(self, url: str) -> Iterator[None]:
        """Run a producer for `submit`. At the end, all of its jobs must have been accepted."""
        with self._running(self.producer, self._producer_command, url):
            yield
            self.submit([""])
            assert self.producer.process.wait(RECOVERY_SECONDS) == 0, self.producer.log_text()

    def submit(self, names: Iterable[object]) -> None:
        """Have the producer add jobs, without waiting for it."""
        assert self.producer.is_running, self.producer.log_text()
        self.producer.process.stdin.write("".join(f"{name}\n" for name in names).encode())

    def edit(self, name: str, pattern: str, replacement: str) -> None:
        """Change a file of the example, for the processes that start later."""
        text, count = re.subn(pattern, replacement, (self._folder / name).read_text(), flags=re.S)
        assert count == 1, pattern
        (self._folder / name).write_text(text)

    def added(self) -> list[int]:
        """Return the numbers of the jobs that the server has acknowledged."""
        return [int(name) for name in re.findall(r"Added (\d+)\n", self.producer.log_text())]

    def done(self) -> list[int]:
        """Return the numbers of the jobs that have run."""
        return [int(name) for name in re.findall(r"Welcome, (\d+)!", self.worker.log_text())]

    def wait_for(self, numbers: Iterable[int], missing_max: int = 0) -> None:
        """Wait until these jobs have run; the worker must not exit."""
        wanted, worker = set(numbers), self.worker
        wait_until(
            lambda: not worker.is_running or len(wanted - set(self.done())) <= missing_max,
            lambda: self.producer.log_text() + worker.log_text(),
            RECOVERY_SECONDS,
        )
        assert worker.is_running, worker.log_text()

    @contextmanager
    def _running(self, child: Process, command: list[str], url: str) -> Iterator[None]:
        path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
        variables = os.environ | {"REDIS_URL": url, "PATH": path, "PYTHONUNBUFFERED": "1"}
        pipe = {"stdin": subprocess.PIPE, "bufsize": 0}
        child.spawn(command, cwd=self._folder, env=variables, start_new_session=True, **pipe)
        try:
            yield
        finally:
            child.kill_group()
            child.process.stdin.close()
