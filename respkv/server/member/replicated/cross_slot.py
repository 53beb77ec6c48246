"""Collects from all nodes the recent commands that would fail in cluster mode."""

import json
import re
from collections import Counter, defaultdict
from collections.abc import Callable
from typing import Any, Final

from respkv.data.acl.user import User
from respkv.data.acl.visibility import REDACTED, may_read
from respkv.data.keyspace.cross_slot import KINDS_MAX, Kind, Offences, offences_in
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Argv
from respkv.server.member.multiraft.node_rpc import Answered
from respkv.server.member.multiraft.partitions import Partitions
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node
from respkv.server.pubsub.broker import CHANNEL, PATTERN

REQUEST: Final = b"CROSS-SLOT"
# A field of the reply. It is also an argument of the request, without which 0.9.0 omits it.
WATCHED: Final = "watched-ms"
KINDS: Final = "kinds"  # likewise; 0.9.0 never has it, and could not read it
HOUR_MS: Final = 3_600_000
HOURS: Final = 24
_NOTIFICATIONS: Final = b"__key"  # begins the names of their channels
_ANY_BYTES: Final = "latin-1"  # the encoding of names in the nodes' JSON

Row = tuple[Kind, int, dict[str, list[bytes]]]  # with the fields of `Offences`


class CrossSlotCounts:
    """Starts and ages `NodeEnvironment.cross_slot`."""

    def __init__(self, node: Node, partitions: Partitions) -> None:
        self._node = node
        self._partitions = partitions
        self._hour_began_ms = self._complete_since_ms = node.runtime.monotonic_ms()
        self._members: set[int] = set()
        node.environment.cross_slot = [] if node.in_cluster_mode else [{}]
        partitions.node_calls.handlers[REQUEST] = self._report

    def tick(self) -> None:
        """Begin the next hour when it is due, and drop the oldest."""
        environment, now_ms = self._node.environment, self._node.runtime.monotonic_ms()
        if now_ms >= self._hour_began_ms + HOUR_MS:
            self._hour_began_ms = now_ms
            environment.cross_slot = [*environment.cross_slot[-HOURS:], {}]
        members = set(self._partitions.view.nodes)
        if self._members - members:  # a removed node takes its counts with it
            self._complete_since_ms = now_ms
        self._members = members

    def collect(self, reader: User | None, done: Callable[[dict[str, Any]], None]) -> None:
        """Call `done` with the sums over the nodes, as fields of the report for `reader`."""
        view = self._partitions.view

        def merge(replies: dict[int, Reply]) -> None:
            reports = [json.loads(each) for each in replies.values() if isinstance(each, bytes)]
            watched = [each.pop(WATCHED) // 1000 for each in reports]
            rows = [row for each in reports for row in each.pop(KINDS, ())]
            counts = sum(map(Counter[str], reports), Counter[str]())
            done(
                {
                    "sentinel_requests": counts.pop("sentinel", 0),
                    "clients_in_other_databases": counts.pop("select", 0),
                    "keyspace_subscribers": counts.pop("psubscribe", 0),
                    "cross_slot": dict(counts.most_common()),
                    "requests": _merged(rows, reader),
                    "nodes_not_counted": len(view.nodes) - len(reports),
                    "watched_seconds": min(watched),
                }
            )

        nodes = [view.own_number, *view.reachable_peers()]
        self._partitions.node_calls.call(nodes, [REQUEST, WATCHED.encode(), KINDS.encode()], merge)

    def _report(self, _: int, argv: Argv, answered: Answered) -> None:
        hours = [*self._node.environment.cross_slot, self._connections()]
        rows = _summed([each for hour in hours for each in hour.items()])
        report: dict[str, Any] = {}
        for kind, count, _examples in rows:
            report[kind[0]] = report.get(kind[0], 0) + count
        since_ms = max(self._complete_since_ms, self._node.stats_reset_ms)
        report[WATCHED] = min(self._node.runtime.monotonic_ms() - since_ms, HOURS * HOUR_MS)
        if KINDS.encode() in argv:
            report[KINDS] = rows[:KINDS_MAX]
        answered(json.dumps(report, default=lambda raw: raw.decode(_ANY_BYTES)).encode())

    def _connections(self) -> dict[Kind, Offences]:
        """Return the open connections that cluster mode would close, or give fewer events."""
        found: dict[Kind, Offences] = {}
        has_events = self._node.config["notify-keyspace-events"]
        for client in self._node.clients.values():
            names = ["select"] * (client.db != 0)
            names += ["psubscribe"] * bool(has_events and _gets_notifications(client))
            for name in names:
                offences = offences_in(found, (name, b"", client.login.user_name))
                offences.count += 1
                offences.add_example(client.describe(), [])
        return found


def _summed(found: list[tuple[Kind, Offences]]) -> list[Row]:
    """Return one row for each kind, the most frequent first."""
    sums: defaultdict[Kind, Offences] = defaultdict(Offences)
    for kind, offences in found:
        sums[kind].count += offences.count
        for client, keys in offences.examples.items():
            sums[kind].add_example(client, keys)
    rows = [(kind, each.count, each.examples) for kind, each in sums.items()]
    return sorted(rows, key=lambda row: -row[1])


def _decoded(row: list[Any]) -> tuple[Kind, Offences]:
    offences = Offences()
    (name, script, user), offences.count, examples = row
    for client, keys in examples.items():
        offences.add_example(client, [key.encode(_ANY_BYTES) for key in keys])
    return (name, script.encode(_ANY_BYTES), user.encode(_ANY_BYTES)), offences


def _merged(rows: list[Any], reader: User | None) -> list[dict[str, Any]]:
    """Return the report's form of the nodes' rows, without the keys that `reader` may not read."""
    merged = []
    for (name, script, user), count, examples in _summed(list(map(_decoded, rows))):
        shown = []
        for client in [client for client in examples if client] or [""]:
            keys = [key if may_read(reader, key) else REDACTED for key in examples[client]]
            shown.append({"client": client, "keys": list(map(_text, keys))})
        kind = {"command": name, "script": _text(script), "user": _text(user)}
        merged.append(kind | {"count": count, "examples": shown})
    return merged


def _text(raw: bytes) -> str:
    return raw.decode(errors="backslashreplace")


def _gets_notifications(client: Session) -> bool:
    """Return whether a client's subscriptions may cover channels of keyspace notifications."""
    if client.subscriptions is None:
        return False
    names = client.subscriptions.names
    starts = [re.split(rb"[*?[\\]", pattern)[0] for pattern in names[PATTERN]]
    return any(map(_NOTIFICATIONS.startswith, starts)) or any(
        [name.startswith(_NOTIFICATIONS) for name in (*names[CHANNEL], *starts)]
    )
