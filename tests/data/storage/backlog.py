"""Takes one queue that exceeds the cache through a catch-up, a failover, a backup and a split.

python -m tests backlog list|stream [--megabytes 10000] [--job-bytes 1000] [--limit-mb 400]

It prints the peak memory of the largest process in each phase, and fails if one exceeds the limit or
a job is missing. It needs five times the size of the jobs on disk, in TMPDIR.
"""

import argparse
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager, suppress
from pathlib import Path

from bench.storage.meters import MB, peak_of
from tests.harness.client import NOT_RUN, Client
from tests.harness.local_replicated import LocalReplicated
from tests.harness.wait import wait_until

BATCH_BYTES = 1_000_000
SECONDS_MAX = 1_800


class ListQueue:
    def create(self):
        return [[b"DEL", b"q"]]

    def add(self, jobs):
        return [[b"RPUSH", b"q", *jobs]]

    def take(self, count):
        return [b"LPOP", b"q", b"%d" % count]

    def jobs_in(self, reply):
        return reply or []


class StreamQueue:
    """No job is acknowledged, so the pending list grows as long as the stream."""

    def create(self):
        return [b"XGROUP CREATE q g 0 MKSTREAM".split()]

    def add(self, jobs):
        return [[b"XADD", b"q", b"*", b"job", job] for job in jobs]

    def take(self, count):
        return (b"XREADGROUP GROUP g c COUNT %d STREAMS q >" % count).split()

    def jobs_in(self, reply):
        return [fields[1] for _, fields in reply[0][1]] if reply else []


QUEUES = {"list": ListQueue(), "stream": StreamQueue()}


def largest_process(pids):
    """Return the anonymous memory of the largest of these processes and their descendants."""
    largest = 0
    for pid in pids:
        with suppress(OSError, IndexError):
            for task in Path(f"/proc/{pid}/task").iterdir():
                pids += map(int, (task / "children").read_text().split())
            status = Path(f"/proc/{pid}/status").read_text()
            largest = max(largest, 1024 * int(status.split("RssAnon:")[1].split()[0]))
    return largest


class Run:
    def __init__(self, group, queue, directory, job_bytes):
        self.padding, self.per_batch = b"x" * (job_bytes - 16), BATCH_BYTES // job_bytes
        self.group, self.queue, self.directory = group, queue, directory
        self.tools = []
        self.added = self.taken = 0
        self.peaks_mb = {}

    @contextmanager
    def phase(self, name):
        def sample():
            processes = [node.process for node in self.group.running()] + self.tools
            return largest_process([process.pid for process in processes])

        began = time.monotonic()
        with peak_of(sample, 0.2) as peak:
            yield
        self.peaks_mb[name] = round(peak.value / MB)
        print(f"{name}: {time.monotonic() - began:.0f} s, {round(peak.value / MB)} MB", flush=True)

    def send(self, commands):
        """Return the replies of the key's leader; repeat the commands if none of them has run."""
        replies = []

        def have_run():
            with Client(self.group.leader_of(b"q").port, SECONDS_MAX) as client:
                replies[:] = client.pipeline(*commands)
            return not all(
                isinstance(at, Exception) and str(at).startswith(NOT_RUN) for at in replies
            )

        wait_until(have_run, lambda: str(replies[:1]))
        errors = [reply for reply in replies if isinstance(reply, Exception) or reply == "closed"]
        assert not errors, errors[0]
        return replies

    def jobs(self, first, count):
        return [b"%016d" % number + self.padding for number in range(first, first + count)]

    def add(self, batches):
        for _ in range(batches):
            self.send(self.queue.add(self.jobs(self.added, self.per_batch)))
            self.added += self.per_batch

    def take(self):
        """Take the next jobs, check them, and return whether there were any."""
        jobs = self.queue.jobs_in(self.send([self.queue.take(self.per_batch)])[0])
        assert jobs == self.jobs(self.taken, len(jobs)), self.taken
        self.taken += len(jobs)
        return bool(jobs)

    def catch_up(self, node):
        def applied(of):
            with suppress(OSError, AttributeError, KeyError):
                return int(of.info("partitions")["partition0"].split("applied=")[1].split(",")[0])
            return -1

        wanted = applied(self.group.leader())
        node.launch()
        wait_until(lambda: applied(node) >= wanted, node.log_text, SECONDS_MAX)
        self.group.wait_settled()

    def tool(self, *words):
        command = [sys.executable, "-m", "respkv", *map(str, words)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as tool:
            self.tools = [tool]
            output = tool.communicate()[0]
        self.tools = []
        assert tool.returncode == 0, output.decode()

    def run(self, megabytes):
        group, backups = self.group, self.directory / "backups"
        absent = group.followers()[0]
        absent.kill()
        with self.phase("fill, with a node down"):
            self.send(self.queue.create())
            self.add(megabytes)
            self.send([[b"SAVE"]])
        with self.phase("catch-up"):
            self.catch_up(absent)
        with self.phase("failover"):
            killed = group.leader()
            killed.kill()
            group.wait_ready()
            self.take()
            self.add(1)
            self.catch_up(killed)
        with self.phase("backup"):
            self.tool("backup", "create", backups, "--port", absent.port)
            self.tool("backup", "verify", backups)
        shutil.rmtree(backups)
        with self.phase("split"):
            self.tool("cluster", "shard", "--yes", "--port", absent.port)
            group.is_sharded = True
            group.wait_settled()
        with self.phase("drain"):
            while self.take():
                pass
        assert self.taken == self.added
        assert group.errors_logged() == []


def run_backlog(directory, kind, megabytes, job_bytes, *options):
    """Return the memory of the largest process in each phase, in MB."""
    with LocalReplicated(directory, *options) as group:
        run = Run(group, QUEUES[kind], directory, job_bytes)
        run.run(megabytes)
        return run.peaks_mb


def main():
    parser = argparse.ArgumentParser(description="One queue that exceeds the cache.")
    parser.add_argument("kind", choices=QUEUES)
    parser.add_argument("--megabytes", type=int, default=10_000)
    parser.add_argument("--job-bytes", type=int, default=1_000)
    parser.add_argument("--limit-mb", type=int, default=400)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        peaks = run_backlog(
            Path(directory),
            arguments.kind,
            arguments.megabytes,
            arguments.job_bytes,
            "--cache-memory",
            "128mb",
        )
    return 1 if max(peaks.values()) > arguments.limit_mb else 0
