"""Kills the first start on Redis' files at random moments, and compares the result with Redis."""

import argparse
import hashlib
import shutil
import tempfile
import time
from pathlib import Path
from random import Random

from respkv.tools.migration.files.guard import is_guard
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until
from tests.tools.backup.deployment import Deployment
from tests.tools.migration.data import fill
from tests.tools.migration.sources import REDIS_7, Source
from tests.tools.migration.tools import assert_equal


def digests(directory: Path) -> dict[Path, str]:
    """Return the checksums of Redis' files, of which respkv may have set some aside."""
    paths = [*directory.glob("*.rdb"), *directory.glob("*.aof"), *directory.glob("appendonlydir/*")]
    kept = {path.with_suffix(""): path for path in directory.glob("**/*.from-redis")}
    paths = [
        path for path in paths if path in kept or not (path in kept.values() or is_guard(path))
    ]
    return {path: hashlib.sha256(kept.get(path, path).read_bytes()).hexdigest() for path in paths}


def run_round(directory: Path, random: Random, has_aof: bool, kills_max: int) -> int:
    """Return how many starts were killed. Each answers LOADING, or has all keys."""
    options = ("--appendonly", "yes" if has_aof else "no")
    with Source(REDIS_7, directory / "redis", *options) as redis:
        fill(redis.data, REDIS_7)
        redis.data.run(*[f"RPUSH list:{random.randrange(2000)} {at}" for at in range(10_000)])
        redis.saved()
        volume = shutil.copytree(redis.directory, directory / "volume")
        before, complete = digests(volume), redis.ask(b"DBSIZE")
        server = ServerProcess(volume, *options)
        kills = 0
        while kills < kills_max and not (volume / "identity").exists():
            server.launch()
            # The last moments are short, so half of the kills wait for one of them.
            awaited = random.choice(["", "", ".unfinished/redis-import.json", ".finished"])
            deadline = time.monotonic() + random.uniform(0, 2)

            def is_due(awaited=awaited, deadline=deadline) -> bool:
                reply = server.ask(b"DBSIZE")
                assert reply in (b"", complete) or reply.startswith(b"-LOADING "), reply
                assert server.is_running, server.log_text()
                if awaited:
                    return reply == complete or (volume / f"redis-import{awaited}").exists()
                return time.monotonic() > deadline

            try:
                wait_until(is_due, server.log_text)
            finally:
                server.kill()
            kills += 1
        with server:
            assert_equal(redis.data, Deployment(server), REDIS_7)
        assert digests(volume) == before
    return kills


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests first-start-rounds")
    parser.add_argument("--rounds", type=int, default=20)
    for seed in range(parser.parse_args().rounds):
        with tempfile.TemporaryDirectory() as directory:
            kills = run_round(Path(directory), Random(seed), seed % 2 == 1, kills_max=8)
        print(
            f"round {seed}, {'AOF' if seed % 2 else 'RDB'}: equal after {kills} kills", flush=True
        )
    return 0
