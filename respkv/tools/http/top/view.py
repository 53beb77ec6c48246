"""Collects one user's report from the overview, each node's RESPKV.TOP, and a paced scan."""

import asyncio
import contextlib
import time
from collections import Counter
from typing import Any, Final

from redis.exceptions import ResponseError

from respkv.replication.cluster.client_ids import TOP_CLIENT_NAME
from respkv.tools.http.backend.client import Nodes
from respkv.tools.http.backend.connection import Login
from respkv.tools.http.backend.topology import Topology
from respkv.tools.http.overview.collector import Collector
from respkv.tools.http.overview.model import NodeRow, Overview
from respkv.tools.http.problems import Problem
from respkv.tools.http.top.causes import Reports, address_of, slow_requests
from respkv.tools.http.top.scan import Name, Queues, Ranking, Scan, largest_of
from respkv.tools.http.top.tables import Report, Row, Table, table

REPLY_TIMEOUT_SECONDS: Final = 2.0
SEARCH_TIMEOUT_SECONDS: Final = 60.0
SCAN_SECONDS: Final = 3.0  # for which the scan goes on after a report
PAUSE_FACTOR: Final = 4  # it pauses this many times as long as a page took
SEARCH_PAUSE_FACTOR: Final = 20  # the same for RESPKV.LARGEST, during which a node never rests
RESCAN_SECONDS: Final = 5.0
QUEUE_SECONDS: Final = 1.0  # between two measurements of the queues
SAMPLE_MS_MIN: Final = 1000  # a node begins to sample when it is first asked
_RULES: Final = {
    "slow": "+slowlog|get",
    "clients": "+client|list",
    "keys": "+hotkeys",
    "scripts": "+monitor",
}
_NAMES: Final = {  # the fields that identify a row of the sampler
    "clients": ("name", "address"),
    "commands": ("command",),
    "keys": ("db", "key"),
    "scripts": ("script", "source"),
}


class View:
    """Runs every command about keys or clients as `login`, so the nodes enforce its ACL."""

    def __init__(self, collector: Collector, topology: Topology, login: Login) -> None:
        self.reported_at = time.monotonic()
        self._collector = collector
        self._nodes = Nodes(topology, login, TOP_CLIENT_NAME, is_observer=True)
        self._permissions: set[bytes] = set()  # under which the keys were scanned
        self._active_keys: set[Name] = set()  # hot or awaited, and so perhaps queues
        self._silent: set[str] = set()  # nodes that are not asked until they answer the collector
        self._task: asyncio.Task[None] | None = None
        self._search: asyncio.Task[None] | None = None
        self._measuring = asyncio.Lock()  # both tasks measure the queues
        self._forget_keys()

    def _forget_keys(self) -> None:
        for task in filter(None, (self._task, self._search)):
            task.cancel()
        self._task = self._search = None
        self._queues, self._queue_error = Queues(), ""
        self._found = Ranking()  # of the keys that the nodes have named as their largest
        self._scan: Scan | None = None
        self._finished: Scan | None = None
        self._rescan_at = self._measure_at = self._search_at = 0.0

    @property
    def has_scanned(self) -> bool:
        """Whether a pass over all keys has ended."""
        return self._finished is not None

    @property
    def has_searched(self) -> bool:
        """Whether the tables have the keys that the leaders name as their largest."""
        return self._search_at > 0

    def client_of(self, db: int) -> Nodes:
        """Return the user's client of a database."""
        return self._nodes.in_database(db)

    def close(self) -> None:
        """Stop the scan, and close the connections."""
        self._forget_keys()
        self._nodes.pool.close()

    async def report(self) -> Report:
        """Return the current report. Rates, trends and the scan need several calls."""
        overview = await self._collector.latest()
        answers = await asyncio.gather(*map(self._ask, overview["nodes"]))
        reports = [(node, answer) for node, answer in answers if isinstance(answer, dict)]
        permissions = {report[b"permissions"] for _, report in reports}
        if permissions != self._permissions:
            self._permissions = permissions
            self._forget_keys()
        slow = slow_requests(overview, reports)
        tables = {"slow": table("slow", slow, True, "A sample, with the slowest of each second")}
        tables |= {kind: _busiest(kind, reports) for kind in _NAMES}
        for name, each in tables.items():
            if reports and (b"requests" if name == "slow" else name.encode()) not in reports[0][1]:
                each["note"] = f"No permission: this needs {_RULES[name]}"
        tables |= self._key_tables(overview, reports)
        tables |= {"errors": self._errors(overview), "connections": _connections(reports)}
        rows = [self._resources(overview, *each) for each in answers]
        tables["nodes"] = table("nodes", rows, False, "")
        self.reported_at = time.monotonic()
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._examine_keys())
        if self.reported_at >= self._search_at and (self._search is None or self._search.done()):
            leaders = [node for node, _ in reports if node["leads"]]
            self._search = asyncio.create_task(self._search_largest(leaders))
        return Report(
            time=overview["time"],
            state=overview["state"],
            reason=overview["reason"],
            advice=overview["advice"],
            warnings=overview["warnings"],
            missing_nodes={address_of(node): why for node, why in answers if isinstance(why, str)},
            tables=tables,
        )

    async def _ask(self, node: NodeRow) -> tuple[NodeRow, dict[bytes, Any] | str]:
        """Return a node with its report, or with the reason why there is none."""
        if node["id"] in self._silent and not node["up"]:
            return node, "did not answer"
        self._silent.discard(node["id"])
        try:
            async with asyncio.timeout(REPLY_TIMEOUT_SECONDS):
                reply = await self._nodes.pool.call((node["host"], node["port"]), "RESPKV.TOP")
        except OSError:
            self._silent.add(node["id"])
            return node, "did not answer"
        except (ResponseError, Problem) as error:
            return node, f"refused: {error}"
        return node, dict(zip(reply[::2], reply[1::2], strict=True))

    def _resources(self, overview: Overview, node: NodeRow, answer: dict[bytes, Any] | str) -> Row:
        info, role = self._collector.infos.get(node["id"], {}), "standalone"
        if not node["up"]:
            role = "unreachable"
        elif len(overview["partitions"]) > 1:
            role = f"leads {node['leads']}"
        elif overview["is_cluster"]:
            role = "leader" if node["leads"] else "follower"
        files, files_max, limit = answer[b"resources"] if isinstance(answer, dict) else [None] * 3
        connections, connections_max = node["connections"], node["connections_limit"]
        memory = (
            (node["process_memory_bytes"], limit),
            (node["memory_bytes"], node["memory_limit_bytes"]),
        )
        return {
            "node": address_of(node),
            "role": role,
            "cpu": self._collector.cpu_shares.get(node["id"]),
            "memory_bytes": node["process_memory_bytes"] or None,
            "memory_share": max([used / most for used, most in memory if most], default=None),
            "disk_free_bytes": int(info["disk_free_bytes"]) if "disk_free_bytes" in info else None,
            "descriptors": files,
            "descriptor_share": files / files_max if files and files_max else None,
            "connections": connections if node["up"] else None,
            "connection_share": connections / connections_max if connections_max else None,
        }

    def _errors(self, overview: Overview) -> Table:
        rows: list[Row] = []
        for node in overview["nodes"]:
            rates = self._collector.error_rates.get(node["id"], {})
            rows += [
                {"error": name.encode(), "node": address_of(node), "per_second": rate}
                for name, rate in rates.items()
            ]
        return table("errors", sorted(rows, key=lambda row: -row["per_second"]), False, "")

    # --- keys --------------------------------------------------------------------------------

    def _key_tables(self, overview: Overview, reports: Reports) -> dict[str, Table]:
        blocked: Counter[Name] = Counter()
        for _, report in reports:
            blocked.update({(db, key): count for db, key, count in report.get(b"blocked", ())})
        hot = {(db, key) for _, report in reports for *_, db, key in report.get(b"keys", ())}
        self._active_keys = hot | set(blocked)
        scan = self._finished or self._scan or Scan([])
        is_sample = self._finished is None or bool(scan.errors)
        note = f"All {scan.seen:,} keys"
        if is_sample:
            note = f"A sample: {scan.seen:,} of {overview['keys']:,} keys"
        if scan.hidden:
            note += f", of which {scan.hidden:,} could not be read"
        note += "".join([f"; database {db}: {error}" for db, error in scan.errors.items()])
        queues = self._queues.rows(blocked)
        if not any([b"blocked" in report for _, report in reports]):
            queues = [row | {"blocked": None} for row in queues]
        largest = largest_of(scan.ranking.largest + self._found.largest)
        ranked = f"{note}; also each node's largest" if is_sample and self._found.largest else note
        is_early = self._finished is None
        return {
            "prefixes": table("prefixes", scan.prefixes(), is_sample, note, is_early),
            "largest": table("largest", largest, is_sample, ranked, is_early),
            "queues": table("queues", queues, is_sample, self._queue_error or ranked, is_early),
        }

    async def _search_largest(self, leaders: list[NodeRow]) -> None:
        """Rank the keys that the leaders name. The scan may take many minutes to reach them."""
        began, found = time.monotonic(), Ranking()

        async def ask(node: NodeRow) -> None:
            # Without this, the tables have only what the scan has seen.
            with contextlib.suppress(OSError, Problem, ResponseError):
                address = node["host"], node["port"]
                names = await self._nodes.pool.call(address, "RESPKV.LARGEST")
                for db in {db for db, _ in names}:
                    keys = [key for each, key in names if each == db]
                    await found.examine(db, self.client_of(db), keys)

        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(SEARCH_TIMEOUT_SECONDS):
                await asyncio.gather(*map(ask, leaders))
        self._found = found
        await self._measure_queues()
        now = time.monotonic()
        self._search_at = now + max(SEARCH_PAUSE_FACTOR * (now - began), RESCAN_SECONDS)

    async def _examine_keys(self) -> None:
        while (began := time.monotonic()) < self.reported_at + SCAN_SECONDS:
            if self._scan is None and began >= self._rescan_at:
                self._scan = Scan(self._collector.databases())
            if self._scan is not None:
                await self._scan_page(self._scan)
            if began >= self._measure_at:
                await self._measure_queues()
            pause = min(PAUSE_FACTOR * (time.monotonic() - began), SCAN_SECONDS)
            await asyncio.sleep(pause if self._scan else max(pause, QUEUE_SECONDS))

    async def _scan_page(self, scan: Scan) -> None:
        for db in list(scan.cursors)[:1]:
            try:
                await scan.advance(db, self.client_of(db))
            except (Problem, ResponseError) as error:
                scan.errors[db] = str(error)
                del scan.cursors[db]
        if not scan.cursors:
            self._scan, self._finished = None, scan
            self._rescan_at, self._measure_at = time.monotonic() + RESCAN_SECONDS, 0.0

    async def _measure_queues(self) -> None:
        scans = [scan for scan in (self._finished, self._scan) if scan is not None]
        names = self._active_keys.union(
            self._found.longest, *[scan.ranking.longest for scan in scans]
        )
        names -= {name for name in names for scan in scans if name[0] in scan.errors}
        self._measure_at = time.monotonic() + QUEUE_SECONDS
        try:
            async with self._measuring:
                await self._queues.measure(names, self.client_of)
            self._queue_error = ""
        except (Problem, ResponseError) as error:
            self._queue_error = f"Not up to date: {error}"


def _connections(reports: Reports) -> Table:
    """Add up the nodes' groups of connections. Those with slow subscribers come first."""
    merged: dict[tuple[bytes, bytes], Row] = {}
    for _, report in reports:
        for host, name, count, unread in report.get(b"connections", ()):
            row = {"host": host, "name": name, "connections": 0, "unread_bytes": 0}
            row = merged.setdefault((host, name), row)
            row["connections"] += count
            row["unread_bytes"] += unread
    rows = sorted(merged.values(), key=lambda row: (-row["unread_bytes"], -row["connections"]))
    note = ""
    if any([b"clients" not in report for _, report in reports]):
        note = f"No permission: this needs {_RULES['clients']}"
    return table("connections", rows, False, note)


def _busiest(kind: str, reports: Reports) -> Table:
    """Add up the nodes' samples, and rank them by their share of all calls plus that of all time."""
    merged: dict[tuple[Any, ...], Row] = {}
    for node, report in reports:
        seconds = report[b"sampled-ms"] / 1000
        for calls, usec, *name in report.get(kind.encode(), ()) if seconds else ():
            row = dict(zip(_NAMES[kind], name, strict=True))
            if kind == "clients":
                row |= {"client": b" ".join(name).strip(), "node": address_of(node)}
            row = merged.setdefault(tuple(row.values()), row)
            row["calls_per_second"] = round(row.get("calls_per_second", 0) + calls / seconds, 1)
            row["time_share"] = round(row.get("time_share", 0) + usec / 1e6 / seconds, 6)
    rows, figures = list(merged.values()), ("calls_per_second", "time_share")
    totals = {figure: sum([row[figure] for row in rows]) or 1 for figure in figures}
    rows.sort(key=lambda row: -sum([row[figure] / totals[figure] for figure in figures]))
    sampled_ms = max([report[b"sampled-ms"] for _, report in reports], default=0)
    if not reports:
        return table(kind, rows, True, "No node has reported")
    if sampled_ms < SAMPLE_MS_MIN:
        return table(kind, rows, True, "Measuring ...", is_measuring=True)
    return table(kind, rows, True, f"A sample of the last {sampled_ms / 1000:.0f} s")
