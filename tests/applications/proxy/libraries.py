"""The libraries, their programs, and what each one's application does."""

import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from tests.applications.clients.programs import command_of
from tests.harness.reference_programs import unpacked

PROGRAMS = Path(__file__).parent / "programs"
PACKAGE = "tests.applications.proxy.programs"
COMMANDS = ("push", "pipeline", "transaction", "script", "pop")


class Library(NamedTuple):
    driver: Callable[[], list[str]]  # returns a command, whose program it may have to build
    work: tuple[str, ...]  # each becomes threads of an `Application`
    limit_seconds: float  # a longer pause gives errors: its own timeout, or the proxy's for it
    worker: Callable[[], list[str]] | None = None  # of a job queue
    kind: str = "default"
    node_options: tuple[str, ...] = ()
    proxy_options: tuple[str, ...] = ()
    fails_on_errors: bool = False  # so a longer outage can cost a job, a worker or a session


def _built(library: str) -> Callable[[], list[str]]:
    return lambda: command_of(library)


def _python(*arguments: str) -> Callable[[], list[str]]:
    return lambda: [sys.executable, "-m", *arguments]


def _node(name: str, *arguments: str) -> Callable[[], list[str]]:
    return lambda: ["node", str(PROGRAMS / name), *arguments]


def _sidekiq(is_worker: bool) -> list[str]:
    """Return a command for Debian's newest Sidekiq, whose Ruby is unpacked in another place."""
    root = unpacked("sidekiq")

    def path(*patterns: str) -> str:
        return os.pathsep.join(str(each) for pattern in patterns for each in root.glob(pattern))

    return [
        "env",
        "RUBYLIB=" + path("usr/lib/ruby/vendor_ruby", "usr/lib/**/ruby/[0-9]*"),
        "GEM_PATH=" + path("usr/lib/ruby/gems/*", "usr/**/rubygems-integration/*"),
        str(root / "ruby"),
        *([str(root / "usr/bin/sidekiq"), "--require"] if is_worker else []),
        str(PROGRAMS / "sidekiq_jobs.rb"),
    ]


LIBRARIES = {
    "redis-py": Library(_python(f"{PACKAGE}.redis_py"), COMMANDS, 4.5),
    "ioredis": Library(_node("ioredis.mjs"), COMMANDS, 30),
    "go-redis": Library(_built("go-redis"), COMMANDS, 4.5),
    "go-redis-cached": Library(_built("go-redis"), (*COMMANDS, "length"), 4.5, kind="cached"),
    "rueidis": Library(_built("rueidis"), (*COMMANDS, "length"), 10),
    "Jedis": Library(_built("Jedis"), COMMANDS, 2),
    "Lettuce": Library(_built("Lettuce"), COMMANDS, 30),
    "Redisson-locks": Library(
        _built("Redisson"), ("lock",), 3, node_options=("--disconnect-on-gap", "no")
    ),
    # It resends these after its timeout, and does not name itself.
    "Redisson-scripts": Library(
        _built("Redisson"), ("push",), 2.7, proxy_options=("--give-up-after", "2.7")
    ),
    # It takes a session that it cannot read for a missing one.
    "Django": Library(
        _python(f"{PACKAGE}.django_sessions"), ("push", "visit"), 4.5, fails_on_errors=True
    ),
    "Celery": Library(
        _python(f"{PACKAGE}.celery_jobs"),
        ("job",),
        30,
        _python("celery", "--app", f"{PACKAGE}.celery_jobs", "worker"),
    ),
    "Sidekiq": Library(lambda: _sidekiq(False), ("job",), 2.7, lambda: _sidekiq(True)),
    # After an error, its worker counts the job as failed, or exits.
    "RQ": Library(
        _python(f"{PACKAGE}.rq_jobs"),
        ("job",),
        4.5,
        _python("rq.cli", "worker"),
        fails_on_errors=True,
    ),
    "BullMQ": Library(_node("bullmq.mjs"), ("job",), 30, _node("bullmq.mjs", "work")),
}
