"""Builds the cluster overview by polling all nodes in parallel, at most once a second.

Polling happens on demand, and concurrent requests share one result. Rates are the difference
between two polls, so the first overview has none.
"""

import asyncio
import contextlib
import time
from collections import deque
from dataclasses import asdict
from typing import Any, Final, TypeAlias, cast

from respkv.admin.backup_status import backup_status
from respkv.admin.health import cluster_problems, failures_tolerated
from respkv.cluster.info_parser import (
    parse_cluster_nodes,
    parse_info,
    parse_info_value,
    parse_partitions,
)
from respkv.cluster.view import first_slot
from respkv.http.backend.monitor import Monitor
from respkv.http.backend.overview import Backup, Event, FollowerRow, NodeRow, Overview, PartitionRow
from respkv.keyspace.slots import SLOTS

PERIOD_SECONDS: Final = 1.0
REPLY_TIMEOUT_SECONDS: Final = 0.7  # a slower node is reported as unreachable
EVENTS_MAX: Final = 100
# Monitoring and handshake commands, which are left out of the statistics.
MONITORING_COMMANDS: Final = frozenset(
    "info command client|list auth hello client|setinfo respkv.cluster respkv.form respkv.members".split()
)


Infos: TypeAlias = dict[tuple[str, int], str | None]  # by address; None: no reply


class CallTotals:
    """A call count and total duration, for one kind of command or wait on a node."""

    def __init__(self, calls: int = 0, usec: int = 0) -> None:
        self.calls = calls
        self.usec = usec

    def since(self, before: "CallTotals") -> "CallTotals":
        """Return the increase since `before`, allowing for counters reset by a restart."""
        if self.calls < before.calls or self.usec < before.usec:
            return self
        return CallTotals(self.calls - before.calls, self.usec - before.usec)

    def plus(self, other: "CallTotals") -> "CallTotals":
        """Return the sum."""
        return CallTotals(self.calls + other.calls, self.usec + other.usec)

    def mean_ms(self) -> float:
        """Return the mean duration in milliseconds; 0 without calls."""
        return round(self.usec / self.calls / 1000, 4) if self.calls else 0.0


class NodeInfo:
    """One node's parsed INFO reply; `fields` is empty for an unreachable node."""

    def __init__(self, info: str, kinds: dict[str, str]) -> None:
        self.fields = parse_info(info)
        self.partitions = parse_partitions(info)
        self.counted = {"read": CallTotals(), "write": CallTotals(), "other": CallTotals()}
        self.waited = {kind: self._waited(kind) for kind in ("read", "write")}
        self.keys = 0
        for name, value in self.fields.items():
            if name.startswith("cmdstat_"):
                command = name.removeprefix("cmdstat_")
                if command not in MONITORING_COMMANDS:
                    parts = parse_info_value(value)
                    kind = kinds.get(command, "other")
                    more = CallTotals(int(parts["calls"]), int(parts["usec"]))
                    self.counted[kind] = self.counted[kind].plus(more)
            elif name.startswith("db") and name[2:].isdigit():
                self.keys += int(parse_info_value(value)["keys"])
        follows = any([row["role"] != "leader" for row in self.partitions])
        if follows and self.fields.get("redis_mode") == "standalone":
            self.keys = 0  # in replicated mode the leader reports the same keys

    def _waited(self, kind: str) -> CallTotals:
        """Return the time that commands waited for fsync or for peers, from their arrival."""
        seconds = float(self.fields.get(f"{kind}_wait_seconds", 0))
        return CallTotals(self.number(f"{kind}s_waited"), round(seconds * 1e6))

    def number(self, field: str) -> int:
        """Return an integer field, or 0 if it is missing."""
        return int(self.fields.get(field, 0))


class Collector:
    """Polls the nodes on demand and caches the latest overview."""

    def __init__(self, nodes: Monitor, is_dev: bool = False) -> None:
        self.due = 0.0  # monotonic time at which the cached overview expires
        self.ring_ids: dict[str, str] = {}  # node id -> the id that determines its ring tokens
        self._nodes = nodes
        self._is_dev = is_dev
        self._task: asyncio.Task[Overview] | None = None
        self._known: list[dict[str, Any]] = []  # the latest CLUSTER NODES reply
        self._kinds: dict[str, str] = {}  # command name -> "read" or "write"
        self._numbers: dict[int, str] = {}  # Raft member number -> node id
        self._partitions = 0
        self._answers: dict[str, NodeInfo] = {}  # latest, by node id
        self._asked = 0.0
        self._leaders: dict[int, str] = {}  # last known leader, by partition
        self._before: Overview | None = None
        self._events: deque[Event] = deque(maxlen=EVENTS_MAX)

    async def latest(self) -> Overview:
        """Return an overview that is at most one second old."""
        if self._task is None or (self._task.done() and time.monotonic() >= self.due):
            self.due = time.monotonic() + PERIOD_SECONDS
            self._task = asyncio.create_task(self._collect())
        return await asyncio.shield(self._task)

    async def close(self) -> None:
        """Cancel the poll in flight."""
        if self._task is not None:
            self._task.cancel()
            with contextlib.suppress(asyncio.CancelledError, Exception):
                await self._task

    # --- polling -----------------------------------------------------------------------------

    async def _ask(self, host: str, port: int, *argv: str) -> Any:
        """Return one node's reply, or None on an error or timeout."""
        reply = await self._nodes.try_node(REPLY_TIMEOUT_SECONDS, host, port, *argv)
        return reply.decode(errors="replace") if isinstance(reply, bytes) else reply

    async def _ask_all(self, members: list[dict[str, Any]], infos: Infos) -> None:
        """Fetch INFO in parallel from the members that are not in `infos` yet."""
        missing = [address for address in map(_address, members) if address not in infos]
        answers = await asyncio.gather(*(self._ask(*address, "INFO", "all") for address in missing))
        infos.update(zip(missing, answers, strict=True))

    async def _refresh_members(self, infos: Infos) -> None:
        """Refresh the member list from the first reachable node, unless it is standalone."""
        for address, info in infos.items():
            if info is None:
                continue
            if not self._kinds:
                self._kinds = _kinds_of(await self._ask(*address, "COMMAND") or [])
            if (
                int(parse_info(info).get("nodes", 1)) < 2
            ):  # a standalone node would count the query as an error
                return
            text = await self._ask(*address, "RESPKV.CLUSTER", "NODES")
            if text is not None:
                self._known = parse_cluster_nodes(text)
                for node in self._known:
                    node["host"] = node["host"] or address[0]
                return

    async def _collect(self) -> Overview:
        host, port = self._nodes.host, self._nodes.port
        # The fallback member list: a standalone node, or one that was never reachable.
        alone: list[dict[str, Any]] = [
            {"id": f"{host}:{port}", "host": host, "port": port, "up": False}
        ]
        asked = time.monotonic()
        infos: Infos = {}
        await self._ask_all(self._known or alone, infos)
        if not any(infos.values()):
            await self._ask_all(alone, infos)
        await self._refresh_members(infos)
        members = self._known or alone
        await self._ask_all(members, infos)
        answers: dict[str, NodeInfo] = {
            node["id"]: NodeInfo(info, self._kinds)
            for node in members
            if (info := infos[_address(node)]) is not None
        }
        return self._build_overview(members, answers, asked)

    # --- building the overview ---------------------------------------------------------------

    def _build_overview(
        self, members: list[dict[str, Any]], answers: dict[str, NodeInfo], asked: float
    ) -> Overview:
        for reported in answers.values():
            self._partitions = reported.number("cluster_partitions") or self._partitions
            for name, value in reported.fields.items():
                if name.startswith("node") and name[4:].isdigit():
                    parts = parse_info_value(value)
                    self._numbers[int(name[4:])] = parts["id"]
                    self.ring_ids[parts["id"]] = parts["ring_id"]
        seconds = asked - self._asked
        spent = {"read": CallTotals(), "write": CallTotals(), "other": CallTotals()}
        waited = {"read": CallTotals(), "write": CallTotals()}
        rows = []
        for node in members:
            answer: NodeInfo | None = answers.get(node["id"])
            before = self._answers.get(node["id"])
            calls = 0
            if answer is not None and before is not None:
                for kind, counted in answer.counted.items():
                    new = counted.since(before.counted[kind])
                    calls += new.calls
                    spent[kind] = spent[kind].plus(new)
                for kind, counted in answer.waited.items():
                    waited[kind] = waited[kind].plus(counted.since(before.waited[kind]))
            rows.append(_node_row(node, answer, calls / seconds))
        modes = [answer.fields.get("redis_mode") for answer in answers.values()]
        is_cluster = bool(self._known) or "cluster" in modes
        partitions = self._partition_rows(members, answers, is_cluster)
        infos = {node_id: answer.fields for node_id, answer in answers.items()}
        addresses = {row["id"]: f"{row['host']}:{row['port']}" for row in rows}
        problems = [f"{addresses[row['id']]} is unreachable" for row in rows if not row["up"]]
        problems += [problem["what"] for problem in cluster_problems(infos, addresses)]
        state, reason = _state(rows, partitions, answers, problems)
        overview = Overview(
            time=time.time(),
            state=state,
            reason=reason,
            problems=problems,
            failures_tolerated=failures_tolerated(infos) if self._known else 0,
            backup=cast(Backup, asdict(backup_status(infos.values()))),
            is_cluster=is_cluster,
            can_grow=bool(self.ring_ids),
            is_dev=self._is_dev,
            keys=sum([row["keys"] for row in rows]),
            clients=sum([row["clients"] for row in rows]),
            memory_bytes=sum([row["memory_bytes"] for row in rows]),
            reads_per_second=round(spent["read"].calls / seconds, 1),
            writes_per_second=round(spent["write"].calls / seconds, 1),
            # Most reads on a standalone node never wait, whereas every write does.
            read_ms=CallTotals(
                spent["read"].calls, spent["read"].usec + waited["read"].usec
            ).mean_ms(),
            write_ms=waited["write"].mean_ms(),
            nodes=rows,
            partitions=partitions,
            events=[],
        )
        self._answers, self._asked = answers, asked
        self._record_changes(overview)
        overview["events"] = list(self._events)
        self._before = overview
        return overview

    def _partition_rows(
        self, members: list[dict[str, Any]], answers: dict[str, NodeInfo], is_cluster: bool
    ) -> list[PartitionRow]:
        if not is_cluster:
            own = members[0]["id"]
            leader = own if own in answers else None
            return [
                PartitionRow(
                    partition=0, slots=[(0, SLOTS - 1)], leader=leader, term=0, followers=[]
                )
            ]
        rows = []
        for partition in range(self._partitions):
            replicas = [
                (row["term"], row["role"] == "leader", node_id, row)
                for node_id, answer in answers.items()
                for row in answer.partitions
                if row["partition"] == partition
            ]
            replicas.sort(key=lambda one: one[:3], reverse=True)
            leader = None  # also while followers still name an unreachable leader
            lags: dict[str, int | None] = {node_id: None for _, _, node_id, _ in replicas}
            if replicas and replicas[0][1]:
                leader = replicas[0][2]
                lags = {self._name(int(peer)): lag for peer, lag in replicas[0][3]["lag"].items()}
            followers = [
                FollowerRow(id=node_id, up=node_id in answers, lag_entries=lag)
                for node_id, lag in sorted(lags.items())
                if node_id != leader
            ]
            end = first_slot(partition + 1, self._partitions) - 1
            rows.append(
                PartitionRow(
                    partition=partition,
                    slots=[(first_slot(partition, self._partitions), end)],
                    leader=leader,
                    term=replicas[0][0] if replicas else 0,
                    followers=followers,
                )
            )
        return rows

    def _name(self, number: int) -> str:
        return self._numbers.get(number, str(number))

    def _record_changes(self, now: Overview) -> None:
        """Record events for the differences from the previous overview."""
        before = self._before
        addresses = {row["id"]: f"{row['host']}:{row['port']}" for row in now["nodes"]}
        if before is not None:
            was_up = {row["id"]: row["up"] for row in before["nodes"]}
            for row in now["nodes"]:
                address = addresses[row["id"]]
                if row["id"] not in was_up:
                    if len(was_up) > 1:  # otherwise the member list was not known yet
                        self._add_event("node", f"{address} joined the cluster")
                elif row["up"] != was_up[row["id"]]:
                    self._add_event("node", f"{address} is {'up' if row['up'] else 'down'}")
        moved: dict[tuple[str, str], list[str]] = {}
        for partition in now["partitions"]:
            leader, number = partition["leader"], partition["partition"]
            if leader is not None:
                old = self._leaders.get(number, leader)
                if old != leader:
                    moved.setdefault((old, leader), []).append(str(number))
                self._leaders[number] = leader
        for (old, leader), numbers in moved.items():
            which = f"partition{'s' if len(numbers) > 1 else ''} {', '.join(numbers)}"
            self._add_event(
                "leader",
                f"{addresses.get(leader, leader)} took over {which} from {addresses.get(old, old)}",
            )
        if before is not None and before["state"] != now["state"]:
            self._add_event("state", f"{now['state']}: {now['reason']}")

    def _add_event(self, kind: str, text: str) -> None:
        self._events.append(Event(time=time.time(), kind=kind, text=text))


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


def _node_row(node: dict[str, Any], answer: NodeInfo | None, calls_per_second: float) -> NodeRow:
    known = answer or NodeInfo("", {})
    partitions = known.partitions
    return NodeRow(
        id=node["id"],
        host=node["host"],
        port=node["port"],
        up=answer is not None,
        leads=sum([row["role"] == "leader" for row in partitions]),
        copies=len(partitions),
        keys=known.keys,
        memory_bytes=known.number("used_memory"),
        log_bytes=known.number("aof_current_size"),
        clients=known.number("connected_clients"),
        calls_per_second=round(calls_per_second, 1),
        uptime_seconds=known.number("uptime_in_seconds"),
        version=known.fields.get("respkv_version", ""),
    )


def _state(
    nodes: list[NodeRow],
    partitions: list[PartitionRow],
    answers: dict[str, NodeInfo],
    problems: list[str],
) -> tuple[str, str]:
    """Return the overall state ("ok", "degraded" or "down") and the reason for it."""
    unreachable = [f"{row['host']}:{row['port']}" for row in nodes if not row["up"]]
    missing = f"{', '.join(unreachable)} {'is' if len(unreachable) == 1 else 'are'} unreachable"
    leaderless = [str(row["partition"]) for row in partitions if row["leader"] is None]
    if len(unreachable) == len(nodes):
        return "down", missing
    loading = [row for row in nodes if row["up"] and answers[row["id"]].number("loading")]
    if len(nodes) == 1 and loading:
        return "down", "The server is still loading its data"
    if leaderless:
        which = (
            f"No leader for partition{'s' if len(leaderless) > 1 else ''} {', '.join(leaderless)}"
        )
        causes = [missing] if unreachable else []
        if loading:  # INFO does not tell a wiped node from one that reads its log
            names = ", ".join([f"{row['host']}:{row['port']}" for row in loading])
            causes.append(f"loading or waiting to join: {names}")
        if causes:
            return "down", "; ".join([which, *causes])
        return "down", f"{which}: an election is in progress"
    if unreachable:
        return "degraded", f"{missing}. All keys are available, with reduced redundancy"
    if problems:
        return "degraded", problems[0]
    if len(nodes) == 1:
        return "ok", "The server is up"
    return "ok", f"All {len(nodes)} nodes are up, and every partition has a leader"
