"""Injects faults into three real nodes under load, and checks durability and linearizability.

Transactions on one slot are also checked for cycles (`tests/simulation/checkers/appends.py`).

python -m tests cluster-rounds --rounds 200 [--seed N] [--writers 64]
    [--lossy [--without-fdatasync]] [--local-reads]

Each round injects one fault while the writers continue, heals it, and reads every key. A new
cluster is started after each pass through all faults. Every second cluster, or each with `--lossy`,
has disks that lose unsynced data, so that kill -9 is a power loss. Such a run must fail when the
syncs are removed (`--without-fdatasync`).

With `--local-reads`, the nodes run in replicated mode with `read-consistency local`, and each has
readers of its own. Before each fault, every follower must have answered reads under a lease.
"""

import argparse
import asyncio
import json
import logging
import random
import tempfile
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.harness.fault_proxy import FaultProxy
from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.reports import write_report
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, until
from tests.processes.faults import FAULTS, LEASE_FAULTS, Fault, FaultContext
from tests.processes.load.cluster_writers import (
    KEYS_THAT_EXPIRE,
    Observations,
    read_all,
    read_at,
    work,
)
from tests.processes.rounds import STORAGE_OPTIONS
from tests.simulation.checkers.appends import anomalies
from tests.simulation.checkers.linearizability import UNKNOWN, Operation, State, explain

BEFORE_SECONDS: Final = 0.5
AFTER_WRITES: Final = 400  # acknowledged after healing before the round ends
# Of each node's readers. Some keep its lease alive; the others also send while it is paused.
READER_PAUSES_SECONDS: Final = (0.005, 0.005, 0.005, 0.3, 0.3, 0.3, 0.6, 0.6)


@dataclass
class Round:
    """The result of one round: a row of the table."""

    number: int
    fault: str
    disk: str
    acknowledged: int
    unknown: int
    refused: int
    lost: int  # keys and slots with an invalid history
    transactions: int  # single-slot transactions that were answered
    in_flight: int  # unanswered requests at nodes when they were killed
    pause_seconds: float
    errors: list[str]
    lease_reads: int  # that followers have answered before the fault

    HEAD = (
        "round  fault                         disk   acknowledged  unknown  refused  lost"
        "  in flight at kills  longest pause s"
    )

    def __str__(self) -> str:
        return (
            f"{self.number:5}  {self.fault:28}  {self.disk:5}  {self.acknowledged:12}"
            f"  {self.unknown:7}  {self.refused:7}  {self.lost:4}  {self.in_flight:18}"
            f"  {self.pause_seconds:15.2f}"
        )


class Rounds:
    """Runs rounds on one cluster; each starts from the keys' final values in the previous one."""

    def __init__(self, local_cluster: LocalCluster, writers: int, seed: int, disk: str) -> None:
        self._local_cluster = local_cluster
        self._writers = writers
        self._seed = seed
        self._disk = disk
        self._rng = random.Random(seed)
        self._states: dict[bytes, State] = {}

    def run(self, number: int, fault: Fault) -> Round:
        """Run one round."""
        logged_before = set(self._local_cluster.errors_logged())
        seen = Observations()
        context = FaultContext(self._local_cluster, self._rng, seen)
        lease_reads = asyncio.run(self._load(fault, context, number))
        broken: list[str] = []
        for key, history in seen.histories.items():
            why = explain(history, self._states.get(key))
            if why is not None:
                broken.append(f"{key!r}: {why}")
            last: Operation = history[-1]
            self._states[key] = last.result
            if key.startswith(KEYS_THAT_EXPIRE) and last.result is not None:
                self._states[key] = (last.result, 0, UNKNOWN)
        known = 0
        for slot, transactions in seen.slots.items():
            broken += [f"slot {slot!r}: {found}" for found in anomalies(transactions)]
            known += sum(transaction.known for transaction in transactions)
        logged = [line for line in self._local_cluster.errors_logged() if line not in logged_before]
        errors = [*broken, *seen.unexpected[:5], *logged]
        for node in self._local_cluster.nodes:  # its repair would hide a fault of the engine
            if b"respkv_damage_found:0" not in node.call("INFO", "everything"):
                errors.append(f"a data file is damaged:\n{node.log_text()[-2000:]}")
        return Round(
            number, fault.__name__, self._disk, seen.acknowledged, seen.unknown, seen.refused,
            len(broken), known, context.in_flight_at_kills, seen.longest_pause, errors,
            lease_reads,
        )  # fmt: skip

    async def _load(self, fault: Fault, context: FaultContext, number: int) -> int:
        """Inject the fault under load; return `Round.lease_reads`."""
        seen, is_sharded = context.seen, self._local_cluster.is_sharded
        ports = [node.port for node in self._local_cluster.nodes]
        stop = asyncio.Event()
        seed = self._seed * 1000 + number
        clients = [work(at, ports, seen, stop, seed, is_sharded) for at in range(self._writers)]
        for port in [] if is_sharded else ports:
            for seconds in READER_PAUSES_SECONDS:
                clients.append(
                    read_at(port, seconds, seen, stop, random.Random(self._rng.random()))
                )
        tasks = [asyncio.create_task(client) for client in clients]
        try:
            lease_reads = 0 if is_sharded else await self._await_lease_reads()
            await asyncio.gather(asyncio.sleep(BEFORE_SECONDS), context.served())
            await fault(context)
            enough = seen.acknowledged + AFTER_WRITES
            await until(lambda: seen.acknowledged >= enough, self._logs)
        finally:
            stop.set()
            await asyncio.gather(*tasks)
        await asyncio.to_thread(self._local_cluster.wait_ready)
        await read_all(ports, seen)
        return lease_reads

    async def _await_lease_reads(self) -> int:
        """Wait for a period in which both followers read under leases; return how often."""

        def count() -> dict[int, int]:
            followers = [node for node in self._local_cluster.nodes if not node.leads()]
            return {node.port: int(node.info("respkv")["lease_reads"]) for node in followers}

        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            while True:
                before = await asyncio.to_thread(count)
                await asyncio.sleep(BEFORE_SECONDS)
                after = await asyncio.to_thread(count)
                gains = [reads - before.get(port, reads) for port, reads in after.items()]
                if all(gains):
                    return sum(gains)

    def _logs(self) -> str:
        return "\n".join(node.log_text()[-2000:] for node in self._local_cluster.nodes)


def run(
    directory: Path,
    faults: list[Fault],
    seed: int,
    writers: int,
    lossy: bool = False,
    without_fdatasync: bool = False,
    first: int = 1,
    show: bool = False,
    local_reads: bool = False,
) -> list[Round]:
    """Run one round per fault on a new cluster; stop after the first round with errors."""
    done: list[Round] = []
    options = () if without_fdatasync else STORAGE_OPTIONS  # a checkpoint syncs too
    options += ("--read-consistency", "local") if local_reads else ()
    proxy = FaultProxy(3)
    program: tuple[str, ...] = ("tests.processes.injection.faulty_server",)
    if lossy:
        program += ("--lossy",)
    if without_fdatasync:
        program += ("--without-fdatasync",)
    try:
        with (LocalReplicated if local_reads else LocalCluster)(
            directory, *options, proxy=proxy, program=program, default_timeout=True
        ) as local_cluster:
            # The proxy cannot identify the senders of earlier connections, so force reconnects.
            proxy.node_ids = [
                json.loads(node.membership_file())["node_id"].encode()
                for node in local_cluster.nodes
            ]
            proxy.drop_connections()
            cluster = Rounds(local_cluster, writers, seed, "lossy" if lossy else "plain")
            for number, fault in enumerate(faults, first):
                done.append(cluster.run(number, fault))
                if show:
                    print(done[-1], flush=True)
                if done[-1].errors:
                    break
    finally:
        proxy.close()
    return done


def _by_fault(done: list[Round]) -> list[str]:
    """Return a table in Markdown, with a row for each kind of fault."""
    lines = [
        "| fault | rounds | acknowledged | unknown | lost | in flight at kills | pause s |",
        "|---|--:|--:|--:|--:|--:|---|",
    ]
    kinds = Counter(round_.fault for round_ in done)
    for fault, rounds in kinds.items():
        of_kind = [round_ for round_ in done if round_.fault == fault]
        pauses = [round_.pause_seconds for round_ in of_kind]
        lines.append(
            f"| {fault.replace('_', ' ')} | {rounds} | {sum(r.acknowledged for r in of_kind):,}"
            f" | {sum(r.unknown for r in of_kind):,} | {sum(r.lost for r in of_kind)}"
            f" | {sum(r.in_flight for r in of_kind):,} | {min(pauses):.2f}-{max(pauses):.2f} |"
        )
    return lines


def main() -> int:
    """Print the table; return 1 if a round found an error."""
    parser = argparse.ArgumentParser(prog="python -m tests cluster-rounds", description=__doc__)
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--writers", type=int, default=64)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16))
    names = dict.fromkeys(fault.__name__ for fault in FAULTS + LEASE_FAULTS)
    parser.add_argument("--fault", choices=names, action="append")
    parser.add_argument("--local-reads", action="store_true")
    parser.add_argument("--lossy", action="store_true")
    parser.add_argument("--without-fdatasync", action="store_true", help="needs --lossy")
    parser.add_argument("--report", type=Path, help="file for the table, as Markdown")
    options = parser.parse_args()
    if options.without_fdatasync and not options.lossy:
        parser.error("--without-fdatasync needs --lossy: missing syncs show only on a lossy disk")
    suitable = LEASE_FAULTS if options.local_reads else FAULTS
    faults = [fault for fault in suitable if fault.__name__ in (options.fault or names)]
    if len(faults) < len(set(options.fault or ())):
        parser.error(f"this run has only the faults {', '.join(at.__name__ for at in suitable)}")
    # redis-py does not close the nodes that it replaces, and asyncio logs each one.
    logging.getLogger("asyncio").setLevel(logging.CRITICAL)
    began = time.monotonic()
    print(f"seed {options.seed}\n{Round.HEAD}")
    done: list[Round] = []
    for cluster, at in enumerate(range(0, options.rounds, len(faults))):
        with tempfile.TemporaryDirectory() as directory:
            done += run(
                Path(directory),
                faults[: options.rounds - at],
                options.seed + cluster,
                options.writers,
                options.lossy or cluster % 2 == 1,
                options.without_fdatasync,
                at + 1,
                show=True,
                local_reads=options.local_reads,
            )
        if done[-1].errors:
            break
    for error in done[-1].errors:
        print(error)
    lines = [
        *_by_fault(done),
        "",
        f"{len(done)} rounds in {time.monotonic() - began:.0f} s,"
        f" {sum(round_.acknowledged for round_ in done):,} acknowledged,"
        f" {sum(round_.unknown for round_ in done):,} unknown,"
        f" {sum(round_.in_flight for round_ in done):,} in flight at kills,"
        f" {sum(round_.transactions for round_ in done):,} single-slot transactions,"
        f" {sum(round_.lost for round_ in done)} keys lost",
    ]
    if options.local_reads:
        lease_reads = sum(round_.lease_reads for round_ in done)
        lines.append(f"Before the faults, followers answered {lease_reads:,} reads under leases.")
    print("", *lines, sep="\n")
    if options.report is not None:
        write_report(options.report, parser.prog, "Faults on three nodes under load", lines)
    return int(bool(done[-1].errors))
