"""Builds the cluster overview by polling all nodes in parallel, at most once a second.

Concurrent requests share one result. Without requests, a slower poll keeps the history complete, so
that an operator can look at an incident afterwards. Rates are the difference between two polls.
"""

import asyncio
import contextlib
import logging
import time
from collections import Counter
from dataclasses import asdict
from typing import Any, Final, cast

from redis.exceptions import ResponseError

from respkv.data.keyspace.slots import SLOTS, Layout
from respkv.replication.cluster.health import UNREACHABLE, condition_of
from respkv.replication.cluster.info_parser import (
    parse_cluster_nodes,
    parse_info,
    parse_info_value,
    parse_partitions,
)
from respkv.tools.admin.health import AT_MAXCLIENTS, doubt, members_in
from respkv.tools.admin.partition_loads import PartitionLoad, partition_loads
from respkv.tools.admin.survey import Survey
from respkv.tools.admin.verdict import judge
from respkv.tools.http.backend.monitor import Monitor
from respkv.tools.http.overview.activity import Activity
from respkv.tools.http.overview.clock_offsets import Bounds, ClockOffsets
from respkv.tools.http.overview.event_log import EventLog
from respkv.tools.http.overview.history import History
from respkv.tools.http.overview.model import (
    Backup,
    Finding,
    FollowerRow,
    NodeRow,
    Overview,
    PartitionRow,
    Storage,
    TimeSeries,
)
from respkv.tools.http.problems import is_denial

PERIOD_SECONDS: Final = 1.0
IDLE_PERIOD_SECONDS: Final = 5.0
REPLY_TIMEOUT_SECONDS: Final = 0.7  # a slower node is reported as unreachable
EVENTS_SHOWN: Final = 100
SECTIONS: Final = ("default", "commandstats", "partitions", "activity")  # of INFO

logger: Final = logging.getLogger(__name__)


class NodeInfo:
    """One node's parsed INFO reply, requested and received at the given monotonic times."""

    def __init__(self, info: str = "", requested: float = 0.0, received: float = 0.0) -> None:
        self.fields = parse_info(info)
        self.partitions = parse_partitions(info)
        clock = self.number("server_time_usec") / 1e6
        self.clock: Bounds = clock - received, clock - requested
        self.keys: Counter[int] = Counter()  # by database
        for name, value in self.fields.items():
            if name.startswith("db") and name[2:].isdigit():
                self.keys[int(name[2:])] = int(parse_info_value(value)["keys"])
        follows = any([row["role"] != "leader" for row in self.partitions])
        if follows and self.fields.get("redis_mode") == "standalone":
            self.keys.clear()  # in replicated mode the leader reports the same keys

    def number(self, field: str) -> int:
        """Return an integer field, or 0 if it is missing."""
        return int(self.fields.get(field, 0))


type Infos = dict[tuple[str, int], NodeInfo | None]  # by address; None: no reply


class Collector:
    """Polls the nodes, and keeps the latest overview, the events and the history."""

    def __init__(self, nodes: Monitor, is_dev: bool = False) -> None:
        self.due = 0.0  # monotonic time at which the cached overview expires
        self.ring_ids: dict[str, str] = {}  # node id -> the id that determines its ring tokens
        self._nodes = nodes
        self._is_dev = is_dev
        self._task: asyncio.Task[Overview] | None = None
        self._known: list[dict[str, Any]] = []  # the latest CLUSTER NODES reply
        self._kinds: dict[str, str] = {}  # command name -> "read" or "write"
        self._numbers: dict[int, str] = {}  # Raft member number -> node id
        self._layout = Layout(0)
        self._counters: dict[str, Activity] = {}  # of the previous poll, by node id
        self.infos: dict[str, dict[str, str]] = {}  # likewise
        self.cpu_shares: dict[str, float] = {}  # of one core, between the last two polls
        self.error_rates: dict[str, dict[str, float]] = {}  # in that time; see `Activity`
        self._asked = 0.0
        self._is_denied = False  # the latest poll had no login that may run INFO
        self._full: set[tuple[str, int]] = set()  # the nodes that refused that poll's connection
        self._idle_task: asyncio.Task[None] | None = None
        self._clocks = ClockOffsets()
        self._event_log = EventLog()
        self._history = History()

    def start(self) -> None:
        """Begin to poll in the background."""
        self._idle_task = asyncio.create_task(self._poll_while_idle())

    def history(self, seconds: int, after: float) -> TimeSeries:
        """Return the part of the last `seconds` that is later than the Unix time `after`."""
        after = max(after, time.time() - seconds)
        events = self._event_log.events
        return TimeSeries(
            points=self._history.points(seconds, after),
            elections=[
                each for each in events if each["kind"] == "leader" and each["time"] > after
            ],
        )

    def databases(self) -> list[int]:
        """Return database 0, and the others that had keys at the last poll."""
        names = [name for fields in self.infos.values() for name in fields if name[:2] == "db"]
        return sorted({0, *[int(name[2:]) for name in names if name[2:].isdigit()]})

    async def latest(self) -> Overview:
        """Return an overview that is at most one second old."""
        is_stale = self._is_denied or time.monotonic() >= self.due  # a caller may bring a login
        if self._task is None or (self._task.done() and is_stale):
            self.due = time.monotonic() + PERIOD_SECONDS
            self._task = asyncio.create_task(self._collect())
        return await asyncio.shield(self._task)

    async def close(self) -> None:
        """Stop polling."""
        for task in self._idle_task, self._task:
            if task is not None:
                task.cancel()
                with contextlib.suppress(asyncio.CancelledError, Exception):
                    await task

    # --- polling -----------------------------------------------------------------------------

    async def _poll_while_idle(self) -> None:
        while True:
            await asyncio.sleep(IDLE_PERIOD_SECONDS)
            if self._is_denied:
                continue  # until a request brings a login; more attempts would fill the ACL LOG
            try:
                await self.latest()
            except Exception:  # one malformed reply must not end the history
                logger.exception("polling the nodes failed")

    async def _ask(self, host: str, port: int, *argv: str) -> Any:
        """Return one node's reply, or None on an error or timeout."""
        reply = await self._nodes.try_node(REPLY_TIMEOUT_SECONDS, host, port, *argv)
        return reply.decode(errors="replace") if isinstance(reply, bytes) else reply

    async def _ask_info(self, address: tuple[str, int]) -> NodeInfo | None:
        if address == self._nodes.finder.stranger:
            return None
        requested = time.monotonic()
        try:
            async with asyncio.timeout(REPLY_TIMEOUT_SECONDS):
                info = await self._nodes.ask(address, "INFO", *SECTIONS)
        except (OSError, ResponseError) as error:
            self._is_denied |= isinstance(error, ResponseError) and is_denial(error)
            if AT_MAXCLIENTS in str(error):
                self._full.add(address)
            return None
        return NodeInfo(info.decode(errors="replace"), requested, time.monotonic())

    async def _ask_all(self, members: list[dict[str, Any]], infos: Infos) -> None:
        """Fetch INFO in parallel from the members that are not in `infos` yet."""
        missing = [address for address in map(_address, members) if address not in infos]
        answers = await asyncio.gather(*map(self._ask_info, missing))
        infos.update(zip(missing, answers, strict=True))

    async def _refresh_members(self, infos: Infos) -> None:
        """Refresh the member list from the healthiest node, unless it is standalone."""
        answers = [(address, info) for address, info in infos.items() if info is not None]
        for address, info in sorted(answers, key=lambda each: doubt(each[1].fields)):
            if not self._kinds:
                self._kinds = _kinds_of(await self._ask(*address, "COMMAND") or [])
                if self._kinds:
                    self._counters = {}  # they counted every command as "other"
            is_last = self._known and members_in(info.fields) and info.number("ready")
            is_own = address == self._nodes.finder.own_node
            if info.number("nodes") < 2 and not is_last and (is_own or self._known):
                return  # a standalone node would count the query as an error
            text = await self._ask(*address, "RESPKV.CLUSTER", "NODES")
            if text is not None:
                self._known = parse_cluster_nodes(text)
                for node in self._known:
                    node["host"] = node["host"] or address[0]
                self._nodes.finder.add(map(_address, self._known))
                return

    async def _collect(self) -> Overview:
        host, port = self._nodes.finder.current
        # The fallback member list: a standalone node, or one that was never reachable.
        alone: list[dict[str, Any]] = [
            {"id": f"{host}:{port}", "host": host, "port": port, "up": False}
        ]
        asked = time.monotonic()
        self._is_denied, self._full = False, set()
        infos: Infos = {}
        await self._ask_all(self._known or alone, infos)
        if not any(infos.values()):
            await self._ask_all(alone, infos)
        await self._refresh_members(infos)
        members = self._known or alone
        await self._ask_all(members, infos)
        answers: dict[str, NodeInfo] = {
            node["id"]: info for node in members if (info := infos[_address(node)]) is not None
        }
        self._is_denied &= not answers
        return self._build_overview(members, answers, asked)

    # --- building the overview ---------------------------------------------------------------

    def _build_overview(
        self, members: list[dict[str, Any]], answers: dict[str, NodeInfo], asked: float
    ) -> Overview:
        # A node that has missed a split, or is not a member yet, reports too few partitions.
        newest = max(answers.values(), key=_partition_count, default=NodeInfo())
        if count := _partition_count(newest):
            self._layout = Layout(newest.number("cluster_initial_partitions") or count, count)
        for reported in answers.values():
            for number, member in members_in(reported.fields).items():
                self._numbers[number] = member["id"]
                self.ring_ids[member["id"]] = member["ring_id"]
        infos = {node_id: answer.fields for node_id, answer in answers.items()}
        survey = Survey(
            {node["id"]: f"{node['host']}:{node['port']}" for node in members},
            infos,
            {node["id"]: AT_MAXCLIENTS for node in members if _address(node) in self._full},
        )
        seconds = asked - self._asked
        activity = self._activity_since_last_poll(answers)
        total = Activity()
        for increase in activity.values():
            total.add(increase)
        clocks = self._clocks.update({node_id: each.clock for node_id, each in answers.items()})
        rows = [
            _node_row(
                node,
                survey,
                answers.get(node["id"]),
                activity.get(node["id"], Activity()).commands() / seconds,
                clocks.get(node["id"]),
            )
            for node in members
        ]
        modes = [answer.fields.get("redis_mode") for answer in answers.values()]
        is_cluster = bool(self._known) or "cluster" in modes
        self.cpu_shares = {
            node_id: round(
                max(_cpu_seconds(info) - _cpu_seconds(self.infos[node_id]), 0) / seconds, 3
            )
            for node_id, info in infos.items()
            if node_id in self.infos
        }
        self.error_rates = {at: each.error_rates(seconds) for at, each in activity.items()}
        loads, self.infos = partition_loads(self.infos, infos, seconds), infos
        verdict = judge(survey)
        overview = Overview(
            time=time.time(),
            state=verdict.state,
            reason=verdict.reason,
            problems=[problem["what"] for problem in verdict.problems],
            advice=cast(list[Finding], verdict.problems),
            warnings=cast(list[Finding], verdict.warnings),
            operations=verdict.operations,
            failures_tolerated=verdict.failures_tolerated if self._known else 0,
            backup=cast(Backup, asdict(verdict.backup)),
            is_cluster=is_cluster,
            can_grow=bool(self.ring_ids),
            is_dev=self._is_dev,
            keys=sum([row["keys"] for row in rows]),
            keys_by_database=dict(sum([each.keys for each in answers.values()], Counter[int]())),
            database_count=newest.number("database_count"),
            clients=sum([row["clients"] for row in rows]),
            memory_bytes=sum([row["memory_bytes"] for row in rows]),
            reads_per_second=round(total.calls["read"] / seconds, 1),
            writes_per_second=round(total.calls["write"] / seconds, 1),
            # Most reads on a standalone node never wait, whereas every write does.
            read_ms=total.mean_ms("read", "read_wait") or 0.0,
            write_ms=total.mean_ms("write_wait", "admission") or 0.0,
            nodes=rows,
            partitions=self._partition_rows(members, survey, is_cluster, loads),
            events=[],
        )
        if self._is_denied:  # the nodes may be healthy, so record no outage
            overview["reason"] = "The nodes deny INFO to `respkv http`; check its password"
            overview["advice"] = []
            self._asked = 0.0
        else:
            self._event_log.record(overview, infos)
            if self._asked:
                self._history.add(overview, activity, seconds)
            self._asked = asked
        overview["events"] = list(self._event_log.events)[-EVENTS_SHOWN:]
        return overview

    def _activity_since_last_poll(self, answers: dict[str, NodeInfo]) -> dict[str, Activity]:
        """Return what each node did that answered both this poll and the previous one."""
        before = self._counters
        self._counters = {
            node_id: Activity.from_info(answer.fields, self._kinds)
            for node_id, answer in answers.items()
        }
        return {
            node_id: counters.since(before[node_id])
            for node_id, counters in self._counters.items()
            if node_id in before
        }

    def _partition_rows(
        self,
        members: list[dict[str, Any]],
        survey: Survey,
        is_cluster: bool,
        loads: dict[int, PartitionLoad],
    ) -> list[PartitionRow]:
        if not is_cluster:
            own = members[0]["id"]
            leader, load = own if own in survey.infos else None, loads.get(0, PartitionLoad())
            return [
                PartitionRow(
                    partition=0,
                    slots=[(0, SLOTS - 1)],
                    leader=leader,
                    term=0,
                    followers=[],
                    keys=load.keys,
                    bytes=load.bytes,
                    calls_per_second=load.calls_per_second,
                )
            ]
        rows = []
        for partition, slots in enumerate(self._layout.slots):
            replicas = survey.replicas_of(partition)
            leader = None  # also while followers still name an unreachable leader
            lags: dict[str, int | None] = {node_id: None for node_id, _ in replicas}
            if replicas and survey.leads(*replicas[0]):
                leader = replicas[0][0]
                lags = {self._name(int(peer)): lag for peer, lag in replicas[0][1]["lag"].items()}
            followers = [
                FollowerRow(id=node_id, up=node_id in survey.infos, lag_entries=lag)
                for node_id, lag in sorted(lags.items())
                if node_id != leader
            ]
            load = loads.get(partition, PartitionLoad())
            rows.append(
                PartitionRow(
                    partition=partition,
                    slots=[(slots[0], slots[-1])],
                    leader=leader,
                    term=replicas[0][1]["term"] if replicas else 0,
                    followers=followers,
                    keys=load.keys,
                    bytes=load.bytes,
                    calls_per_second=load.calls_per_second,
                )
            )
        return rows

    def _name(self, number: int) -> str:
        return self._numbers.get(number, str(number))


def _cpu_seconds(fields: dict[str, str]) -> float:
    return float(fields.get("used_cpu_user", 0)) + float(fields.get("used_cpu_sys", 0))


def _partition_count(info: NodeInfo) -> int:
    return info.number("cluster_partitions")


def _address(node: dict[str, Any]) -> tuple[str, int]:
    return node["host"], node["port"]


def _kinds_of(commands: list[Any]) -> dict[str, str]:
    """Classify commands as "read" or "write" from the flags in a COMMAND reply."""
    kinds = {}
    for name, _, flags, *more in commands:
        if b"write" in flags or b"readonly" in flags:
            kinds[name.decode()] = "write" if b"write" in flags else "read"
        kinds.update(_kinds_of(more[-1]))  # subcommands
    return kinds


def _node_row(
    node: dict[str, Any],
    survey: Survey,
    answer: NodeInfo | None,
    calls_per_second: float,
    clock: tuple[float, float] | None,
) -> NodeRow:
    known = answer or NodeInfo()
    partitions = known.partitions
    condition = survey.conditions.get(node["id"], condition_of(UNREACHABLE))
    return NodeRow(
        id=node["id"],
        host=node["host"],
        port=node["port"],
        up=answer is not None,
        refuses_connections=node["id"] in survey.unchecked,
        condition=condition.name,
        abilities=condition.ability_names(),
        leads=sum([survey.leads(node["id"], row) for row in partitions]),
        copies=len(partitions),
        keys=known.keys.total(),
        memory_bytes=known.number("used_memory"),
        memory_limit_bytes=known.number("maxmemory"),
        evicts=known.fields.get("maxmemory_policy", "noeviction") != "noeviction",
        process_memory_bytes=known.number("used_memory_rss"),
        feed_enabled=bool(known.number("feed_enabled")),
        feed_events=known.number("feed_events"),
        feed_bytes=known.number("feed_bytes"),
        log_bytes=known.number("aof_current_size"),
        storage=_storage(known),
        clients=known.number("connected_clients") - known.number("http_clients"),
        connections=known.number("connected_clients"),
        connections_limit=known.number("maxclients"),
        clock_offset_ms=clock[0] if clock else None,
        clock_error_ms=clock[1] if clock else None,
        calls_per_second=round(calls_per_second, 1),
        uptime_seconds=known.number("uptime_in_seconds"),
        zone=known.fields.get("node_zone", ""),
        version=known.fields.get("respkv_version", ""),
    )


def _storage(info: NodeInfo) -> Storage | None:
    if "cache_bytes" not in info.fields:
        return None
    return cast(Storage, {field: info.number(field) for field in Storage.__annotations__})
