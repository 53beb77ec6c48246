"""Asks all nodes at once, at most once a second however many want to know, and says what has changed.

Nobody is asked while nobody wants to know. Rates are the difference of two snapshots, so the first
one has none.
"""

import asyncio
import contextlib
import time
from collections import deque
from typing import Any, Final, TypeAlias

from respkv.admin.health import cluster_problems, failures_tolerated
from respkv.cluster.info_parser import fields_told, nodes_told, partitions_told, parts_of
from respkv.cluster.view import first_slot
from respkv.http.backend.client import Nodes
from respkv.http.backend.overview import Event, FollowerRow, NodeRow, Overview, PartitionRow
from respkv.keyspace.slots import SLOTS

PERIOD_SECONDS: Final = 1.0
ANSWER_SECONDS: Final = 0.7  # of a node; one that takes longer is shown as not reached
EVENTS_MAX: Final = 100
# What is asked here, and what comes before it on each connection.
OWN_CALLS: Final = frozenset(
    "info command client|list auth hello client|setinfo respkv.cluster respkv.form respkv.members".split()
)


Infos: TypeAlias = dict[tuple[str, int], str | None]  # by address; None: no answer


class Counted:
    """What commands of one kind, or their waits, have come to on a node since it started."""

    def __init__(self, calls: int = 0, usec: int = 0) -> None:
        self.calls = calls
        self.usec = usec

    def since(self, before: "Counted") -> "Counted":
        """Return the difference; a node that has started anew begins at 0."""
        if self.calls < before.calls or self.usec < before.usec:
            return self
        return Counted(self.calls - before.calls, self.usec - before.usec)

    def plus(self, other: "Counted") -> "Counted":
        """Return the sum."""
        return Counted(self.calls + other.calls, self.usec + other.usec)

    def mean_ms(self) -> float:
        """Return how long one has taken; 0 if there was none."""
        return round(self.usec / self.calls / 1000, 4) if self.calls else 0.0


class Answer:
    """What one node has said; no `fields` when it was not reached."""

    def __init__(self, info: str, kinds: dict[str, str]) -> None:
        self.fields = fields_told(info)
        self.partitions = partitions_told(info)
        self.counted = {"read": Counted(), "write": Counted(), "other": Counted()}
        self.waited = {kind: self._waited(kind) for kind in ("read", "write")}
        self.keys = 0
        for name, value in self.fields.items():
            if name.startswith("cmdstat_"):
                command = name.removeprefix("cmdstat_")
                if command not in OWN_CALLS:
                    parts = parts_of(value)
                    kind = kinds.get(command, "other")
                    more = Counted(int(parts["calls"]), int(parts["usec"]))
                    self.counted[kind] = self.counted[kind].plus(more)
            elif name.startswith("db") and name[2:].isdigit():
                self.keys += int(parts_of(value)["keys"])
        if self.fields.get("role") == "slave":  # its master tells of the same keys
            self.keys = 0

    def _waited(self, kind: str) -> Counted:
        """Return the waits for a sync or other nodes, from a command's arrival on."""
        seconds = float(self.fields.get(f"{kind}_wait_seconds", 0))
        return Counted(self.number(f"{kind}s_waited"), round(seconds * 1e6))

    def number(self, field: str) -> int:
        """Return a field that is a number."""
        return int(self.fields.get(field, 0))


class Collector:
    """Everybody's way to the latest overview."""

    def __init__(self, nodes: Nodes, is_dev: bool = False) -> None:
        self.due = 0.0  # by the monotonic clock: when the next snapshot may be taken
        self.ring_ids: dict[str, str] = {}  # by node id: whose place on the ring it has
        self._nodes = nodes
        self._is_dev = is_dev
        self._task: asyncio.Task[Overview] | None = None
        self._known: list[dict[str, Any]] = []  # what CLUSTER NODES said last
        self._kinds: dict[str, str] = {}  # of commands: read or write
        self._numbers: dict[int, str] = {}  # the ids of nodes by their numbers in the log
        self._partitions = 0
        self._answers: dict[str, Answer] = {}  # the last of each node, by id
        self._asked = 0.0
        self._leaders: dict[int, str] = {}  # by partition, the last that was known
        self._before: Overview | None = None
        self._events: deque[Event] = deque(maxlen=EVENTS_MAX)

    async def latest(self) -> Overview:
        """Return an overview that is a second old at most."""
        if self._task is None or (self._task.done() and time.monotonic() >= self.due):
            self.due = time.monotonic() + PERIOD_SECONDS
            self._task = asyncio.create_task(self._collect())
        return await asyncio.shield(self._task)

    async def close(self) -> None:
        """Stop asking."""
        if self._task is not None:
            self._task.cancel()
            with contextlib.suppress(asyncio.CancelledError, Exception):
                await self._task

    # --- asking ------------------------------------------------------------------------------

    async def _ask(self, host: str, port: int, *argv: str) -> Any:
        """Return the reply of one node, None when it gives none in time."""
        reply = await self._nodes.ask_in_time(ANSWER_SECONDS, host, port, *argv)
        return reply.decode(errors="replace") if isinstance(reply, bytes) else reply

    async def _ask_all(self, members: list[dict[str, Any]], infos: Infos) -> None:
        """Ask at once for INFO who has not been asked yet."""
        missing = [address for address in map(_address, members) if address not in infos]
        answers = await asyncio.gather(*(self._ask(*address, "INFO", "all") for address in missing))
        infos.update(zip(missing, answers, strict=True))

    async def _learn(self, infos: Infos) -> None:
        """Have one that answers say who the members are now, if it is in a cluster."""
        for address, info in infos.items():
            if info is None:
                continue
            if not self._kinds:
                self._kinds = _kinds_of(await self._ask(*address, "COMMAND") or [])
            if (
                int(fields_told(info).get("nodes", 1)) < 2
            ):  # it would count the question as an error
                return
            text = await self._ask(*address, "RESPKV.CLUSTER", "NODES")
            if text is not None:
                self._known = nodes_told(text)
                for node in self._known:
                    node["host"] = node["host"] or address[0]
                return

    async def _collect(self) -> Overview:
        host, port = self._nodes.host, self._nodes.port
        # A server that is no cluster, or one that was never reached.
        alone: list[dict[str, Any]] = [
            {"id": f"{host}:{port}", "host": host, "port": port, "up": False}
        ]
        asked = time.monotonic()
        infos: Infos = {}
        await self._ask_all(self._known or alone, infos)
        if not any(infos.values()):
            await self._ask_all(alone, infos)
        await self._learn(infos)
        members = self._known or alone
        await self._ask_all(members, infos)
        answers: dict[str, Answer] = {
            node["id"]: Answer(info, self._kinds)
            for node in members
            if (info := infos[_address(node)]) is not None
        }
        return self._conclude(members, answers, asked)

    # --- concluding --------------------------------------------------------------------------

    def _conclude(
        self, members: list[dict[str, Any]], answers: dict[str, Answer], asked: float
    ) -> Overview:
        for told in answers.values():
            self._partitions = told.number("cluster_partitions") or self._partitions
            for name, value in told.fields.items():
                if name.startswith("node") and name[4:].isdigit():
                    parts = parts_of(value)
                    self._numbers[int(name[4:])] = parts["id"]
                    self.ring_ids[parts["id"]] = parts["ring_id"]
        seconds = asked - self._asked
        spent = {"read": Counted(), "write": Counted(), "other": Counted()}
        waited = {"read": Counted(), "write": Counted()}
        rows = []
        for node in members:
            answer: Answer | None = answers.get(node["id"])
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
        problems = [f"{addresses[row['id']]} does not answer" for row in rows if not row["up"]]
        problems += [problem["what"] for problem in cluster_problems(infos, addresses)]
        state, reason = _state(rows, partitions, answers, problems)
        overview = Overview(
            time=time.time(),
            state=state,
            reason=reason,
            problems=problems,
            failures_tolerated=failures_tolerated(infos) if self._known else 0,
            is_cluster=is_cluster,
            can_grow=bool(self.ring_ids),
            is_dev=self._is_dev,
            keys=sum([row["keys"] for row in rows]),
            clients=sum([row["clients"] for row in rows]),
            memory_bytes=sum([row["memory_bytes"] for row in rows]),
            reads_per_second=round(spent["read"].calls / seconds, 1),
            writes_per_second=round(spent["write"].calls / seconds, 1),
            # Most reads of a single server wait for nothing, and every write does.
            read_ms=Counted(
                spent["read"].calls, spent["read"].usec + waited["read"].usec
            ).mean_ms(),
            write_ms=waited["write"].mean_ms(),
            nodes=rows,
            partitions=partitions,
            events=[],
        )
        self._answers, self._asked = answers, asked
        self._tell_changes(overview)
        overview["events"] = list(self._events)
        self._before = overview
        return overview

    def _partition_rows(
        self, members: list[dict[str, Any]], answers: dict[str, Answer], is_cluster: bool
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
            told = [
                (row["term"], row["role"] == "leader", node_id, row)
                for node_id, answer in answers.items()
                for row in answer.partitions
                if row["partition"] == partition
            ]
            told.sort(key=lambda one: one[:3], reverse=True)
            leader = None  # also while the others still follow one that does not answer
            lags: dict[str, int | None] = {node_id: None for _, _, node_id, _ in told}
            if told and told[0][1]:
                leader = told[0][2]
                lags = {self._name(int(peer)): lag for peer, lag in told[0][3]["lag"].items()}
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
                    term=told[0][0] if told else 0,
                    followers=followers,
                )
            )
        return rows

    def _name(self, number: int) -> str:
        return self._numbers.get(number, str(number))

    def _tell_changes(self, now: Overview) -> None:
        """Add events for what differs from the overview before."""
        before = self._before
        addresses = {row["id"]: f"{row['host']}:{row['port']}" for row in now["nodes"]}
        if before is not None:
            was_up = {row["id"]: row["up"] for row in before["nodes"]}
            for row in now["nodes"]:
                address = addresses[row["id"]]
                if row["id"] not in was_up:
                    if len(was_up) > 1:  # else nobody had told yet who there is
                        self._tell("node", f"{address} is a new node")
                elif row["up"] != was_up[row["id"]]:
                    self._tell("node", f"{address} " + ("is back" if row["up"] else "is gone"))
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
            self._tell(
                "leader",
                f"{addresses.get(leader, leader)} leads {which}, after {addresses.get(old, old)}",
            )
        if before is not None and before["state"] != now["state"]:
            self._tell("state", f"{now['state']}: {now['reason']}")

    def _tell(self, kind: str, text: str) -> None:
        self._events.append(Event(time=time.time(), kind=kind, text=text))


def _address(node: dict[str, Any]) -> tuple[str, int]:
    return node["host"], node["port"]


def _kinds_of(commands: list[Any]) -> dict[str, str]:
    """Return which commands read and which write, as COMMAND says."""
    kinds = {}
    for name, _, flags, *more in commands:
        if b"write" in flags or b"readonly" in flags:
            kinds[name.decode()] = "write" if b"write" in flags else "read"
        kinds.update(_kinds_of(more[-1]))  # its subcommands
    return kinds


def _node_row(node: dict[str, Any], answer: Answer | None, calls_per_second: float) -> NodeRow:
    known = answer or Answer("", {})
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
    answers: dict[str, Answer],
    problems: list[str],
) -> tuple[str, str]:
    """Return the state, and why it is that."""
    gone = [f"{row['host']}:{row['port']}" for row in nodes if not row["up"]]
    missing = f"{', '.join(gone)} {'does' if len(gone) == 1 else 'do'} not answer"
    headless = [str(row["partition"]) for row in partitions if row["leader"] is None]
    if len(gone) == len(nodes):
        return "down", missing
    loading = [row for row in nodes if row["up"] and answers[row["id"]].number("loading")]
    if len(nodes) == 1 and loading:
        return "down", "The server is still loading its data"
    if headless:
        which = f"No node that answers leads partition{'s' if len(headless) > 1 else ''} {', '.join(headless)}"
        return "down", f"{which}; {missing}" if gone else f"{which}: an election is under way"
    if gone:
        return "degraded", f"{missing}. Every key is served, from fewer copies"
    if problems:
        return "degraded", problems[0]
    if len(nodes) == 1:
        return "ok", "The server answers"
    return "ok", f"All {len(nodes)} nodes answer, and every partition has a leader"
