"""Repeatedly kills a standalone server under load; every acknowledged write must survive.

python -m tests server-rounds --rounds 20 [--lossy] [--without-fdatasync] [--seed N]

By default the server gets kill -9. With `--lossy`, the server and its children are killed on a disk
that loses unsynced data, so the run must fail when the syncs are removed (`--without-fdatasync`).
The cache is tiny, collections are paged, and checkpoints and compactions are frequent. Every second round also sends BGSAVE,
which is in progress or just finished at the kill.
"""

import argparse
import asyncio
import random
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from tests.harness.async_client import Connection
from tests.harness.process import ServerProcess
from tests.harness.reports import write_report
from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.processes.load.writers import Verdict, WriteOutcomes, judge, write

WRITERS = 16
SNAPSHOT_EVERY = 2  # rounds
SNAPSHOT_AWAITED_EVERY = 4  # rounds; the kill then waits for the snapshot to finish
# Nearly every value is read from its record, and a checkpoint runs most of the time.
STORAGE_OPTIONS = ("--cache-memory", "16kb", "--snapshot-log-bytes", "256kb")
DAMAGE = "is damaged at byte"  # in the log; a repair would hide a fault of the storage engine
OVERWRITTEN_BYTES = 20_000  # more than the cache holds, so each write leaves work for compaction


@dataclass
class Round:
    """The result of one round: a row of the table."""

    number: int
    acknowledged: int
    unknown: int
    snapshot: str
    verdict: Verdict
    recovery_seconds: float

    HEAD = "round  acknowledged  unknown  snapshot    lost  revived  torn  recovery s"

    def __str__(self) -> str:
        verdict = self.verdict
        return (
            f"{self.number:5}  {self.acknowledged:12}  {self.unknown:7}  {self.snapshot:9}"
            f"  {verdict.lost:6}  {verdict.revived:7}  {verdict.torn:4}"
            f"  {self.recovery_seconds:10.2f}"
        )


async def _load_then_kill(
    server: ServerProcess, lossy: bool, number: int, rng: random.Random, outcomes: WriteOutcomes
) -> str:
    """Load and kill the server; return the snapshot's state at the kill, or "-" if none ran."""
    enough = len(outcomes.acknowledged) + rng.randrange(200, 3000)
    writers = [
        asyncio.create_task(write(server.port, b"%d:%d" % (number, writer), outcomes))
        for writer in range(WRITERS)
    ]
    try:
        client = await Connection.open(server.port)
        assert await client.call(b"DEBUG PAGE-LIMITS 16 512".split()) == [b"OK"]
        while len(outcomes.acknowledged) < enough:
            await client.call([b"SET", b"overwritten", rng.randbytes(OVERWRITTEN_BYTES)])
        snapshot = "-"
        if number % SNAPSHOT_EVERY == 0:
            await client.call([b"BGSAVE", b"SCHEDULE"])
            is_awaited = number % SNAPSHOT_AWAITED_EVERY == 0
            until = time.monotonic() + (WAIT_TIMEOUT_SECONDS if is_awaited else rng.uniform(0, 0.3))
            snapshot = "running"
            while time.monotonic() < until and snapshot == "running":
                info = (await client.call([b"INFO", b"persistence"]))[0]
                assert isinstance(info, bytes)
                if b"rdb_bgsave_in_progress:0" in info:
                    snapshot = "done"
        if lossy:
            server.kill_group()
        else:
            server.kill()
        client.close()
        await asyncio.wait_for(asyncio.gather(*writers), WAIT_TIMEOUT_SECONDS)
    finally:
        for task in writers:
            task.cancel()
        await asyncio.gather(*writers, return_exceptions=True)
    return snapshot


def run(
    directory: Path,
    rounds: int,
    lossy: bool = False,
    without_fdatasync: bool = False,
    seed: int = 0,
) -> list[Round]:
    """Run the rounds on one data directory; stop after the first round with a violation."""
    rng = random.Random(seed)
    program: tuple[str, ...] = ("respkv", "server")
    if lossy:
        program = ("tests.processes.injection.faulty_server", "--lossy")
        if without_fdatasync:
            program += ("--without-fdatasync",)
    options = () if without_fdatasync else STORAGE_OPTIONS  # a checkpoint syncs too
    outcomes = WriteOutcomes()
    done: list[Round] = []
    options += ("--enable-debug-command", "local")
    with ServerProcess(directory / "data", *options, program=program) as server:
        for number in range(1, rounds + 1):
            before = len(outcomes.acknowledged)
            snapshot = asyncio.run(_load_then_kill(server, lossy, number, rng, outcomes))
            acknowledged = len(outcomes.acknowledged) - before
            unknown = len(outcomes.unknown)
            killed = time.monotonic()
            server.start()
            recovery_seconds = time.monotonic() - killed
            verdict = asyncio.run(judge(server.port, outcomes))
            assert DAMAGE not in server.log_text(), server.log_text()
            done.append(Round(number, acknowledged, unknown, snapshot, verdict, recovery_seconds))
            print(done[-1], flush=True)
            if verdict != Verdict():
                break
    return done


def main() -> int:
    """Print the table; return 1 if a round found a violation."""
    parser = argparse.ArgumentParser(prog="python -m tests server-rounds", description=__doc__)
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--lossy", action="store_true")
    parser.add_argument("--without-fdatasync", action="store_true", help="needs --lossy")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    parser.add_argument("--report", type=Path, help="file for the table, as Markdown")
    options = parser.parse_args()
    if options.without_fdatasync and not options.lossy:
        parser.error("--without-fdatasync needs --lossy: missing syncs show only on a lossy disk")
    print(f"seed {options.seed}\n{Round.HEAD}")
    with tempfile.TemporaryDirectory() as directory:
        done = run(
            Path(directory), options.rounds, options.lossy, options.without_fdatasync, options.seed
        )
    lost = sum(round_.verdict.lost for round_ in done)
    total = sum(round_.acknowledged for round_ in done)
    summary = f"{len(done)} rounds, {total} acknowledged, {lost} of them lost"
    print(summary)
    if options.report is not None:
        lines = ["```", Round.HEAD, *map(str, done), summary, "```"]
        write_report(options.report, parser.prog, "Kills of a loaded server", lines)
    return int(any(round_.verdict != Verdict() for round_ in done))
