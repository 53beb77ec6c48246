"""A live import: one follower for each shard of the source, each in a thread."""

import math
import threading
import time
from contextlib import ExitStack, closing
from queue import Empty, SimpleQueue
from typing import Final

from respkv.tools.admin.formatting import megabytes
from respkv.tools.migration.errors import MigrationError
from respkv.tools.migration.live.follower import CONNECTING, FOLLOWING, PHASES, Follower, Report
from respkv.tools.migration.server import Server, Shard, slot_ranges
from respkv.tools.migration.target.batches import resharded
from respkv.tools.migration.target.deployment import Deployment, Request

STATUS_SECONDS: Final = 1.0
STOP_SECONDS: Final = 1.0  # a follower that waits for the target longer ends with the process
_MIN_REPLICAS: Final = (
    "warning: {}:{} counts this import towards min-replicas-to-write, so it accepts writes with "
    "one real replica less"
)


def checked_shards(server: Server, deployment: Deployment, request: Request) -> list[Shard]:
    """Return the source's shards, if the target is empty or holds an import of the same shards.

    Raises:
        MigrationError: the target has other data.
    """
    shards, positions = server.shards(), deployment.positions()
    if (info := server.info(shards[0].address, "server")).get("respkv_version"):
        raise MigrationError(
            f"the source {server.name} is respkv {info['respkv_version']}, which does not serve "
            "PSYNC: add --scan, or use respkv export --follow"
        )
    known = {each.replication_id for of_shard in positions.values() for each in of_shard}
    infos = [server.info(shard.address, "replication") for shard in shards]
    # After a failover, the same data has another address.
    ids = {info.get(name) for info in infos for name in ("master_replid", "master_replid2")}
    deployment.check_usable(request, is_same_source=not known.isdisjoint(ids))
    if positions.keys() - {slot_ranges(shard.slots).encode() for shard in shards}:
        raise resharded()
    return shards


def inspect_source(
    server: Server, deployment: Deployment, request: Request, report: Report
) -> None:
    """Report and check a snapshot of each shard, without writing."""
    for shard in checked_shards(server, deployment, request):
        Follower(server, shard, deployment, request, report).inspect()


class Followers:
    """Starts the followers. They wait without limit for a source or a target that is down."""

    def __init__(
        self, server: Server, deployment: Deployment, request: Request, report: Report
    ) -> None:
        self._report = report
        self._failures: SimpleQueue[BaseException] = SimpleQueue()
        self._followers: list[Follower] = []
        self._threads: list[threading.Thread] = []
        self._reported_at = time.monotonic()
        self._reported = CONNECTING, 0  # the phase, and its commands or bytes
        # Checked twice: a refused import must not disturb a cut-over, and one may end meanwhile.
        checked_shards(server, deployment, request)
        is_repeat = deployment.resume()
        with ExitStack() as opened:
            for shard in checked_shards(server, deployment, request):
                if "min_slaves_good_slaves" in server.info(shard.address, "replication"):
                    report("warning", _MIN_REPLICAS.format(*shard.address), {})
                own = Deployment(deployment.seed, math.inf)
                follower = opened.enter_context(
                    closing(Follower(server, shard, own, request, report))
                )
                follower.open(is_repeat)
                self._followers.append(follower)
            opened.pop_all()
        for follower in self._followers:
            self._threads.append(threading.Thread(target=self._run, args=[follower], daemon=True))
            self._threads[-1].start()

    def _run(self, follower: Follower) -> None:
        try:
            follower.run()
        except BaseException as error:
            self._failures.put(error)

    def watch(self, seconds: float) -> None:
        """Wait, and report the status if it is due. Raises the error that has ended a follower."""
        try:
            error = self._failures.get(timeout=seconds)
        except Empty:
            if time.monotonic() - self._reported_at >= STATUS_SECONDS:
                self._report_status()
        else:
            raise error

    def close(self) -> None:
        """Stop the followers. The import stays open, and can be continued."""
        for follower in self._followers:
            follower.stop()
        for thread in self._threads:
            thread.join(STOP_SECONDS)

    def _report_status(self) -> None:
        """Report the phase of the slowest shard, the rate since the last report, and the lag."""
        phase = min([each.phase for each in self._followers], key=PHASES.index)
        slowest = [each for each in self._followers if each.phase == phase]
        done = sum([each.commands if phase == FOLLOWING else each.phase_bytes for each in slowest])
        before = self._reported[1] if phase == self._reported[0] else 0
        rate = round(max(0, done - before) / (time.monotonic() - self._reported_at))
        self._reported, self._reported_at = (phase, done), time.monotonic()
        if phase == CONNECTING:
            self._report("status", "connecting to the source", {"phase": phase})
            return
        lags = [each.lag() for each in self._followers]
        lag_ms, lag_bytes = max([ms for ms, _ in lags]), sum([size for _, size in lags])
        fields = {"phase": phase, "lag_ms": lag_ms, "lag_bytes": lag_bytes}
        if phase == FOLLOWING:
            fields["commands_per_second"] = rate
            progress = f"{phase}: {rate:,} commands/s"
        else:
            total = sum([each.snapshot_bytes for each in slowest])
            fields |= {"bytes": done, "total_bytes": total or None, "bytes_per_second": rate}
            share = megabytes(done) + f" of {megabytes(total)}" * bool(total)
            progress = f"{phase} the snapshot: {share}, {megabytes(rate)}/s"
        lag = f"lag {lag_ms / 1000:.2f} s ({megabytes(lag_bytes)})"
        self._report("status", f"{progress}, {lag}", fields)
