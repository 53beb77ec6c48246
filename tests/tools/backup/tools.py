"""Runs the backup tools for tests: in this process, except for `respkv backup follow`."""

import gc
import hashlib
import io
import json
import sys
from collections import Counter
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from typing import NamedTuple

from respkv.cli.backup.backup import backup
from respkv.cli.backup.restore import restore
from respkv.cli.cluster import cluster
from respkv.cli.feed import feed
from respkv.cli.migration.compare import compare
from respkv.cli.migration.export import export
from respkv.cli.migration.import_ import import_
from respkv.tools.backup.generation import read_head, require_generations
from respkv.tools.backup.store import open_store
from respkv.tools.backup.times import format_time, now_ms
from tests.harness.process import Process
from tests.harness.wait import wait_until

MARGIN_MS = 15  # between a moment and the writes around it; log time may be a little off
_PROGRAMS = {"backup": backup, "restore": restore, "cluster": cluster}
_PROGRAMS |= {"import": import_, "export": export, "compare": compare, "feed": feed}


class Result(NamedTuple):
    status: int
    out: str
    err: str


def run(program, *arguments):
    """Run `respkv PROGRAM ARGUMENTS`."""
    out, err = io.StringIO(), io.StringIO()
    with redirect_stdout(out), redirect_stderr(err):
        try:
            status = _PROGRAMS[program](list(map(str, arguments)))
        except SystemExit as error:
            status = error.code
        finally:
            gc.enable()  # restore disables it
    return Result(status, out.getvalue(), err.getvalue())


def succeed(*arguments):
    """Run a tool that must succeed, and return its JSON result."""
    result = run(*arguments, "--json")
    assert result.status == 0, result.err
    return json.loads(result.out.splitlines()[-1])


def fail(*arguments):
    """Run a tool that must fail, and return its error output."""
    result = run(*arguments)
    assert result.status != 0, result.out
    return result.err


def create(url, source, *options):
    """Add a generation to a backup."""
    return succeed("backup", "create", url, "--port", source.port, *options)


def restore_into(target, *arguments):
    """Run a restore that must succeed."""
    return succeed("restore", *arguments, "--port", target.port)


def refused_restore(target, *arguments):
    """Run a restore that must fail without writing a key; return its error output."""
    before = target.all_keys()
    error = fail("restore", *arguments, "--port", target.port)
    assert target.all_keys() == before
    return error


def logged_writes(*arguments):
    """Return the writes that `respkv backup log` finds."""
    return succeed("backup", "log", *arguments)["writes"]


def events_in(tail):
    """Return how many events of each key a `respkv feed tail --json` process has printed."""
    lines = tail.log_text().split("\n")[:-1]
    return Counter([json.loads(line)["key"] for line in lines if line.startswith("{")])


def wait_past(time_ms):
    """Return once this Unix time has passed."""
    wait_until(lambda: now_ms() > time_ms)


def quiet_moment():
    """Return a time for --at that lies clearly between the previous write and the next."""
    time_ms = now_ms() + MARGIN_MS
    wait_past(time_ms + MARGIN_MS)
    return format_time(time_ms)


def checksums(directory):
    """Return the checksum of each file in a directory tree."""
    files = [path for path in directory.rglob("*") if path.is_file()]
    return {path: hashlib.sha256(path.read_bytes()).digest() for path in files}


class Follow(Process):
    """A `respkv backup follow` process; a context manager that begins with a current backup."""

    def __init__(self, url: Path, port: int, *options: str) -> None:
        self.url = url
        self.port = port
        self._options = options
        super().__init__(url.with_name(f"{url.name}.log"))

    def close(self):
        self.kill()

    def launch(self):
        """Start the process without waiting."""
        words = ["backup", "follow", str(self.url), "--port", str(self.port), "--json"]
        self.spawn([sys.executable, "-m", "respkv", *words, *self._options])

    def start(self):
        """Start the process, and wait until it has stored a round of its own."""
        before, launched_ms = len(self.events("base", "resumed")), now_ms()
        self.launch()
        self.wait(lambda: len(self.events("base", "resumed")) > before)
        self._wait_stored(launched_ms)

    def stop(self):
        """Send SIGTERM, which stores the last writes."""
        assert super().stop() == 0, self.log_text()

    def events(self, *kinds):
        """Return the messages of these kinds of event."""
        lines = self.log_text().splitlines(keepends=True)
        events = [json.loads(line) for line in lines if line[0] == "{" and line[-1] == "\n"]
        return [each["message"] for each in events if each.get("event") in kinds]

    def stored_ms(self):
        """Return the time up to which the newest generation is complete."""
        store = open_store(str(self.url))
        return read_head(store, require_generations(store)[-1]).end_ms

    def wait_current(self):
        """Wait until all writes so far are stored."""
        self._wait_stored(now_ms() + MARGIN_MS)

    def _wait_stored(self, time_ms):
        self.wait(lambda: self.stored_ms() >= time_ms)
