"""Runs two tools at once under kills and signals, and checks that every exit status 0 was true.

A seed fixes the tools, the signals and their delays, but not how the processes are scheduled.
"""

import argparse
import os
import random
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, contextmanager
from itertools import combinations_with_replacement
from pathlib import Path
from signal import SIG_DFL, SIGCONT, SIGHUP, SIGINT, SIGKILL, SIGSTOP, SIGTERM, signal

from tests.harness.local_cluster import LocalCluster
from tests.harness.process import Process, ServerProcess
from tests.harness.reference_programs import unpack_reference
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import create, restore_into, succeed
from tests.tools.migration.sources import REDIS_7, Source
from tests.tools.migration.tools import LiveImport

SHARE_A_BACKUP = ("create", "follow", "prune", "restore", "export-backup", "export")
SHARE_A_TARGET = ("restore", "import-file", "import-live", "cut-over")
PAIRS = [
    pair
    for tools in (SHARE_A_TARGET, SHARE_A_BACKUP)
    for pair in combinations_with_replacement(tools, 2)
]
ENDLESS = ("follow", "import-live")
FAULTS = (None, None, None, SIGKILL, SIGTERM, SIGINT, SIGHUP, SIGSTOP)
KEYS = 2_000
COUNTER = b"counter"  # of the writes that the backed-up server has acknowledged


def dataset(name):
    return {b"%b:%d" % (name, number): b"%d," % number * 40 for number in range(KEYS)}


def content(deployment):
    keys = [key for _, key in deployment.all_keys()]
    return dict(zip(keys, deployment.run(*[("GET", key) for key in keys]), strict=True))


def heed_signals():
    """Undo what a background job or nohup passes on to its children."""
    for number in (SIGINT, SIGHUP):
        signal(number, SIG_DFL)


class Tool(Process):
    """A tool's process. If it exits with 0, its result must have the first `owed` writes."""

    def __init__(self, name, words, directory, owed):
        self.name, self.directory, self.owed = name, directory, owed
        self.fault = None
        (directory / "tmp").mkdir(parents=True)
        super().__init__(directory / "output")
        self.spawn(
            [sys.executable, "-P", "-m", "respkv", *map(str, words)],
            preexec_fn=heed_signals,
            env=os.environ | {"TMPDIR": str(directory / "tmp")},
        )

    def is_settled(self):
        """Return whether it has exited, or has begun to work without an end."""
        return self.process.poll() is not None or (self.name in ENDLESS and self.log_text())

    def __str__(self):
        fault = f" after {self.fault.name}" if self.fault else ""
        return f"{self.name} exits with {self.process.returncode}{fault}"


class Round:
    """A backup of `source`, a Redis with other keys, and an empty `target` for either."""

    def __init__(self, directory, deployments, stack):
        self.directory, self.stack, self.url = directory, stack, directory / "backup"
        self.source, self.target, self.scratch = deployments
        self.redis = stack.enter_context(Source(REDIS_7, directory / "redis"))
        self.tools = []
        self.target.clear()
        self.source.call("RESPKV.BACKUP", "RELEASE")
        for server, name in ((self.source, b"respkv"), (self.redis.data, b"redis")):
            server.run(*[("SET", *item) for item in dataset(name).items()])
        self.file = self.redis.saved().rename(directory / "redis.rdb")
        self.source.call("SAVE")
        for _ in range(3):
            self.backed_up = self.write()
            create(self.url, self.source)

    def write(self):
        return self.source.run(("INCR", COUNTER))[0]

    def write_for(self, seconds):
        end = time.monotonic() + seconds
        wait_until(lambda: self.write() and time.monotonic() >= end)

    def start(self, name):
        directory = self.directory / f"tool-{len(self.tools)}"
        source, target = ("--port", self.source.port), ("--port", self.target.port, "--timeout", 3)
        words = {
            "create": ("backup", "create", self.url, *source),
            "follow": ("backup", "follow", self.url, "--base-every", "1s", "--keep", "1s", *source),
            "prune": ("backup", "prune", self.url, "--keep-last", 1),
            "restore": ("restore", self.url, *target),
            "export": ("export", directory / "dump.rdb", *source),
            "export-backup": ("export", directory / "dump.rdb", "--from-backup", self.url),
            "import-file": ("import", self.file, *target),
            "import-live": ("import", self.redis.url, *target),
            "cut-over": ("import", "--finish", *target),
        }[name]
        owed = self.write() if name in ("create", "export") else self.backed_up
        self.tools.append(tool := Tool(name, words, directory, owed))
        self.stack.callback(tool.process.wait)
        self.stack.callback(tool.process.kill)
        return tool

    def send(self, tool, number):
        if tool.process.poll() is None:
            if tool.name == "follow" and tool.fault in (None, SIGSTOP):
                tool.owed = self.write()
            tool.fault = number
            tool.process.send_signal(number)

    def play(self, names, rng, start_seconds):
        """Run the tools. Delays are multiples of the time that a tool needs to start."""
        if "cut-over" in names:
            live = self.stack.enter_context(LiveImport(self.directory, self.redis.url, self.target))
            live.wait_current(self.redis.data)
        self.in_redis = content(self.redis.data)
        for name in rng.sample(names, 2):
            self.start(name)
            self.write_for(rng.uniform(0, 0.1) * start_seconds)
        self.write_for(0.8 * start_seconds)
        for tool in self.tools:
            self.write_for(rng.uniform(0, 0.4) * start_seconds)
            if fault := rng.choice(FAULTS):
                self.send(tool, fault)
        self.write_for(start_seconds)
        for tool in self.tools:
            tool.process.send_signal(SIGCONT)
        wait_until(lambda: self.write() and all(map(Tool.is_settled, self.tools)))
        for tool in self.tools:
            if tool.fault in (None, SIGSTOP):
                self.send(tool, SIGTERM)
            tool.process.wait(WAIT_TIMEOUT_SECONDS)

    def check(self):
        """Check what must hold after any outcome, and then what each success claims."""
        succeed("backup", "verify", self.url)
        assert content(self.redis.data) == self.in_redis, "the source has changed"
        if all(tool.name != "cut-over" for tool in self.tools):
            assert self.redis.ask(b"DEL absent") == b":0\r\n", "the source refuses writes"
        for tool in self.tools:
            assert "Traceback" not in tool.log_text()
            assert tool.fault == SIGKILL or not os.listdir(tool.directory / "tmp")
            if tool.process.returncode == 0:
                self.check_success(tool)
        create(self.url, self.source)  # no lock is left

    def check_success(self, tool):
        if tool.name in ("import-file", "import-live", "cut-over"):
            assert content(self.target) == self.in_redis, f"{tool}, but the target differs"
            aborted = succeed("import", "--abort", "--port", self.target.port)["aborted"]
            assert not aborted, f"{tool}, but the import is open"
            return
        if tool.name == "restore":
            found = content(self.target)
        elif tool.name.startswith("export"):
            with Source(REDIS_7, tool.directory) as loaded:
                found = content(loaded.data)
        else:
            self.scratch.clear()
            restore_into(self.scratch, self.url)
            found = content(self.scratch)
        assert int(found.pop(COUNTER, 0)) >= tool.owed, f"{tool}, but writes are missing"
        assert found == dataset(b"respkv"), f"{tool}, but the keys differ"
        assert tool.name != "prune" or not (self.url / "generation-00000002" / "head").exists()


@contextmanager
def rounds(directory, has_cluster=False):
    """Yield a function that plays and checks a seed, and returns what happened."""
    with ExitStack() as servers:

        def deployment(name):
            if has_cluster and name == "target":
                (directory / name).mkdir()
                cluster = LocalCluster(directory / name, "--cluster-partitions", "4")
                return Deployment(*servers.enter_context(cluster).nodes)
            return Deployment(servers.enter_context(ServerProcess(directory / name)))

        deployments = list(map(deployment, ("source", "target", "scratch")))
        began = time.monotonic()
        Tool("help", ("import", "--help"), directory / "help", 0).process.wait()
        start_seconds = time.monotonic() - began

        def play(seed):
            with tempfile.TemporaryDirectory(dir=directory) as own, ExitStack() as stack:
                played = Round(Path(own), deployments, stack)
                try:
                    played.play(PAIRS[seed % len(PAIRS)], random.Random(seed), start_seconds)
                    played.check()
                except Exception as error:
                    for tool in played.tools:
                        error.add_note(f"seed {seed}: {tool}:\n{tool.log_text()}")
                    raise
                return "; ".join(map(str, played.tools))

        yield play


def main() -> int:
    """Print a line for each seed; return 1 if any fails."""
    parser = argparse.ArgumentParser(prog="python -m tests tool-pairs", description=__doc__)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16), help="the first")
    parser.add_argument("--rounds", type=int, default=len(PAIRS), help="default: each pair once")
    parser.add_argument("--cluster", action="store_true", help="the target has three nodes")
    options, status = parser.parse_args(), 0
    unpack_reference()
    with tempfile.TemporaryDirectory() as top, rounds(Path(top), options.cluster) as play:
        for seed in range(options.seed, options.seed + options.rounds):
            try:
                print(f"seed {seed}: {play(seed)}", flush=True)
            except (AssertionError, subprocess.TimeoutExpired) as error:
                status = 1
                print(f"FAILED: {error!r}", *getattr(error, "__notes__", []), sep="\n", flush=True)
    return status
